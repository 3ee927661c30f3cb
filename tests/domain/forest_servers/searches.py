"""What a controller and a global catalog answer. Section numbers are those of MS-ADTS."""

from ber import Element, parse
from objects import (
    CONFIGURATION,
    DOMAINS,
    GLOBAL,
    OBJECTS,
    PARTITIONS,
    SERVERS,
    UNIVERSAL,
    Attributes,
)
from schema import IN_CATALOG

BASE, ONE_LEVEL, SUBTREE = range(3)


def within(dn: str, ancestor: str) -> bool:
    return f",{dn}".endswith(f",{ancestor}")


def partition_of(dn: str) -> str:
    return max((it for it in PARTITIONS if within(dn, it)), key=len, default="")


def matches(condition: Element, attributes: Attributes) -> bool:
    tag, content = condition
    if tag == 0x87:
        return content.decode().lower() in attributes
    if tag in (0xA0, 0xA1):
        return (all if tag == 0xA0 else any)(matches(part, attributes) for part in parse(content))
    if tag != 0xA3:
        raise NotImplementedError(f"filter {tag:#x}")
    (_, name), (_, value) = parse(content)
    values = attributes.get(name.decode().lower(), [])
    return value in values if name == b"objectSid" else value.lower() in [it.lower() for it in values]


def memberships(dn: str, groups: list[str]) -> list[bytes]:
    found = [dn]
    for member in found:
        found += [it for it in groups if it not in found and member.encode() in OBJECTS[it]["member"]]
    return [OBJECTS[it]["objectsid"][0] for it in found[1:]]


def primary_group(dn: str) -> list[bytes]:
    """Domain Users, which every account has."""
    return [own[:-4] + (513).to_bytes(4, "little") for own in OBJECTS[dn].get("objectsid", [])]


class View:
    """One port of the controller of `domain`."""

    def __init__(self, domain: str, is_catalog: bool, unreadable: frozenset[str]) -> None:
        self.unreadable = unreadable
        self.domain = domain
        self.is_catalog = is_catalog
        self.partitions = [CONFIGURATION, *(DOMAINS if is_catalog else [domain])]

    def entries(self, base: str, scope: int) -> dict[str, Attributes] | None:
        """None stands for a referral (3.1.1.4.6)."""
        if not base:
            root = {"configurationnamingcontext": CONFIGURATION, "defaultnamingcontext": self.domain}
            root |= {"servername": f"cn=any,{SERVERS}", "objectclass": "top"}
            return {"": {name: [value.encode()] for name, value in root.items()}}
        if partition_of(base) not in self.partitions:
            return None
        found = [dn for dn in OBJECTS if (dn == base, dn.partition(",")[2] == base, within(dn, base))[scope]]
        return {dn: self.read(dn, scope) for dn in found if partition_of(dn) in self.searched(base)}

    def searched(self, base: str) -> list[str]:
        return self.partitions if self.is_catalog else [partition_of(base)]

    def references(self, base: str, scope: int) -> list[str]:
        """3.1.1.4.7: only the partitions that lie directly below a searched one."""
        below = [it for it in PARTITIONS if scope == SUBTREE and within(it, base) and it not in self.searched(base)]
        return [it for it in below if partition_of(it.partition(",")[2]) in self.searched(base)]

    def read(self, dn: str, scope: int) -> Attributes:
        attributes = dict(OBJECTS[dn])
        if self.is_catalog:
            attributes = {name: values for name, values in attributes.items() if name in IN_CATALOG}
            if attributes.get("grouptype") != [UNIVERSAL]:
                attributes.pop("member", None)
        if scope == BASE:
            # 3.1.1.4.5.19 and 3.1.1.4.5.20: both begin with the groups of the server's own domain.
            kinds = {name: it["grouptype"][0] for name, it in OBJECTS.items() if "grouptype" in it}
            own = [it for it in kinds if partition_of(it) == self.domain]
            wide = [it for it, kind in kinds.items() if kind == UNIVERSAL or (kind == GLOBAL and it in own)]
            attributes["tokengroups"] = memberships(dn, own) + primary_group(dn)
            attributes["tokengroupsglobalanduniversal"] = memberships(dn, wide)
        return {name: values for name, values in attributes.items() if name not in self.unreadable}
