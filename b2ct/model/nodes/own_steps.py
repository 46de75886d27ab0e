"""A site's own steps: the files of ``install.script`` and ``site.playbooks``."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Final

from pydantic import AfterValidator, Field, ValidationInfo

from b2ct.errors import B2ctError
from b2ct.model.types import Model, matching

_LARGEST_SCRIPT: Final = 256 << 10
#: What shows that a script has a secret, or expects b2ct to fill one in.
_SECRET: Final = re.compile(
    rb"\{\{[^}\n]*\bvault_|\$ANSIBLE_VAULT;|-BEGIN [A-Z ]*PRIVATE KEY-|://[^/\s:]+:[^/\s$]+@"
)
NO_SECRETS: Final = (
    "anyone with the USB key or ISO can read the script:"
    " move this step into a playbook of site.playbooks"
)


def _beside(name: str, info: ValidationInfo) -> str:
    return str(Path((info.context or {}).get("folder", ""), name))


#: Written from the site's folder; the loader gives that as ``folder`` of the context.
OwnFile = Annotated[
    str,
    matching(r"^[\w.][\w.+/ -]*$", "the path of a file relative to site.yml, not its text"),
    AfterValidator(_beside),
]


class Playbooks(Model):
    """Custom playbooks, which `b2ct deploy` runs as the stages before and after."""

    before: tuple[OwnFile, ...] = Field(
        (), description="Playbooks to run after the precheck, before all other stages"
    )
    after: tuple[OwnFile, ...] = Field((), description="Playbooks to run after all other stages")

    @property
    def stages(self) -> dict[str, tuple[Path, ...]]:
        """The files of each stage that has some."""
        return {stage: tuple(map(Path, files)) for stage, files in self if files}


def read_own_file(file: Path, limit: int) -> bytes:
    """Return the content of a file that site.yml names."""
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
    """Return a script as Linux runs it, also if an editor on Windows has saved it."""
    raw = read_own_file(file, _LARGEST_SCRIPT)
    if raw.startswith((b"\xff\xfe", b"\xfe\xff")):
        try:
            raw = raw.decode("utf-16").encode()
        except UnicodeError:
            raise B2ctError(f"{file} is damaged UTF-16 text", "save it as UTF-8") from None
    script = raw.removeprefix(b"\xef\xbb\xbf").replace(b"\r\n", b"\n")
    if b"\0" in script or b"\r" in script.partition(b"\n")[0]:
        raise B2ctError(f"{file} is not a text with lines", "save it as UTF-8")
    if not re.match(rb"#! ?/", script):
        hint = "begin it with #!/bin/sh -e, which also ends it at the first failure"
        raise B2ctError(f"{file} does not name its interpreter", hint)
    if found := _SECRET.search(script):
        line = script.count(b"\n", 0, found.start()) + 1
        raise B2ctError(f"line {line} of {file} has or asks for a secret", NO_SECRETS)
    return script
