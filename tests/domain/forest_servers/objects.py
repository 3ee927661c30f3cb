"""The contents of the imitated forest. Domain number N has the SID S-1-5-21-N-N-N, and a controller at 127.0.0.N."""

import hashlib
import struct

Attributes = dict[str, list[bytes]]

CORP = "dc=corp,dc=example"
EMEA = f"dc=emea,{CORP}"
LAB = f"dc=lab,{EMEA}"
DOMAINS = {CORP: 1, EMEA: 2, LAB: 3, "dc=tree,dc=example": 4}
CONFIGURATION = f"cn=configuration,{CORP}"
SERVERS = f"cn=servers,cn=main,cn=sites,{CONFIGURATION}"
# A crossRef can point out of the forest (MS-ADTS 6.1.1.2.1.1.1).
FOREIGN = f"dc=outside,{CORP}"
PARTITIONS = [*DOMAINS, CONFIGURATION, f"dc=domaindnszones,{CORP}", FOREIGN]
GLOBAL, LOCAL, UNIVERSAL, BUILTIN = (str(kind - 2**31).encode() for kind in (2, 4, 8, 5))

ENABLED = {"userAccountControl": "512", "accountExpires": "0", "logonCount": "0"}

OBJECTS: dict[str, Attributes] = {}


def add(dn: str, kind: str, **attributes: str | bytes | list[str]) -> str:
    OBJECTS[dn] = {"objectguid": [hashlib.md5(dn.encode()).digest()]}
    for name, value in {**attributes, "objectClass": kind.split(), "distinguishedName": dn}.items():
        values: list[str | bytes] = [*value] if isinstance(value, list) else [value]
        OBJECTS[dn][name.lower()] = [it if isinstance(it, bytes) else it.encode() for it in values]
    return dn


def sid(*parts: int) -> bytes:
    return struct.pack(f"<BB5xB{len(parts)}I", 1, len(parts), 5, *parts)


def principal(domain: str, name: str, rid: int, kind: str, **attributes: str | bytes | list[str]) -> str:
    own = sid(32, rid) if rid == 544 else sid(21, *[DOMAINS[domain]] * 3, rid)
    return add(f"cn={name.rstrip('$')},cn=users,{domain}", kind, sAMAccountName=name, objectSid=own, **attributes)


def group(domain: str, name: str, rid: int, scope: bytes, *members: str) -> str:
    return principal(domain, name, rid, "group", groupType=scope, member=list(members))


def machine(domain: str, name: str, rid: int, host: str, keys: bytes, **attributes: bytes) -> None:
    """Its queue `open` admits Everyone, and `staff` only the group CORP\\staff."""
    computer = principal(domain, f"{name}$", rid, "user computer", dNSHostName=host, **ENABLED, **attributes)
    manager = add(f"cn=msmq,{computer}", "mSMQConfiguration", mSMQEncryptKey=keys)
    for queue, trustee in (("open", bytes([1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0])), ("staff", sid(21, 1, 1, 1, 2001))):
        # MS-DTYP 2.4.6, with one entry that grants MQSEC_WRITE_MESSAGE.
        entry = struct.pack("<HHI", 0, 8 + len(trustee), 4) + trustee
        descriptor = struct.pack("<HH12xIHHI", 1, 0x8004, 20, 2, 8 + len(entry), 1) + entry
        add(f"cn={queue},{manager}", "mSMQQueue", cn=queue, nTSecurityDescriptor=descriptor)


def create(certificate: bytes, keys: bytes) -> None:
    """Every user has this certificate, and every machine these keys."""
    head = struct.pack("<I16s16xI", 1, hashlib.md5(certificate).digest(), len(certificate))  # MS-MQMQ 2.2.22

    def user(domain: str, name: str, rid: int, **state: str | bytes) -> str:
        return principal(domain, name, rid, "user", mSMQSignCertificates=head + certificate, **{**ENABLED, **state})

    add(f"cn=main,cn=sites,{CONFIGURATION}", "site", cn="main")
    for partition in PARTITIONS:
        name = partition[3:].split(",")[0]
        reference = f"cn={name},cn=partitions,{CONFIGURATION}"
        if partition not in DOMAINS:
            add(reference, "crossRef", nCName=partition, dnsRoot="127.0.0.9")
            continue
        address = f"127.0.0.{DOMAINS[partition]}"
        add(partition, "domainDNS")
        add(reference, "crossRef", nCName=partition, nETBIOSName=name.upper())
        server = add(f"cn={name},{SERVERS}", "server", dNSHostName=address)
        add(f"cn=ntds settings,{server}", "nTDSDSA", hasMasterNCs=[CONFIGURATION, partition])
    add(f"cn=demoted,{SERVERS}", "server", dNSHostName="127.0.0.9")
    for partner, direction, flags in (("emea.corp", "3", "32"), ("partner", "3", "8"), ("trusting", "1", "8")):
        trust = {"trustPartner": f"{partner}.example", "trustDirection": direction, "trustAttributes": flags}
        add(f"cn={partner},cn=system,{CORP}", "trustedDomain", **trust)

    carol = user(CORP, "carol", 1001)
    locked = user(CORP, "locked", 1002, **{"msDS-User-Account-Control-Computed": "16"})
    group(CORP, "staff", 2001, GLOBAL, carol, locked, user(CORP, "off-duty", 1003, logonHours=bytes(21)))
    group(EMEA, "partners", 2003, UNIVERSAL, carol)
    user(EMEA, "disabled", 1004, userAccountControl="514")
    group(LAB, "staff", 2001, GLOBAL, user(LAB, "larry", 1001))
    erika = user(EMEA, "erika", 1001)
    clerks = group(EMEA, "clerks", 2001, GLOBAL, erika, user(EMEA, "expired", 1002, accountExpires="130000000000000000"))
    senders = group(EMEA, "orders-senders", 2002, GLOBAL, clerks)
    group(CORP, "universal", 2002, UNIVERSAL, senders)
    group(CORP, "local", 2004, LOCAL, group(CORP, "inner", 2003, LOCAL, senders, f"cn=local,cn=users,{CORP}"))
    group(EMEA, "administrators", 544, BUILTIN, erika)
    computer = principal(EMEA, "bridge01$", 1003, "user computer", dNSHostName="bridge01.emea.corp.example")
    add(f"cn=msmq,{computer}", "mSMQConfiguration")
    signer = {"mSMQSignCertificates": head + certificate, "mSMQDigests": hashlib.md5(certificate).digest()}
    machine(CORP, "bridge02", 1010, "bridge02.corp.example", keys, **signer)
    # The system's resolver takes these host names for 127.0.0.21 to 127.0.0.23.
    for domain in (CORP, EMEA, LAB):
        machine(domain, f"win0{DOMAINS[domain]}", 1011, f"0x7f.0.0.2{DOMAINS[domain]}", keys)
