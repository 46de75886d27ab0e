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
#: oned's error code for a wrong parameter.
WRONG_PARAMETER = 0x1000
#: oned drops a trailing backslash.
_END_OF_PIECE = r"(?:\$|\\?\Z)"
_UNSAFE_PATTERNS = (
    (re.compile(r"\]\]>"), "has the end of a CDATA section"),
    (re.compile(r"\A\]"), "begins with ]"),
    # The VM driver's here-document ends there, unless it has loaded user_input.rb.
    (re.compile(r"\nEOT\r?\n"), "has a line with only EOT"),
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
#: Every refusal by the filter contains this text.
REFUSAL_MARKER = "Refused by b2ct-guard"
_BASE64_ALTERNATIVES = {
    "START_SCRIPT": "START_SCRIPT_BASE64",
    "PASSWORD": "PASSWORD_BASE64",
    "CRYPTED_PASSWORD": "CRYPTED_PASSWORD_BASE64",
    "USER_DATA": 'USER_DATA with USERDATA_ENCODING="base64"',
    "USERDATA": 'USERDATA with USERDATA_ENCODING="base64"',
}


class RejectionError(Exception):
    """The filter rejects a call. The message is for the caller, and never quotes a value.

    ``code`` is one of oned's error codes.
    """

    def __init__(self, message: str, code: int = WRONG_PARAMETER) -> None:
        super().__init__(message)
        self.code = code


def check_text(label: str, text: str, remedy: str = "change it") -> None:
    """Raise ``RejectionError`` if a string is not safe inside CDATA; ``label`` names it."""
    trimmed = text.strip()  # as oned 7 does
    for pattern, fault in _UNSAFE_PATTERNS:
        if pattern.search(trimmed):
            raise RejectionError(f"{label} {fault}, which OpenNebula cannot store safely; {remedy}")


def check_attribute(path: str, value: str) -> None:
    """Raise ``RejectionError`` if oned cannot safely store a value, such as ``CONTEXT/USER_DATA``.

    The attributes that oned writes even without CDATA have narrow forms in the allow list.
    """
    # Suggest Base64 only for attributes that a guest's context packages decode.
    alternative = _BASE64_ALTERNATIVES.get(path.rpartition("/")[2])
    remedy = (
        f"change it, or encode it in Base64, as in {alternative}" if alternative else "change it"
    )
    check_text(f"the attribute {path[:100]}", value, remedy)
