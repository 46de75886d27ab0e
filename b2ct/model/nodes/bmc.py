"""Setting ``board`` of a node or hardware profile: the server's BMC, reached over Redfish."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from b2ct.model.types import Model, matching, schema_pattern
from b2ct.shared.rules.fencing import BMC_AGENTS, NODE_PLACEHOLDER, ResolvedFenceDevice

_URL_PATTERN: Final = re.compile(
    r"https://(?:(?:[A-Za-z0-9.-]|\{node\})+|\[[0-9A-Fa-f:.]+\])(?::[1-9][0-9]{0,4})?"
)


def _validate_url(value: str) -> str:
    """Validate a BMC's ``https://HOST[:PORT]``, and return it without a trailing slash."""
    value = value.removesuffix("/")
    if "@" in value:
        raise ValueError(
            "contains credentials; write the name as user:, and the password into vault.yml"
        )
    if value.startswith("http://"):
        raise ValueError(f"{value!r} is not encrypted; write https://")
    try:
        if _URL_PATTERN.fullmatch(value) and urlsplit(value).port != 0:
            return value
    except ValueError:
        pass
    raise ValueError(f"{value!r} is not the address of a BMC; write https://HOST, without a path")


def _validate_fingerprint(value: str) -> str:
    """Validate a SHA256 fingerprint, and return it in lower case without colons."""
    digits = value.replace(":", "").lower()
    if not re.fullmatch(r"[0-9a-f]{64}", digits):
        raise ValueError(
            f"{value!r} is not a SHA256 fingerprint, which has 64 hexadecimal digits;"
            " b2ct install --dry-run shows it"
        )
    return digits


class Bmc(Model):
    """A server's BMC, for `b2ct install`. Its password is in the vault."""

    url: (
        Annotated[str, AfterValidator(_validate_url), schema_pattern("^https://", "a web address")]
        | None
    ) = Field(
        None,
        description="https://HOST[:PORT], where {node} is the node's name;"
        " default: the BMC among"
        " its fence devices",
    )
    user: Annotated[str, matching(r"^[!-9;-~]+$", "a user name without blank or colon")] | None = (
        Field(None, description="BMC user; default: the fence device's user")
    )
    fingerprint: Annotated[str, AfterValidator(_validate_fingerprint)] | None = Field(
        None, description="SHA256 of the BMC's certificate, which may be self-signed"
    )
    authority: Annotated[str, matching(r"^[^\x00-\x1f]+$", "the name of a file")] | None = Field(
        None,
        description="PEM file next to site.yml with the certificate's CA. Without this or"
        " fingerprint, the workstation's CAs apply",
    )


@dataclass(frozen=True)
class ResolvedBmc:
    """A node's BMC with defaults filled in; ``url`` and ``user`` are empty if unknown.

    ``fences`` means that a fence device logs in to the same BMC as the same user, with the node's
    password.
    """

    url: str
    user: str
    fingerprint: str | None
    authority: str | None
    fences: bool


def merged_bmc(profile_bmc: Bmc | None, node_bmc: Bmc | None) -> Bmc | None:
    """Return a hardware profile's BMC settings, overridden by those of the node.

    If the node sets ``fingerprint`` or ``authority``, that replaces both of the profile's.
    """
    if profile_bmc is None or node_bmc is None:
        return node_bmc or profile_bmc
    overridden = set(node_bmc.model_fields_set)
    if overridden & {"fingerprint", "authority"}:
        overridden |= {"fingerprint", "authority"}
    return profile_bmc.model_copy(update={key: getattr(node_bmc, key) for key in overridden})


def resolved_bmc(
    node: str, bmc: Bmc | None, fence: Sequence[ResolvedFenceDevice]
) -> ResolvedBmc | None:
    """Return a node's BMC; missing values come from its fence devices, if unambiguous.

    Return None if site.yml has neither BMC settings nor a BMC fence device for the node. The
    result's ``fences`` is true if such a device logs in as the same user with a password, and not
    with a key file or a script.
    """
    bmc_devices = [
        device for device in fence if device.agent in BMC_AGENTS and device.options.get("ip")
    ]
    if bmc is None and not bmc_devices:
        return None
    bmc = bmc or Bmc.model_validate({})
    url = (bmc.url or "").replace(NODE_PLACEHOLDER, node)
    if not url:
        url = _single_value({_redfish_url(device) for device in bmc_devices})
    devices_at_url = [device for device in bmc_devices if _is_bmc_at(device, url)]
    user = bmc.user or _single_value(
        {device.options.get("username", "") for device in devices_at_url}
    )
    fences = any(
        device.options.get("username") == user
        and not {"identity_file", "password_script"} & set(device.options)
        for device in devices_at_url
    )
    return ResolvedBmc(url, user, bmc.fingerprint, bmc.authority, fences)


def _single_value(values: set[str]) -> str:
    """Return the only value of a set, or "" if it has none or several."""
    return values.pop() if len(values) == 1 else ""


def _redfish_url(device: ResolvedFenceDevice) -> str:
    """Return the Redfish URL of a fence device's BMC; empty if it has no valid one.

    Only fence_redfish's port is kept. Other agents' ports are for other protocols, such as IPMI.
    """
    host = device.options["ip"].strip("[]")
    port = device.options.get("ipport")
    url = f"https://[{host}]" if ":" in host else f"https://{host}"
    if port and device.agent == "fence_redfish":
        url = f"{url}:{port}"
    try:
        return _validate_url(url).lower()
    except ValueError:
        return ""


def _is_bmc_at(device: ResolvedFenceDevice, url: str) -> bool:
    """Return whether a fence device is the BMC at a URL; the port must match, too.

    Several BMCs behind one host name differ only by their ports.
    """
    return bool(url) and _redfish_url(device).removesuffix(":443") == url.lower().removesuffix(
        ":443"
    )
