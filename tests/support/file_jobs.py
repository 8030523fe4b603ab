"""The jobs of `vsr restore`, for networks in memory and several inputs."""

from vsr.jobs.inputs import Inputs
from vsr.jobs.job import RestoreJob
from vsr.jobs.preview import preview_jobs
from vsr.jobs.run import run_job


def restore_files(network, inputs, output=None, **options):
    return run_job(RestoreJob.of(network, **options), Inputs(inputs, output))


def preview(networks, inputs, output=None, **options):
    jobs = {label: RestoreJob.of(network, **options) for label, network in networks.items()}
    return preview_jobs(jobs, Inputs(inputs, output))
