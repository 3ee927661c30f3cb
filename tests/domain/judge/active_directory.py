"""The Read Directory event, mapped to LDAP. Section numbers are those of MS-MQDSSM."""

import base64
import os
import re
import subprocess
from dataclasses import dataclass
from uuid import UUID

from wire import require

NO_SUCH_OBJECT = 32
# Reading: 3.1.6.14 sends no control, but an ordinary account gets the security descriptor that 3.1.6.11 needs only
# if it leaves out the SACL (MS-ADTS 3.1.1.3.4.1.11).
WITHOUT_SACL = "1.2.840.113556.1.4.801=::MAMCAQc="
ATTRIBUTES = ("*", "nTSecurityDescriptor", "msDS-User-Account-Control-Computed")
NO_DEFAULT = ("objectGUID", "distinguishedName", "whenCreated", "whenChanged", "nTSecurityDescriptor")


@dataclass
class Entry:
    attributes: dict[str, list[bytes]]

    def values(self, name: str) -> list[bytes]:
        return self.attributes.get(name.lower(), [])

    def value(self, name: str) -> bytes:
        return next(iter(self.values(name)), b"")

    def number(self, name: str) -> int:
        return int(self.value(name) or 0)

    @property
    def dn(self) -> str:
        return self.value("dn").decode()

    @property
    def parent(self) -> str:
        return re.sub(r"^(\\.|[^\\,])*,", "", self.dn)

    @property
    def guid(self) -> str:
        return str(UUID(bytes_le=self.value("objectGUID")))

    def need(self, names: tuple[str, ...], refusal: str, section: str) -> None:
        for name in names:
            require(self.value(name), refusal, f"MS-MQDSSM {section}: {self.dn} has no readable {name}")


def in_domain() -> bool:
    return "JUDGE_LDAP_URL" in os.environ


def search(base: str, scope: str, condition: str) -> list[Entry]:
    command = ["ldapsearch", "-LLL", "-x", "-o", "ldif-wrap=no", "-E", WITHOUT_SACL, "-H", os.environ["JUDGE_LDAP_URL"]]
    command += ["-D", os.environ["JUDGE_LDAP_USER"], "-w", os.environ["JUDGE_LDAP_PASSWORD"]]
    command += ["-o", "nettimeout=30", "-l", "120", "-b", base, "-s", scope, condition, *ATTRIBUTES]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode not in (0, NO_SUCH_OBJECT):
        raise SystemExit(f"ldapsearch failed: {result.stderr.strip()}")
    entries = []
    for name, encoded, value in re.findall(r"^([\w;=-]+):(:?) ?(.*)$", result.stdout, re.MULTILINE):
        if name == "dn":
            entries.append(Entry({}))
        decoded = base64.b64decode(value) if encoded else value.encode()
        entries[-1].attributes.setdefault(name.lower(), []).append(decoded)
    return entries


def find(object_class: str, attribute: str, value: str | bytes, refusal: str, base: str = "") -> Entry:
    """3.1.6.3.1: the first match."""
    require(in_domain(), refusal, f"MS-MQDSSM 3.1.6.15: a workgroup machine cannot look up a {object_class}")
    escaped = "".join(f"\\{byte:02x}" for byte in (value.encode() if isinstance(value, str) else value))
    # Reading: 3.1.6.15 starts at the configuration partition, but 2.2.1 puts these objects in the domain.
    base = base or os.environ["JUDGE_LDAP_BASE"]
    entries = search(base, "sub", f"(&(objectClass={object_class})({attribute}={escaped}))")
    shown = value if isinstance(value, str) else value.hex()
    require(entries, refusal, f"MS-MQDSSM 3.1.6.3: no {object_class} under {base} has {attribute} {shown}")
    return entries[0]


def read(object_class: str, dn: str, refusal: str) -> Entry:
    entries = search(dn, "base", f"(objectClass={object_class})")
    require(entries, refusal, f"MS-MQDSSM 3.1.6.14: there is no {object_class} at {dn}")
    return entries[0]


def user(sid: bytes, refusal: str) -> Entry:
    """3.1.6.4.6.2: class user, by objectSid. Computers match too, being a subclass (MS-ADSC 2.21)."""
    entry = find("user", "objectSid", sid, refusal)
    entry.need(("objectGUID", "objectSid", "distinguishedName"), refusal, "3.1.6.11.6")
    return entry


def computer_of(manager: Entry, refusal: str) -> Entry:
    """3.1.6.11.1 for a caller that lists no attributes, and so asks for all of them (3.1.6.3.2.2)."""
    manager.need(NO_DEFAULT, refusal, "3.1.6.11.1")
    known_system = manager.number("mSMQOSType") in range(0, 0x600, 0x100)
    require(known_system, refusal, "MS-MQDSSM 3.1.6.11.1.2: unknown mSMQOSType")
    computer = read("computer", manager.parent, refusal)
    computer.need(("dNSHostName", "servicePrincipalName"), refusal, "3.1.6.11.1")
    return computer


def sites() -> set[bytes]:
    configuration = search("", "base", "(objectClass=*)")[0].value("configurationNamingContext").decode()  # 3.1.3
    return {site.value("objectGUID") for site in search(f"CN=Sites,{configuration}", "sub", "(objectClass=site)")}
