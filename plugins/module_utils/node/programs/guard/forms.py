"""The forms that a value in the allow list can have.

oned puts most values into libvirt's XML without escaping them, and its drivers put them into shell
commands. So only ``text`` may have quotes, angle brackets or line breaks, and it is never the form
of such a value.
"""

import re
from typing import NamedTuple, Pattern, Tuple

TEXT = "text"
_WORD = r"\w[\w.+-]{0,63}"
_ID = "[0-9]{1,10}"
#: What oned refuses in a name (PoolObjectSQL.cc), and what a shell or a terminal would interpret.
_NAME = r"""[^\x00-\x1f\x7f`&|:\\";/'#{}$<>]{1,128}"""
_FILE_NAME = r"\w[\w.-]{0,127}"
#: The grammar is in vm_file_var_syntax.y. oned looks the image up, and checks the user's rights.
_OWNER = rf',\s*IMAGE_(?:UNAME|UID)\s*=\s*(?:"{_NAME}"|[\w.@-]+)'
_FILE = (
    rf'\$FILE\[\s*(?:IMAGE_ID\s*=\s*"?{_ID}"?|IMAGE\s*=\s*"?{_FILE_NAME}"?\s*(?:{_OWNER})?)\s*\]'
)
_URL = r"https?://(?:[\w.-]+|\[[0-9a-f:]+\])(?::[0-9]{1,5})?(?:[/?][\w.~%:/?=&+,@-]{0,2000})?"
_PATH = r"(?:/[\w-][\w.-]{0,254}|/\.b2ct-uploads){1,20}"
_PORTS = "[0-9]{1,5}(?::[0-9]{1,5})?"
#: oned reads a term's first part without counting the parts (VirtualMachinePoolAPI.cc).
_TERM = r"\s*[^=&\s][^&]*"
_HEX = "[0-9a-f]"


class Form(NamedTuple):
    """A pattern for a whole value, and its description for an error message."""

    pattern: Pattern[str]
    description: str
    choices: Tuple[str, ...] = ()


def _form(pattern: str, description: str) -> Form:
    return Form(re.compile(pattern, re.ASCII | re.IGNORECASE), description)


FORMS = {
    TEXT: _form(r"(?s).*", "text"),
    "bool": _form("yes|no|true|false", "YES or NO"),
    "int": _form("[+-]?[0-9]{1,12}", "a whole number"),
    "number": _form(r"[0-9]{1,12}(?:\.[0-9]{0,20})?|\.[0-9]{1,20}", "a number"),
    "ids": _form(f"{_ID}(?:, ?{_ID}){{0,5000}}", "numbers with commas between them"),
    "ports": _form(f"{_PORTS}(?:,{_PORTS}){{0,99}}", "ports, such as 22,8000:8080"),
    "queues": _form(f"auto|{_ID}", "a number or auto"),
    "word": _form(_WORD, "one word of letters, digits and _.+-"),
    "words": _form(f"{_WORD}(?:, ?{_WORD}){{0,500}}", "words with commas between them"),
    "plain": _form(r"[\w/:][\w .,:/@+=-]{0,4000}", "letters, digits, spaces and _.,:/@+=-"),
    "line": _form(r"[^\x00-\x1f\x7f]{1,4000}", "one line"),
    "name": _form(_NAME, "at most 128 characters, none of them &|:\\\";/'#{}$<>`"),
    "file-name": _form(_FILE_NAME, "a file name of letters, digits and _.-"),
    "arguments": _form(r"""[^\x00-\x1f\x7f`&|;\\"'$<>\]]{1,400}""", "names and IDs, with commas"),
    "search": _form(rf"{_TERM}(?:&{_TERM}){{0,99}}", "a search, such as VM.NAME=web&VM.UID=7"),
    "device": _form("(?:hd|sd|vd|xvd)[a-z]{1,3}", "a device, such as vdb"),
    "ip": _form("[0-9a-f:.]{2,45}", "an IP address"),
    "mac": _form(f"{_HEX}{{2}}(?::{_HEX}{{2}}){{5}}", "a MAC address"),
    "uuid": _form(f"{_HEX}{{8}}(?:-?{_HEX}{{4}}){{3}}-?{_HEX}{{12}}", "a UUID"),
    "md5": _form(f"{_HEX}{{32}}", "32 hexadecimal digits"),
    "sha1": _form(f"{_HEX}{{40}}", "40 hexadecimal digits"),
    "base64": _form(r"[a-z0-9+/\s]*(?:=\s*){0,2}", "Base64"),
    "pci-id": _form(f"{_HEX}{{1,4}}", "four hexadecimal digits"),
    "pci-address": _form(rf"(?:{_HEX}{{4}}:)?{_HEX}{{2}}:{_HEX}{{2}}\.[0-7]", "a PCI address"),
    "console-port": _form("59[0-9]{2}|[6-9][0-9]{3}|[1-6][0-9]{4}", "a port from 5900 on"),
    "console-password": _form(r"""(?:(?!["'&<\\])[ -~]){1,128}""", "ASCII without \"'&<\\"),
    "files": _form(rf"\s*(?:{_FILE}\s*){{1,100}}", "files such as $FILE[IMAGE_ID=7]"),
    "source": _form(
        f"{_URL}|{_PATH}", "a file that you upload, or an HTTP(S) URL without special characters"
    ),
}


def form_of(name: str) -> Form:
    """Return a form by its name, or that of a choice such as ``raw|qcow2`` or ``NIC``.

    :raises KeyError: there is no such form.
    """
    if "|" not in name and not name.isupper() and not name.startswith("/"):
        return FORMS[name]
    choices = name.split("|")
    form = _form("|".join(map(re.escape, choices)), " or ".join(choices))
    return form._replace(choices=tuple(choices))
