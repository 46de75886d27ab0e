"""Which texts oned can store without changing the structure of its XML.

oned puts most values between ``<![CDATA[`` and ``]]>`` unchecked (escape_xml in NebulaUtil.h). It
also joins them: it flattens CONTEXT with a separator, replaces each ``$VARIABLE`` by another value,
and splits the result (VirtualMachineContext.cc), again at each ``onevm updateconf``. So neither
mark may be in a value, or arise where two pieces meet.

A piece begins with a value or after a variable, and ends with a value or before a ``$``. After a
variable, oned's own grammar refuses ``]`` and ``_`` (vm_var_syntax.y). The rules below therefore
also hold for whatever oned joins from values that keep them.
"""

import re

CDATA_END = "]]>"
#: oned drops a last backslash.
_END_OF_PIECE = r"(?:\$|\\?\Z)"
_RULES = (
    (re.compile(r"\]\]>"), "has the end of a CDATA section"),
    (re.compile(r"\A\]"), "begins with ]"),
    (re.compile(r"\]\]" + _END_OF_PIECE), "has ]] at its end or before a $"),
    (
        re.compile(rf"\A_(?:\^|{_END_OF_PIECE})|\^_{_END_OF_PIECE}"),
        "has a part of oned's separator @^_^@ at one end or before a $",
    ),
    (
        re.compile(rf"\^(?<! \^)_\^(?:@|{_END_OF_PIECE})"),
        "has oned's separator @^_^@, or a part of it at its end or before a $",
    ),
)
#: Attributes that oned writes even without CDATA: Document.cc, VirtualMachine.cc (to_xml_short),
#: ScheduledAction.cc and ImageManagerActions.cc.
_BARE = frozenset(
    {"NAME", "CPU", "VCPU", "MEMORY", "DEPLOY_ID", "BACKUP_JOB_ID"}
    | {"SCHED_ACTION/ARGS", "SCHED_ACTION/DAYS"}
)
_BASE64 = {
    "START_SCRIPT": "START_SCRIPT_BASE64",
    "PASSWORD": "PASSWORD_BASE64",
    "CRYPTED_PASSWORD": "CRYPTED_PASSWORD_BASE64",
    "USER_DATA": 'USER_DATA with USERDATA_ENCODING="base64"',
    "USERDATA": 'USERDATA with USERDATA_ENCODING="base64"',
}


class ObjectionError(Exception):
    """Why the filter does not pass a call on. The text is for the caller, and quotes no value."""


def check_text(what: str, text: str, remedy: str = "change it") -> None:
    """Refuse a text that is not safe within CDATA."""
    trimmed = text.strip()  # as oned 7 does
    for pattern, fault in _RULES:
        if pattern.search(trimmed):
            raise ObjectionError(f"{what} {fault}, which OpenNebula cannot store safely; {remedy}")


def check_name(what: str, text: str) -> None:
    """Refuse a text that is not safe without CDATA."""
    if "<" in text or "&" in text:
        raise ObjectionError(
            f"{what} has < or &, which OpenNebula cannot store safely there; leave them out"
        )
    check_text(what, text)


def check_attribute(path: str, value: str, *, names_object: bool) -> None:
    """Refuse the value of an attribute, such as ``CONTEXT/START_SCRIPT``.

    :param names_object: whether oned takes the object's name from the attribute NAME.
    """
    what = f"the attribute {path[:100]}"
    if path not in _BARE or (path == "NAME" and not names_object):
        # Only a guest's context packages decode anything.
        encoded = _BASE64.get(path.rpartition("/")[2])
        remedy = f"change it, or encode it in Base64, as in {encoded}" if encoded else "change it"
        check_text(what, value, remedy)
        return
    check_name(what, value)
    if path == "SCHED_ACTION/ARGS":
        # One of these becomes the name of a snapshot.
        for argument in value.split(",")[:3]:
            check_text(what, argument)
