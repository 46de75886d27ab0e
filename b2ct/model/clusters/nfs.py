"""Section ``nfs``: folders of NFS servers that nodes mount."""

from __future__ import annotations

import re
from typing import Annotated, Final

from pydantic import AfterValidator, Field

from b2ct.model.marks import Doubt
from b2ct.model.types import HostName, Model, MountPoint, for_editors, matching

_SOURCE: Final = r"^([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\]):/[A-Za-z0-9_.,:+@=/-]*$"
#: With these, mount reports success without having mounted, or systemd is not asked at all.
_OF_B2CT: Final = re.compile(r"bg|noauto|x-systemd\..*")
_URL: Final = Doubt(
    r"((?i:nfs[34]?))://([^/:]+)(?::\d*)?(/.*)?",
    r"this is read as a folder of a server with the name \1",
    r"write \2:\3, or only one slash after \1: if that is the server's name",
    is_fault=True,
)


def _source(value: str) -> str:
    if not re.fullmatch(_SOURCE, value):
        raise ValueError(
            f"{value!r} is not an NFS export; write SERVER:/FOLDER, such as filer:/export/one or"
            " '[2001:db8::1]:/one'"
        )
    # As the kernel lists it.
    server, _, folder = value.partition(":/")
    components = [component for component in folder.split("/") if component]
    return f"{server}:/{'/'.join(components)}"


def _option(value: str) -> str:
    if _OF_B2CT.fullmatch(value):
        raise ValueError(
            f"b2ct decides when the folder is mounted, and {value!r} disturbs that; remove it"
        )
    return value


_Option = Annotated[
    str,
    matching(r"^[a-z_][A-Za-z0-9_.:=-]*$", "one option in each entry, such as [vers=4.2, noatime]"),
    AfterValidator(_option),
]


class NfsMount(Model):
    """An export of an existing NFS server."""

    source: Annotated[
        str, AfterValidator(_source), for_editors(_SOURCE, "SERVER:/FOLDER"), _URL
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
