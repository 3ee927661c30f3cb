#!/usr/bin/env bash
# Runs the image with compose.yaml, on Podman and Docker's Compose. Run it through machine.sh, in a folder that has the
# image as image.tar, the folder "packaging" of the archive, and the programs mqbridge and docker-compose.
#
#     "Windows" 10.1.0.5 --- 10.1.0.4 this machine, port 1801 mapped --- mqbridge --- rabbitmq
#
# No registry is reachable, so the service "rabbitmq" gets an empty image with this machine's RabbitMQ mounted into it.
# shellcheck disable=SC2016 # dollar signs in single quotes belong to queue names
set -uo pipefail

shared=$(dirname "$0")
# shellcheck source=packaging/tests/assertions.sh
. "$shared/assertions.sh"

export PATH=$shared:$PATH HOME=/root DOCKER_HOST=unix:///run/podman.sock
cp -r "$shared/packaging" /srv/packaging
# As in a user's own folder, which the bridge's user cannot write to.
chown -R 1000:1000 /srv/packaging
cd /srv/packaging || exit

windows() {
    ip netns exec windows "$@"
}

in_bridge() {
    docker-compose exec -T mqbridge mqbridge "$@"
}

guid() {
    in_bridge id --json | jq --raw-output .guid
}

# api PATH JSON: posts to RabbitMQ's management API through its mapped port.
api() {
    curl --silent --fail --user mqbridge:change-me --json "$2" "http://127.0.0.1:15672/api/$1"
}

has_order() {
    api queues/%2f/orders/get '{"count":9,"ackmode":"ack_requeue_true","encoding":"auto"}' | grep --fixed-strings "$1"
}

send_order() {
    windows mqbridge send --to 'DIRECT=OS:bridge01\private$\orders' --host 10.1.0.4 --label new --body "$@"
}

finish() {
    ((failures == 0)) || docker-compose logs --tail 20
    verdict "all container checks passed"
}

ip link set lo up
ip netns add windows
ip link add outside type veth peer name eth0 netns windows
ip address add 10.1.0.4/24 dev outside
ip link set outside up
windows sh -c 'ip link set lo up; ip address add 10.1.0.5/24 dev eth0; ip link set eth0 up'

mkdir -p /etc/containers /tmp/broker/{etc,var/lib/rabbitmq,var/log/rabbitmq,tmp}
printf '[storage]\ndriver = "vfs"\ngraphroot = "/tmp/storage"\nrunroot = "/run/storage"\n' >/etc/containers/storage.conf
# The test machine has no controllers in its control group, and cannot raise the host's limits.
cat >/etc/containers/containers.conf <<SETTINGS
[containers]
cgroups = "disabled"
default_ulimits = []
[network]
network_backend = "netavark"
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
SETTINGS
podman system service --time 0 "$DOCKER_HOST" >/tmp/podman.log 2>&1 &

part "the image loads"
ok podman load --input "$shared/image.tar"
cp -P /bin /sbin /lib /lib64 /tmp/broker
mkdir /tmp/broker/etc/rabbitmq
echo '[rabbitmq_management].' >/tmp/broker/etc/rabbitmq/enabled_plugins
tar --create --directory /tmp/broker . | podman import --quiet - docker.io/library/broker >/dev/null
cat >compose.override.yaml <<OVERRIDE
services:
  rabbitmq:
    image: broker
    command: [rabbitmq-server]
    environment: {PATH: "/usr/lib/rabbitmq/bin:/usr/bin", HOME: /var/lib/rabbitmq, LANG: C.UTF-8}
    volumes: ["/usr:/usr:ro", "/etc/alternatives:/etc/alternatives:ro"]
  mqbridge:
    # The test machine cannot exceed its host's limits.
    ulimits: {nofile: $(ulimit -Hn), nproc: 4096}
OVERRIDE
eventually docker-compose ps

part "one command starts everything, and the bridge finds the broker by its name"
ok docker-compose up --detach
((failures == 0)) || finish
eventually curl --silent --fail http://127.0.0.1:9180/readyz
ok podman healthcheck run mqbridge-mqbridge-1
identity=$(guid)
ok grep --fixed-strings "guid = \"$identity\"" record/identity
ok in_bridge check --online

part "the bridge has its own user, no capabilities, and a read-only root without a shell"
pid=$(podman inspect --format '{{.State.Pid}}' mqbridge-mqbridge-1)
is "the user, capabilities and NoNewPrivs" "10001 0000000000000000 1" \
    "$(awk '/^(Uid|CapBnd|NoNewPrivs):/ { print $2 }' "/proc/$pid/status" | xargs)"
fails in_bridge new /etc/trial
says "Read-only file system"
fails docker-compose exec -T mqbridge sh -c true
is "the state directory" "10001 700" "$(stat --format '%u %a' "/proc/$pid/root/var/lib/mqbridge")"

part "a transactional message from another machine reaches RabbitMQ, and its final acknowledgment returns"
ok send_order first-order --delivery transactional --wait-final
eventually has_order first-order

part "a message from RabbitMQ reaches that machine"
windows mqbridge receive --listen 10.1.0.5:1801 >/tmp/received 2>&1 &
reply='{"routing_key":"replies","payload":"first-reply","payload_encoding":"string",
    "properties":{"reply_to":"DIRECT=TCP:10.1.0.5\\private$\\replies"}}'
ok api exchanges/%2f/amq.default/publish "$reply"
eventually grep first-reply /tmp/received

part "new containers keep the identity and a waiting message"
ok docker-compose stop rabbitmq
ok send_order second-order
ok docker-compose stop mqbridge
is "the exit code after SIGTERM" "0" "$(podman inspect --format '{{.State.ExitCode}}' mqbridge-mqbridge-1)"
ok docker-compose down
ok docker-compose up --detach
eventually has_order second-order
is "the identity" "$identity" "$(guid)"

part "a lost volume stops the start, and a backup restores it"
install --directory --owner 10001 backup
backup=(docker-compose run --rm --no-deps -T --volume ./backup:/backup mqbridge store)
ok docker-compose stop mqbridge
ok "${backup[@]}" backup /backup/mqbridge.tar
ok docker-compose rm --force mqbridge identity
ok podman volume rm mqbridge_mqbridge-state
fails docker-compose up --detach
ok docker-compose logs identity
says "its state is lost or not mounted"
ok "${backup[@]}" restore /backup/mqbridge.tar
ok docker-compose up --detach
eventually in_bridge status
is "the restored identity" "$identity" "$(guid)"

finish
