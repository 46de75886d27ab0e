"""Virtual networks and their address ranges."""

from __future__ import annotations

import ipaddress
import secrets
from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, check_name, now, stamp

_BRIDGE_TYPE_BY_DRIVER = {
    **dict.fromkeys(
        ("dummy", "bridge", "fw", "ebtables", "802.1Q", "vxlan", "elastic", "nodeport"), "linux"
    ),
    **dict.fromkeys(("ovswitch", "ovswitch_vxlan"), "openvswitch"),
}
_RANGE_TYPES = ("ETHER", "IP4", "IP6", "IP4_6", "IP6_STATIC", "IP4_6_STATIC")
_DERIVED_RANGE_KEYS = ("MAC_END", "IP_END", "IP6_END", "IP6_ULA", "IP6_ULA_END", "IP6_GLOBAL",
                       "IP6_GLOBAL_END", "USED_LEASES", "LEASES", "ALLOCATED")  # fmt: skip


def vn_allocate(oned: Any, user: Any, template_text: str, cluster_id: int) -> int:
    """Implement ``one.vn.allocate``. An invalid address range leaves the network in ERROR."""
    world: World = oned.world
    template = oned.world.read_template(template_text)
    if cluster_id >= 0:
        world.get("cluster", cluster_id)
    world.may(user, "CREATE", "vn")
    name = attrs.get(template, "NAME")
    world.refuse_taken("vn", name, user["id"])
    oid = world.data["last"].get("vn", -1) + 1
    try:
        fields = _validate_and_complete(template, oid)
    except RefusalError:
        # A failure uses up ID 0 if this is the very first network; later failures use up no ID.
        world.set_last("vn", max(oid - 1, 0))
        raise
    ranges = attrs.get_all(template, "AR")
    attrs.take(template, "AR")
    world.insert(
        "vn",
        user,
        attrs.take(template, "NAME"),
        template=template,
        clusters=[max(cluster_id, 0)],
        ranges=[],
        next_range=0,
        ready=now() + min(world.image_delay, 0.2),
        gone=None,
        error="",
        **fields,
    )
    network = world.get("vn", oid)
    for range_spec in ranges:
        try:
            _add_range(network, dict(range_spec))
        except RefusalError as refusal:
            network["error"] = f"{stamp()} : {refusal.text}"
            break
    return oid


def _validate_and_complete(template: attrs.Template, oid: int) -> dict[str, Any]:
    """Validate a new network's template and add oned's defaults; return the extra fields.

    The fields are stored with the network: whether its VLAN ID is automatic, its bridge type, and
    the VLAN ID that it gets if so. Every network is given the default security group, 0.
    """
    if not attrs.get(template, "NAME"):
        raise RefusalError(INTERNAL, "No NAME in template for Virtual Network.")
    check_name(attrs.get(template, "NAME"))
    driver = attrs.take(template, "VN_MAD")
    if not driver:
        raise RefusalError(INTERNAL, "No VN_MAD in template for Virtual Network.")
    phydev = attrs.take(template, "PHYDEV")
    bridge = attrs.take(template, "BRIDGE")
    automatic = attrs.take(template, "AUTOMATIC_VLAN_ID").upper() == "YES"
    vlan = attrs.take(template, "VLAN_ID")
    outer_vlan = attrs.take(template, "OUTER_VLAN_ID")
    if driver in ("802.1Q", "vxlan"):
        if not phydev:
            raise RefusalError(INTERNAL, f"PHYDEV is mandatory for driver {driver}")
        if not vlan and not automatic:
            raise RefusalError(
                INTERNAL, f"VLAN_ID (or AUTOMATIC_VLAN_ID) is mandatory for driver {driver}"
            )
    if driver == "dummy" and not bridge:
        raise RefusalError(INTERNAL, "BRIDGE is mandatory for driver dummy")
    if driver not in _BRIDGE_TYPE_BY_DRIVER:
        raise RefusalError(INTERNAL, f'VN_MAD named "{driver}" is not defined in oned.conf')
    attrs.take(template, "BRIDGE_TYPE")
    bridge = bridge or (f"onebr.{vlan}" if vlan else f"onebr{oid}")
    security_groups = {
        int(group_id)
        for group_id in (attrs.take(template, "SECURITY_GROUPS") + ",0").split(",")
        if group_id.strip()
    }
    for key, value in (
        ("VN_MAD", driver),
        ("PHYDEV", phydev),
        ("BRIDGE", bridge),
        ("BRIDGE_TYPE", _BRIDGE_TYPE_BY_DRIVER[driver]),
        ("SECURITY_GROUPS", ",".join(str(group_id) for group_id in sorted(security_groups))),
    ):
        attrs.put(template, key, value)
    if not automatic:
        attrs.put(template, "VLAN_ID", vlan)
    attrs.put(template, "OUTER_VLAN_ID", outer_vlan)
    return {
        "automatic": automatic,
        "bridge_type": _BRIDGE_TYPE_BY_DRIVER[driver],
        "auto_vlan": str(oid + 2),
    }


def vn_updated(world: World, network: Any, old_template: attrs.Template) -> None:
    """Normalise a network's template after an update, as oned does.

    BRIDGE and BRIDGE_TYPE are restored if the update omitted them. VN_MAD, PHYDEV and the VLAN IDs
    are not: they become empty. Whether the VLAN ID is automatic cannot be changed.
    """
    template = network["template"]
    for key in ("AUTOMATIC_VLAN_ID", "AUTOMATIC_OUTER_VLAN_ID"):
        attrs.take(template, key)
    for key in ("VN_MAD", "PHYDEV", "OUTER_VLAN_ID"):
        attrs.put(template, key, attrs.get(template, key))
    if network["automatic"]:
        attrs.take(template, "VLAN_ID")
    else:
        attrs.put(template, "VLAN_ID", attrs.get(template, "VLAN_ID"))
    attrs.put(
        template, "BRIDGE", attrs.get(template, "BRIDGE") or attrs.get(old_template, "BRIDGE")
    )
    attrs.put(template, "BRIDGE_TYPE", network["bridge_type"])


def vn_state(network: Any) -> int:
    """Return a network's STATE: 3 (LOCK_DELETE), 2 (LOCK_CREATE), 5 (ERROR) or 1 (READY)."""
    if network["gone"] is not None:
        return 3
    if now() < network["ready"]:
        return 2
    return 5 if network["error"] else 1


def vn_sweep(world: World) -> None:
    """Remove the deleted networks whose deletion delay has passed."""
    for network_id, network in list(world.pool("vn").items()):
        if network["gone"] is not None and now() >= network["gone"]:
            world.pool("vn").pop(network_id)


def _optional_xml(tag: str, value: str) -> str:
    return attrs.cdata(tag, value) if value else f"<{tag}/>"


def vn_xml(world: World, network: Any, extended: bool = True) -> str:
    """Return a network's XML; ``extended`` adds each range's end addresses and leases.

    A network in state 5 (ERROR) shows the reason in its template.
    """
    template = list(network["template"])
    state = vn_state(network)
    if state == 5:
        attrs.put(template, "ERROR", network["error"])
    vlan = network["auto_vlan"] if network["automatic"] else attrs.get(template, "VLAN_ID")
    used_leases = leases(world, network)
    ranges_xml = ""
    for address_range in network["ranges"]:
        used_count = sum(nic["AR_ID"] == address_range["AR_ID"] for _, nic in used_leases)
        attributes = address_range | (
            {"NEXT_INDEX": str(used_count)} if world.release >= (7, 4) else {}
        )
        ranges_xml += (
            _range_xml(attributes, used_leases) if extended else attrs.vector_xml("AR", attributes)
        )
    parent_xml = _optional_xml("PARENT_NETWORK_ID", str(network.get("parent", "")))
    template_id_xml = "<TEMPLATE_ID/>" if world.release >= (7, 4) else ""
    return (
        f"<VNET>{world.head(network)}{world.permissions(network)}"
        f"{world.ids('CLUSTERS', network['clusters'])}"
        f"{attrs.cdata('BRIDGE', attrs.get(template, 'BRIDGE'))}"
        f"{attrs.cdata('BRIDGE_TYPE', network['bridge_type'])}{attrs.cdata('STATE', str(state))}"
        f"{attrs.cdata('PREV_STATE', str(state))}{parent_xml}{template_id_xml}"
        f"{_optional_xml('VN_MAD', attrs.get(template, 'VN_MAD'))}"
        f"{_optional_xml('PHYDEV', attrs.get(template, 'PHYDEV'))}{_optional_xml('VLAN_ID', vlan)}"
        f"{_optional_xml('OUTER_VLAN_ID', attrs.get(template, 'OUTER_VLAN_ID'))}"
        f"<VLAN_ID_AUTOMATIC>{int(network['automatic'])}</VLAN_ID_AUTOMATIC>"
        "<OUTER_VLAN_ID_AUTOMATIC>0</OUTER_VLAN_ID_AUTOMATIC>"
        f"<USED_LEASES>{len(used_leases)}</USED_LEASES>"
        "<VROUTERS></VROUTERS><UPDATED_VMS></UPDATED_VMS><OUTDATED_VMS></OUTDATED_VMS>"
        "<UPDATING_VMS></UPDATING_VMS><ERROR_VMS></ERROR_VMS>"
        f"{attrs.to_xml(template)}<AR_POOL>{ranges_xml}</AR_POOL></VNET>"
    )


def vn_delete(oned: Any, user: Any, oid: int) -> int:
    """Implement ``one.vn.delete``: refuse a network in use; others go after a short delay."""
    oned.world.may(user, "MANAGE", "vn", oid)
    network = oned.world.get("vn", oid)
    if leases(oned.world, network):
        raise RefusalError(
            ACTION,
            "Cannot delete virtual network. Can not remove a virtual network with leases in use",
        )
    network["gone"] = now() + min(oned.world.image_delay, 0.2)
    return oid


# -- address ranges --------------------------------------------------------------------------------


def _parse_address(address_class: type, value: str) -> Any:
    try:
        return address_class(value)
    except ValueError:
        return None


def _add_range(network: Any, spec: dict[str, str]) -> None:
    """Validate an address range, give it a MAC and an AR_ID, and add it to the network.

    Like oned, derive a missing MAC from the first IPv4 address, or at random if there is none.
    """
    range_type = spec.get("TYPE", "").upper()
    if range_type not in _RANGE_TYPES:
        raise RefusalError(INTERNAL, "Unknown or missing address range TYPE.")
    first_ip = _parse_address(ipaddress.IPv4Address, spec.get("IP", ""))
    if range_type.startswith("IP4"):
        if first_ip is None:
            raise RefusalError(INTERNAL, "Wrong or empty IP attribute")
    else:
        spec.pop("IP", None)
    if range_type.endswith("STATIC"):
        if _parse_address(ipaddress.IPv6Address, spec.get("IP6", "")) is None:
            raise RefusalError(INTERNAL, "Wrong or empty IP6 attribute")
        if not spec.get("PREFIX_LENGTH", "").isdigit():
            raise RefusalError(INTERNAL, "Wrong or empty PREFIX_LENGTH")
    else:
        spec.pop("IP6", None)
    if not spec.get("MAC"):
        mac_suffix = int(first_ip) if range_type.startswith("IP4") else secrets.randbits(32)
        spec["MAC"] = "02:00:" + ":".join(f"{byte:02x}" for byte in mac_suffix.to_bytes(4, "big"))
    if not spec.get("SIZE", "").isdigit():
        raise RefusalError(INTERNAL, "Wrong SIZE for address range")
    for key in _DERIVED_RANGE_KEYS:
        spec.pop(key, None)
    spec["AR_ID"] = str(network["next_range"])
    network["next_range"] += 1
    network["ranges"].append(spec)


def leases(world: World, network: Any) -> list[tuple[int, dict[str, str]]]:
    """Return ``(VM ID, NIC)`` for every NIC and NIC alias in the network."""
    return [
        (vm["id"], nic)
        for vm in world.live_vms()
        for nic in attrs.get_all(vm["machine"], "NIC") + attrs.get_all(vm["machine"], "NIC_ALIAS")
        if nic.get("NETWORK_ID") == str(network["id"])
    ]


def find_free_lease(
    world: World, network: Any, requested_nic: dict[str, str], other_nics: list[dict[str, str]]
) -> dict[str, str] | None:
    """Return the network's first free lease, or the lease that the NIC requests; else None.

    ``other_nics`` are the NICs of the VM that is being created. Their addresses count as used, as
    do the leases on hold (``held``).
    """
    used_macs = {
        nic.get("MAC") for nic in (*other_nics, *(nic for _, nic in leases(world, network)))
    }
    used_macs.update(network.get("held", ()))
    for address_range in network["ranges"]:
        first_mac = int(address_range["MAC"].replace(":", ""), 16)
        for offset in range(int(address_range["SIZE"])):
            candidate = {
                "MAC": (first_mac + offset).to_bytes(6, "big").hex(":"),
                "AR_ID": address_range["AR_ID"],
            }
            if "IP" in address_range:
                candidate["IP"] = str(ipaddress.IPv4Address(address_range["IP"]) + offset)
            requested_keys = [key for key in ("IP", "MAC") if requested_nic.get(key)]
            if candidate["MAC"] not in used_macs and all(
                requested_nic[key] == candidate.get(key) for key in requested_keys
            ):
                return candidate
    return None


def _range_xml(address_range: dict[str, str], used_leases: list[tuple[int, dict[str, str]]]) -> str:
    """Return the extended XML of an address range, with its end addresses and leases."""
    size = int(address_range["SIZE"])
    xml = "".join(attrs.cdata(key, address_range[key]) for key in sorted(address_range))
    last_mac = int(address_range["MAC"].replace(":", ""), 16) + size - 1
    xml += attrs.cdata("MAC_END", ":".join(f"{byte:02x}" for byte in last_mac.to_bytes(6, "big")))
    if "IP" in address_range:
        xml += attrs.cdata("IP_END", str(ipaddress.IPv4Address(address_range["IP"]) + size - 1))
    if "IP6" in address_range:
        xml += attrs.cdata("IP6_END", str(ipaddress.IPv6Address(address_range["IP6"]) + size - 1))
    range_leases = [
        (vm_id, nic) for vm_id, nic in used_leases if nic["AR_ID"] == address_range["AR_ID"]
    ]
    xml += f"<USED_LEASES>{len(range_leases)}</USED_LEASES>"
    leases_xml = "".join(
        f"<LEASE><IP>{nic.get('IP', '')}</IP><MAC>{nic['MAC']}</MAC><VM>{vm_id}</VM></LEASE>"
        for vm_id, nic in range_leases
    )
    return f"<AR>{xml}" + (
        f"<LEASES>{leases_xml}</LEASES></AR>" if leases_xml else "<LEASES/></AR>"
    )


def _network_to_manage(oned: Any, user: Any, oid: int) -> Any:
    """Return a network, after checking that the user has the MANAGE right on it."""
    oned.world.may(user, "MANAGE", "vn", oid)
    return oned.world.get("vn", oid)


def _parse_range(oned: Any, template_text: str) -> dict[str, str]:
    """Return the first AR attribute of a template text."""
    ranges = attrs.get_all(oned.world.read_template(template_text), "AR")
    if not ranges or not isinstance(ranges[0], dict):
        raise RefusalError(INTERNAL, "Wrong AR definition. AR vector attribute is missing.")
    return dict(ranges[0])


def vn_add_ar(oned: Any, user: Any, oid: int, template_text: str) -> int:
    _add_range(_network_to_manage(oned, user, oid), _parse_range(oned, template_text))
    return oid


def vn_update_ar(oned: Any, user: Any, oid: int, template_text: str) -> int:
    """Replace an address range's attributes, but keep its type and start addresses."""
    network = _network_to_manage(oned, user, oid)
    new_range = _parse_range(oned, template_text)
    if not new_range.get("AR_ID", "").isdigit():
        raise RefusalError(INTERNAL, "AR/AR_ID attribute is missing.")
    range_id = new_range["AR_ID"]
    for index, old_range in enumerate(network["ranges"]):
        if old_range["AR_ID"] != range_id:
            continue
        for key in _DERIVED_RANGE_KEYS:
            new_range.pop(key, None)
        for key in ("TYPE", "MAC", "IP", "IP6"):
            new_range.pop(key, None)
            if key in old_range:
                new_range[key] = old_range[key]
        if old_range["TYPE"].endswith("STATIC"):
            new_range.setdefault("PREFIX_LENGTH", old_range.get("PREFIX_LENGTH", ""))
        new_range["SIZE"] = new_range.get("SIZE") or old_range["SIZE"]
        if not new_range["SIZE"].isdigit():
            raise RefusalError(
                INTERNAL, "Unable to read the SIZE attribute, it must be number >= 0"
            )
        network["ranges"][index] = new_range
        return oid
    raise RefusalError(INTERNAL, f"Address Range with ID {range_id} was not found.")


def vn_rm_ar(oned: Any, user: Any, oid: int, range_id: int, force: bool = False) -> int:
    """Implement ``one.vn.rm_ar``; removing a range with leases in use needs ``force``."""
    network = _network_to_manage(oned, user, oid)
    for address_range in network["ranges"]:
        if address_range["AR_ID"] == str(range_id):
            has_leases = any(
                nic["AR_ID"] == str(range_id) for _, nic in leases(oned.world, network)
            )
            if has_leases and not force:
                raise RefusalError(INTERNAL, "Address Range has leases in use")
            network["ranges"].remove(address_range)
            return oid
    raise RefusalError(INTERNAL, "Address Range does not exist")
