"""VM templates, security groups, hooks and documents in the fake oned."""

from __future__ import annotations

import re
from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, check_name
from .security_groups import vms_using_group


def template_allocate(oned: Any, user: Any, template_text: str) -> int:
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "template")
    name = attrs.get(template, "NAME")
    check_name(name)
    oned.world.refuse_taken("template", name, user["id"])
    attrs.take(template, "NAME")
    return oned.world.insert("template", user, name, template=template)


def template_xml(world: World, vm_template: Any, extended: bool = True) -> str:
    return (
        f"<VMTEMPLATE>{world.head(vm_template)}{world.permissions(vm_template)}<REGTIME>1</REGTIME>"
        f"{attrs.to_xml(vm_template['template'])}</VMTEMPLATE>"
    )


def _check_rules(template: attrs.Template, error_prefix: str = "") -> None:
    """Validate a security group's rules as oned does, and remove duplicates in place."""
    unique_rules: list[dict[str, str]] = []
    for rule in attrs.get_all(template, "RULE"):
        protocol = rule.get("PROTOCOL", "").upper()
        if protocol not in ("TCP", "UDP", "ICMP", "ICMPV6", "IPSEC", "ALL"):
            raise RefusalError(
                INTERNAL,
                f"{error_prefix}Wrong PROTOCOL in rule. Valid options: TCP, UDP, ICMP, ICMPV6,"
                " IPSEC, ALL.",
            )
        ports = rule.get("RANGE", "")
        if ports and protocol not in ("TCP", "UDP"):
            raise RefusalError(
                INTERNAL, f"{error_prefix}RANGE is supported only for TCP and UDP protocols."
            )
        if ports and not re.fullmatch(r"(\d+(:\d+)?,)*\d+(:\d+)?", ports):
            raise RefusalError(INTERNAL, f"{error_prefix}Invalid RANGE specification.")
        if rule.get("RULE_TYPE", "").upper() not in ("INBOUND", "OUTBOUND"):
            raise RefusalError(
                INTERNAL,
                f"{error_prefix}Wrong RULE_TYPE in rule. Valid options: INBOUND, OUTBOUND.",
            )
        if rule.get("IP") and not rule.get("SIZE", "").isdigit():
            raise RefusalError(INTERNAL, f"{error_prefix}Wrong or empty SIZE.")
        if rule not in unique_rules:
            unique_rules.append(rule)
    template[:] = [pair for pair in template if pair[0] != "RULE"] + [
        ["RULE", rule] for rule in unique_rules
    ]


def secgroup_allocate(oned: Any, user: Any, template_text: str) -> int:
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "secgroup")
    name = attrs.get(template, "NAME")
    check_name(name)
    oned.world.refuse_taken("secgroup", name, user["id"])
    attrs.take(template, "NAME")
    _check_rules(template)
    return oned.world.insert("secgroup", user, name, template=template)


def secgroup_updated(world: World, group: Any, old_template: attrs.Template) -> None:
    """Validate a security group's rules after its template was updated."""
    _check_rules(group["template"], "Cannot update template. ")


def secgroup_xml(world: World, group: Any, extended: bool = True) -> str:
    return (
        f"<SECURITY_GROUP>{world.head(group)}{world.permissions(group)}<UPDATED_VMS></UPDATED_VMS>"
        "<OUTDATED_VMS></OUTDATED_VMS><UPDATING_VMS></UPDATING_VMS><ERROR_VMS></ERROR_VMS>"
        f"{attrs.to_xml(group['template'])}</SECURITY_GROUP>"
    )


def secgroup_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "MANAGE", "secgroup", oid)
    if oid == 0:
        raise RefusalError(
            ACTION,
            "Cannot delete security group. The default security group (ID 0) cannot be deleted.",
        )
    if vms_using_group(oned.world, oid):
        raise RefusalError(
            ACTION, "Cannot delete security group. The security group has VMs using it"
        )
    oned.world.drop("secgroup", oid)
    return oid


#: The STATE and LCM_STATE that each ON value of a VM hook stands for.
_STATES_BY_ON = {
    "PROLOG": ("ACTIVE", "PROLOG"),
    "RUNNING": ("ACTIVE", "RUNNING"),
    "SHUTDOWN": ("ACTIVE", "EPILOG"),
    "STOP": ("STOPPED", "LCM_INIT"),
    "DONE": ("DONE", "LCM_INIT"),
    "UNKNOWN": ("ACTIVE", "UNKNOWN"),
}
_HOOK_STATES = {
    "HOST": {"INIT", "MONITORED", "ERROR", "DISABLED", "OFFLINE"},
    "IMAGE": {"INIT", "READY", "USED", "DISABLED", "LOCKED", "ERROR", "CLONE", "DELETE"},
    "NET": {"INIT", "READY", "LOCK_CREATE", "LOCK_DELETE", "DONE", "ERROR", "UPDATE_FAILURE"},
    "VM": {"INIT", "PENDING", "HOLD", "ACTIVE", "STOPPED", "SUSPENDED", "DONE", "POWEROFF",
           "UNDEPLOYED", "CLONING"},
}  # fmt: skip


def hook_allocate(oned: Any, user: Any, template_text: str) -> int:
    """Implement ``one.hook.allocate``: validate an API or state hook and return its ID."""
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "hook")
    name = attrs.get(template, "NAME")
    hook_type = attrs.get(template, "TYPE")
    try:
        check_name(name)
    except RefusalError:
        raise RefusalError(INTERNAL, "Invalid name.") from None
    oned.world.refuse_taken("hook", name)
    if not attrs.get(template, "COMMAND"):
        raise RefusalError(INTERNAL, "No COMMAND in template for Hook.")
    if hook_type.lower() not in ("api", "state"):
        raise RefusalError(INTERNAL, f"Invalid Hook type: {hook_type}")
    attrs.take(template, "NAME")
    attrs.take(template, "TYPE")
    remote = attrs.take(template, "REMOTE").upper() in ("YES", "TRUE", "1")
    attrs.put(template, "REMOTE", "YES" if remote else "NO")
    fields = {"template": template, "kind": hook_type.lower()}
    if hook_type.lower() == "state":
        _validate_state_hook(template)
    elif not re.fullmatch(
        r"one\.(vm|host|image|vn|template|user|group|datastore|cluster|acl|secgroup|hook)\.\w+",
        attrs.get(template, "CALL"),
    ):
        call = attrs.get(template, "CALL")
        raise RefusalError(INTERNAL, f"API call does not exist or is not supported: {call}")
    return oned.world.insert("hook", None, name, **fields)


def _validate_state_hook(template: attrs.Template) -> None:
    """Validate a state hook's template, and expand a VM hook's ON into STATE and LCM_STATE.

    ON=CUSTOM means that the template gives both states itself.
    """
    resource = attrs.get(template, "RESOURCE").upper()
    if not resource:
        raise RefusalError(INTERNAL, "RESOURCE attribute is required for STATE hooks.")
    if resource not in _HOOK_STATES:
        raise RefusalError(INTERNAL, f"Invalid resource type: {resource}")
    if resource == "VM":
        on = attrs.take(template, "ON").upper()
        if on in _STATES_BY_ON:
            state, lcm = _STATES_BY_ON[on]
            attrs.put(template, "STATE", state)
            attrs.put(template, "LCM_STATE", lcm)
        elif on != "CUSTOM":
            raise RefusalError(INTERNAL, f"Unkown state condition: {on}")
        elif not attrs.get(template, "LCM_STATE"):
            raise RefusalError(INTERNAL, "Wrong LCM_STATE: ")
    state = attrs.get(template, "STATE")
    if state not in _HOOK_STATES[resource]:
        raise RefusalError(INTERNAL, f"Invalid STATE: {state}")


def hook_updated(world: World, hook: Any, old_template: attrs.Template) -> None:
    """Validate a hook's template after an update, and normalise REMOTE to YES or NO."""
    template = hook["template"]
    prefix = "Cannot update template. "
    if not attrs.get(template, "COMMAND"):
        raise RefusalError(INTERNAL, f"{prefix}The COMMAND attribute is not defined.")
    if hook["kind"] == "state":
        resource = attrs.get(template, "RESOURCE").upper()
        if attrs.get(template, "STATE") not in _HOOK_STATES.get(resource, set()):
            raise RefusalError(
                INTERNAL, f"{prefix}The STATE attribute is not defined or it's invalid."
            )
    if attrs.get(template, "REMOTE"):
        remote = attrs.get(template, "REMOTE").upper() in ("YES", "TRUE", "1")
        attrs.put(template, "REMOTE", "YES" if remote else "NO")


def hook_xml(world: World, hook: Any, extended: bool = True) -> str:
    log = "<HOOKLOG></HOOKLOG>" if extended else ""
    return (
        f"<HOOK><ID>{hook['id']}</ID><NAME>{hook['name']}</NAME><TYPE>{hook['kind']}</TYPE>"
        f"{attrs.to_xml(hook['template'])}{log}</HOOK>"
    )


# -- documents -----------------------------------------------------------------------------------


def document_allocate(oned: Any, user: Any, template_text: str, document_type: int) -> int:
    """Create a document. Its name need not be unique (Document.cc)."""
    template = oned.world.read_template(template_text)
    oned.world.may(user, "CREATE", "document")
    name = (
        attrs.take(template, "NAME")
        or f"document-{oned.world.data['last'].get('document', -1) + 1}"
    )
    return oned.world.insert("document", user, name, template=template, type=document_type)


def document_xml(world: World, document: Any) -> str:
    return (
        f"<DOCUMENT>{world.head(document)}<TYPE>{document['type']}</TYPE>{world.permissions(document)}"
        f"{attrs.to_xml(document['template'])}</DOCUMENT>"
    )
