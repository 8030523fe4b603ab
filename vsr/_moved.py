"""Old names of modules, functions and classes. A moved module warns once when it is imported by its old name."""

import importlib
import importlib.abc
import importlib.util
import pkgutil
import sys
import warnings
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any

_WEIGHTS = (
    "describe",
    "detect",
    "detect_basicsr",
    "detect_clips",
    "detect_images",
    "files",
    "find",
    "fmanet_weights",
    "hub",
    "input_kind",
    "key_maps",
    "layouts",
    "load",
    "other_networks",
    "published",
    "shapes",
    "suggestion",
    "torchscript",
    "wheels",
    "zoo",
)
_REPORTS = (
    "chart",
    "comparison",
    "log",
    "markup",
    "measured",
    "origin",
    "report",
    "report_page",
    "results",
    "sender",
    "side_by_side",
    "summary",
    "tracker_clients",
    "trackers",
    "visdom_plots",
)
_EXPERIMENTS = ("checks", "originals", "page", "pictures", "publish", "runs", "table", "text", "watch")
_ROOMS = {  # new package: {old name: new name in that package}
    "vsr": {
        "vsr.engine.experiments": "reports",
        "vsr.engine.reports": "reports",
        "vsr.models.weights": "weights",
    },
    "vsr.cli": {
        "vsr.engine.cli": "launch",
    },
    "vsr.compat": {
        "vsr.compat.kept": "saved_attributes",
    },
    "vsr.config.dialects": {
        "vsr.config.convert": "convert",
        "vsr.config.legacy": "basicsr",
        "vsr.config.legacy_2019": "edvr_2019",
        "vsr.config.legacy_fmanet": "fmanet_cfg",
        "vsr.config.legacy_memory": "memory",
        "vsr.config.legacy_moves": "renames",
        "vsr.config.legacy_realesrgan": "realesrgan",
        "vsr.config.legacy_sets": "datasets",
    },
    "vsr.data": {
        "vsr.data.activity": "worker_status",
    },
    "vsr.data.degradations": {
        "vsr.data.blur_stages": "blur",
        "vsr.data.degradation_stages": "stages",
        "vsr.data.device_degradations": "on_device",
        "vsr.data.filters": "filters",
        "vsr.data.kernels": "kernels",
        "vsr.data.stage": "base",
        "vsr.data.video_compression": "video_compression",
    },
    "vsr.data.files": {
        "vsr.data.clip_flows": "clip_flows",
        "vsr.data.clips": "clips",
        "vsr.data.disparity": "disparity",
        "vsr.data.encodings": "lmdb_encodings",
        "vsr.data.flow": "flow",
        "vsr.data.lmdb_storage": "lmdb_reader",
        "vsr.data.names": "names",
        "vsr.data.pairs": "pairs",
        "vsr.data.plain_pickle": "plain_pickle",
        "vsr.data.storage": "images",
        "vsr.data.video_cache": "video_cache",
    },
    "vsr.data.loading": {
        "vsr.data.bad_samples": "bad_samples",
        "vsr.data.loader": "loader",
        "vsr.data.sampler": "sampler",
        "vsr.data.workers": "workers",
    },
    "vsr.data.sets": {
        "vsr.data.fmanet": "fmanet",
        "vsr.data.mixed": "mixed",
        "vsr.data.paired_image": "paired_image",
        "vsr.data.paired_stereo_image": "paired_stereo_image",
        "vsr.data.prediction": "prediction",
        "vsr.data.prediction_lists": "prediction_lists",
        "vsr.data.reds": "reds",
        "vsr.data.single_image": "single_image",
        "vsr.data.video": "video",
        "vsr.data.vimeo90k": "vimeo90k",
    },
    "vsr.engine": {
        "vsr.engine.experiments.sweep": "sweep",
    },
    "vsr.engine.planning": {
        "vsr.engine.budget": "shortening",
        "vsr.engine.hours": "hours_to_steps",
        "vsr.engine.timing": "speed_trial",
        "vsr.engine.scaling": "scaling",
        "vsr.engine.ending": "early_finish",
        "vsr.engine.fitting": "batch_fitting",
        "vsr.engine.schedule": "size_schedule",
    },
    "vsr.engine.validating": {
        "vsr.engine.validation": "validation",
        "vsr.engine.validation_checks": "checks",
        "vsr.engine.evaluate": "evaluate",
        "vsr.engine.loaded_set": "loaded_set",
        "vsr.engine.definitions": "definitions",
        "vsr.engine.best_weights": "best_weights",
        "vsr.engine.verdict": "verdict",
        "vsr.engine.frame_pictures": "frame_pictures",
        "vsr.engine.memory_pictures": "memory_pictures",
        "vsr.engine.restored_frames": "restored_frames",
    },
    "vsr.engine.sweeps": {
        "vsr.engine.sweep": "sweep",
        "vsr.engine.sweep_file": "sweep_file",
        "vsr.engine.free_gpus": "free_gpus",
    },
    "vsr.reports.tables": {
        "vsr.reports.ablation": "ablation",
        "vsr.reports.intervals": "intervals",
        "vsr.reports.table": "table",
        "vsr.reports.table_text": "table_text",
        "vsr.reports.quoted": "quoted",
        "vsr.reports.row_costs": "row_costs",
        "vsr.reports.variants": "variants",
        "vsr.reports.markup": "markup",
        "vsr.reports.text": "text",
    },
    "vsr.reports.pages": {
        "vsr.reports.page": "page",
        "vsr.reports.report": "report",
        "vsr.reports.report_page": "report_page",
        "vsr.reports.chart": "chart",
        "vsr.reports.comparison": "comparison",
        "vsr.reports.pairs_page": "pairs_page",
        "vsr.reports.pictures": "pictures",
        "vsr.reports.originals": "originals",
        "vsr.reports.side_by_side": "side_by_side",
        "vsr.reports.watch": "watch",
        "vsr.reports.figure": "figure",
    },
    "vsr.reports.tracking": {
        "vsr.reports.log": "log",
        "vsr.reports.sender": "sender",
        "vsr.reports.trackers": "trackers",
        "vsr.reports.tracker_clients": "tracker_clients",
        "vsr.reports.visdom_plots": "visdom_plots",
    },
    "vsr.engine.guards": {
        "vsr.engine.guards.futile": "sanity_checks",
        "vsr.engine.diverged": "diverged",
        "vsr.engine.hangs": "hangs",
        "vsr.engine.memory": "memory",
        "vsr.engine.offsets": "offsets",
        "vsr.engine.soak": "soak",
        "vsr.engine.stopping": "stopping",
    },
    "vsr.reports": {
        **{f"vsr.engine.reports.{name}": name for name in _REPORTS},
        **{f"vsr.engine.experiments.{name}": name for name in _EXPERIMENTS},
        "vsr.engine.best": "best",
        "vsr.jobs.pairs_page": "pairs_page",
        "vsr.engine.chart": "chart",
        "vsr.engine.log": "log",
        "vsr.engine.report": "report",
        "vsr.engine.report_page": "report_page",
        "vsr.engine.results": "results",
        "vsr.engine.visdom_plots": "visdom_plots",
        "vsr.inference.compare": "side_by_side",
    },
    "vsr.inference": {
        "vsr.inference.arrays": "restore",
        "vsr.inference.budget": "plan",
        "vsr.inference.calls": "runner",
        "vsr.inference.carried": "recurrent",
        "vsr.inference.counting": "recurrent",
        "vsr.inference.fallback": "plan",
        "vsr.inference.frames": "inputs",
        "vsr.inference.pairs": "tiles",
        "vsr.inference.parts": "runner",
        "vsr.inference.passes": "recurrent",
        "vsr.inference.streams": "chunks",
    },
    "vsr.jobs": {
        "vsr.engine.restore": "run",
        "vsr.engine.restore_inputs": "inputs",
        "vsr.inference.photo": "photo_channels",
        "vsr.inference.photos": "photos",
        "vsr.inference.video_files": "video",
        "vsr.inference.video_job": "clips",
        "vsr.media.frame_files": "frame_files",
        "vsr.media.frame_video": "frame_video",
        "vsr.media.results": "output_folder",
    },
    "vsr.media": {
        "vsr.media.more_photos": "pillow_formats",
        "vsr.utils.dis": "optical_flow",
        "vsr.utils.image_headers": "image_headers",
        "vsr.utils.images": "images",
    },
    "vsr.media.encoding": {
        "vsr.media.cropping": "cropping",
        "vsr.media.encoders": "encoders",
        "vsr.media.joining": "joining",
        "vsr.media.plan": "plan",
        "vsr.media.segments": "segments",
        "vsr.media.tracks": "tracks",
        "vsr.media.writer": "writer",
    },
    "vsr.metrics": {
        "vsr.metrics.following": "previous_frame",
    },
    "vsr.models": {
        "vsr.config.fmanet": "fmanet_options",
        "vsr.engine.prediction_results": "prediction_results",
    },
    "vsr.weights": {
        **{f"vsr.models.weights.{name}": name for name in _WEIGHTS},
        "vsr.models.deduce": "detect",
        "vsr.models.dialects": "key_maps",
        "vsr.models.fmanet_weights": "fmanet_weights",
        "vsr.models.pretrained": "zoo",
        "vsr.models.published": "published",
        "vsr.models.weights.unstated": "input_kind",
    },
    "vsr.ops": {
        "vsr.archs.memory": "memory_reads",
        "vsr.ops.fusion": "fast_paths",
    },
    "vsr.prepare": {
        "vsr.data.archive_sources": "downloads",
        "vsr.data.check": "check",
        "vsr.data.check_names": "check_names",
        "vsr.data.compare": "storage_speed",
        "vsr.data.gopro_sidd": "gopro_sidd",
        "vsr.data.lmdb_build": "lmdb_build",
        "vsr.data.lmdb_sources": "lmdb_sources",
        "vsr.data.lmdb_writer": "lmdb_writer",
        "vsr.data.meta_info": "meta_info",
        "vsr.data.motorcycle": "motorcycle",
        "vsr.data.prepare": "jobs",
        "vsr.data.prepare_clips": "charades_humaneva",
        "vsr.data.prepare_outputs": "outputs",
        "vsr.data.reds_files": "reds_files",
        "vsr.data.reds_preparation": "reds",
        "vsr.data.stereo_files": "stereo_files",
        "vsr.data.stereo_patches": "stereo_patches",
        "vsr.data.stereo_sets": "stereo_sets",
        "vsr.data.subimages": "subimages",
        "vsr.data.vimeo90k_preparation": "vimeo90k",
        "vsr.engine.generate_flow": "generate_flow",
        "vsr.models.raft": "raft",
    },
    "vsr.processes": {
        "vsr.utils.claims": "work_queue",
        "vsr.utils.dist": "dist",
        "vsr.utils.launched": "orphans",
        "vsr.utils.logs": "logs",
        "vsr.utils.meeting": "rendezvous",
        "vsr.utils.network_interface": "network_interface",
        "vsr.utils.slurm": "slurm",
    },
    "vsr.utils": {
        "vsr.utils.ahead": "parallel_map",
        "vsr.utils.judges": "perceptual_networks",
        "vsr.utils.windows": "frame_indices",
    },
}
_MOVES = {old: f"{package}.{new}" for package, names in _ROOMS.items() for old, new in names.items()}
MOVED = {old: _MOVES.get(new, new) for old, new in _MOVES.items()}  # some modules have moved twice
RENAMED = {  # module, by its name now: {name that it had: 'module:name' now, or ':name' in the same module}
    "vsr.archs.basicvsr": {
        "FADE": "vsr.propagation:FADE",
        "STILL": "vsr._old_functions:STILL",
        "State": "vsr.archs.recurrent_compat:State",
        "Step": "vsr.propagation:Step",
        "Upsampler": "vsr.archs.recurrent:FlowGuidedNetwork",
        "check_clip": "vsr.archs.recurrent:check_clip",
        "collected": "vsr.archs.recurrent_compat:collected",
        "lrelu": "vsr._old_functions:lrelu",
        "thrifty": "vsr._old_functions:thrifty",
        "thrifty_block": "vsr._old_functions:thrifty_block",
    },
    "vsr.archs.basicvsrpp": {"State": "vsr.archs.recurrent:SecondOrder"},
    "vsr.archs.blocks": {
        "BatchNorm2d": "vsr.ops.recompute:BatchNorm2d",
        "BatchNorm3d": "vsr.ops.recompute:BatchNorm3d",
        "Conv2d": "vsr.ops.winograd:Conv2d",
        "avoid_emulation": "vsr.archs.fast.nafnet:avoid_emulation",
        "checkpoint_activations": "vsr.ops.recompute:checkpoint_activations",
        "convolve": "vsr.ops.winograd:convolve",
        "in_layout_of": "vsr.ops.winograd:in_layout_of",
        "last_in_eval": "vsr.ops.winograd:last_in_eval",
        "multiplies_bfloat16": "vsr.archs.fast.nafnet:multiplies_bfloat16",
        "recomputed": "vsr.ops.recompute:recomputed",
    },
    "vsr.archs.fmanet_blocks": {
        name: f"vsr._old_functions:{name}" for name in ("ClipConv", "FrameConv", "bands", "frame_by_frame", "joined")
    },
    "vsr.archs.head": {"TILE": "vsr.archs.fast.head:TILE"},
    "vsr.archs.iart": {"State": "vsr.archs.recurrent:SecondOrder"},
    "vsr.archs.nafnet": {"laid_out": "vsr.archs.fast.nafnet:laid_out"},
    "vsr.archs.nafssr": {"DropPath": ":StochasticDepth"},
    "vsr.archs.realviformer": {"KeptStep": "vsr.propagation:Step"},
    "vsr.archs.spynet": {"PAIR_PIXELS": "vsr.ops.warp:PAIR_PIXELS"},
    "vsr.archs.stereo_fusion": {"rows_at_once": "vsr.archs.fast.stereo_fusion:rows_at_once"},
    "vsr.compat.registries": {name: f"vsr.compat.metrics:{name}" for name in ("FunctionMetric", "calculate_metric")},
    "vsr.config.dialects.forks": {"drop_outdated": "vsr.config.dialects.unread:drop_outdated"},
    "vsr.config": {"FMANET_LOSSES": "vsr.models.fmanet_options:FMANET_LOSSES"},
    "vsr.data.loading.bad_samples": {"TOLD": ":SHOWN"},
    "vsr.data.loading.loader": {"build_dataset": "vsr.data.build:build_dataset"},
    "vsr.reports.pages.originals": {"Source": ":PictureSeries"},
    "vsr.reports.pages.comparison": {"Clip": ":Frames"},
    "vsr.reports.pages.report": {"LARGEST_PNG": "vsr.reports.pages.report_page:LARGEST_PNG"},
    "vsr.reports.tracking.visdom_plots": {"WAITING": "vsr.reports.tracking.sender:WAITING"},
    "vsr.engine": {"experiments": "vsr.reports", "reports": "vsr.reports"},
    "vsr.engine.guards.sanity_checks": {
        "LARGEST_LAG": "vsr.reports.ema_lag:LARGEST_LAG",
        "warn_of_lagging_average": "vsr.reports.ema_lag:warn_of_lagging_average",
    },
    "vsr.engine.validating.evaluate": {"frame_file": "vsr.reports.file_names:frame_file"},
    "vsr.engine.resume": {"resume": "vsr._old_functions:resume"},
    "vsr.engine.sweeps.sweep": {
        "KEYS": "vsr.engine.sweeps.sweep_file:KEYS",
        "LONGEST": "vsr.engine.sweeps.sweep_file:LONGEST",
    },
    "vsr.engine.test": {"with_weights": "vsr.engine.stages:with_weights"},
    "vsr.inference.chunks": {"chunks": "vsr._old_functions:chunks"},
    "vsr.inference.exact": {"PassingNetwork": "vsr.inference.recurrent:Loop"},
    "vsr.inference.export": {"AXES": "vsr.inference.export_forms:AXES", "Report": ":Exported"},
    "vsr.inference.features": {
        "FeatureNetwork": ":WindowNetwork",
        "extracts_once": "vsr.inference.shortcuts:extracts_once",
        "with_kept_features": "vsr._old_functions:with_kept_features",
    },
    "vsr.inference.plan": {"Memory": ":MemoryNeed"},
    "vsr.inference.recurrent": {
        "CarryingNetwork": ":Loop",
        "PassingNetwork": ":Loop",
        "Report": ":OnFrames",
        "Share": ":ChunkProgress",
        "carries": "vsr._old_functions:carries",
        "loop_of": "vsr._old_functions:loop_of",
    },
    "vsr.inference.runner": {
        "AHEAD": "vsr.inference:AHEAD",
        "BEHIND": "vsr.inference:BEHIND",
        "Clip": ":FrameSource",
        "PRECISIONS": "vsr.inference.settings:PRECISIONS",
        "Precision": "vsr.inference:Precision",
        "check_tile": "vsr.inference.settings:check_tile",
        "infer": "vsr.inference:infer",
        "pieces": "vsr._old_functions:pieces",
        "restore_part": "vsr.inference:restore_segment",
    },
    "vsr.inference.tiles": {
        "Restorer": ":AnyNetwork",
        "average_flips": "vsr._old_functions:average_flips",
        "frames_first": "vsr.inference:frames_first",
        "pad_frames": "vsr._old_functions:pad_frames",
        "padded": "vsr._old_functions:padded",
        "tiled": "vsr._old_functions:tiled",
    },
    "vsr.jobs.clip_files": {
        "excerpt": "vsr.jobs._old_functions:excerpt",
        "restore_clip_file": "vsr.jobs._old_functions:restore_clip_file",
    },
    "vsr.jobs.clips": {
        "PART": ":SEGMENT",
        "Source": "vsr.reports.pages.comparison:Frames",
        "Target": ":Sink",
        "parts_of": ":segments_of",
        "restore_clip": "vsr.jobs._old_functions:restore_clip",
    },
    "vsr.jobs.default_weights": {"for_job": "vsr.jobs._old_functions:for_job"},
    "vsr.jobs.inputs": {"leading": "vsr.jobs._old_functions:leading"},
    "vsr.jobs.mixing": {"mixed_for": "vsr.jobs._old_functions:mixed_for"},
    "vsr.jobs.options": {
        "check_file_options": "vsr.jobs._old_functions:check_file_options",
        "encoding_of": "vsr.jobs._old_functions:encoding_of",
        "is_excerpt": "vsr.jobs._old_functions:is_excerpt",
        "report_unused": "vsr.jobs._old_functions:report_unused",
        "fingerprint": "vsr.jobs.job_hash:fingerprint",
    },
    "vsr.jobs.photo_channels": {"check_options": "vsr.jobs._old_functions:check_options"},
    "vsr.jobs.pipes": {"restore_pipe": "vsr.jobs._old_functions:restore_pipe"},
    "vsr.jobs.photos": {"Job": ":PhotoTask"},
    "vsr.jobs.run": {"RATE": "vsr.jobs.options:RATE", "restore_clip_file": "vsr.jobs._old_functions:restore_clip_file"},
    "vsr.jobs.video": {
        "compare_videos": "vsr.jobs.extras:compare_videos",
        "VideoJob": "vsr.jobs._old_functions:VideoJob",
    },
    "vsr.media.encoding.segments": {"appearing": "vsr.utils.files:replacing"},
    "vsr.models": {"weights": "vsr.weights"},
    "vsr.reports": {"sweep": "vsr.engine.sweeps.sweep"},
    "vsr.ops.deform_conv": {
        "ARGUMENTS": "vsr.ops.deform_definition:ARGUMENTS",
        "BLOCK_BYTES": "vsr.ops.deform_definition:BLOCK_BYTES",
    },
    "vsr.prepare.check_names": {"Report": ":OnProblem", "Tell": ":OnProblem"},
    "vsr.prepare.gopro_sidd": {"stem_suffix": "vsr.data.files.folders:_suffix"},
    "vsr.prepare.jobs": {"script_arguments": "vsr.cli.data.shared:add_work"},
    "vsr.prepare.lmdb_sources": {"Source": ":ImageToStore"},
    "vsr.prepare.recipe.material": {"divided": "vsr.prepare.recipe.split:divided"},
    "vsr.prepare.reds": {"MAX_SAID": ":MAX_NAMED"},
    "vsr.prepare.subimages": {"grid_arguments": "vsr.cli.data.shared:grid_arguments"},
    "vsr.prepare.vimeo90k": {"MAX_SAID": ":MAX_NAMED"},
    "vsr.processes.work_queue": {"claim_parts": ":claim_segments"},
}
_BECAME_PACKAGES = {  # former module: the module that has its names now
    "vsr.data.degradations": "vsr.data.degradations.pipeline",
    "vsr.weights": "vsr.weights.load",
}


def _place_of(module: str, name: str) -> str | None:
    """Return 'module:name' for an old name in a module; None if it had no such name."""
    if module in RENAMED:
        place = RENAMED[module].get(name)
        return module + place if place and place.startswith(":") else place
    if name.startswith("__") or importlib.util.find_spec(f"{module}.{name}"):  # a submodule that is being imported
        return None
    home = _BECAME_PACKAGES[module]
    return f"{home}:{name}" if hasattr(importlib.import_module(home), name) else None


class WithOldNames(SourceFileLoader):
    """Loads a module, and lets it answer to its old names."""

    def exec_module(self, module: ModuleType) -> None:
        def find(name: str) -> Any:
            place = _place_of(self.name, name)
            if place is None:
                raise AttributeError(f"module '{self.name}' has no attribute '{name}'", name=name, obj=module)
            return pkgutil.resolve_name(place)

        vars(module)["__getattr__"] = find
        super().exec_module(module)


class MovedModules(importlib.abc.MetaPathFinder, importlib.abc.InspectLoader):
    """Finds a moved module by its old name, and a module that has old names in it.

    The loaded module is the one at the new place, so its classes and its ``__spec__`` exist only once.
    """

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in MOVED:
            return importlib.util.spec_from_loader(fullname, self)
        spec = PathFinder.find_spec(fullname, path) if fullname in RENAMED or fullname in _BECAME_PACKAGES else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = WithOldNames(fullname, spec.loader.path)
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave this to ``exec_module``: Python would write the old spec into a module returned here."""

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__
        new = MOVED[old]
        warnings.warn(f"{old} is now {new}; the old name still works", DeprecationWarning, stacklevel=2)
        sys.modules[old] = importlib.import_module(new)  # Python returns this entry after loading

    def is_package(self, fullname: str) -> bool:
        return False

    def get_code(self, fullname: str) -> CodeType | None:
        """For ``python -m OLD_NAME``."""
        spec = importlib.util.find_spec(MOVED[fullname])
        assert spec is not None
        assert isinstance(spec.loader, importlib.abc.InspectLoader)
        return spec.loader.get_code(MOVED[fullname])

    def get_source(self, fullname: str) -> str | None:
        spec = importlib.util.find_spec(MOVED[fullname])
        assert spec is not None
        assert isinstance(spec.loader, importlib.abc.InspectLoader)
        return spec.loader.get_source(MOVED[fullname])


def install() -> None:
    """Make ``import`` find moved modules by their old names."""
    if not any(isinstance(finder, MovedModules) for finder in sys.meta_path):
        sys.meta_path.insert(0, MovedModules())
