"""Merges requested elements into Pacemaker's XML configuration (the CIB).

All other elements are kept, and so are other meta attributes of a requested resource: a resource
that an admin has disabled stays disabled.
"""

from __future__ import annotations

import copy
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

_SECRET_NAME = re.compile(r"passw(or)?d|passphrase|secret|token")


class CibError(Exception):
    """The requested elements do not make a valid configuration."""


def merged(cib: str, requested: Mapping[str, Any]) -> str:
    """Return a CIB's ``configuration`` element with the requested elements merged into it.

    ``requested`` has cluster properties, resource defaults, resources, constraints and fencing
    levels. Requested levels replace all old levels of their node. Everything else in the CIB
    (Pacemaker's XML configuration) is kept.
    """
    configuration = _parse_configuration(cib)
    properties = _find_or_add_child(
        _find_or_add_child(configuration, "crm_config"),
        "cluster_property_set",
        "cib-bootstrap-options",
    )
    _set_nvpairs(properties, requested.get("properties") or {})
    if requested.get("resource_defaults"):
        defaults = _find_or_add_child(
            _find_or_add_child(configuration, "rsc_defaults"), "meta_attributes", "rsc-options"
        )
        _set_nvpairs(defaults, requested["resource_defaults"])
    resources = _find_or_add_child(configuration, "resources")
    for spec in requested.get("resources") or ():
        _replace_or_add(resources, _build_resource(spec))
    constraints = _find_or_add_child(configuration, "constraints")
    for element in _build_constraints(requested):
        _replace_or_add(constraints, element)
    levels = list(_build_fencing_levels(requested.get("levels") or ()))
    if levels:
        topology = _find_or_add_child(configuration, "fencing-topology")
        nodes = {level.get("target") for level in levels}
        level_ids = {level.get("id") for level in levels}
        for old_level in list(topology):
            if old_level.get("target") in nodes and old_level.get("id") not in level_ids:
                topology.remove(old_level)
        for level in levels:
            _replace_or_add(topology, level)
    _sort_sections(configuration)
    return ET.tostring(configuration, encoding="unicode")


def is_equal(cib: str, other_cib: str) -> bool:
    """Return whether two configurations are equal, whatever the order of their attributes."""
    return _canonical(_parse_configuration(cib)) == _canonical(_parse_configuration(other_cib))


def diff_text(cib: str) -> str:
    """Return a configuration as indented text without secrets, for a diff."""
    root = _parse_configuration(cib)
    for pair in root.iter("nvpair"):
        if _SECRET_NAME.search(pair.get("name", "")):
            pair.set("value", "********")
    for node in root.iter():
        node.text = node.tail = None
        node.attrib = dict(sorted(node.attrib.items()))
    ET.indent(root)
    return ET.tostring(root, encoding="unicode") + "\n"


def primitive_names(requested: Mapping[str, Any]) -> dict[str, bool]:
    """Return the requested primitives by name, and whether each runs on all nodes."""
    resources: dict[str, bool] = {}
    for spec in requested.get("resources") or ():
        is_clone = spec.get("clone") is not None
        for member in spec.get("members") or [spec]:
            resources[member["name"]] = is_clone
    return resources


def stopped_primitives(requested: Mapping[str, Any]) -> set[str]:
    """Return the names of the primitives that will not run because of target-role=Stopped.

    In a group, a stopped member also stops all members after it.
    """
    resources = set()
    for spec in requested.get("resources") or ():
        is_stopped = _is_stopped(spec)
        for member in spec.get("members") or [spec]:
            is_stopped = is_stopped or _is_stopped(member)
            if is_stopped:
                resources.add(member["name"])
    return resources


def _is_stopped(spec: Mapping[str, Any]) -> bool:
    meta = spec.get("meta") or {}
    return bool(meta.get("target-role") == "Stopped")


def _parse_configuration(cib: str) -> ET.Element:
    """Return the ``configuration`` element of a whole CIB, or of that section alone."""
    root = ET.fromstring(cib)  # noqa: S314 - Pacemaker's own
    configuration = root if root.tag == "configuration" else root.find("configuration")
    if configuration is None:
        raise CibError("this is not a configuration of Pacemaker")
    return configuration


def _canonical(node: ET.Element) -> tuple[object, ...]:
    """Return a comparable form of an element that ignores ordering and generated IDs."""
    attributes = {key: value for key, value in node.attrib.items() if key != "id"}
    children = [_canonical(child) for child in node]
    if node.tag != "group":  # the order of its members matters
        children.sort(key=repr)
    name = node.get("id") if node.tag not in {"nvpair", "op"} else None
    return (node.tag, name, tuple(sorted(attributes.items())), tuple(children))


def _find_or_add_child(parent: ET.Element, tag: str, name: str | None = None) -> ET.Element:
    for child in parent.findall(tag):
        if name is None or child.get("id") == name:
            return child
    return ET.SubElement(parent, tag, {} if name is None else {"id": name})


def _set_nvpairs(parent: ET.Element, values: Mapping[str, Any]) -> None:
    """Set each value in the parent's nvpair of that name, or in a new nvpair."""
    for name, value in values.items():
        for pair in parent.findall("nvpair"):
            if pair.get("name") == name:
                pair.set("value", _xml_value(value))
                break
        else:
            pair_id = f"{parent.get('id')}-{name}"
            ET.SubElement(parent, "nvpair", id=pair_id, name=name, value=_xml_value(value))


def _xml_value(value: Any) -> str:  # noqa: ANN401 - JSON's types
    return str(value).lower() if isinstance(value, bool) else str(value)


def _add_nvpair_set(parent: ET.Element, tag: str, values: Mapping[str, Any] | None) -> None:
    """Add a ``tag`` element with one nvpair for each value; add nothing without values."""
    if values:
        _set_nvpairs(ET.SubElement(parent, tag, {"id": f"{parent.get('id')}-{tag}"}), values)


def _build_resource(spec: Mapping[str, Any]) -> ET.Element:
    """Return a primitive or a group, in a clone when it runs on all nodes."""
    members = spec.get("members")
    if members:
        element = ET.Element("group", {"id": spec["name"]})
        _add_nvpair_set(element, "meta_attributes", spec.get("meta"))
        element.extend(_build_primitive(member) for member in members)
    else:
        element = _build_primitive(spec)
    if spec.get("clone") is None:
        return element
    clone = ET.Element("clone", {"id": f"{spec['name']}-clone"})
    _add_nvpair_set(clone, "meta_attributes", spec["clone"])
    clone.append(element)
    return clone


def _build_primitive(spec: Mapping[str, Any]) -> ET.Element:
    """Return the ``primitive`` element of a resource, with its parameters and operations."""
    parts = str(spec.get("agent", "")).split(":")
    if len(parts) == 2 and parts[0] in {"stonith", "systemd"}:
        agent = {"class": parts[0], "type": parts[1]}
    elif len(parts) == 3 and parts[0] == "ocf":
        agent = {"class": "ocf", "provider": parts[1], "type": parts[2]}
    else:
        raise CibError(
            f"resource {spec.get('name')}: {spec.get('agent')!r} is not an agent; write"
            " one like ocf:heartbeat:Filesystem, stonith:fence_ipmilan or systemd:httpd"
        )
    element = ET.Element("primitive", {"id": spec["name"], **agent})
    _add_nvpair_set(element, "instance_attributes", spec.get("parameters"))
    operations = spec.get("operations") or {}
    if operations:
        operations_element = ET.SubElement(element, "operations")
        for name, settings in operations.items():
            values = {
                "interval": "0s",
                **{key: _xml_value(value) for key, value in settings.items()},
            }
            element_id = f"{spec['name']}-{name}-{values['interval']}"
            ET.SubElement(operations_element, "op", {"id": element_id, "name": name, **values})
    _add_nvpair_set(element, "meta_attributes", spec.get("meta"))
    return element


def _build_constraints(requested: Mapping[str, Any]) -> Iterator[ET.Element]:
    """Yield the XML elements of the requested order, colocation and location constraints."""
    for constraint in requested.get("orders") or ():
        element_id = f"order-{constraint['first']}-{constraint['then']}"
        attributes = {key: _xml_value(value) for key, value in constraint.items()}
        yield ET.Element("rsc_order", {"id": element_id, **attributes})
    for constraint in requested.get("colocations") or ():
        element_id = f"colocation-{constraint['resource']}-{constraint['with']}"
        extra = {
            key: _xml_value(value)
            for key, value in constraint.items()
            if key not in {"resource", "with"}
        }
        yield ET.Element(
            "rsc_colocation",
            {
                "id": element_id,
                "rsc": constraint["resource"],
                "with-rsc": constraint["with"],
                "score": "INFINITY",
                **extra,
            },
        )
    for constraint in requested.get("locations") or ():
        yield ET.Element(
            "rsc_location",
            {
                "id": f"location-{constraint['resource']}-{constraint['node']}",
                "rsc": constraint["resource"],
                "node": constraint["node"],
                "score": _xml_value(constraint["score"]),
            },
        )


def _build_fencing_levels(levels: Iterable[Mapping[str, Any]]) -> Iterator[ET.Element]:
    """Yield a ``fencing-level`` element for each requested level of a node."""
    for level in levels:
        yield ET.Element(
            "fencing-level",
            {
                "id": f"fl-{level['node']}-{level['level']}",
                "target": level["node"],
                "index": _xml_value(level["level"]),
                "devices": ",".join(level["devices"]),
            },
        )


def _replace_or_add(parent: ET.Element, element: ET.Element) -> None:
    """Replace the parent's child that has the element's ID, or else append the element."""
    for position, old in enumerate(list(parent)):
        if old.get("id") == element.get("id"):
            _keep_meta(old, element)
            parent.remove(old)
            parent.insert(position, element)
            return
    for descendant in element.iter():
        # The resource may already exist outside this clone or group, or in another clone or group.
        if descendant.tag in {"primitive", "group"}:
            _remove_by_id(parent, str(descendant.get("id")))
    parent.append(element)


def _keep_meta(old: ET.Element, new: ET.Element) -> None:
    """Copy the old resources' meta attributes into the new ones, unless set there.

    So a resource that an admin has disabled stays disabled when its definition is replaced.
    """
    new_by_id = {resource.get("id"): resource for resource in new.iter()}
    for resource in old.iter():
        new_resource = new_by_id.get(resource.get("id"))
        if new_resource is None or resource.tag not in {"primitive", "group", "clone"}:
            continue
        for old_meta in resource.findall("meta_attributes"):
            new_meta = new_resource.find("meta_attributes")
            new_names = {pair.get("name") for pair in new_meta} if new_meta is not None else set()
            kept_pairs = [pair for pair in old_meta if pair.get("name") not in new_names]
            if kept_pairs and new_meta is None:
                new_meta = ET.Element("meta_attributes", {"id": str(old_meta.get("id"))})
                new_resource.insert(
                    0 if new_resource.tag != "primitive" else len(new_resource), new_meta
                )
            if new_meta is not None:
                new_meta.extend(copy.deepcopy(pair) for pair in kept_pairs)


def _remove_by_id(root: ET.Element, element_id: str) -> None:
    """Remove the elements with this ID, at any depth below ``root``."""
    for parent in list(root.iter()):
        for child in list(parent):
            if child.get("id") == element_id:
                parent.remove(child)


def _sort_sections(configuration: ET.Element) -> None:
    """Sort the sections in the order that Pacemaker's schema requires."""
    order = ["crm_config", "nodes", "resources", "constraints", "rsc_defaults", "op_defaults",
             "acls", "tags", "alerts", "fencing-topology"]  # fmt: skip
    positions = {tag: position for position, tag in enumerate(order)}
    configuration[:] = sorted(configuration, key=lambda child: positions.get(child.tag, len(order)))
