"""Which strings oned can store without changing the structure of its XML.

oned puts most values between ``<![CDATA[`` and ``]]>`` unchecked (escape_xml in NebulaUtil.h). It
also concatenates them: it flattens CONTEXT with a separator, replaces each ``$VARIABLE`` by another
value, and splits the result (VirtualMachineContext.cc), again at each ``onevm updateconf``. So
neither ``]]>`` nor the separator may be in a value, or arise where two pieces meet.

A piece begins with a value or after a variable, and ends with a value or before a ``$``. After a
variable, oned's own grammar refuses ``]`` and ``_`` (vm_var_syntax.y). The rules below therefore
also hold for whatever oned joins from values that keep them.
"""

import re

CDATA_END = "]]>"
#: oned drops a trailing backslash.
_END_OF_PIECE = r"(?:\$|\\?\Z)"
_UNSAFE_PATTERNS = (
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
_WITHOUT_CDATA = frozenset(
    {"NAME", "CPU", "VCPU", "MEMORY", "DEPLOY_ID", "BACKUP_JOB_ID"}
    | {"SCHED_ACTION/ARGS", "SCHED_ACTION/DAYS"}
)
_BASE64_ALTERNATIVES = {
    "START_SCRIPT": "START_SCRIPT_BASE64",
    "PASSWORD": "PASSWORD_BASE64",
    "CRYPTED_PASSWORD": "CRYPTED_PASSWORD_BASE64",
    "USER_DATA": 'USER_DATA with USERDATA_ENCODING="base64"',
    "USERDATA": 'USERDATA with USERDATA_ENCODING="base64"',
}


class RejectionError(Exception):
    """The filter rejects a call. The message is for the caller, and never quotes a value."""


def check_text(label: str, text: str, remedy: str = "change it") -> None:
    """Raise ``RejectionError`` if a string is not safe inside CDATA; ``label`` names it."""
    trimmed = text.strip()  # as oned 7 does
    for pattern, fault in _UNSAFE_PATTERNS:
        if pattern.search(trimmed):
            raise RejectionError(f"{label} {fault}, which OpenNebula cannot store safely; {remedy}")


def check_name(label: str, text: str) -> None:
    """Raise ``RejectionError`` if a string is not safe in XML without CDATA."""
    if "<" in text or "&" in text:
        raise RejectionError(
            f"{label} has < or &, which OpenNebula cannot store safely there; leave them out"
        )
    check_text(label, text)


def check_attribute(path: str, value: str, *, names_object: bool) -> None:
    """Raise ``RejectionError`` if oned cannot safely store a value at an attribute's path.

    A path looks like ``CONTEXT/START_SCRIPT``. The few attributes that oned writes without CDATA
    get the stricter check.

    :param names_object: whether oned takes the object's name from the attribute NAME.
    """
    label = f"the attribute {path[:100]}"
    if path not in _WITHOUT_CDATA or (path == "NAME" and not names_object):
        # Suggest Base64 only for attributes that a guest's context packages decode.
        alternative = _BASE64_ALTERNATIVES.get(path.rpartition("/")[2])
        remedy = (
            f"change it, or encode it in Base64, as in {alternative}"
            if alternative
            else "change it"
        )
        check_text(label, value, remedy)
        return
    check_name(label, value)
    if path == "SCHED_ACTION/ARGS":
        # One of these arguments becomes the name of a snapshot.
        for argument in value.split(",")[:3]:
            check_text(label, argument)
