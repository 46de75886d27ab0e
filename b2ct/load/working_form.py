"""Rewrite a value of the wrong shape, such as a list in place of a section, for a hint."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_interface, ip_network
from itertools import chain, count
from typing import Any, Final, get_args, get_origin

from pydantic import BaseModel

from b2ct.documents.yaml_path import YamlPath
from b2ct.load import shape
from b2ct.load.edit import to_flow_yaml
from b2ct.model import Disk, FenceDevice, Network, Volume
from b2ct.model.networks.addresses import Subnet4
from b2ct.model.nodes.bmc import Bmc
from b2ct.model.types import HostOrAddress

#: A longer form would make the hint hard to read.
_MAX_FORM_LENGTH: Final = 160
#: Sections without required settings, and the setting that a bare value probably means.
_MAIN_SETTINGS: Final = {"opennebula": ["version"], "node_defaults": ["roles"]}
#: Example names for the entries of a section; ``{}`` is replaced by a counter.
_EXAMPLE_NAMES: Final = {"luns": "disk{}", "disks": "disk{}", "service_addresses": "control"}
_USUAL_VOLUMES: Final = {"root": {"mount": "/"}, "swap": {"purpose": "swap"}}
_SERVICE: Final = "service"


def corrected_form(value: object, path: YamlPath, data: object, root: type[BaseModel]) -> str:
    """Return a value rewritten to the shape its setting expects, as one line of YAML.

    Return "" if no such form is known.

    :param data: the whole file, for the names of its networks and NICs.
    """
    form = _reshape(value, shape.type_at(path, root)[0], path, data)
    text = "" if form is None else to_flow_yaml(form).replace('"…"', "…")
    return text if len(text) <= _MAX_FORM_LENGTH else ""


def _reshape(value: object, annotation: Any, path: YamlPath, data: object) -> Any:  # noqa: ANN401 - raw YAML
    """Return a wrongly shaped value as the list or mapping that ``annotation`` expects.

    A mapping may become a list, and a scalar or list of scalars may become a mapping. The result is
    only a suggestion for an error hint, and None if there is none. ``data`` is the whole file.
    """
    if isinstance(value, dict):
        return _as_list(value, annotation)
    entries = value if isinstance(value, list) else [value]
    if not entries or not all(isinstance(entry, str | int | float) for entry in entries):
        return None
    if model := shape.section_model(annotation):
        return _as_section(value, model, path)
    mapping_type = next(
        (option for option in shape.alternatives(annotation) if get_origin(option) is dict), None
    )
    return (
        _as_named_entries(entries, get_args(mapping_type)[1], path, data) if mapping_type else None
    )


def _as_named_entries(
    entries: list[Any],
    entry_type: Any,  # noqa: ANN401 - a type
    path: YamlPath,
    data: object,
) -> dict[str, Any] | None:
    """Turn a list into the mapping that the setting at ``path`` expects, for an error hint.

    Several NICs under ``bonds`` become one bond, and ``name=value`` options become pairs. Other
    entries get guessed keys. Return None if an entry cannot be named or converted.
    """
    if path[-1] == "bonds":
        return {"bond0": {"members": entries}} if len(entries) > 1 else None
    if path[-1] == "options" and (pairs := _parse_options(entries)):
        return pairs
    form = {}
    names = _entry_names(entries, path, data)
    for name, entry in zip(names, entries, strict=False):
        fits = shape.accepts(entry_type, entry)
        form[name] = entry if fits else _reshape(entry, entry_type, (*path, name), data)
    return form if len(form) == len(entries) and None not in form.values() else None


def _as_list(section: dict[str, Any], annotation: Any) -> list[Any] | None:  # noqa: ANN401 - a type
    """Turn a mapping into the list that a setting expects, for an error hint; else None.

    ``{key: [a, b]}`` becomes ``[a, b]``. ``{alice: {x: 1}}`` becomes ``[{name: alice, x: …}]``, if
    the list's entries have a ``name``.
    """
    values = list(section.values())
    if len(values) == 1 and isinstance(values[0], list) and shape.accepts(annotation, values[0]):
        return values[0]
    model = shape.section_model(shape.list_entry_type(annotation))
    if model and "name" in model.model_fields and all(isinstance(entry, dict) for entry in values):
        return [{"name": name, **dict.fromkeys(entry, "…")} for name, entry in section.items()]
    return None


def _parse_options(entries: list[Any]) -> dict[str, str]:
    """Parse ``name=value`` options, as on a command line, into a mapping; {} if malformed.

    Passwords are left out, because the result is printed in an error hint.
    """
    pairs = [option.partition("=") for entry in entries for option in str(entry).split()]
    if not all(name and value for name, _, value in pairs):
        return {}
    return {name: value for name, _, value in pairs if "pass" not in name}


def _as_section(value: object, model: type[BaseModel], path: YamlPath) -> dict[str, Any] | None:
    """Wrap a bare value in the section that ``model`` expects, for an error hint.

    A list goes under ``nodes`` if the section has that setting. Otherwise the value goes under the
    one required (or main) setting that accepts it, alone or as a one-entry list. Return None if
    there is not exactly one.
    """
    if form := _special_section_form(value, model, path):
        return form
    fields = model.model_fields
    required = [name for name, field in fields.items() if field.is_required()]
    if isinstance(value, list) and "nodes" in fields:
        return {**dict.fromkeys(required, "…"), "nodes": value}
    candidates = required or _MAIN_SETTINGS.get(str(path[-1]) if path else "", [])
    for setting_value in (value, [value]):
        matching_fields = [
            name
            for name in candidates
            if name in fields and shape.accepts(fields[name].rebuild_annotation(), setting_value)
        ]
        if len(matching_fields) == 1:
            return {matching_fields[0]: setting_value}
    return None


def _special_section_form(
    value: object, model: type[BaseModel], path: YamlPath
) -> dict[str, Any] | None:
    """Return the section that a bare disk, BMC, fence, network or volume value stands for.

    These need more than one setting around the value: a subnet, for example, becomes ``{purpose: …,
    ipv4: {subnet: …}}``. The result is for an error hint, and None for anything else.
    """
    text = value if isinstance(value, str) else ""
    if model is Disk:
        return _as_disk(value if isinstance(value, list) else [value])
    if model is Bmc and re.fullmatch(r"[\w.:/{}-]+", text):
        return {"url": f"https://{text.rpartition('//')[2]}"}
    if model is FenceDevice and "." in text and shape.accepts(HostOrAddress, text):
        return {"agent": "fence_ipmilan", "options": {"ip": text, "username": "…", "lanplus": True}}
    if model is Network and shape.accepts(Subnet4, text):
        return {
            "purpose": "service" if path[-1] == _SERVICE else "private",
            "ipv4": {"subnet": text},
        }
    if model is Volume and path[-1] in _USUAL_VOLUMES and shape.accepts(Volume, {"size": text}):
        return {"size": text, **_USUAL_VOLUMES[str(path[-1])]}
    return None


def _as_disk(names: list[Any]) -> dict[str, Any] | None:
    """Return a ``disk`` section for one drive name, or a RAID 1 for two; else None.

    A kernel name such as ``sda`` can change between boots, so it needs
    ``consent_to_unstable_name``.
    """
    drives = [_as_drive(str(name).rpartition("/")[2]) for name in names]
    if len(drives) > 2 or not all(drives):
        return None
    disk = drives[0] if len(drives) == 1 else {"raid": 1, "members": drives}
    is_unstable = any("device" in drive for drive in drives)
    return {**disk, "consent_to_unstable_name": True} if is_unstable else disk


def _as_drive(name: str) -> dict[str, Any]:
    """Return the setting that selects a drive by a name such as ``sda``; {} if unknown."""
    if re.match(r"(?:pci|platform|acpi)-", name):
        return {"by_path": name}
    if re.match(r"(?:wwn|nvme|ata|scsi)-", name):
        return {"by_id": name}
    if name.lower() in ("ssd", "hdd", "nvme"):
        return {"rule": {"type": name.lower()}}
    if re.fullmatch(r"\d[\d.]* ?[GT]i?B", name):
        return {"rule": {"min_size": name}}
    if re.fullmatch(r"(?:sd|vd|xvd)[a-z]+|nvme\d+n\d+", name):
        return {"device": name}
    return {}


def _entry_names(entries: list[Any], path: YamlPath, data: object) -> Iterator[str]:
    """Yield plausible keys for a list that was written where a mapping belongs.

    ``macs`` gets the node's NIC names (then ``eno1``, ...), ``addresses`` the network of each
    address, and ``attach`` the service network, unless the list itself names networks. Other
    settings get example names, or nothing.
    """
    key = str(path[-1])
    if key == "macs":
        node = _value_at(data, path[:-1])
        profile = _value_at(node, ("hardware",)) or _value_at(data, ("node_defaults", "hardware"))
        hardware = _value_at(data, ("hardware", str(profile)))
        nics = (*_nic_names(hardware), *_nic_names(node), *(f"eno{port}" for port in range(1, 9)))
        yield from dict.fromkeys(nics)
    elif key == "addresses":
        yield from (_network_of(entry, data) for entry in entries)
    elif key == "attach" and not any(
        _value_at(data, ("networks", str(entry))) for entry in entries
    ):
        yield _network_of("", data)
    elif key in _EXAMPLE_NAMES:
        yield from map(_EXAMPLE_NAMES[key].format, count(1))


def _nic_names(section: object) -> list[str]:
    """Return the NIC names in the raw section of a node or hardware profile."""
    bonds = _mapping_at(section, "bonds")
    name_lists = [
        _value_at(section, ("nics",)),
        *(_value_at(bond, ("members",)) for bond in bonds.values()),
    ]
    listed = chain.from_iterable(names for names in name_lists if isinstance(names, list))
    attached = (_value_at(link, ("device",)) for link in _mapping_at(section, "attach").values())
    return [nic for nic in (*listed, *attached) if isinstance(nic, str) and nic not in bonds]


def _network_of(address: object, data: object) -> str:
    """Return the name of the network that contains an address, else the service network."""
    networks = _mapping_at(data, "networks")
    for name, network in networks.items():
        for version in ("ipv4", "ipv6"):
            try:
                subnet = ip_network(str(_value_at(network, (version, "subnet"))))
                if ip_interface(str(address)).ip in subnet:
                    return name
            except ValueError:
                continue
    service_names = (
        name for name, network in networks.items() if _value_at(network, ("purpose",)) == _SERVICE
    )
    return next(service_names, _SERVICE)


def _mapping_at(section: object, key: str) -> Mapping[str, object]:
    """Return the mapping under a key of raw data; {} if there is none."""
    entries = _value_at(section, (key,))
    return entries if isinstance(entries, dict) else {}


def _value_at(data: object, path: YamlPath) -> object:
    """Return the value at a path in raw data; None if there is none."""
    for step in path:
        data = data.get(step) if isinstance(data, dict) else None
    return data
