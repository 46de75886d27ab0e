"""What another site's admin needs for a tunnel to this site."""

from __future__ import annotations

import base64
import json
from dataclasses import dataclass
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from b2ct.derived.vpn import site_vpn_network
from b2ct.errors import B2ctError
from b2ct.inventory.secrets import VPN_KEY, check_secret, rule_for
from b2ct.load import VAULT_FILE, LoadedSite, VaultOptions, load_secrets


@dataclass(frozen=True)
class Handover:
    """The entry for ``vpn.sites`` of the other site."""

    name: str
    entry: dict[str, Any]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {"vpn": {"sites": {self.name: self.entry}}}

    def as_text(self) -> str:
        """Return it for the other site.yml."""
        head = f"# For your site.yml. Under allow, list what the VMs of {self.name} may reach.\n"
        lines = (f"      {key}: {json.dumps(value)}\n" for key, value in self.entry.items())
        return f"{head}vpn:\n  sites:\n    {json.dumps(self.name)}:\n{''.join(lines)}"


def handover(loaded: LoadedSite, vault: VaultOptions) -> Handover:
    """Describe the site's end of the tunnel; no node is asked."""
    site = loaded.site
    network = site_vpn_network(loaded.site)
    if site.vpn is None or network is None:
        raise B2ctError(
            f"{loaded.path} has no {'section vpn' if network else 'network with nat'}",
            "add it;"
            " see docs/optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN",
        )
    file = loaded.path.with_name(VAULT_FILE)
    key = load_secrets(loaded.path, site, vault).vpn_key
    if key is None or any(check_secret((VPN_KEY,), key.get_secret_value(), str(file))):
        raise B2ctError(
            f"{file}: {VPN_KEY} {rule_for(VPN_KEY).message if key else 'is missing'}",
            f"add it with b2ct vault edit; {rule_for(VPN_KEY).hint}",
        )
    private = X25519PrivateKey.from_private_bytes(base64.b64decode(key.get_secret_value()))
    raw = private.public_key().public_bytes(
        serialization.Encoding.Raw, serialization.PublicFormat.Raw
    )
    name = site.site.name.replace("-", "_")
    return Handover(
        (name if name[0].isalpha() else f"site_{name}")[:32],
        {
            "endpoint": site.vpn.endpoint,
            "port": site.vpn.port,
            "public_key": base64.b64encode(raw).decode(),
            "subnets": [str(network.subnet)],
            "gateway": str(network.gateway),
            "allow": [],
        },
    )
