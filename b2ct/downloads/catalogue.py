"""The catalogue of distributions' installer media and cloud images, validated on loading.

The package includes ``catalogue.yml``. A site can add entries, or replace one by its ID, in
``$B2CT_CATALOGUE`` or ``~/.config/b2ct/catalogue.yml``.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from difflib import get_close_matches
from enum import StrEnum
from functools import cache
from importlib import resources
from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    ValidationError,
    model_validator,
)

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.system.workstation import config_folder
from b2ct.text.suggest import misspelt

_ID = r"^[a-z0-9][a-z0-9.-]*$"
_PLAIN_NAME = r"^[A-Za-z0-9_][A-Za-z0-9_.+-]*$"
_NAME_OR_GLOB = r"^[A-Za-z0-9_][A-Za-z0-9_.+*-]*$"


class BaseKind(StrEnum):
    """The kinds of base media."""

    ISO = "iso"
    CLOUD_IMAGE = "cloud-image"
    DEBIAN_NETBOOT = "debian-netboot"


def normalise_fingerprint(value: str) -> str:
    """Return a v4 OpenPGP fingerprint as 40 upper-case hex digits; ValueError if invalid."""
    normalised = value.replace(" ", "").upper()
    if not re.fullmatch(r"[0-9A-F]{40}", normalised):
        raise ValueError("a fingerprint is 40 hex digits; a short key id proves nothing")
    return normalised


def normalise_sha256(value: str) -> str:
    """Return a SHA256 as 64 lower-case hex digits; raise ValueError if it is invalid."""
    normalised = value.strip().lower()
    if not re.fullmatch(r"[0-9a-f]{64}", normalised):
        raise ValueError("a SHA256 is 64 hex digits")
    return normalised


def normalise_sha512(value: str) -> str:
    """Return a SHA512 as 128 lower-case hex digits; raise ValueError if it is invalid."""
    normalised = value.strip().lower()
    if not re.fullmatch(r"[0-9a-f]{128}", normalised):
        raise ValueError("a SHA512 is 128 hex digits")
    return normalised


def check_address(value: str) -> str:
    """Return an HTTP(S) URL without credentials unchanged; raise ValueError for anything else."""
    if not re.fullmatch(r"https?://[^/\s]+(/\S*)?", value):
        raise ValueError("an address begins with https:// (or http:// of a mirror of your own)")
    if "@" in value.split("/")[2]:
        raise ValueError(
            "an address has no user and password: write them to ~/.netrc (or apt's auth.conf)"
        )
    return value


Address = Annotated[str, AfterValidator(check_address)]
Folder = Annotated[Address, AfterValidator(lambda value: value.rstrip("/") + "/")]
Fingerprint = Annotated[str, AfterValidator(normalise_fingerprint)]
Sha256 = Annotated[str, AfterValidator(normalise_sha256)]
Sha512 = Annotated[str, AfterValidator(normalise_sha512)]


class _Entry(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")


class SigningKey(_Entry):
    """The distribution's signing key. Without a fingerprint, the admin must give one to fetch."""

    address: Address
    fingerprint: Fingerprint | None = None
    accept_expired: bool = False


class FileEntry(_Entry):
    """An install ISO or a cloud image that a distribution publishes beside a checksum list."""

    kind: Literal[BaseKind.ISO, BaseKind.CLOUD_IMAGE] = BaseKind.ISO
    id: Annotated[str, Field(pattern=_ID)]
    title: str
    addresses: Annotated[tuple[Folder, ...], Field(min_length=1)]
    file: Annotated[str, Field(pattern=_NAME_OR_GLOB)]
    checksums: Annotated[str, Field(pattern=_PLAIN_NAME)] | None = None
    signature: Annotated[str, Field(pattern=_PLAIN_NAME)]
    key: SigningKey | None = None
    sha256: Sha256 | None = None
    sha512: Sha512 | None = None
    note: str = ""

    @property
    def pinned(self) -> str | None:
        """The SHA256 or SHA512 digest that the catalogue pins, if any."""
        return self.sha256 or self.sha512

    @property
    def signed(self) -> bool:
        """Whether the distribution signs its checksum list."""
        return self.signature != "none"

    @property
    def inline(self) -> bool:
        """Whether the list of checksums is itself clear-signed."""
        return self.signature == "inline"

    @model_validator(mode="after")
    def _check_consistency(self) -> FileEntry:
        """Raise ValueError if the entry's signature, key and digest settings conflict."""
        if self.signed and (self.checksums is None or self.key is None):
            raise ValueError("a signature needs `checksums` (what is signed) and `key` (by whom)")
        if not self.signed and self.key is not None:
            raise ValueError("`key` has no use with `signature: none`")
        if self.sha512 and (self.signed or self.sha256):
            raise ValueError("`sha512` is for a file without `signature` and `sha256`")
        if not self.signed and "*" in self.file:
            raise ValueError("a * in `file` is filled in from a signed list: name the whole file")
        return self


class NetbootEntry(_Entry):
    """Debian's netboot installer, taken from a Debian package that apt downloads and verifies."""

    kind: Literal[BaseKind.DEBIAN_NETBOOT]
    id: Annotated[str, Field(pattern=_ID)]
    title: str
    mirror: Address
    suite: Annotated[str, Field(pattern=r"^[a-z][a-z0-9/-]*$")]
    package: Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9+.-]+$")]
    folder: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_./-]*$")]
    note: str = ""


Entry = FileEntry | NetbootEntry


@dataclass(frozen=True)
class Catalogue:
    """All catalogue entries in file order, with the site's own entries last."""

    entries: tuple[Entry, ...]

    def find(self, ident: str) -> Entry | None:
        """Return the entry with this ID, or None."""
        return next((entry for entry in self.entries if entry.id == ident), None)

    def get(self, ident: str) -> Entry:
        """Return the entry with this ID; raise B2ctError with a suggestion if there is none."""
        entry = self.find(ident)
        if entry is None:
            known_ids = [entry.id for entry in self.entries]
            close_matches = get_close_matches(ident, known_ids, n=1)
            raise B2ctError(
                f"the catalogue has no base medium {ident!r}",
                f"did you mean {close_matches[0]}?" if close_matches else "see `b2ct base list`",
            )
        return entry

    def get_file(self, ident: str) -> FileEntry:
        """Return the entry with this id, which must be of an ISO or a cloud image."""
        entry = self.get(ident)
        if not isinstance(entry, FileEntry):
            raise B2ctError(
                f"{ident} is not a single file", f"get it with `b2ct base fetch {ident}`"
            )
        return entry


def site_catalogue() -> Path | None:
    """Return the path of the site's own catalogue; None if there is none."""
    configured_path = os.environ.get("B2CT_CATALOGUE")
    if configured_path:
        path = Path(configured_path)
        if not path.is_file():
            raise B2ctError(
                f"no catalogue {configured_path}, which B2CT_CATALOGUE names",
                "correct or unset B2CT_CATALOGUE",
            )
        return path
    path = config_folder() / "catalogue.yml"
    return path if path.is_file() else None


def load_catalogue() -> Catalogue:
    """Return the package's catalogue with the site's own entries.

    :raises ProblemsError: with file and line of everything that is wrong in them.
    """
    entries_by_id = {entry.id: entry for entry in _builtin_entries()}
    site_file = site_catalogue()
    if site_file is not None:
        try:
            text = site_file.read_text("utf-8")
        except (OSError, UnicodeDecodeError) as error:
            raise B2ctError(f"cannot read the catalogue {site_file}: {error}") from error
        entries_by_id.update({entry.id: entry for entry in parse(text, str(site_file))})
    return Catalogue(tuple(entries_by_id.values()))


@cache
def _builtin_entries() -> tuple[Entry, ...]:
    builtin = resources.files("b2ct.downloads") / "catalogue.yml"
    return parse(builtin.read_text("utf-8"), "catalogue.yml")


def parse(text: str, file: str) -> tuple[Entry, ...]:
    """Return the entries of one catalogue.

    :raises ProblemsError: with file and line of everything that is wrong in it.
    """
    try:
        node = yaml.compose(text, Loader=yaml.SafeLoader)
        data = yaml.safe_load(text)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        reason = getattr(error, "problem", None) or str(error)
        line = mark.line + 1 if mark else 0
        raise ProblemsError([Problem(file, line, f"not YAML: {reason}")]) from error
    if node is None:
        return ()
    if not isinstance(node, yaml.SequenceNode):
        hint = "begin each medium with `- id: …`"
        raise ProblemsError([Problem(file, 1, "a catalogue is a list of media", hint)])
    entries: list[Entry] = []
    problems: list[Problem] = []
    line_by_id: dict[str, int] = {}
    for item, item_node in zip(data, node.value, strict=True):
        line = item_node.start_mark.line + 1
        try:
            kind = item.get("kind") if isinstance(item, dict) else None
            is_netboot = kind == BaseKind.DEBIAN_NETBOOT
            entry = (NetbootEntry if is_netboot else FileEntry).model_validate(item)
        except ValidationError as error:
            problems += [
                _validation_problem(file, item_node, details) for details in error.errors()
            ]
            continue
        if entry.id in line_by_id:
            message = f"{entry.id} is already in the file, on line {line_by_id[entry.id]}"
            problems.append(Problem(file, line, message, "remove one of the two"))
        line_by_id[entry.id] = line
        entries.append(entry)
    if problems:
        raise ProblemsError(problems)
    return tuple(entries)


def _validation_problem(file: str, entry_node: yaml.Node, details: Any) -> Problem:  # noqa: ANN401 - pydantic's ErrorDetails
    """Convert a pydantic error into a Problem, with the line of the YAML node that caused it.

    The error's location is followed down from ``entry_node`` as far as the YAML has it. For an
    unknown key, the line is that of the key, and the hint suggests a similar one.
    """
    node = entry_node
    for step in details["loc"]:
        if isinstance(node, yaml.SequenceNode) and isinstance(step, int):
            node = node.value[step]
            continue
        pairs = node.value if isinstance(node, yaml.MappingNode) else []
        pair = next((pair for pair in pairs if pair[0].value == step), None)
        if pair is None:
            break
        key_node, value_node = pair
        is_unknown = details["type"] == "extra_forbidden" and step == details["loc"][-1]
        node = key_node if is_unknown else value_node
    key_path = ".".join(str(step) for step in details["loc"])
    message = details["msg"].removeprefix("Value error, ")
    hint = ""
    if details["type"] == "extra_forbidden":
        message = "unknown key"
        known_keys = [*FileEntry.model_fields, *NetbootEntry.model_fields, *SigningKey.model_fields]
        suggestion = misspelt(str(details["loc"][-1]), dict.fromkeys(known_keys))
        hint = f"did you mean {suggestion}?" if suggestion else "remove it"
    elif details["type"] == "missing":
        message = "is missing"
    elif details["type"] == "string_pattern_mismatch":
        message = f"{details['input']!r} has a character that is not allowed here"
    return Problem(
        file, node.start_mark.line + 1, f"{key_path}: {message}" if key_path else message, hint
    )
