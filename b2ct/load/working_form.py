"""Rewrite a value that has the wrong shape, such as a list for a section, for a hint."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_interface, ip_network
from itertools import chain, count
from typing import Any, Final, get_args, get_origin

from pydantic import BaseModel

from b2ct.documents.yaml_path import YamlPath
from b2ct.load import shape
from b2ct.load.edit import one_line
from b2ct.model import Disk, FenceDevice, Network, Volume
from b2ct.model.networks.addresses import Subnet4
from b2ct.model.nodes.bmc import Board
from b2ct.model.types import HostOrAddress

#: Of a longer form, the hint would be hard to read.
_LONGEST: Final = 160
#: Sections that require nothing, with the settings that a bare value is meant for.
_MAIN_SETTINGS: Final = {"opennebula": ["version"], "node_defaults": ["roles"]}
#: Example names for the entries of a section; ``{}`` counts.
_EXAMPLE_NAMES: Final = {"luns": "disk{}", "disks": "disk{}", "service_addresses": "control"}
_USUAL_VOLUMES: Final = {"root": {"mount": "/"}, "swap": {"purpose": "swap"}}
_SERVICE: Final = "service"


def working_form(value: object, path: YamlPath, data: object, root: type[BaseModel]) -> str:
    """Return the value as its setting takes it, on one line; empty if that is not known.

    :param data: the whole file, for the names of its networks and NICs.
    """
    form = _fitted(value, shape.at(path, root)[0], path, data)
    text = "" if form is None else one_line(form).replace('"…"', "…")
    return text if len(text) <= _LONGEST else ""


def _fitted(value: object, kind: Any, path: YamlPath, data: object) -> Any:  # noqa: ANN401 - raw YAML
    if isinstance(value, dict):
        return _as_list(value, kind)
    entries = value if isinstance(value, list) else [value]
    if not entries or not all(isinstance(entry, str | int | float) for entry in entries):
        return None
    if model := shape.section(kind):
        return _as_section(value, model, path)
    mapping = next(
        (option for option in shape.alternatives(kind) if get_origin(option) is dict), None
    )
    return _as_named(entries, get_args(mapping)[1], path, data) if mapping else None


def _as_named(
    entries: list[Any],
    entry_kind: Any,  # noqa: ANN401 - a type
    path: YamlPath,
    data: object,
) -> dict[str, Any] | None:
    """Return the entries with the names that they lack."""
    if path[-1] == "bonds":
        return {"bond0": {"members": entries}} if len(entries) > 1 else None
    if path[-1] == "options" and (pairs := _pairs(entries)):
        return pairs
    form = {}
    names = _names(entries, path, data)
    for name, entry in zip(names, entries, strict=False):
        fits = shape.takes(entry_kind, entry)
        form[name] = entry if fits else _fitted(entry, entry_kind, (*path, name), data)
    return form if len(form) == len(entries) and None not in form.values() else None


def _as_list(section: dict[str, Any], kind: Any) -> list[Any] | None:  # noqa: ANN401 - a type
    """Return the list that is the only setting of a section, or the section's named entries."""
    values = list(section.values())
    if len(values) == 1 and isinstance(values[0], list) and shape.takes(kind, values[0]):
        return values[0]
    model = shape.section(shape.entry(kind))
    if model and "name" in model.model_fields and all(isinstance(entry, dict) for entry in values):
        return [{"name": name, **dict.fromkeys(entry, "…")} for name, entry in section.items()]
    return None


def _pairs(entries: list[Any]) -> dict[str, str]:
    """Return options that are written as on a command line; a secret is not repeated."""
    pairs = [word.partition("=") for entry in entries for word in str(entry).split()]
    if not all(name and value for name, _, value in pairs):
        return {}
    return {name: value for name, _, value in pairs if "pass" not in name}


def _as_section(value: object, model: type[BaseModel], path: YamlPath) -> dict[str, Any] | None:
    if form := _usual_form(value, model, path):
        return form
    fields = model.model_fields
    required = [name for name, field in fields.items() if field.is_required()]
    if isinstance(value, list) and "nodes" in fields:
        return {**dict.fromkeys(required, "…"), "nodes": value}
    candidates = required or _MAIN_SETTINGS.get(str(path[-1]) if path else "", [])
    for setting in (value, [value]):
        fitting = [
            name
            for name in candidates
            if name in fields and shape.takes(fields[name].rebuild_annotation(), setting)
        ]
        if len(fitting) == 1:
            return {fitting[0]: setting}
    return None


def _usual_form(value: object, model: type[BaseModel], path: YamlPath) -> dict[str, Any] | None:
    """Return the section for a value that needs more than one setting around it."""
    text = value if isinstance(value, str) else ""
    if model is Disk:
        return _as_disk(value if isinstance(value, list) else [value])
    if model is Board and re.fullmatch(r"[\w.:/{}-]+", text):
        return {"url": f"https://{text.rpartition('//')[2]}"}
    if model is FenceDevice and "." in text and shape.takes(HostOrAddress, text):
        return {"agent": "fence_ipmilan", "options": {"ip": text, "username": "…", "lanplus": True}}
    if model is Network and shape.takes(Subnet4, text):
        return {
            "purpose": "service" if path[-1] == _SERVICE else "private",
            "ipv4": {"subnet": text},
        }
    if model is Volume and path[-1] in _USUAL_VOLUMES and shape.takes(Volume, {"size": text}):
        return {"size": text, **_USUAL_VOLUMES[str(path[-1])]}
    return None


def _as_disk(names: list[Any]) -> dict[str, Any] | None:
    drives = [_as_drive(str(name).rpartition("/")[2]) for name in names]
    if len(drives) > 2 or not all(drives):
        return None
    disk = drives[0] if len(drives) == 1 else {"raid": 1, "members": drives}
    is_unstable = any("device" in drive for drive in drives)
    return {**disk, "consent_to_unstable_name": True} if is_unstable else disk


def _as_drive(name: str) -> dict[str, Any]:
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


def _names(entries: list[Any], path: YamlPath, data: object) -> Iterator[str]:
    """Iterate over names for the entries of a section, where a list would not be one of names."""
    key = str(path[-1])
    if key == "macs":
        node = _at(data, path[:-1])
        profile = _at(node, ("hardware",)) or _at(data, ("node_defaults", "hardware"))
        hardware = _at(data, ("hardware", str(profile)))
        nics = (*_nics(hardware), *_nics(node), *(f"eno{port}" for port in range(1, 9)))
        yield from dict.fromkeys(nics)
    elif key == "addresses":
        yield from (_network_of(entry, data) for entry in entries)
    elif key == "attach" and not any(_at(data, ("networks", str(entry))) for entry in entries):
        yield _network_of("", data)
    elif key in _EXAMPLE_NAMES:
        yield from map(_EXAMPLE_NAMES[key].format, count(1))


def _nics(machine: object) -> list[str]:
    bonds = _entries(machine, "bonds")
    lists = [_at(machine, ("nics",)), *(_at(bond, ("members",)) for bond in bonds.values())]
    listed = chain.from_iterable(names for names in lists if isinstance(names, list))
    attached = (_at(link, ("device",)) for link in _entries(machine, "attach").values())
    return [nic for nic in (*listed, *attached) if isinstance(nic, str) and nic not in bonds]


def _network_of(address: object, data: object) -> str:
    """Return the network with an address, else the service network."""
    networks = _entries(data, "networks")
    for name, network in networks.items():
        for version in ("ipv4", "ipv6"):
            try:
                subnet = ip_network(str(_at(network, (version, "subnet"))))
                if ip_interface(str(address)).ip in subnet:
                    return name
            except ValueError:
                continue
    service = (name for name, network in networks.items() if _at(network, ("purpose",)) == _SERVICE)
    return next(service, _SERVICE)


def _entries(section: object, key: str) -> Mapping[str, object]:
    entries = _at(section, (key,))
    return entries if isinstance(entries, dict) else {}


def _at(data: object, path: YamlPath) -> object:
    for step in path:
        data = data.get(step) if isinstance(data, dict) else None
    return data
