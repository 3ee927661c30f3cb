#!/usr/bin/env bash
# Tests the life cycle of the Debian package. Run it through machine.sh: trial.sh PACKAGE
# Covers installation, configuration, reload, crashes, upgrade, downgrade, restore, removal and purge.
# shellcheck disable=SC2016 # dollar signs in single quotes belong to queue names and configuration values
set -uo pipefail

# shellcheck source=packaging/tests/assertions.sh
. "$(dirname "$0")/assertions.sh"

package=$1
config=/etc/mqbridge/mqbridge.toml
routes=/etc/mqbridge/routes
state=/var/lib/mqbridge

# logged FIELD=VALUE...: succeeds if a journal entry since $since has these fields.
logged() {
    [[ -n $(journalctl --quiet --lines 1 --since "@$since" _SYSTEMD_UNIT=mqbridge.service "${@/#/MQBRIDGE_}") ]]
}

# printed TEXT: succeeds if the service has printed TEXT since $since. For errors before logging starts.
printed() {
    journalctl --quiet --unit mqbridge --output cat --since "@$since" | grep --quiet --fixed-strings -- "$1"
}

pid() {
    systemctl show --property MainPID --value mqbridge
}

has_another_pid_than() {
    [[ $(pid) != "$1" && $(pid) != 0 ]] && systemctl --quiet is-active mqbridge
}

as_bridge() {
    runuser -u mqbridge -- "$@"
}

messages() {
    mqbridge queue list --json | tr -d ' \n' | grep --only-matching '"messages":[0-9]*' | head -1 | cut -d : -f 2
}

guid() {
    grep '^guid = ' $state/identity
}

# repacked REVISION [SED-EXPRESSION]: rebuilds the package with a new revision, optionally editing mqbridge.toml.
repacked() {
    rm -rf /tmp/tree
    dpkg-deb --raw-extract "$package" /tmp/tree
    sed --in-place "s/^\(Version: [^-]*\)-.*/\1-$1/" /tmp/tree/DEBIAN/control
    [[ -z ${2:-} ]] || sed --in-place "$2" /tmp/tree/etc/mqbridge/mqbridge.toml
    dpkg-deb -Znone --root-owner-group --build /tmp/tree "/tmp/mqbridge-$1.deb" >/dev/null
    rm -rf /tmp/tree
}

install() {
    dpkg --install --force-confold "$1"
}

# Updating the manual page index would take longer than the whole test.
rm -f /var/lib/man-db/auto-update

part "install and purge: no files remain"
ok install "$package"
ok dpkg --purge mqbridge
for path in /etc/mqbridge /etc/default/mqbridge $state /usr/bin/mqbridge /usr/share/doc/mqbridge \
    /usr/lib/systemd/system/mqbridge.service /etc/systemd/system/multi-user.target.wants/mqbridge.service; do
    [[ ! -e $path && ! -L $path ]] || wrong "$path was not removed"
done

part "install: paths, owners and modes"
ok install "$package"
says "not started because no routes are configured"
while read -r path expected; do
    is "$path" "$expected" "$(stat --format '%U:%G %a' "$path" 2>&1)"
done <<FILES
/usr/bin/mqbridge root:root 755
/etc/mqbridge root:mqbridge 750
/etc/mqbridge/mqbridge.toml root:mqbridge 640
/etc/mqbridge/routes root:mqbridge 750
/etc/default/mqbridge root:root 640
$state mqbridge:mqbridge 700
/usr/lib/systemd/system/mqbridge.service root:root 644
/usr/share/man/man1/mqbridge.1.gz root:root 644
/usr/share/man/man1/mqbridge-run.1.gz root:root 644
/usr/share/bash-completion/completions/mqbridge root:root 644
/usr/share/zsh/vendor-completions/_mqbridge root:root 644
/usr/share/fish/vendor_completions.d/mqbridge.fish root:root 644
/usr/share/doc/mqbridge/copyright root:root 644
/usr/share/doc/mqbridge/changelog.Debian.gz root:root 644
/usr/share/doc/mqbridge/THIRD-PARTY.gz root:root 644
/usr/share/doc/mqbridge/README.md root:root 644
/usr/share/doc/mqbridge/docs/operations.md root:root 644
/usr/share/doc/mqbridge/docs/status-page.png root:root 644
/usr/share/doc/mqbridge/config/routes/orders.toml root:root 644
/usr/share/doc/mqbridge/config/examples/starter/mqbridge.toml root:root 644
/usr/share/doc/mqbridge/config/grafana/mqbridge.json root:root 644
/usr/share/doc/mqbridge/config/prometheus/alerts.yml root:root 644
/usr/share/doc/mqbridge/config/prometheus/alerts.test.yml root:root 644
/usr/share/doc/mqbridge/config/journald/mqbridge-alerts.sh root:root 644
/usr/share/doc/mqbridge/config/rsyslog/mqbridge.conf root:root 644
FILES
is "the list of configuration files" "/etc/default/mqbridge /etc/mqbridge/mqbridge.toml" \
    "$(dpkg-query --show --showformat '${Conffiles}' mqbridge | awk '{ print $1 }' | sort | xargs)"
is "the user" "$state:/usr/sbin/nologin" "$(getent passwd mqbridge | cut -d : -f 6,7)"
is "the user's password status" "L" "$(passwd --status mqbridge | cut -d ' ' -f 2)"
ok as_bridge mqbridge version
ok as_bridge mqbridge check --verbose
says "keeps at most 10 GiB in $state"
says "is controlled by $state/admin.sock"
(($(wc --lines <$config) < 20)) || wrong "$config is not short"
ok systemd-analyze verify /usr/lib/systemd/system/mqbridge.service
is "the output of systemd-analyze verify" "" "$(cat $said)"
# The threshold is ten times the exposure score, which ranges from 0 to 10.
ok systemd-analyze security --threshold=15 mqbridge.service
exposure=$(grep --only-matching --max-count 1 'Overall exposure.*' $said)
echo "$exposure"
# Other systemd versions may compute a different score.
if [[ $(systemctl --version | head -1) == "systemd 252 "* ]]; then
    is "the exposure score in docs/deployment.md" "$(awk '{ print $6 }' <<<"$exposure")" \
        "$(sed -n 's/.*systemd-analyze security mqbridge` gives it \([0-9.]*\) .*/\1/p' /usr/share/doc/mqbridge/docs/deployment.md)"
fi
while IFS='=' read -r property expected; do
    is "$property of the unit" "$expected" "$(systemctl show --property "$property" --value mqbridge)"
done <<'PROPERTIES'
Type=notify
NotifyAccess=main
Restart=always
RestartUSec=10s
RestartPreventExitStatus=2 78
TimeoutStopUSec=1min
LimitNOFILE=65536
LimitCORE=0
User=mqbridge
Group=mqbridge
UMask=0077
NoNewPrivileges=yes
CapabilityBoundingSet=
AmbientCapabilities=
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
PrivateDevices=yes
MemoryDenyWriteExecute=yes
RestrictSUIDSGID=yes
StateDirectory=mqbridge
StateDirectoryMode=0700
CacheDirectory=mqbridge
RuntimeDirectory=mqbridge
RuntimeDirectoryMode=0700
ReadWritePaths=
PROPERTIES
is "the unit" "enabled" "$(systemctl is-enabled mqbridge)"
ok systemctl start mqbridge
is "a bridge without routes" "inactive" "$(systemctl is-active mqbridge)"

part "run in a terminal: it needs no folder of systemd, and leaves no file that the service cannot use"
printf '[from]\nqueue = '"'"'private$\\orders'"'"'\n\n[to]\nconnector = "rabbit"\nexchange = "orders"\n' >$routes/orders.toml
for user in root mqbridge; do
    setpriv --reuid $user --regid $user --init-groups mqbridge run >/tmp/terminal 2>&1 &
    terminal=$!
    eventually mqbridge status
    kill -TERM $terminal
    wait $terminal || { wrong "mqbridge run as $user failed:" && cat /tmp/terminal; }
    is "the files of other users after a run as $user" "" "$(find $state ! -user mqbridge)"
done
# This file holds no secret, and has got the terminal's umask. The next part checks the modes that the service gives.
rm $state/store.pid

part "configure: the bridge runs in its sandbox"
mkdir /run/systemd/system/mqbridge.service.d
printf '[Service]\nRestartSec=100ms\nWatchdogSec=4s\n' >/run/systemd/system/mqbridge.service.d/trial.conf
ok systemctl daemon-reload
sed --in-place 's|^uris = .*|uris = ["${RABBIT_URI}"]|; s|^name *= "bridge01"|name = "warehouse"|' $config
since=$(date +%s)
fails systemctl start mqbridge
eventually printed "connectors.rabbit.uris: the environment variable RABBIT_URI is not set"
is "the state after a start with an invalid configuration" "failed" "$(systemctl is-active mqbridge)"
is "its exit code" "78" "$(systemctl show --property ExecMainStatus --value mqbridge)"
is "the number of restarts" "0" "$(systemctl show --property NRestarts --value mqbridge)"
# No broker listens on this port. Using a host name also tests name resolution in the sandbox.
echo 'RABBIT_URI=amqp://guest:secret&$x@localhost:5679/%2f' >>/etc/default/mqbridge
since=$(date +%s)
ok systemctl start mqbridge
is "the bridge" "active" "$(systemctl is-active mqbridge)"
eventually logged EVENT=listening PROTOCOL=tcp
eventually logged EVENT=connector_retry "REASON=localhost:5679 refuses connections; check that the broker is running and listens on this port"
fails logged EVENT=memory_unshielded
fails logged EVENT=sessions_limited
status=/proc/$(pid)/status
is "its user" "$(id --user mqbridge)" "$(awk '/^Uid/ { print $3 }' "$status")"
for capabilities in CapEff CapPrm CapBnd CapInh CapAmb; do
    is "$capabilities" "0000000000000000" "$(awk "/^$capabilities/ { print \$2 }" "$status")"
done
is "its NoNewPrivs flag" "1" "$(awk '/^NoNewPrivs/ { print $2 }' "$status")"
is "its seccomp mode" "2" "$(awk '/^Seccomp:/ { print $2 }' "$status")"
most=$(ulimit -Hn)
is "its limits" "$((most < 65536 ? most : 65536)) 0" "$(awk '/^Max open files/ { files = $5 } /^Max core/ { core = $6 } END { print files, core }' "/proc/$(pid)/limits")"
for place in / /etc /usr /home /var /etc/mqbridge; do
    fails nsenter --mount --target "$(pid)" touch $place/trial
done
is "state files accessible to other users" "" "$(find $state /run/mqbridge -mindepth 0 \( -perm /077 -o ! -user mqbridge \))"
ok mqbridge send --to 'DIRECT=TCP:127.0.0.1\private$\orders' --delivery recoverable --label trial --body kept
is "the number of queued messages" "1" "$(messages)"
ok mqbridge status

part "reload with a valid and an invalid configuration"
running=$(pid)
ok systemctl reload mqbridge
cp $config /tmp/right
echo '[nonsense]' >>$config
fails systemctl reload mqbridge
is "the process id after a failed reload" "$running" "$(pid)"
is "the bridge" "active" "$(systemctl is-active mqbridge)"
cp /tmp/right $config

part "kill: the bridge restarts and keeps its message"
kill -KILL "$running"
eventually has_another_pid_than "$running"
eventually test "$(messages)" = 1

part "hang: the watchdog restarts the bridge"
running=$(pid)
kill -STOP "$running"
eventually has_another_pid_than "$running"
eventually test "$(messages)" = 1

part "upgrade: the bridge restarts, and keeps the edited configuration and the message"
identity=$(guid)
[[ -n $identity ]] || wrong "$state/identity shows no guid"
running=$(pid)
repacked 2 '1a # With a further line.'
since=$(date +%s)
ok install /tmp/mqbridge-2.deb
ok cmp $config /tmp/right
[[ -e $config.dpkg-dist ]] || wrong "the new mqbridge.toml is not beside the edited one"
has_another_pid_than "$running" || wrong "the previous process is still running"
eventually logged EVENT=stopped CLEAN=true
is "the number of queued messages" "1" "$(messages)"
is "the identity" "$identity" "$(guid)"

part "upgrade with an invalid configuration: a warning is printed, and the previous version keeps running"
running=$(pid)
echo '[nonsense]' >>$config
repacked 3
ok install /tmp/mqbridge-3.deb
says "nonsense"
says "The previous version is still running"
is "the process" "$running" "$(pid)"
cp /tmp/right $config
ok systemctl restart mqbridge

part "upgrade of a disabled service: it stays disabled"
ok systemctl disable --now mqbridge
repacked 4
ok install /tmp/mqbridge-4.deb
is "the unit" "disabled" "$(systemctl is-enabled mqbridge)"
is "the bridge" "inactive" "$(systemctl is-active mqbridge)"
ok systemctl enable --now mqbridge
is "the number of queued messages" "1" "$(messages)"

part "upgrade with the environment in a drop-in file: it succeeds, and no password appears in a command line"
mv /etc/default/mqbridge /tmp/default
elsewhere=/run/systemd/system/mqbridge.service.d/environment.conf
echo '[Service]' >$elsewhere
sed 's|%|%%|g; s|^RABBIT_URI=.*|Environment="&"|; /^#/d' /tmp/default >>$elsewhere
ok systemctl daemon-reload
ok systemctl restart mqbridge
running=$(pid)
repacked 5
# Wrap the programs that an upgrade may call, to record their arguments.
mkdir /tmp/spies
for program in bash env perl runuser sh xargs; do
    printf '#!/bin/bash\necho "$0 $*" >>/tmp/called\nexec %s "$@"\n' "$(command -v $program)" >/tmp/spies/$program
done
chmod +x /tmp/spies/*
PATH=/tmp/spies:$PATH ok install /tmp/mqbridge-5.deb
is "the package" "install ok installed" "$(dpkg-query --show --showformat '${Status}' mqbridge)"
[[ ! -e /etc/default/mqbridge ]] || wrong "/etc/default/mqbridge was recreated"
# The restart proves that the configuration check passed, which requires RABBIT_URI.
has_another_pid_than "$running" || wrong "the previous process is still running"
ok grep "mqbridge check" /tmp/called
fails grep "secret" /tmp/called
mv /tmp/default /etc/default/mqbridge
rm $elsewhere
ok systemctl daemon-reload

part "downgrade"
ok install /tmp/mqbridge-2.deb
is "the number of queued messages" "1" "$(messages)"

part "restore from a backup: the identity and the message are kept"
ok systemctl stop mqbridge
rm -r /run/systemd/system/mqbridge.service.d
ok systemctl daemon-reload
ok tar --create --file /tmp/state.tar --directory $state .
rm -rf $state
mkdir --mode 0700 $state
chown mqbridge:mqbridge $state
ok tar --extract --file /tmp/state.tar --directory $state --same-owner
ok systemctl start mqbridge
# Checked here because the value needs a running process, and this test's override is now removed.
is "the watchdog timeout" "30s" "$(systemctl show --property WatchdogUSec --value mqbridge)"
is "the number of queued messages" "1" "$(messages)"
is "the identity" "$identity" "$(guid)"

part "remove: configuration and state are kept, and a reinstallation uses them"
ok dpkg --remove mqbridge
[[ ! -e /usr/bin/mqbridge ]] || wrong "the binary was not removed"
is "the bridge" "inactive" "$(systemctl is-active mqbridge)"
ok cmp $config /tmp/right
ok install "$package"
eventually systemctl --quiet is-active mqbridge
is "the number of queued messages" "1" "$(messages)"
is "the identity" "$identity" "$(guid)"

part "purge: state and routes are kept"
ok dpkg --purge mqbridge
says "$state was not removed"
for path in $state/identity $state/qm.pem $state/store.redb $routes/orders.toml; do
    [[ -e $path ]] || wrong "$path was removed"
done
[[ ! -e $config ]] || wrong "$config was not removed"
is "the unit" "" "$(systemctl list-unit-files --no-legend mqbridge.service)"

verdict "all package checks passed"
