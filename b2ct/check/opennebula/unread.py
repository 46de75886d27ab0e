"""Notes about attributes that OpenNebula stores, but does not read where they stand."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from b2ct.check.opennebula.readers import Read, find, places
from b2ct.check.report import Report
from b2ct.derived.datastores import NO_DRIVER, datastores
from b2ct.derived.vlans import sriov_vlan
from b2ct.derived.wiring import wiring
from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.model import Site
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.model.opennebula.lines import is_newer_than_table
from b2ct.model.vault_values import vault_variable
from b2ct.text.suggest import distance, nearest

_CLOUD: Final = "opennebula"
_PAGE: Final = "docs/reference/opennebula-objects.md, Attributes without effect"
#: The sections of the site file, by the table's name for their kind.
_SECTIONS: Final = {
    kind: "virtual_networks" if kind == "network" else f"{kind}s"
    for kind in (
        *("template", "host", "cluster", "datastore", "network", "image", "security_group"),
        *("user", "group", "hook", "backup_job"),
    )
}
_DATASTORE_TYPES: Final = {
    "image": "in an image datastore",
    "system": "in a system datastore",
    "backup": "in a backup datastore",
}
#: Places where attributes of the admin's own are usual, for the scheduler or for guests.
_OPEN: Final = ("template", "template/CONTEXT", "host", "cluster", "user")
#: Common names that an admin may use for own attributes in the places of ``_OPEN``.
_EVERYDAY: Final = re.compile(
    "NAME|ID|TYPE|ROLE|MODE|MODEL|VENDOR|CLASS|DEVICE|SERIAL|UUID|PROFILE|PRIORITY|POLICY|STATE"
    "|SOURCE|PATH|SSH|EMAIL|OS|CPU|CORES|SOCKETS|THREADS|HYPERVISOR|ARCH|MACHINE|TIME|IP|IP6"
)
#: What the web interface shows of every object, and b2ct's own.
_ANYWHERE: Final = re.compile(r"DESCRIPTION|LABELS|B2CT_\w+")
_REPEATED: Final = ("DISK", "NIC", "NIC_ALIAS", "PCI", "RAW", "NUMA_NODE", "SCHED_ACTION")
#: Kinds whose template keeps one value of each name: ``replace_mode`` of oned's Template.
_ONE_VALUE: Final = ("user", "image", "backup_job")
#: By form of the table: the pattern of its values, and what to write.
_FORMS: Final = {
    "?": ("YES|NO", "write true or false, without quotes"),
    "#": (r"-?[\d.]+(e[-+]?\d+)?", "write a number, without a unit"),
    "%": (r"-?[\d.]+%?", "write a number without a unit, or a percentage"),
    "0..99": ("[0-9]{1,2}", "write 0 to 99"),
    "#,#": (r"\d+( *, *\d+)*,?", "write IDs, not names, with commas between them"),
    "boot": (r"((disk|nic)\d+,?)+", "write devices such as disk0,nic0"),
}
#: VirtualMachineParser.cc.
_NO_NIC_DEFAULTS: Final = ("NETWORK", "NETWORK_ID", "NETWORK_UID", "NETWORK_UNAME")
#: By vector: keys that count only beside another, and that key.
_NEEDS: Final = {
    "template/RAW": ("DATA", "TYPE"),
    "template/INPUT": ("BUS", "TYPE"),
    "template/NIC": ("SCHED_REQUIREMENTS|SCHED_RANK", "NETWORK_MODE"),
}
#: By vector: keys that oned overwrites or leaves unread beside others, and those others.
_YIELDS: Final = {
    "template/DISK": ("DRIVER|FORMAT|FS|TYPE", ("IMAGE", "IMAGE_ID")),
    "template/NIC": ("BRIDGE|BRIDGE_TYPE|VN_MAD", ("NETWORK", "NETWORK_ID")),
    "template/CONTEXT": ("ETH0_(IP|MAC|MASK|NETWORK|GATEWAY|DNS|SEARCH_DOMAIN)", ("NETWORK",)),
}


def attributes(report: Report) -> None:
    """Each attribute is one that the site's release reads in this place, and in this form."""
    site = report.site
    if is_newer_than_table(site.opennebula.version):
        return
    objects = list(_objects(site))
    rules = _Rules(report, [given for _, _, _, given in objects])
    for path, kind, drivers, given in objects:
        own = [place for place in places() if place.startswith(f"{kind}:")]
        if drivers is not None:
            own = [place for place in own if set(_conditions(place)) <= set(drivers)]
        known: dict[str, Read] = {}
        for applicable_place in (kind, *own):
            known.update(places().get(applicable_place, {}))
        for name, value in given.items():
            vector = places().get(f"{kind}/{name}")
            if kind in _ONE_VALUE and isinstance(value, list) and len(value) > 1:
                hint = "write one value; several ssh keys go into one text, one on each line"
                report.fault((*path, name), "oned keeps only the last of these", hint)
            elif vector is not None:
                rules.vector((*path, name), f"{kind}/{name}", vector, value)
            elif kind == "setting":  # frontend.settings judges its name
                if name in known:
                    rules.value((*path, name), known[name], value)
            elif drivers is not None or name in known:
                rules.single((*path, name), kind, known, value)


def _objects(site: Site) -> Iterator[tuple[YamlPath, str, list[str] | None, Mapping[str, Any]]]:
    """Yield path, kind, drivers and attributes; the drivers are None if they may read anything.

    The type of a datastore is listed with its drivers.
    """
    cloud = site.opennebula
    templates = [one.attributes for one in cloud.templates.values()]
    templates += [one.attributes for one in site.workers.values()]
    # The NIC itself tags the packets of an SR-IOV virtual function, whatever the network's driver.
    passed = set()
    for template_attributes in templates:
        for _, device in _each((), template_attributes.get("PCI")):
            if isinstance(device, dict):
                passed.add(device.get("NETWORK"))
    for kind, section in _SECTIONS.items():
        for name, one in getattr(cloud, section).items():
            drivers: list[str] = []
            packaged = {*cloud.line.ds_mads, *cloud.line.tm_mads}
            if kind == "datastore":
                store = datastores(site)[name]
                drivers = [it for it in (store.ds_mad, store.tm_mad) if it and it != NO_DRIVER]
                drivers.append("image" if store.type is DatastoreType.FILE else store.type.value)
                packaged |= _DATASTORE_TYPES.keys()
            elif kind == "network":
                has_pci_nics = name in passed or sriov_vlan(site, wiring(site, name, one))
                drivers = [one.vn_mad, *(["802.1Q"] if has_pci_nics else [])]
                packaged = {"fw", "bridge", "802.1Q", "vxlan", "ovswitch", "ovswitch_vxlan"}
            is_known = packaged.issuperset(drivers) and "dummy" not in drivers
            path = (_CLOUD, section, name, "attributes")
            yield path, kind, drivers if is_known else None, one.attributes
    for name, workers in site.workers.items():
        yield ("workers", name, "attributes"), "template", [], workers.attributes
    yield (_CLOUD, "settings"), "setting", [], cloud.settings


class _Rules:
    """Judges attributes. A name that a value uses, as SCHED_REQUIREMENTS does, is read."""

    def __init__(self, report: Report, everything: Iterable[Mapping[str, Any]]) -> None:
        self._report = report
        self._cloud = report.site.opennebula
        self._told = {one.message.partition(": ")[0] for one in report.notes}
        self._told |= {one.message.partition(": ")[0] for one in report.problems}
        self._used = {word for given in everything for word in _words(given)}

    def vector(self, path: YamlPath, place: str, known: Mapping[str, Read], value: object) -> None:
        name = str(path[-1])
        lines = sorted({line for one in known.values() for line in one.lines})
        if self._cloud.line.name not in lines:
            instead = "write it below FIREEDGE" if name == "SUNSTONE" else ""
            self._other_lines(path, lines, instead)
            return
        if name not in _REPEATED and not place.startswith("setting/") and "*" not in known:
            self._once(path, value)
        for where, one in _each(path, value):
            if isinstance(one, dict):
                for key, inner in one.items():
                    if not self._is_idle((*where, key), place, one):
                        self.single((*where, key), place, known, inner)
            elif not _is_label(place):
                example = next(key for key in known if key != "NAME").replace("*", "KEY")
                hint = f"write it with keys, such as {name}: {{{example}: …}}"
                self._say(where, "has no effect as a single value", hint)

    def single(self, path: YamlPath, place: str, known: Mapping[str, Read], value: object) -> None:
        name = str(path[-1])
        is_closed = "/" in place and place not in _OPEN
        if read := find(known, name):
            if self._cloud.line.name not in read.lines:
                self._other_lines(path, read.lines)
            elif isinstance(value, dict):
                self._say(path, "has no effect with keys", f"write {name}: VALUE")
            else:
                self._once(path, value, "commas" if read.form == "#,#" else "blanks")
                self.value(path, read, value)
        elif not _ANYWHERE.fullmatch(name) and (name not in self._used or is_closed):
            self._unknown(path, place, known)

    def value(self, path: YamlPath, read: Read, value: object) -> None:
        if not read.form or vault_variable(value) or isinstance(value, list | tuple):
            return
        # oned replaces these with its default, so a deployment fails. No empty one has an effect.
        is_fault = path[1] == "backup_jobs" or (path[1], path[-1]) == ("hooks", "REMOTE")
        text = str(value).strip()
        if isinstance(value, bool):
            text = "YES" if value else "NO"
        words = f"choose from: {read.form.replace('|', ', ')}"
        pattern, hint = _FORMS.get(read.form, (read.form, words))
        if (text or is_fault) and not re.fullmatch(pattern, text, re.IGNORECASE):
            self._say(path, f"OpenNebula does not understand {text!r} here", hint, fault=is_fault)

    def _is_idle(self, path: YamlPath, place: str, vector: Mapping[str, object]) -> bool:
        """Report a key that has no effect because of the others in its vector."""
        if place == "template/NIC_DEFAULT" and path[-1] in _NO_NIC_DEFAULTS:
            refusal = "OpenNebula refuses every VM with this default"
            self._say(path, refusal, "write it in NIC", fault=True)
            return True
        keys, needed = _NEEDS.get(place, ("", ""))
        if re.fullmatch(keys, str(path[-1])) and needed and needed not in vector:
            self._say(path, f"has no effect without {needed}", "add that, or remove this")
            return True
        keys, others = _YIELDS.get(place, ("", ()))
        if not re.fullmatch(keys, str(path[-1])):
            return False
        for other in others:
            if str(vector.get(other, "NO")).upper() not in ("NO", "FALSE"):
                self._say(path, f"has no effect beside {other}, which decides it", "remove it")
                return True
        return False

    def _unknown(self, path: YamlPath, place: str, known: Mapping[str, Read]) -> None:
        name = str(path[-1])
        kind = place.partition("/")[0]
        names = [key for key in known if "*" not in key]
        names += [at.partition("/")[2] for at in places() if at.startswith(f"{place}/")]
        if "/" in place and name in self._inherited():
            return
        others = _readers(name, kind)
        slip = next((key for key in names if _is_slip(name, key)), None)
        if place == "template/CONTEXT" or (place in _OPEN and _EVERYDAY.fullmatch(name)):
            others = []
        if others:
            hint = f"it counts {', or '.join(others[:3])}"
        elif near := slip or (place not in _OPEN and nearest(name, names, likeness=0.75)):
            hint = f"did you mean {near!r}?"
        elif place in _OPEN:
            return
        else:
            hint = f"remove it, unless a program of yours reads it; see {_PAGE}"
        self._say(path, f"OpenNebula {self._cloud.version} does not read it here", hint)

    def _inherited(self) -> set[str]:
        settings = self._cloud.settings
        return set(_words({key: settings[key] for key in settings if key.endswith("_ATTR")}))

    def _once(self, path: YamlPath, value: object, between: str = "blanks") -> None:
        if isinstance(value, list) and len(value) > 1:
            hint = f"write one value; several go into one text, with {between}"
            self._say(path, "OpenNebula reads only the first of these", hint)

    def _other_lines(self, path: YamlPath, lines: Iterable[str], instead: str = "") -> None:
        hint = instead or f"remove it: it is for {', '.join(lines)}"
        self._say(path, f"OpenNebula {self._cloud.version} does not read it", hint)

    def _say(self, path: YamlPath, message: str, hint: str, *, fault: bool = False) -> None:
        """Add a note, unless an earlier rule has already reported this attribute."""
        if not any(dotted(path[:end]) in self._told for end in (len(path), _depth(path))):
            say = self._report.fault if fault else self._report.note
            say(path, message, hint, depends_on=[(_CLOUD, "version"), path[:3]])


def _depth(path: YamlPath) -> int:
    """Return the length of the path of the attribute that a path is in."""
    if path[1] == "settings":
        return 3  # opennebula.settings.ATTRIBUTE
    if path[0] == _CLOUD:
        return 5  # opennebula.SECTION.NAME.attributes.ATTRIBUTE
    return 4  # workers.NAME.attributes.ATTRIBUTE


def _is_label(place: str) -> bool:
    """Whether a single value with the name of a vector is a usual label, such as a host's OS."""
    return place.startswith(("host/", "cluster/")) and place.endswith(("/OS", "/DISK", "/NIC"))


def _is_slip(name: str, known: str) -> bool:
    if len(known) < 6:
        allowed = 0
    elif len(known) < 12:
        allowed = 1
    else:
        allowed = 2
    is_near = abs(len(name) - len(known)) <= allowed and distance(name, known) <= allowed
    same = name.replace("_", "").rstrip("S") == known.replace("_", "").rstrip("S")
    return same or (is_near and not name[-1].isdecimal())


def _readers(name: str, kind: str) -> list[str]:
    """Describe the places in which a name is read; only those in the same kind, if there are."""
    found = [at for at, known in places().items() if name in known or at.endswith(f"/{name}")]
    found = [at.removesuffix(f"/{name}") for at in found]
    near = [at for at in found if re.split("[:/]", at)[0] == kind]
    return list(dict.fromkeys(map(_described, near or found)))


def _conditions(place: str) -> list[str]:
    """Return the type and the driver that a place such as ``datastore:system+ssh`` asks for."""
    return re.split("[:+]", place)[1:]


def _described(place: str) -> str:
    kind, _, vector = place.partition("/")
    if conditions := _conditions(kind):
        phrases = (_DATASTORE_TYPES.get(word, f"with the driver {word}") for word in conditions)
        return " ".join(phrases)
    if kind == "quota":
        return f"in quota.{vector}"
    section = _SECTIONS.get(kind, "settings")
    return f"in {vector} of {section}" if vector else f"in {section}"


def _each(path: YamlPath, value: object) -> list[tuple[YamlPath, object]]:
    if isinstance(value, list | tuple):
        return [((*path, position), one) for position, one in enumerate(value)]
    return [(path, value)]


def _words(value: object, key: str = "") -> Iterator[str]:
    """Yield the names that variables, the scheduler's expressions and settings refer to."""
    if isinstance(value, Mapping):
        if key == "USER_INPUTS":
            yield from value
        for inner, part in value.items():
            yield from _words(part, inner)
    elif isinstance(value, list | tuple):
        for part in value:
            yield from _words(part, key)
    elif key.endswith(("REQUIREMENTS", "RANK", "_ATTR", "_ATTRS", "_ATTRIBUTE")):
        yield from re.findall(r"\w+", str(value).upper())
    else:
        for variable in re.findall(r"\$\{?(\w+(?:\[\s*\w+)?)", str(value).upper()):
            yield from re.findall(r"\w+", variable)
