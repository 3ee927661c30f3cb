#!/usr/bin/env bash
# Runs a program on a disposable test machine: packaging/tests/machine.sh FOLDER PROGRAM [ARGUMENT...]
#
# The machine's root file system is an in-memory overlay of the host's. It has its own process, mount, host name and
# network namespaces (loopback only), and systemd is its first process. FOLDER is mounted at /shared.
# PROGRAM runs as root, and its output and exit code are passed on. Exit code 124 means that it timed out, and 125 that
# this host cannot run the machine.
set -euo pipefail

if [[ ${1:-} == --inside ]]; then
    memory=$2 folder=$3
    shift 3
    mount --make-rprivate /
    mount -t tmpfs none "$memory"
    mkdir "$memory/changes" "$memory/work" "$memory/root"
    root=$memory/root
    mount -t overlay overlay -o "lowerdir=/,upperdir=$memory/changes,workdir=$memory/work" "$root"
    mount -t proc proc "$root/proc"
    mount -t sysfs sysfs "$root/sys"
    mount -t cgroup2 none "$root/sys/fs/cgroup"
    mount -t tmpfs -o mode=755 none "$root/dev"
    for device in null zero full random urandom tty; do
        touch "$root/dev/$device"
        mount --bind "/dev/$device" "$root/dev/$device"
    done
    mkdir "$root/dev/shm" "$root/dev/pts"
    mount -t tmpfs none "$root/dev/shm"
    mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts "$root/dev/pts"
    ln -s pts/ptmx "$root/dev/ptmx"
    ln -s /proc/self/fd "$root/dev/fd"
    mount -t tmpfs -o mode=755 none "$root/run"
    mount -t tmpfs none "$root/tmp"
    mkdir -p "$root/shared" "$root/before"
    mount --bind "$folder" "$root/shared"

    # Start none of the host's services, but let packages start their own.
    rm -f "$root/usr/sbin/policy-rc.d"
    echo 00000000000000000000000000000001 >"$root/etc/machine-id"
    units=$root/etc/systemd/system
    mkdir -p "$units"
    ln -sf /dev/null "$units/network-online.target"
    # This service would change the interpreters of the host's kernel.
    ln -sf /dev/null "$units/systemd-binfmt.service"
    printf '[Unit]\nRequires=sysinit.target trial.service\nAfter=sysinit.target\n' >"$units/trial.target"
    printf '%q ' "$@" >"$root/run/trial"
    cat >"$units/trial.service" <<'UNIT'
[Unit]
DefaultDependencies=no
After=sysinit.target

[Service]
Type=oneshot
StandardOutput=file:/shared/output
StandardError=file:/shared/output
ExecStart=/bin/sh -c '. /run/trial; echo $$? >/shared/code; systemctl --no-block exit'
UNIT
    cd "$root"
    pivot_root . before
    umount --lazy before
    exec env --ignore-environment PATH=/usr/sbin:/usr/bin:/sbin:/bin container=trial \
        /lib/systemd/systemd --unit=trial.target --show-status=false --log-target=null
fi

cannot() {
    echo "$1" >&2
    exit 125
}

folder=$(realpath "$1")
shift
[[ $EUID == 0 ]] || cannot "this script must run as root"
[[ -x /lib/systemd/systemd ]] || cannot "systemd is not installed"
unshare --mount --pid --uts --ipc --net --cgroup --fork true || cannot "this process may not create namespaces"
groups=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)
[[ -n $groups ]] || cannot "cgroup2 is not mounted"
group=$groups$(awk -F : '$1 == 0 { print $3; exit }' /proc/self/cgroup)/trial-$$
mkdir "$group" 2>/dev/null || cannot "cannot create a control group in $groups"
memory=$(mktemp --directory)
trap clean EXIT
# Retries, because killed processes take a moment to leave the control group.
# shellcheck disable=SC2317 # called by the trap
clean() {
    rmdir "$memory"
    for _ in {1..50}; do
        find "$group" -depth -type d -exec rmdir {} + 2>/dev/null && return
        sleep 0.1
    done
}

rm -f "$folder/output" "$folder/code"
touch "$folder/output"
(
    echo "$BASHPID" >"$group/cgroup.procs"
    exec timeout --signal=KILL "${TRIAL_SECONDS:-300}" \
        unshare --mount --pid --uts --ipc --net --cgroup --fork --kill-child \
        bash "$0" --inside "$memory" "$folder" "$@"
) || true
cat "$folder/output"
if [[ ! -s $folder/code ]]; then
    [[ -s $folder/output ]] || { echo "systemd did not start" >&2; exit 1; }
    echo "the test timed out"
    exit 124
fi
exit "$(cat "$folder/code")"
