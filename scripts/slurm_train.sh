#!/usr/bin/env bash
# Train with SLURM, on one or more nodes: one process per GPU. Edit the #SBATCH lines for your cluster, then, in the
# folder of the project,
#
#     sbatch scripts/slurm_train.sh -opt options/train/EDVR/edvr_m_x4_reds.yml [other arguments of train.py]
#
# Two minutes before its time limit the run saves its state, and the job is queued again, until the run is finished. A
# run that fails resumes from its last state, at most RESTARTS times. PYTHON sets the interpreter (default: python).
#
# srun starts one process per GPU and forwards SIGUSR1 to all of them. torchrun does not: if you use it instead of
# srun, start it with --signals-to-handle=SIGTERM,SIGINT,SIGHUP,SIGQUIT,SIGUSR1, or the signal kills the run unsaved.
# It kills its processes 30 s after the signal: --shutdown-timeout=110 gives a long step or validation enough time.

#SBATCH --job-name=vsr
#SBATCH --nodes=1
#SBATCH --ntasks-per-node=8
#SBATCH --gpus-per-node=8
#SBATCH --cpus-per-task=8
#SBATCH --time=24:00:00
#SBATCH --output=slurm-%j.out
#SBATCH --open-mode=append
#SBATCH --requeue
#SBATCH --signal=B:USR1@120

set -euo pipefail
cd "${SLURM_SUBMIT_DIR:-.}" # SLURM runs a copy of this file, somewhere else

python=${PYTHON:-python}
restarts=${RESTARTS:-3}
preempted='' interrupted='' step=''

# The signal comes to this script alone; srun hands it on to all processes, which save their state and end.
note_signal() {
    preempted=1 interrupted=1
    if [[ -n $step ]]; then kill -USR1 "$step" 2>/dev/null || true; fi
}
trap note_signal USR1

# The folder of the run; the mistakes in the option file are found here, too, and reported once. It is the last line: what
# comes before is of Python's own start (sitecustomize).
folder=$(SLURM_NTASKS=1 "$python" train.py "$@" --where)
folder=${folder##*$'\n'}
if [[ -z $folder ]]; then
    echo "slurm_train.sh: expected the folder of the run from train.py --where, got nothing" >&2
    exit 1
fi

launch=(srun --kill-on-bad-exit=1)
if [[ -n ${SLURM_CPUS_PER_TASK:-} ]]; then launch+=("--cpus-per-task=$SLURM_CPUS_PER_TASK"); fi

arguments=("$@")
continue_from_now_on() { # --fresh is meant for the first start of all
    local argument
    arguments=()
    for argument; do
        if [[ $argument != --fresh ]]; then arguments+=("$argument"); fi
    done
}
if ((${SLURM_RESTART_COUNT:-0} > 0)); then continue_from_now_on "$@"; fi

status=1
for ((attempt = 0; attempt <= restarts; attempt++)); do
    if [[ -n $preempted ]]; then break; fi
    "${launch[@]}" "$python" train.py "${arguments[@]}" &
    step=$!
    while :; do # a signal ends the wait, not the run
        interrupted='' status=0
        wait "$step" || status=$?
        if [[ -z $interrupted ]]; then break; fi
    done
    step=''
    if ((status == 0)); then break; fi
    printf 'slurm_train.sh: start %d of %d ended with status %d\n' $((attempt + 1)) $((restarts + 1)) "$status" >&2
    continue_from_now_on "$@"
    export VSR_RESTARTED=1 # vsr then takes your files as they were at the first start, as it does after a requeue
done

# A run that succeeded and left no file PREEMPTED is finished, even if the signal arrived. If the run's folder is not where
# expected, the job is queued again: this costs a finished run nothing, while an unfinished one would lose days.
if [[ -n $preempted && ! -d $folder ]]; then
    printf "slurm_train.sh: expected the folder of the run at '%s', found none; the job is queued again\n" "$folder" >&2
fi
if [[ -n $preempted && (! -d $folder || -e $folder/PREEMPTED || $status -ne 0) ]]; then
    scontrol requeue "$SLURM_JOB_ID"
    status=0
fi
exit "$status"
