#!/bin/sh
# Arranges the files of the container image for packaging/Dockerfile:
# packaging/image-root.sh PROGRAM THIRD-PARTY AUTHORITIES FOLDER
# FOLDER/image gets root's files, and FOLDER/owned the two directories of the bridge's user.
set -eu

here=$(dirname "$0")/..
image=$4/image
umask 022
install -D --mode 0755 "$1" "$image/usr/bin/mqbridge"
install -D --mode 0644 "$2" "$image/usr/share/doc/mqbridge/THIRD-PARTY"
install --mode 0644 "$here/LICENSE-MIT" "$here/LICENSE-APACHE" "$image/usr/share/doc/mqbridge"
# For amqps:// and ldaps://.
install -D --mode 0644 "$3" "$image/etc/ssl/certs/ca-certificates.crt"
mkdir -p "$image/etc/mqbridge/routes" "$image/var/lib" "$image/run" "$4/owned/lib" "$4/owned/run"
# A user id that is unlikely to exist on the host.
printf '%s\n' root:x:0:0::/root:/bin/sh mqbridge:x:10001:10001::/var/lib/mqbridge:/usr/sbin/nologin >"$image/etc/passwd"
printf '%s\n' root:x:0: mqbridge:x:10001: >"$image/etc/group"
install --directory --mode 0700 "$4/owned/lib/mqbridge" "$4/owned/run/mqbridge"
