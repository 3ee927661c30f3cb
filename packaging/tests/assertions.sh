#!/usr/bin/env bash
# Assertions for the package tests. Each failure is printed and counted, and the test continues.

failures=0
# The file that holds the output of the last command.
said=/tmp/said

part() {
    echo "-- $1"
}

wrong() {
    failures=$((failures + 1))
    echo "FAILED: $1"
}

# is WHAT EXPECTED ACTUAL
is() {
    [[ $2 == "$3" ]] || wrong "$1: expected \"$2\", got \"$3\""
}

# ok COMMAND...: asserts that the command succeeds. Its output is saved in $said.
ok() {
    "$@" >$said 2>&1 || { wrong "$* failed ($?):" && cat $said; }
}

# fails COMMAND...: asserts that the command fails.
fails() {
    if "$@" >$said 2>&1; then wrong "$* did not fail:" && cat $said; fi
}

# says TEXT: asserts that the output of the last command contains TEXT.
says() {
    grep --quiet --fixed-strings -- "$1" $said || { wrong "the output does not contain \"$1\":" && cat $said; }
}

# eventually COMMAND...: asserts that the command succeeds within a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    while ((SECONDS < deadline)); do
        "$@" >$said 2>&1 && return
        sleep 0.1
    done
    wrong "$* still fails after a minute:"
    cat $said
}

# verdict SENTENCE: exits with 1 if any assertion failed, and otherwise prints SENTENCE.
verdict() {
    if ((failures > 0)); then
        echo "failed assertions: $failures"
        exit 1
    fi
    echo "$1"
}
