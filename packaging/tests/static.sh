#!/usr/bin/env bash
# Tests what a static program must do without the system's C library: resolve names, log in with Kerberos, and carry
# messages. Run it through machine.sh: static.sh PROGRAM... A program for another architecture runs under QEMU.
# shellcheck disable=SC2016 # dollar signs in single quotes belong to queue names
set -uo pipefail

# shellcheck source=packaging/tests/assertions.sh
. "$(dirname "$0")/assertions.sh"

domain=/tmp/domain
password=Passw0rd.1
export HOME=/root

domain_tool() {
    samba-tool "$@" --configfile $domain/etc/smb.conf
}

# add_address NAME ADDRESS
add_address() {
    domain_tool dns add 127.0.0.1 test.lan "$1" A "$2" --username Administrator --password $password
}

logons() {
    domain_tool user show reader --attributes logonCount | sed -n 's/^logonCount: //p'
}

part "a domain with DNS, and a broker"
ip link set lo up
# Without /etc/krb5.conf, the bridge finds the domain controller in DNS.
rm -f /etc/krb5.conf /etc/samba/smb.conf /etc/resolv.conf
printf 'nameserver 127.0.0.1\nsearch test.lan\n' >/etc/resolv.conf
echo "127.0.0.1 localhost $(hostname)" >/etc/hosts
HOME=/tmp RABBITMQ_MNESIA_BASE=/tmp/broker RABBITMQ_LOG_BASE=/tmp/broker /usr/lib/rabbitmq/bin/rabbitmq-server >/tmp/broker.log 2>&1 &
ok samba-tool domain provision --server-role dc --realm TEST.LAN --domain TEST --host-name dc1 --host-ip 127.0.0.1 \
    --adminpass $password --targetdir $domain --option 'interfaces = 127.0.0.1' --option 'bind interfaces only = yes' \
    --option 'server services = rpc, ldap, kdc, dns' --option 'rpc server port = 2103' \
    --option 'vfs objects = dfs_samba4 acl_xattr xattr_tdb'
ok domain_tool user create reader $password
ok domain_tool domain exportkeytab /tmp/reader.keytab --principal reader@TEST.LAN
samba --foreground --model single --configfile $domain/etc/smb.conf >/tmp/samba.log 2>&1 &
eventually add_address win01 127.0.0.2
ok add_address dc1 127.0.0.1
ok add_address broker 127.0.0.1
eventually grep --quiet 'completed with' /tmp/broker.log

for program in "$@"; do
    run=("$program")
    "$program" version >/dev/null 2>&1 || run=("qemu-${program##*mqbridge-}-static" "$program")
    mkdir "/tmp/${program##*/}"
    cd "/tmp/${program##*/}" || exit

    part "${program##*/} needs no shared library"
    ok readelf --program-headers --dynamic "$program"
    fails grep -E 'INTERP|NEEDED' <<<"$(cat $said)"

    part "${program##*/} finds the broker and a machine in DNS, and carries a message both ways"
    ok "${run[@]}" new --broker amqp://guest:guest@broker.test.lan:5672/%2f
    # The message is encrypted, so its plaintext needs a permission for each further hop.
    sed --in-place '/^win01 = /d; /^uris = /a trusted_network = true' mqbridge.toml
    printf '[security]\nencrypt = "none"\n' >>routes/to-win01.toml
    "${run[@]}" run >bridge.log 2>&1 &
    bridge=$!
    "${run[@]}" receive --listen 127.0.0.2:1801 >received 2>&1 &
    receiver=$!
    eventually "${run[@]}" status
    "${run[@]}" id >bridge01.id
    ok "${run[@]}" send --to 'DIRECT=TCP:127.0.0.1\private$\echo' --body resolved --encrypt aes256,bridge01.id
    eventually grep 'body  *resolved' received
    kill -TERM $bridge $receiver
    wait $bridge
    is "the exit code after SIGTERM" "0" "$?"
    wait $receiver

    part "${program##*/} identifies its files as a build with glibc does, so an upgrade does not look like a restore"
    created=$(stat --format %.9W state/store.watermark | tr -d .)
    [[ $created != 0* ]] || created=$(stat --format %i state/store.watermark)
    ok grep "\"birth\":$created}" state/store.watermark

    part "${program##*/} logs in with Kerberos"
    printf '[machines.dc1]\nhost = "dc1.test.lan"\nport = 2103\nlogin = "kerberos"\n%s\n%s\n' \
        'user = "reader@test.lan"' 'keytab = "/tmp/reader.keytab"' >>mqbridge.toml
    printf '[from]\nmachine = "dc1"\nqueue = "orders"\n[to]\nconnector = "rabbit"\nexchange = "orders"\n' >routes/pull.toml
    before=$(logons)
    fails "${run[@]}" route rehearse pull
    # The bridge has its tickets before it asks for the interface of MSMQ, which Samba lacks.
    says "logging in: the service on this port does not offer the RPC interface"
    is "the logons that the domain has counted" "$((before + 1))" "$(logons)"
done

verdict "all checks of the static program passed"
