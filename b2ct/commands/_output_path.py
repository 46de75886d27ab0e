"""The type of every option that names a file to write."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

from b2ct.load import SITE_FILE, VAULT_FILE
from b2ct.load.vault_file import is_encrypted
from b2ct.load.vault_passwords import VaultOptions, password_files

#: What b2ct and Ansible read from a site's folder without being told to.
_OWN_NAMES: Final = (
    *(SITE_FILE, VAULT_FILE, "lab.yml", "ansible.cfg"),
    *("group_vars", "host_vars", "checks"),
)
_HEAD_BYTES: Final = 1 << 16
_SITE_PLUGIN: Final = re.compile(rb"^plugin: *\W?b2ct\.", re.MULTILINE)
#: The first line of a PEM, OpenSSH or minisign key.
_PRIVATE_KEY: Final = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY|untrusted comment: .*secret key")
_COMMENT: Final = re.compile(r"(?:^|\s)#.*")
#: A value in YAML that may be the name of a file.
_FILE_NAME: Final = re.compile(r"[\w.+/~-]+(?: [\w.+/-]+)*")


class OutputPath(click.Path):
    """A file or folder to write, which must not be one of a site's own files."""

    def __init__(self, *, file_okay: bool = True, dir_okay: bool = True) -> None:
        super().__init__(path_type=Path, file_okay=file_okay, dir_okay=dir_okay)

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> Any:  # noqa: ANN401 - click's own signature
        """Return the path, or fail if writing there would destroy something of a site."""
        path = Path(os.fsdecode(super().convert(value, param, ctx)))
        if ctx is not None and (reason := _refusal(path, ctx.params)):
            self.fail(f"{path} {reason}; choose another name", param, ctx)
        return path


def _refusal(path: Path, parameters: dict[str, Any]) -> str | None:
    """Return why ``path`` must not be written, or None.

    ``parameters`` has the command's site and vault options, which click reads first (eagerly).
    """
    target = Path(os.path.realpath(path))
    site_files = _site_files(target, parameters.get("site"))
    for site_file in site_files:
        own_paths = (os.path.realpath(site_file.with_name(name)) for name in _OWN_NAMES)
        if any(map(target.is_relative_to, own_paths)):
            return f"belongs to the site in {site_file.parent}"
    if not os.path.isfile(target):  # noqa: PTH113 - Path.is_file raises in unreadable folders
        return None
    with contextlib.suppress(OSError), target.open("rb") as stream:
        head = stream.read(_HEAD_BYTES)
        if b"\0" not in head and (is_encrypted(head) or _SITE_PLUGIN.search(head)):
            return "is a vault or a site file"
        if _PRIVATE_KEY.match(head):
            return "is a private key"
    for site_file in site_files:
        if target in _named_files(site_file):
            return f"is named in {site_file}"
    options = VaultOptions(
        parameters.get("vault_id") or (), parameters.get("vault_password_file") or ()
    )
    return "holds a vault password" if target in password_files(options) else None


def _site_files(target: Path, site: object) -> list[Path]:
    """Return the site file of the command, and those in the folders above ``target``."""
    candidates = [folder / SITE_FILE for folder in target.parents]
    if isinstance(site, Path):
        candidates += [site, site / SITE_FILE]
    return list(filter(os.path.isfile, candidates))


def _named_files(site_file: Path) -> Iterator[Path]:
    """Yield the path that each value of a site file would mean, such as a script or a playbook.

    The file is not loaded, because a site with problems needs the protection, too.
    """
    with contextlib.suppress(OSError):
        text = _COMMENT.sub("", site_file.read_text("utf-8", "replace"))
        for name in set(_FILE_NAME.findall(text)):
            expanded = os.path.expanduser(name.removeprefix("- "))  # noqa: PTH111 - never raises
            yield Path(os.path.realpath(site_file.parent / expanded))
