#!/bin/sh
# Used by real-daemon.ps1: sets up the pilot's bridge in a new folder, with the routes that pull.
#
#     pilot-bridge.sh PROGRAM FOLDER WINDOWS_ADDRESS ACCOUNT
set -eu
program=$1 folder=$2 windows=$3 account=$4

"$program" new "$folder" --template pilot
cp "$folder"/pull/*.toml "$folder/routes/"
cat >>"$folder/mqbridge.toml" <<END

[machines.windows]
host = '$windows'
user = '$account'
password = "\${WINDOWS_PASSWORD}"
END
"$program" check --verbose --config "$folder/mqbridge.toml"
