#!/usr/bin/env bash
# Tests the setup of packaging/Dockerfile and compose.yaml without a container engine: the same user, no capabilities,
# and a read-only root file system. Run it through machine.sh: container.sh PACKAGE COMPOSE-FOLDER
# shellcheck disable=SC2016 # dollar signs in single quotes belong to queue names and configuration values
set -uo pipefail

# shellcheck source=packaging/tests/assertions.sh
. "$(dirname "$0")/assertions.sh"

package=$1
compose=$2

image=/tmp/image
state=$image/var/lib/mqbridge
user=10001
export RABBIT_URI=amqp://mqbridge:change-me@localhost:5679/%2f

# in_container COMMAND...: runs the command with the container's mounts, user and privileges.
in_container() {
    # shellcheck disable=SC2016 # expanded by the inner shell
    unshare --mount sh -c '
        mount --bind "$0" /var/lib/mqbridge
        mount --bind "$1" /run/mqbridge
        mount --bind "$2" /etc/mqbridge
        mount -o remount,bind,ro,mode=755 /etc/mqbridge
        mount -o remount,bind,ro /
        shift 2
        exec setpriv --reuid 10001 --regid 10001 --clear-groups --bounding-set=-all --no-new-privs -- "$@"
    ' "$state" "$image/run/mqbridge" "$image/etc/mqbridge" "$@"
}

dpkg-deb --extract "$package" /tmp/package
cp /tmp/package/usr/bin/mqbridge /usr/bin/mqbridge
install -d -m 0755 /var/lib/mqbridge /run/mqbridge /etc/mqbridge
install -d -m 0755 $image/etc
cp -r "$compose" $image/etc/mqbridge
install -d -o $user -g $user -m 0700 $state $image/run/mqbridge

part "an empty volume: the bridge refuses to start and creates nothing"
fails in_container mqbridge run --require-state
says "/var/lib/mqbridge holds no identity"
says "mqbridge init"
is "the contents of the volume" "" "$(ls -A $state)"

part "after init, the bridge runs on a read-only root file system"
ok in_container mqbridge init
identity=$(cat $state/identity)
in_container mqbridge run --require-state >/tmp/log 2>&1 &
running=$!
eventually in_container mqbridge status
fails in_container touch /etc/trial
ok mqbridge send --to 'DIRECT=TCP:127.0.0.1\private$\orders' --label trial --body kept
kill -TERM "$(pgrep -x mqbridge)"
wait $running
is "the exit code after SIGTERM" "0" "$?"
fails in_container mqbridge status

part "a missing store prevents the start, and a second init keeps the identity"
mv $state/store.redb /tmp/store.redb
fails in_container mqbridge run --require-state
says "/var/lib/mqbridge holds no store"
mv /tmp/store.redb $state/store.redb
ok in_container mqbridge init
is "the identity" "$identity" "$(cat $state/identity)"

verdict "all container checks passed"
