#!/usr/bin/env bash
# Runs the trials of the installed guide with the installed program. Run it through machine.sh: guide.sh PACKAGE TESTS
# TESTS is the binary of the test target e2e.
set -uo pipefail

# shellcheck source=packaging/tests/assertions.sh
. "$(dirname "$0")/assertions.sh"

ip link set lo up
echo "127.0.0.1 localhost $(hostname)" >/etc/hosts
# Updating the manual page index would take longer than the whole test.
rm -f /var/lib/man-db/auto-update
ok dpkg --install "$1"

part "the trials work as printed"
cd /usr/share/doc/mqbridge || exit
ok env HOME=/root MQBRIDGE_TEST_PACKAGE=1 MQBRIDGE_TEST_SKIP_FAILS=1 "$2" --test-threads 2 word_for_word
says "getting_started_works_word_for_word ... ok"
says "the_production_site_works_word_for_word ... ok"
tail --lines 2 $said
is "the files that the trials have left in the service's state directory" "" "$(ls --almost-all /var/lib/mqbridge)"

part "a command says that it passes over the file in the current folder"
cd "$(mktemp --directory)" || exit
ok mqbridge new
fails mqbridge status
says "reading /etc/mqbridge/mqbridge.toml; for the file in this folder, add -c mqbridge.toml"
# This user cannot look into the folder, and so must not be told of a file there.
ok runuser -u mqbridge -- mqbridge check
fails grep "in this folder" <<<"$(cat $said)"

verdict "all checks of the guide passed"
