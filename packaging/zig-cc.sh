#!/usr/bin/env bash
# The C compiler and linker of packaging/musl.sh: Zig, with the arguments of Cargo and rustc translated.
set -euo pipefail

arguments=()
for argument in "$@"; do
    case $argument in
    # Zig has its own names for targets, and adds musl's start files and libraries itself.
    --target=* | -nodefaultlibs | -nostartfiles | -lc) ;;
    # Zig refuses this workaround for an erratum of early Cortex-A53 processors.
    -Wl,--fix-cortex-a53-843419) ;;
    -static-pie) arguments+=(-static -pie) ;;
    *) arguments+=("$argument") ;;
    esac
done
exec "$MQBRIDGE_ZIG" cc -target "$MQBRIDGE_ZIG_TARGET" -fno-sanitize=all "${arguments[@]}"
