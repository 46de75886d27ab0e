"""Merges requested elements into Pacemaker's configuration, which is XML.

All other elements are kept, and so are other meta attributes of a requested resource: one that an
admin disabled stays disabled.
"""

from __future__ import annotations

import copy
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

_SECRET = re.compile(r"passw(or)?d|passphrase|secret|token")


class CibError(Exception):
    """The requested elements do not make a valid configuration."""


def merged(cib: str, requested: Mapping[str, Any]) -> str:
    """Return the element ``configuration`` of a CIB with the requested elements merged into it."""
    root = ET.fromstring(cib)  # noqa: S314 - Pacemaker's own
    configuration = root if root.tag == "configuration" else root.find("configuration")
    if configuration is None:
        raise CibError("this is not a configuration of Pacemaker")
    configuration = copy.deepcopy(configuration)
    properties = _child(_child(configuration, "crm_config"), "cluster_property_set",
                        "cib-bootstrap-options")  # fmt: skip
    _set_pairs(properties, requested.get("properties") or {})
    if requested.get("resource_defaults"):
        defaults = _child(_child(configuration, "rsc_defaults"), "meta_attributes", "rsc-options")
        _set_pairs(defaults, requested["resource_defaults"])
    resources = _child(configuration, "resources")
    for described in requested.get("resources") or ():
        _put(resources, _resource(described))
    constraints = _child(configuration, "constraints")
    for element in _constraints(requested):
        _put(constraints, element)
    levels = list(_levels(requested.get("levels") or ()))
    if levels:
        topology = _child(configuration, "fencing-topology")
        nodes = {level.get("target") for level in levels}
        keep = {level.get("id") for level in levels}
        for old in list(topology):
            if old.get("target") in nodes and old.get("id") not in keep:
                topology.remove(old)
        for level in levels:
            _put(topology, level)
    for name in requested.get("absent") or ():
        _remove(configuration, name)
    _sort_sections(configuration)
    return ET.tostring(configuration, encoding="unicode")


def same(one: str, other: str) -> bool:
    """Return whether two configurations are equal, whatever the order of their attributes."""
    return _plain(_configuration(one)) == _plain(_configuration(other))


def text(cib: str) -> str:
    """Return a configuration as indented text without secrets, for a diff."""
    root = copy.deepcopy(_configuration(cib))
    for pair in root.iter("nvpair"):
        if _SECRET.search(pair.get("name", "")):
            pair.set("value", "********")
    for node in root.iter():
        node.text = node.tail = None
        ordered = dict(sorted(node.attrib.items()))
        node.attrib.clear()
        node.attrib.update(ordered)
    if hasattr(ET, "indent"):  # from Python 3.9 on
        ET.indent(root)
    return ET.tostring(root, encoding="unicode") + "\n"


def names(requested: Mapping[str, Any]) -> dict[str, bool]:
    """Return the requested primitives by name, and whether each runs on all nodes."""
    resources: dict[str, bool] = {}
    for described in requested.get("resources") or ():
        everywhere = described.get("clone") is not None
        for member in described.get("members") or [described]:
            resources[member["name"]] = everywhere
    return resources


def stopped(requested: Mapping[str, Any]) -> set[str]:
    """Return the primitives that are requested as stopped, and those after them in a group."""
    resources = set()
    for described in requested.get("resources") or ():
        is_stopped = _is_stopped(described)
        for member in described.get("members") or [described]:
            is_stopped = is_stopped or _is_stopped(member)
            if is_stopped:
                resources.add(member["name"])
    return resources


def _is_stopped(described: Mapping[str, Any]) -> bool:
    meta = described.get("meta") or {}
    return bool(meta.get("target-role") == "Stopped")


def _configuration(cib: str) -> ET.Element:
    root = ET.fromstring(cib)  # noqa: S314 - Pacemaker's own
    configuration = root if root.tag == "configuration" else root.find("configuration")
    if configuration is None:
        raise CibError("this is not a configuration of Pacemaker")
    return configuration


def _plain(node: ET.Element) -> tuple[object, ...]:
    attributes = {key: value for key, value in node.attrib.items() if key != "id"}
    children = [_plain(child) for child in node]
    if node.tag != "group":  # the order of its members matters
        children.sort(key=repr)
    name = node.get("id") if node.tag not in {"nvpair", "op"} else None
    return (node.tag, name, tuple(sorted(attributes.items())), tuple(children))


def _child(parent: ET.Element, tag: str, name: str | None = None) -> ET.Element:
    for child in parent.findall(tag):
        if name is None or child.get("id") == name:
            return child
    child = ET.SubElement(parent, tag)
    if name is not None:
        child.set("id", name)
    return child


def _set_pairs(parent: ET.Element, values: Mapping[str, Any]) -> None:
    for name, value in values.items():
        for pair in parent.findall("nvpair"):
            if pair.get("name") == name:
                pair.set("value", _text(value))
                break
        else:
            _pair(parent, name, value)


def _pair(parent: ET.Element, name: str, value: Any) -> None:  # noqa: ANN401 - JSON's types
    identity = f"{parent.get('id')}-{name}"
    ET.SubElement(parent, "nvpair", {"id": identity, "name": name, "value": _text(value)})


def _text(value: Any) -> str:  # noqa: ANN401 - JSON's types
    return str(value).lower() if isinstance(value, bool) else str(value)


def _pairs(parent: ET.Element, tag: str, values: Mapping[str, Any] | None) -> None:
    if values:
        inner = ET.SubElement(parent, tag, {"id": f"{parent.get('id')}-{tag}"})
        for name, value in values.items():
            _pair(inner, name, value)


def _resource(described: Mapping[str, Any]) -> ET.Element:
    """Return a primitive or a group, in a clone when it runs on all nodes."""
    members = described.get("members")
    if members:
        element = ET.Element("group", {"id": described["name"]})
        _pairs(element, "meta_attributes", described.get("meta"))
        element.extend(_primitive(member) for member in members)
    else:
        element = _primitive(described)
    if described.get("clone") is None:
        return element
    clone = ET.Element("clone", {"id": f"{described['name']}-clone"})
    _pairs(clone, "meta_attributes", described["clone"])
    clone.append(element)
    return clone


def _primitive(described: Mapping[str, Any]) -> ET.Element:
    parts = str(described.get("agent", "")).split(":")
    if len(parts) == 2 and parts[0] in {"stonith", "systemd"}:
        kind = {"class": parts[0], "type": parts[1]}
    elif len(parts) == 3 and parts[0] == "ocf":
        kind = {"class": "ocf", "provider": parts[1], "type": parts[2]}
    else:
        raise CibError(
            f"resource {described.get('name')}: {described.get('agent')!r} is not an agent; write"
            " one like ocf:heartbeat:Filesystem, stonith:fence_ipmilan or systemd:httpd"
        )
    element = ET.Element("primitive", {"id": described["name"], **kind})
    _pairs(element, "instance_attributes", described.get("parameters"))
    operations = described.get("operations") or {}
    if operations:
        inner = ET.SubElement(element, "operations")
        for name, settings in operations.items():
            values = {"interval": "0s", **{key: _text(value) for key, value in settings.items()}}
            identity = f"{described['name']}-{name}-{values['interval']}"
            ET.SubElement(inner, "op", {"id": identity, "name": name, **values})
    _pairs(element, "meta_attributes", described.get("meta"))
    return element


def _constraints(requested: Mapping[str, Any]) -> Iterator[ET.Element]:
    for one in requested.get("orders") or ():
        identity = f"order-{one['first']}-{one['then']}"
        attributes = {key: _text(value) for key, value in one.items()}
        yield ET.Element("rsc_order", {"id": identity, **attributes})
    for one in requested.get("colocations") or ():
        identity = f"colocation-{one['resource']}-{one['with']}"
        more = {key: _text(value) for key, value in one.items() if key not in {"resource", "with"}}
        yield ET.Element(
            "rsc_colocation",
            {
                "id": identity,
                "rsc": one["resource"],
                "with-rsc": one["with"],
                "score": "INFINITY",
                **more,
            },
        )
    for one in requested.get("locations") or ():
        yield ET.Element(
            "rsc_location",
            {
                "id": f"location-{one['resource']}-{one['node']}",
                "rsc": one["resource"],
                "node": one["node"],
                "score": _text(one["score"]),
            },
        )


def _levels(levels: Iterable[Mapping[str, Any]]) -> Iterator[ET.Element]:
    for one in levels:
        yield ET.Element(
            "fencing-level",
            {
                "id": f"fl-{one['node']}-{one['level']}",
                "target": one["node"],
                "index": _text(one["level"]),
                "devices": ",".join(one["devices"]),
            },
        )


def _put(parent: ET.Element, element: ET.Element) -> None:
    """Replace the element with the same ID, or add a new one."""
    for position, old in enumerate(list(parent)):
        if old.get("id") == element.get("id"):
            _keep_meta(old, element)
            parent.remove(old)
            parent.insert(position, element)
            return
    for inner in element.iter():
        # The same resource may be outside of its clone or group, or in a former one.
        if inner.tag in {"primitive", "group"}:
            _remove(parent, str(inner.get("id")))
    parent.append(element)


def _keep_meta(old: ET.Element, new: ET.Element) -> None:
    known = {element.get("id"): element for element in new.iter()}
    for element in old.iter():
        mine = known.get(element.get("id"))
        if mine is None or element.tag not in {"primitive", "group", "clone"}:
            continue
        for meta in element.findall("meta_attributes"):
            ours = mine.find("meta_attributes")
            names = {pair.get("name") for pair in ours} if ours is not None else set()
            rest = [pair for pair in meta if pair.get("name") not in names]
            if rest and ours is None:
                ours = ET.Element("meta_attributes", {"id": str(meta.get("id"))})
                mine.insert(0 if mine.tag != "primitive" else len(mine), ours)
            if ours is not None:
                ours.extend(copy.deepcopy(pair) for pair in rest)


def _remove(root: ET.Element, name: str) -> None:
    for parent in list(root.iter()):
        for child in list(parent):
            if child.get("id") == name:
                parent.remove(child)


def _sort_sections(configuration: ET.Element) -> None:
    """Sort the sections in the order that Pacemaker's schema requires."""
    order = ["crm_config", "nodes", "resources", "constraints", "rsc_defaults", "op_defaults",
             "acls", "tags", "alerts", "fencing-topology"]  # fmt: skip
    known = {tag: position for position, tag in enumerate(order)}
    configuration[:] = sorted(configuration, key=lambda child: known.get(child.tag, len(order)))
