"""Section ``nfs``: the NFS exports that nodes mount."""

from __future__ import annotations

import re
from typing import Annotated, Final

from pydantic import AfterValidator, Field

from b2ct.errors import Fault
from b2ct.model.marks import AmbiguousSpelling
from b2ct.model.types import HostName, Model, MountPoint, matching, schema_pattern

_SOURCE_PATTERN: Final = r"^([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\]):/[A-Za-z0-9_.,:+@=/-]*$"
#: With these options, mount reports success without having mounted, or systemd is bypassed.
_REFUSED_OPTIONS: Final = re.compile(r"bg|noauto|x-systemd\..*")
_URL_SPELLING: Final = AmbiguousSpelling(
    r"((?i:nfs[34]?))://([^/:]+)(?::\d*)?(/.*)?",
    r"this is read as a folder of a server with the name \1",
    r"write \2:\3, or only one slash after \1: if that is the server's name",
    severity=Fault,
)


def _validate_source(value: str) -> str:
    """Validate ``SERVER:/FOLDER``, and return it with normalized slashes."""
    if not re.fullmatch(_SOURCE_PATTERN, value):
        raise ValueError(
            f"{value!r} is not an NFS export; write SERVER:/FOLDER, such as filer:/export/one or"
            " '[2001:db8::1]:/one'"
        )
    # Normalize the path to the form in which the kernel lists the mount.
    server, _, folder = value.partition(":/")
    components = [component for component in folder.split("/") if component]
    return f"{server}:/{'/'.join(components)}"


def _validate_option(value: str) -> str:
    """Refuse a mount option that interferes with b2ct's control over when to mount."""
    if _REFUSED_OPTIONS.fullmatch(value):
        raise ValueError(
            f"b2ct decides when the folder is mounted, and {value!r} disturbs that; remove it"
        )
    return value


_Option = Annotated[
    str,
    matching(r"^[a-z_][A-Za-z0-9_.:=-]*$", "one option in each entry, such as [vers=4.2, noatime]"),
    AfterValidator(_validate_option),
]


class NfsMount(Model):
    """An export of an existing NFS server."""

    source: Annotated[
        str,
        AfterValidator(_validate_source),
        schema_pattern(_SOURCE_PATTERN, "SERVER:/FOLDER"),
        _URL_SPELLING,
    ] = Field(description="Server and export path, such as filer:/export/one")
    mount: MountPoint | None = Field(
        None, description="Mount point; default: OpenNebula's datastore directory"
    )
    options: tuple[_Option, ...] = Field(
        (), description="Mount options from nfs(5), appended to nosuid and nodev"
    )
    nodes: tuple[HostName, ...] | None = Field(
        None,
        min_length=1,
        description="Nodes that mount it; default: all control nodes and hypervisors",
    )

    @property
    def server(self) -> str:
        """The server's name or address; an IPv6 address is in brackets."""
        return self.source.partition(":/")[0]
