#!/bin/sh
# Prints the bridge's alerts since the last run, and nothing if there are none. Run it from cron, which mails the output.
# See "Get alerts" in docs/operations.md.
#
#   mqbridge-alerts FOLDER SECONDS
#
# FOLDER keeps the time of the last run. After SECONDS without a heartbeat, the bridge counts as silent.
set -eu

folder=${1:?usage: mqbridge-alerts FOLDER SECONDS}
seconds=${2:?usage: mqbridge-alerts FOLDER SECONDS}
mkdir -p "$folder"

journal() {
    journalctl --quiet --no-pager --identifier=mqbridge --output=short-iso "$@"
}

# Each run covers the whole seconds since the last one, and the first run covers an hour. A cursor would be simpler, but
# journalctl skips an entry once the one that the cursor names has been rotated away.
now=$(($(date +%s) - 1))
if [ -s "$folder/time" ]; then last=$(cat "$folder/time"); else last=$((now - 3600)); fi
if [ "$last" -lt "$now" ]; then
    # Matches of one field are alternatives, and so are the groups between plus signs. Priority 3 is error, 4 is warn.
    journal --since="@$last.000001" --until="@$now" \
        MQBRIDGE_EVENT=problem_opened MQBRIDGE_EVENT=problem_continues MQBRIDGE_EVENT=problem_closed \
        MQBRIDGE_EVENT=starting \
        + MQBRIDGE_EVENT=possible_duplicate MQBRIDGE_EVENT=message_discarded PRIORITY=4 \
        + PRIORITY=3
fi
echo "$now" >"$folder/time"

heartbeats=$(journal --since="-${seconds}s" MQBRIDGE_EVENT=heartbeat)
if [ -z "$heartbeats" ] && [ ! -e "$folder/silent" ]; then
    echo "The bridge is silent: it has logged no heartbeat for $seconds seconds. Run: systemctl status mqbridge"
    touch "$folder/silent"
elif [ -n "$heartbeats" ] && [ -e "$folder/silent" ]; then
    echo "The bridge logs heartbeats again."
    rm "$folder/silent"
fi
