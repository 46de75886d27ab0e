"""Notes about attributes that OpenNebula stores, but does not read in their context.

A context is a key of ``readers.attribute_specs``: an object kind such as ``host``, a vector such as
``template/DISK``, or a kind with conditions such as ``datastore:system+ssh``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from b2ct.check.named import each_value
from b2ct.check.opennebula.readers import AttributeSpec, attribute_specs, find_spec
from b2ct.check.report import Report
from b2ct.derived.datastores import NO_DRIVER, datastores
from b2ct.derived.vlans import sriov_vlan
from b2ct.derived.wiring import resolve_wiring
from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.model import Site
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.model.opennebula.lines import is_newer_than_table
from b2ct.model.vault_values import vault_variable
from b2ct.shared.suggest import nearest
from b2ct.text.suggest import edit_distance

_OPENNEBULA_SECTION: Final = "opennebula"
_DOCS_PAGE: Final = "docs/reference/opennebula-objects.md, Attributes without effect"
#: The section of the site file for each object kind of ``data/attributes.txt``.
_SECTION_BY_KIND: Final = {
    kind: "virtual_networks" if kind == "network" else f"{kind}s"
    for kind in (
        *("template", "host", "cluster", "datastore", "network", "image", "security_group"),
        *("user", "group", "hook", "backup_job"),
    )
}
_DATASTORE_TYPE_TEXTS: Final = {
    "image": "in an image datastore",
    "system": "in a system datastore",
    "backup": "in a backup datastore",
}
#: Contexts in which custom attributes are usual, for the scheduler or for guests.
_OPEN_CONTEXTS: Final = ("template", "template/CONTEXT", "host", "cluster", "user")
#: Common names that an admin may use for custom attributes in ``_OPEN_CONTEXTS``.
_COMMON_CUSTOM_NAMES: Final = re.compile(
    "NAME|ID|TYPE|ROLE|MODE|MODEL|VENDOR|CLASS|DEVICE|SERIAL|UUID|PROFILE|PRIORITY|POLICY|STATE"
    "|SOURCE|PATH|SSH|EMAIL|OS|CPU|CORES|SOCKETS|THREADS|HYPERVISOR|ARCH|MACHINE|TIME|IP|IP6"
)
#: Attributes that the web interface shows for every object, and b2ct's own.
_ALLOWED_ANYWHERE: Final = re.compile(r"DESCRIPTION|LABELS|B2CT_\w+")
_REPEATABLE_VECTORS: Final = ("DISK", "NIC", "NIC_ALIAS", "PCI", "RAW", "NUMA_NODE", "SCHED_ACTION")
#: Kinds whose template keeps one value of each name: ``replace_mode`` of oned's Template.
_SINGLE_VALUE_KINDS: Final = ("user", "image", "backup_job")
#: For each value form in ``data/attributes.txt``: the pattern of valid values, and the hint.
_VALUE_FORMS: Final = {
    "?": ("YES|NO", "write true or false, without quotes"),
    "#": (r"-?[\d.]+(e[-+]?\d+)?", "write a number, without a unit"),
    "%": (r"-?[\d.]+%?", "write a number without a unit, or a percentage"),
    "0..99": ("[0-9]{1,2}", "write 0 to 99"),
    "#,#": (r"\d+( *, *\d+)*,?", "write IDs, not names, with commas between them"),
    "boot": (r"((disk|nic)\d+,?)+", "write devices such as disk0,nic0"),
}
#: The programs that OpenNebula's ``install.sh`` puts into /usr/lib/one/mads.
_DRIVER_PROGRAMS: Final = (
    *("one_auth_mad", "one_datastore", "one_hm", "one_im_exec", "one_im_sh", "one_im_ssh"),
    *("one_ipam", "one_market", "one_sched", "one_tm", "one_vmm_dummy", "one_vmm_exec"),
    *("one_vmm_sh", "one_vmm_ssh", "onemonitord"),
)
#: Keys that oned refuses in NIC_DEFAULT (its ``VirtualMachineParser.cc``).
_BANNED_IN_NIC_DEFAULT: Final = ("NETWORK", "NETWORK_ID", "NETWORK_UID", "NETWORK_UNAME")
#: By vector: a pattern of keys that take effect only together with another key, and that key.
_REQUIRES_KEY: Final = {
    "template/RAW": ("DATA", "TYPE"),
    "template/INPUT": ("BUS", "TYPE"),
    "template/NIC": ("SCHED_REQUIREMENTS|SCHED_RANK", "NETWORK_MODE"),
}
#: By vector: a pattern of keys that oned overwrites or ignores if other keys are set, and those
#: keys.
_OVERRIDDEN_BY: Final = {
    "template/DISK": ("DRIVER|FORMAT|FS|TYPE", ("IMAGE", "IMAGE_ID")),
    "template/NIC": ("BRIDGE|BRIDGE_TYPE|VN_MAD", ("NETWORK", "NETWORK_ID")),
    "template/CONTEXT": ("ETH0_(IP|MAC|MASK|NETWORK|GATEWAY|DNS|SEARCH_DOMAIN)", ("NETWORK",)),
}


def check_attributes(report: Report) -> None:
    """Report attributes in site.yml that the OpenNebula release would ignore or misread.

    ``attribute_specs`` lists the attributes that are read in each context: an object kind
    (``host``), a vector (``template/DISK``), or a kind with a driver (``datastore:ssh``). If
    ``drivers`` is None, the object's driver may read anything, so unknown names are accepted.
    """
    site = report.site
    if is_newer_than_table(site.opennebula.version):
        return
    objects = list(_objects_to_check(site))
    checker = _AttributeChecker(report, [attributes for _, _, _, attributes in objects])
    for path, kind, drivers, attributes in objects:
        driver_contexts = [
            context for context in attribute_specs() if context.startswith(f"{kind}:")
        ]
        if drivers is not None:
            driver_contexts = [
                context
                for context in driver_contexts
                if set(_context_conditions(context)) <= set(drivers)
            ]
        specs: dict[str, AttributeSpec] = {}
        for applicable_context in (kind, *driver_contexts):
            specs.update(attribute_specs().get(applicable_context, {}))
        for name, value in attributes.items():
            vector_specs = attribute_specs().get(f"{kind}/{name}")
            if kind in _SINGLE_VALUE_KINDS and isinstance(value, list) and len(value) > 1:
                hint = "write one value; several ssh keys go into one text, one on each line"
                report.fault((*path, name), "oned keeps only the last of these", hint)
            elif vector_specs is not None:
                checker.check_vector((*path, name), f"{kind}/{name}", vector_specs, value)
            elif kind == "setting":  # frontend.check_oned_settings checks its name
                if name in specs:
                    checker.check_value((*path, name), specs[name], value)
            elif drivers is not None or name in specs:
                checker.check_single((*path, name), kind, specs, value)


def _objects_to_check(
    site: Site,
) -> Iterator[tuple[YamlPath, str, list[str] | None, Mapping[str, Any]]]:
    """Yield the path, kind, drivers and attributes of each object, and of oned's settings.

    A datastore's type is listed with its drivers. The drivers are None if one is unknown or the
    dummy driver, and so may read any attribute.
    """
    cloud = site.opennebula
    templates = [template.attributes for template in cloud.templates.values()]
    templates += [worker_group.attributes for worker_group in site.workers.values()]
    # The NIC itself tags the packets of an SR-IOV virtual function, whatever the network's driver.
    pci_networks = set()
    for template_attributes in templates:
        for _, device in each_value((), template_attributes.get("PCI")):
            if isinstance(device, dict):
                pci_networks.add(device.get("NETWORK"))
    for kind, section in _SECTION_BY_KIND.items():
        for name, entry in getattr(cloud, section).items():
            drivers: list[str] = []
            packaged_drivers = {*cloud.line.ds_mads, *cloud.line.tm_mads}
            if kind == "datastore":
                store = datastores(site)[name]
                drivers = [
                    driver
                    for driver in (store.ds_mad, store.tm_mad)
                    if driver and driver != NO_DRIVER
                ]
                drivers.append("image" if store.type is DatastoreType.FILE else store.type.value)
                packaged_drivers |= _DATASTORE_TYPE_TEXTS.keys()
            elif kind == "network":
                has_pci_nics = name in pci_networks or sriov_vlan(
                    site, resolve_wiring(site, name, entry)
                )
                drivers = [entry.vn_mad, *(["802.1Q"] if has_pci_nics else [])]
                packaged_drivers = {"fw", "bridge", "802.1Q", "vxlan", "ovswitch", "ovswitch_vxlan"}
            is_known = packaged_drivers.issuperset(drivers) and "dummy" not in drivers
            path = (_OPENNEBULA_SECTION, section, name, "attributes")
            yield path, kind, drivers if is_known else None, entry.attributes
    for name, workers in site.workers.items():
        yield ("workers", name, "attributes"), "template", [], workers.attributes
    yield (_OPENNEBULA_SECTION, "settings"), "setting", [], cloud.settings


class _AttributeChecker:
    """Checks OpenNebula attributes against the table of those that each release reads.

    A custom name counts as read if some value refers to it, as SCHED_REQUIREMENTS can.
    """

    def __init__(self, report: Report, all_attributes: Iterable[Mapping[str, Any]]) -> None:
        """Collect the paths that earlier rules have reported, and the names that values use."""
        self._report = report
        self._cloud = report.site.opennebula
        self._reported_paths = frozenset(report.reported_paths)
        self._referenced = {
            name for attributes in all_attributes for name in _referenced_names(attributes)
        }

    def check_vector(
        self, path: YamlPath, context: str, specs: Mapping[str, AttributeSpec], value: object
    ) -> None:
        """Check a vector attribute such as DISK, or a list of them.

        This release must read it, it may be repeated only where OpenNebula allows that, and each
        key must be valid. ``specs`` describes the keys, and ``*`` in it stands for any key.
        """
        name = str(path[-1])
        release_lines = sorted({line for spec in specs.values() for line in spec.lines})
        if self._cloud.line.name not in release_lines:
            hint_override = "write it below FIREEDGE" if name == "SUNSTONE" else ""
            self._report_wrong_release(path, release_lines, hint_override)
            return
        if (
            name not in _REPEATABLE_VECTORS
            and not context.startswith("setting/")
            and "*" not in specs
        ):
            self._check_not_repeated(path, value)
        for item_path, item in each_value(path, value):
            if isinstance(item, dict):
                for key, key_value in item.items():
                    if not self._report_ineffective_key((*item_path, key), context, item):
                        self.check_single((*item_path, key), context, specs, key_value)
            elif not _is_label(context):
                example = next(key for key in specs if key != "NAME").replace("*", "KEY")
                hint = f"write it with keys, such as {name}: {{{example}: …}}"
                self._add_finding(item_path, "has no effect as a single value", hint)

    def check_single(
        self, path: YamlPath, context: str, specs: Mapping[str, AttributeSpec], value: object
    ) -> None:
        """Check a single-valued attribute: that this release reads it here, and its value.

        ``context`` is where it stands, such as ``host`` or ``template/DISK``. An unknown name is
        accepted if another value refers to it, except in a vector that takes no custom keys
        (``is_closed``). The form ``#,#`` is a list of IDs.
        """
        name = str(path[-1])
        is_closed = "/" in context and context not in _OPEN_CONTEXTS
        if spec := find_spec(specs, name):
            if self._cloud.line.name not in spec.lines:
                self._report_wrong_release(path, spec.lines)
            elif isinstance(value, dict):
                self._add_finding(path, "has no effect with keys", f"write {name}: VALUE")
            else:
                self._check_not_repeated(path, value, "commas" if spec.form == "#,#" else "blanks")
                self.check_value(path, spec, value)
        elif not _ALLOWED_ANYWHERE.fullmatch(name) and (name not in self._referenced or is_closed):
            self._report_unknown(path, context, specs)

    def check_value(self, path: YamlPath, spec: AttributeSpec, value: object) -> None:
        """Report a value that does not have the form that OpenNebula expects."""
        if vault_variable(value) or isinstance(value, list | tuple):
            return
        is_setting = path[:2] == (_OPENNEBULA_SECTION, "settings")
        if is_setting and path[-1] == "EXECUTABLE":
            self._check_executable(path, str(value))
        if not spec.form:
            return
        # oned replaces invalid values of these attributes with its default, so a deployment fails.
        # An empty value of any other attribute has no effect.
        is_fault = path[1] == "backup_jobs" or (path[1], path[-1]) == ("hooks", "REMOTE")
        text = str(value).strip()
        if isinstance(value, bool):
            text = "YES" if value else "NO"
        choices_hint = f"choose from: {spec.form.replace('|', ', ')}"
        pattern, hint = _VALUE_FORMS.get(spec.form, (spec.form, choices_hint))
        if is_setting and spec.form == "?":  # false is written as 0, which oned reads as NO
            pattern, hint = "YES|NO|0", "write YES or NO"
        if re.fullmatch(pattern, text, re.IGNORECASE):
            return
        message = f"OpenNebula does not understand {text!r} here"
        # oned ends or hangs with these, so no command may apply them.
        if is_setting and (spec.form == "#" or path[2:] == ("LOG", "SYSTEM")):
            self._report.problem(path, message, hint)
        elif text or is_fault:
            self._add_finding(path, message, hint, fault=is_fault or is_setting)

    def _check_executable(self, path: YamlPath, name: str) -> None:
        """Refuse the name of a driver that OpenNebula does not install."""
        if name.startswith("/") or name in _DRIVER_PROGRAMS:
            return
        hint = "write a driver of your own with its full path"
        if suggestion := nearest(name, _DRIVER_PROGRAMS):
            hint = f"did you mean {suggestion!r}? Otherwise {hint}"
        self._report.problem(path, f"oned does not start: it has no driver {name!r}", hint)

    def _report_ineffective_key(
        self, path: YamlPath, context: str, vector: Mapping[str, object]
    ) -> bool:
        """Report a key that has no effect in its vector; return whether it was reported.

        Such a key lacks another key that it requires, is overridden by another key, or is one that
        oned refuses in NIC_DEFAULT.
        """
        if context == "template/NIC_DEFAULT" and path[-1] in _BANNED_IN_NIC_DEFAULT:
            refusal = "OpenNebula refuses every VM with this default"
            self._add_finding(path, refusal, "write it in NIC", fault=True)
            return True
        key_pattern, required_key = _REQUIRES_KEY.get(context, ("", ""))
        if re.fullmatch(key_pattern, str(path[-1])) and required_key and required_key not in vector:
            self._add_finding(
                path, f"has no effect without {required_key}", "add that, or remove this"
            )
            return True
        key_pattern, overriding_keys = _OVERRIDDEN_BY.get(context, ("", ()))
        if not re.fullmatch(key_pattern, str(path[-1])):
            return False
        for overriding_key in overriding_keys:
            if str(vector.get(overriding_key, "NO")).upper() not in ("NO", "FALSE"):
                self._add_finding(
                    path, f"has no effect beside {overriding_key}, which decides it", "remove it"
                )
                return True
        return False

    def _report_unknown(
        self, path: YamlPath, context: str, specs: Mapping[str, AttributeSpec]
    ) -> None:
        """Report an attribute that is not read here, with where it is read or a likely spelling.

        Where custom attributes are usual (``_OPEN_CONTEXTS``), report only a probable typo or a
        name that belongs elsewhere. In a vector, accept the names that oned's ``*_ATTR`` settings
        list.
        """
        name = str(path[-1])
        kind = context.partition("/")[0]
        known_names = [key for key in specs if "*" not in key]
        known_names += [
            other_context.partition("/")[2]
            for other_context in attribute_specs()
            if other_context.startswith(f"{context}/")
        ]
        if "/" in context and name in self._inherited_names():
            return
        other_contexts = _contexts_reading(name, kind)
        intended_name = next((key for key in known_names if _is_typo_of(name, key)), None)
        if context == "template/CONTEXT" or (
            context in _OPEN_CONTEXTS and _COMMON_CUSTOM_NAMES.fullmatch(name)
        ):
            other_contexts = []
        if other_contexts:
            hint = f"it counts {', or '.join(other_contexts[:3])}"
        elif suggestion := intended_name or (
            context not in _OPEN_CONTEXTS and nearest(name, known_names, likeness=0.75)
        ):
            hint = f"did you mean {suggestion!r}?"
        elif context in _OPEN_CONTEXTS:
            return
        else:
            hint = f"remove it, unless a program of yours reads it; see {_DOCS_PAGE}"
        self._add_finding(path, f"OpenNebula {self._cloud.version} does not read it here", hint)

    def _inherited_names(self) -> set[str]:
        """Return the attribute names that oned's ``*_ATTR`` settings refer to."""
        settings = self._cloud.settings
        return set(
            _referenced_names({key: settings[key] for key in settings if key.endswith("_ATTR")})
        )

    def _check_not_repeated(self, path: YamlPath, value: object, separator: str = "blanks") -> None:
        """Note a list of several values where OpenNebula reads only the first."""
        if isinstance(value, list) and len(value) > 1:
            hint = f"write one value; several go into one text, with {separator}"
            self._add_finding(path, "OpenNebula reads only the first of these", hint)

    def _report_wrong_release(
        self, path: YamlPath, release_lines: Iterable[str], hint_override: str = ""
    ) -> None:
        """Note an attribute that only other release lines of OpenNebula read."""
        hint = hint_override or f"remove it: it is for {', '.join(release_lines)}"
        self._add_finding(path, f"OpenNebula {self._cloud.version} does not read it", hint)

    def _add_finding(self, path: YamlPath, message: str, hint: str, *, fault: bool = False) -> None:
        """Add a note or a fault, unless an earlier rule has already reported this attribute."""
        if not any(
            dotted(path[:length]) in self._reported_paths
            for length in (len(path), _attribute_depth(path))
        ):
            report_finding = self._report.fault if fault else self._report.note
            report_finding(
                path, message, hint, depends_on=[(_OPENNEBULA_SECTION, "version"), path[:3]]
            )


def _attribute_depth(path: YamlPath) -> int:
    """Return how many leading elements of a path identify the top-level attribute."""
    if path[1] == "settings":
        return 3  # opennebula.settings.ATTRIBUTE
    if path[0] == _OPENNEBULA_SECTION:
        return 5  # opennebula.SECTION.NAME.attributes.ATTRIBUTE
    return 4  # workers.NAME.attributes.ATTRIBUTE


def _is_label(context: str) -> bool:
    """Return whether a plain value is acceptable where ``context`` names a vector.

    Admins commonly use OS, DISK and NIC as custom labels of hosts and clusters.
    """
    return context.startswith(("host/", "cluster/")) and context.endswith(("/OS", "/DISK", "/NIC"))


def _is_typo_of(name: str, known_name: str) -> bool:
    """Return whether ``name`` is probably a misspelling of ``known_name``.

    Longer names may differ by more edits. Underscores and a final S are ignored. A similar name
    that ends in a digit is taken for a deliberate variant.
    """
    if len(known_name) < 6:
        max_distance = 0
    elif len(known_name) < 12:
        max_distance = 1
    else:
        max_distance = 2
    is_near = (
        abs(len(name) - len(known_name)) <= max_distance
        and edit_distance(name, known_name) <= max_distance
    )
    same_letters = name.replace("_", "").rstrip("S") == known_name.replace("_", "").rstrip("S")
    return same_letters or (is_near and not name[-1].isdecimal())


def _contexts_reading(name: str, kind: str) -> list[str]:
    """Return phrases such as "in DISK of templates" for the places that read an attribute.

    If some of those places are in objects of this ``kind``, return only these.
    """
    contexts = [
        context
        for context, specs in attribute_specs().items()
        if name in specs or context.endswith(f"/{name}")
    ]
    contexts = [context.removesuffix(f"/{name}") for context in contexts]
    same_kind = [context for context in contexts if re.split("[:/]", context)[0] == kind]
    return list(dict.fromkeys(map(_describe_context, same_kind or contexts)))


def _context_conditions(context: str) -> list[str]:
    """Return the type and the driver that a context such as ``datastore:system+ssh`` needs."""
    return re.split("[:+]", context)[1:]


def _describe_context(context: str) -> str:
    """Return a phrase for messages that describes a context, such as "in DISK of templates"."""
    kind, _, vector = context.partition("/")
    if conditions := _context_conditions(kind):
        phrases = (
            _DATASTORE_TYPE_TEXTS.get(condition, f"with the driver {condition}")
            for condition in conditions
        )
        return " ".join(phrases)
    if kind == "quota":
        return f"in quota.{vector}"
    section = _SECTION_BY_KIND.get(kind, "settings")
    return f"in {vector} of {section}" if vector else f"in {section}"


def _referenced_names(value: object, key: str = "") -> Iterator[str]:
    """Yield the attribute names that a value refers to, searching nested mappings and lists.

    ``key`` is the value's own attribute name. References are the keys of USER_INPUTS, all words of
    scheduler expressions and of settings such as ``*_ATTR``, and elsewhere ``$NAME`` or
    ``$VECTOR[KEY]``.
    """
    if isinstance(value, Mapping):
        if key == "USER_INPUTS":
            yield from value
        for child_key, child in value.items():
            yield from _referenced_names(child, child_key)
    elif isinstance(value, list | tuple):
        for child in value:
            yield from _referenced_names(child, key)
    elif key.endswith(("REQUIREMENTS", "RANK", "_ATTR", "_ATTRS", "_ATTRIBUTE")):
        yield from re.findall(r"\w+", str(value).upper())
    else:
        for variable in re.findall(r"\$\{?(\w+(?:\[\s*\w+)?)", str(value).upper()):
            yield from re.findall(r"\w+", variable)
