"""``lab.yml`` beside a site.yml: the settings of the virtual machines."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Final, Literal

from pydantic import Field, ValidationError

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Note, Problem, ProblemsError
from b2ct.load.document import Document
from b2ct.load.explain import explain
from b2ct.load.site import read_bytes
from b2ct.load.text import decode
from b2ct.load.typed import read_document
from b2ct.model import Site
from b2ct.model.marks import MEBIBYTES, SECONDS
from b2ct.model.types import Format, HostName, Model, SectionName, Size, matching
from b2ct.shared.suggest import did_you_mean

SETTINGS_FILE: Final = "lab.yml"
#: The WWIDs that a disk of QEMU can have: eight bytes, in the notation of udev and multipath.
WWID = re.compile(r"35[0-9a-f]{15}")
Firmware = Literal["bios", "uefi"]
_WWID = matching(f"^{WWID.pattern}$", "35 and 15 digits 0 to f, as a disk of QEMU has them")


class Lun(Model):
    """A disk that several nodes see; a LUN of the site's ``san`` if it has that name."""

    size: Size = Field(description="Such as 2GiB; the file is sparse")
    wwid: Annotated[str, _WWID] | None = Field(
        None, description="WWID, as multipath shows it; that of site.yml if absent"
    )
    paths: Annotated[int, Field(ge=1, le=4)] | None = Field(
        None, description="Number of paths; that of site.yml if absent, else 2"
    )
    nodes: tuple[HostName, ...] = Field((), description="Nodes that see it; every node if empty")


class Settings(Model):
    """How large the VMs of a lab are, and which disks they share."""

    format: Format = Field(
        1, description="Format of this file; b2ct refuses one newer than its own"
    )
    memory: Annotated[int, Field(ge=384, le=65536), MEBIBYTES] = Field(
        768, description="MiB of each node"
    )
    cpus: Annotated[int, Field(ge=1, le=16)] = Field(1, description="Processors of each node")
    nodes: tuple[HostName, ...] = Field((), description="Only these nodes; all if empty")
    firmware: Firmware = Field("bios", description="Firmware of the servers of b2ct rehearse")
    self_test: Annotated[int, Field(ge=0, le=600), SECONDS] = Field(
        0,
        description="Seconds between power-on and boot, like the self-test of a server's firmware",
    )
    watchdogs: tuple[HostName, ...] = Field(
        (), description="Nodes with a watchdog card (i6300esb); others have the kernel's softdog"
    )
    luns: dict[SectionName, Lun] = Field(default_factory=dict, description="Shared disks, by name")


def read_settings(site_file: Path) -> Settings:
    """Return the settings in the lab.yml beside a site.yml; the defaults if there is none.

    :raises ProblemsError: with every problem of the file.
    """
    return _read_lab_yml(site_file)[0]


def check_settings(site_file: Path, site: Site | None) -> tuple[Note, ...]:
    """Check the lab.yml beside a site.yml, if there is one; return notes about it.

    :param site: None where site.yml has problems of its own.
    :raises ProblemsError: with every problem of the file.
    """
    settings, document = _read_lab_yml(site_file)
    node_lists: dict[YamlPath, tuple[str, ...]] = {
        ("nodes",): settings.nodes,
        ("watchdogs",): settings.watchdogs,
        **{("luns", name, "nodes"): lun.nodes for name, lun in settings.luns.items()},
    }
    problems = [
        Problem(
            document.file,
            document.line((*path, position)),
            f"{dotted(path)}: {name!r} is not a node of the site",
            did_you_mean(name, site.nodes),
        )
        for path, names in node_lists.items()
        for position, name in enumerate(names)
        if site is not None and name not in site.nodes
    ]
    if problems:
        raise ProblemsError(problems)
    return document.notes


def _read_lab_yml(site_file: Path) -> tuple[Settings, Document]:
    """Return lab.yml's validated settings and parsed document; the file may be absent."""
    file = site_file.parent / SETTINGS_FILE
    text = decode(read_bytes(file, hint="correct or remove it"), str(file)) if file.exists() else ""
    document = read_document(text, str(file), Settings)
    problems = list(document.problems)
    if not isinstance(document.data, dict | None):
        message = "this file has no settings"
        hint = "write lines such as: memory: 768"
        raise ProblemsError([*problems, Problem(str(file), 1, message, hint)])
    try:
        settings = Settings.model_validate(document.data or {})
    except ValidationError as error:
        problems += explain(error.errors(include_url=False), document, Settings)
    if problems:
        raise ProblemsError(problems)
    return settings, document
