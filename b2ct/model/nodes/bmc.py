"""Key ``board`` of a node or its hardware: its management board, which speaks Redfish."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from b2ct.model.nodes.fencing import BOARD_AGENTS, NODE_PLACEHOLDER, ResolvedDevice
from b2ct.model.types import Model, for_editors, matching

_URL: Final = re.compile(
    r"https://(?:(?:[A-Za-z0-9.-]|\{node\})+|\[[0-9A-Fa-f:.]+\])(?::[1-9][0-9]{0,4})?"
)


def _url(value: str) -> str:
    value = value.removesuffix("/")
    if "@" in value:
        raise ValueError(
            "contains credentials; write the name as user:, and the password into vault.yml"
        )
    if value.startswith("http://"):
        raise ValueError(f"{value!r} is not encrypted; write https://")
    try:
        if _URL.fullmatch(value) and urlsplit(value).port != 0:
            return value
    except ValueError:
        pass
    raise ValueError(f"{value!r} is not the address of a BMC; write https://HOST, without a path")


def _fingerprint(value: str) -> str:
    digits = value.replace(":", "").lower()
    if not re.fullmatch(r"[0-9a-f]{64}", digits):
        raise ValueError(
            f"{value!r} is not a SHA256 fingerprint, which has 64 hexadecimal digits;"
            " b2ct install --dry-run shows it"
        )
    return digits


class Board(Model):
    """A server's BMC, for `b2ct install`. Its password is in the vault."""

    url: Annotated[str, AfterValidator(_url), for_editors("^https://", "a web address")] | None = (
        Field(
            None,
            description="https://HOST[:PORT], where {node} is the node's name;"
            " default: the BMC among"
            " its fence devices",
        )
    )
    user: Annotated[str, matching(r"^[!-9;-~]+$", "a user name without blank or colon")] | None = (
        Field(None, description="BMC user; default: the fence device's user")
    )
    fingerprint: Annotated[str, AfterValidator(_fingerprint)] | None = Field(
        None, description="SHA256 of the BMC's certificate, which may be self-signed"
    )
    authority: Annotated[str, matching(r"^[^\x00-\x1f]+$", "the name of a file")] | None = Field(
        None,
        description="PEM file next to site.yml with the certificate's CA. Without this or"
        " fingerprint, the workstation's CAs apply",
    )


@dataclass(frozen=True)
class ResolvedBoard:
    """A node's board with everything filled in; ``url`` and ``user`` are empty if nothing has them.

    ``fences``: a fence device logs in to the same board as the same user, with the node's password.
    """

    url: str
    user: str
    fingerprint: str | None
    authority: str | None
    fences: bool


def merged_board(base: Board | None, own: Board | None) -> Board | None:
    """Return the hardware's board with the node's keys; its way to verify replaces the other."""
    if base is None or own is None:
        return own or base
    keys = set(own.model_fields_set)
    if keys & {"fingerprint", "authority"}:
        keys |= {"fingerprint", "authority"}
    return base.model_copy(update={key: getattr(own, key) for key in keys})


def resolved_board(
    node: str, board: Board | None, fence: Sequence[ResolvedDevice]
) -> ResolvedBoard | None:
    """Fill in a node's board from its fence devices, where they leave no doubt."""
    devices = [one for one in fence if one.agent in BOARD_AGENTS and one.options.get("ip")]
    if board is None and not devices:
        return None
    board = board or Board.model_validate({})
    url = (board.url or "").replace(NODE_PLACEHOLDER, node)
    if not url:
        url = _only({_address(device) for device in devices})
    same = [one for one in devices if _is_at(one, url)]
    user = board.user or _only({one.options.get("username", "") for one in same})
    fences = any(
        one.options.get("username") == user
        and not {"identity_file", "password_script"} & set(one.options)
        for one in same
    )
    return ResolvedBoard(url, user, board.fingerprint, board.authority, fences)


def _only(values: set[str]) -> str:
    return values.pop() if len(values) == 1 else ""


def _address(device: ResolvedDevice) -> str:
    """Return the address of Redfish on a device's board; empty if it is none."""
    host = device.options["ip"].strip("[]")
    port = device.options.get("ipport")
    url = f"https://[{host}]" if ":" in host else f"https://{host}"
    if port and device.agent == "fence_redfish":
        url = f"{url}:{port}"
    try:
        return _url(url).lower()
    except ValueError:
        return ""


def _is_at(device: ResolvedDevice, url: str) -> bool:
    """Whether a device is the board at an address. Boards behind one host differ by their ports."""
    return bool(url) and _address(device).removesuffix(":443") == url.lower().removesuffix(":443")
