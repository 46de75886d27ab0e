"""A site's custom steps: the files named by ``install.script`` and ``site.playbooks``."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Final

from pydantic import AfterValidator, Field, ValidationInfo

from b2ct.errors import B2ctError
from b2ct.model.types import Model, matching
from b2ct.text.decoding import decode_text

_MAX_SCRIPT_BYTES: Final = 256 << 10
#: Matches signs that a script contains a secret, or expects b2ct to fill one in.
_SECRET_PATTERN: Final = re.compile(
    rb"\{\{[^}\n]*\bvault_|\$ANSIBLE_VAULT;|-BEGIN [A-Z ]*PRIVATE KEY-|://[^/\s:]+:[^/\s$]+@"
)
#: Matches the keyword of a kickstart's section, or of its end.
KICKSTART_KEYWORD: Final = (
    r"%(?:pre|pre-install|post|packages|onerror|traceback|addon|anaconda|include|ksappend|end)"
    r"(?!\S)"
)
KICKSTART_LINE: Final = re.compile(rf"^[ \t]*{KICKSTART_KEYWORD}", re.MULTILINE)
KICKSTART_HINT: Final = (
    "remove the lines %post and %end, begin the file with #!/bin/sh -e, and name it as"
    " install.script; list packages as install.packages; for %pre or a whole kickstart, use"
    " b2ct iso build --kickstart FILE"
)
#: A here-document is data, and may well be a kickstart that the script writes.
_HERE_DOCUMENT: Final = re.compile(
    r"""(?<!<)<<-? *\\?['"]?(\w+).*\n(?:.*\n)*?\t*\1$""", re.MULTILINE
)
NO_SECRETS_HINT: Final = (
    "anyone with the USB key or ISO can read the script:"
    " move this step into a playbook of site.playbooks"
)


def _in_site_folder(name: str, info: ValidationInfo) -> str:
    """Prefix a file name from site.yml with the site's folder.

    The loader passes that folder in pydantic's validation context. Without it, the name stays
    relative.
    """
    return str(Path((info.context or {}).get("folder", ""), name))


#: A path relative to the site's folder; the loader passes that as ``folder`` in the context.
SiteFile = Annotated[
    str,
    matching(r"^[\w.][\w.+/ -]*$", "the path of a file relative to site.yml, not its text"),
    AfterValidator(_in_site_folder),
]


class Playbooks(Model):
    """Custom playbooks, which `b2ct deploy` runs as the stages before and after."""

    before: tuple[SiteFile, ...] = Field(
        (), description="Playbooks to run after the precheck, before all other stages"
    )
    after: tuple[SiteFile, ...] = Field((), description="Playbooks to run after all other stages")

    @property
    def stages(self) -> dict[str, tuple[Path, ...]]:
        """The playbook files by stage, for the stages that have any."""
        return {stage: tuple(map(Path, files)) for stage, files in self if files}


def read_site_file(file: Path, limit: int) -> bytes:
    """Return the content of a file that site.yml names; raise if over ``limit`` bytes."""
    try:
        if file.exists() and not file.is_file():
            raise B2ctError(f"{file} is not a regular file", "name a file")
        with file.open("rb") as stream:
            raw = stream.read(limit + 1)
    except OSError as error:
        hint = "write its path from the folder of site.yml"
        raise B2ctError(f"cannot read {file}: {error.strerror}", hint) from None
    if len(raw) > limit:
        raise B2ctError(f"{file} is larger than {limit >> 10} KiB", "move its data elsewhere")
    return raw


def read_script(file: Path) -> bytes:
    """Read and validate the install script, converting Windows encodings and line ends.

    The script must be text that starts with a ``#!`` line, and no part of a kickstart. It must
    hold no secret, because anyone with the install medium can read it.
    """
    raw = read_site_file(file, _MAX_SCRIPT_BYTES)
    if b"\0" in raw:  # UTF-16; a script in any 8-bit encoding keeps its bytes
        raw = decode_text(raw).encode()
    script = raw.removeprefix(b"\xef\xbb\xbf").replace(b"\r\n", b"\n")
    if b"\0" in script or b"\r" in script.partition(b"\n")[0]:
        raise B2ctError(f"{file} is not a text with lines", "save it as UTF-8")
    code = _HERE_DOCUMENT.sub(lambda match: "\n" * match[0].count("\n"), script.decode("latin-1"))
    if section := KICKSTART_LINE.search(code):
        line_number = code.count("\n", 0, section.start()) + 1
        message = f"line {line_number} of {file} has {section[0].strip()}, which is not a command"
        raise B2ctError(message, KICKSTART_HINT)
    if not re.match(rb"#! ?/", script):
        hint = "begin it with #!/bin/sh -e, which also ends it at the first failure"
        raise B2ctError(f"{file} does not name its interpreter", hint)
    if secret_match := _SECRET_PATTERN.search(script):
        line_number = script.count(b"\n", 0, secret_match.start()) + 1
        raise B2ctError(f"line {line_number} of {file} has or asks for a secret", NO_SECRETS_HINT)
    return script
