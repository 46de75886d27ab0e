"""The settings that another site's admin needs for a site-to-site VPN with this site."""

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
class VpnHandover:
    """The entry for this site under ``vpn.sites`` in the other site's site.yml."""

    name: str
    entry: dict[str, Any]

    def as_json(self) -> dict[str, Any]:
        """Return the entry for ``--json``, nested as in site.yml."""
        return {"vpn": {"sites": {self.name: self.entry}}}

    def as_text(self) -> str:
        """Return the entry as YAML to paste into the other site's site.yml."""
        comment = f"# For your site.yml. Under allow, list what the VMs of {self.name} may reach.\n"
        lines = (f"      {key}: {json.dumps(value)}\n" for key, value in self.entry.items())
        return f"{comment}vpn:\n  sites:\n    {json.dumps(self.name)}:\n{''.join(lines)}"


def handover(loaded: LoadedSite, vault: VaultOptions) -> VpnHandover:
    """Return the settings that another site needs to set up a WireGuard VPN with this one.

    They come from site.yml and from the private key in the vault, so no node is contacted. The
    site's name is adapted to be a valid key under ``vpn.sites``.
    """
    site = loaded.site
    network = site_vpn_network(loaded.site)
    if site.vpn is None or network is None:
        raise B2ctError(
            f"{loaded.path} has no {'section vpn' if network else 'network with nat'}",
            "add it;"
            " see docs/optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN",
        )
    vault_file = loaded.path.with_name(VAULT_FILE)
    key = load_secrets(loaded.path, site, vault).vpn_key
    if key is None or any(check_secret((VPN_KEY,), key.get_secret_value(), str(vault_file))):
        raise B2ctError(
            f"{vault_file}: {VPN_KEY} {rule_for(VPN_KEY).message if key else 'is missing'}",
            f"add it with b2ct vault edit; {rule_for(VPN_KEY).hint}",
        )
    private_key = X25519PrivateKey.from_private_bytes(base64.b64decode(key.get_secret_value()))
    public_key_bytes = private_key.public_key().public_bytes(
        serialization.Encoding.Raw, serialization.PublicFormat.Raw
    )
    name = site.site.name.replace("-", "_")
    return VpnHandover(
        (name if name[0].isalpha() else f"site_{name}")[:32],
        {
            "endpoint": site.vpn.endpoint,
            "port": site.vpn.port,
            "public_key": base64.b64encode(public_key_bytes).decode(),
            "subnets": [str(network.subnet)],
            "gateway": str(network.gateway),
            "allow": [],
        },
    )
