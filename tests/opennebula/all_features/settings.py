"""What the scenario adds to site.yml and to the vault. This module needs no containers."""

from __future__ import annotations

import json
from string import Template

import yaml
from ansible.utils.vars import merge_hash

from tests.containers.places import SCENARIOS
from tests.containers.session import admin_public_key
from tests.support.doubles.remote_clouds import WIREGUARD_KEYS

FILES = SCENARIOS / "all_features/files"
SITE_KEY, SITE_PUBLIC_KEY = WIREGUARD_KEYS["torino"]
PARTNER_KEY, PARTNER_PUBLIC_KEY = WIREGUARD_KEYS["padova"]
HOST_KEY = "not-a-real-host-key"
VAULT = {
    "vault_opennebula_user_passwords": {
        name: f"password-of-{name}" for name in ("anna", "eve", "jobs", "tenant")
    },
    "vault_cloud_passwords": {"rented": "password-of-tenant"},
    "vault_fence_passwords": {name: f"board-of-{name}" for name in ("control1", "node1", "node2")},
    "vault_backup_password": "not-a-real-password-of-backups",
    "vault_ldap_password": 'not: "a" real #one\\',
    "vault_se01_hostkey": HOST_KEY,
    "vault_vpn_key": SITE_KEY,
}


def extend(site: dict, file_name: str, **values: str) -> None:
    """Merge one of the scenario's YAML files into ``site``, filling in its $placeholders."""
    values |= {"ssh_key": admin_public_key(), "partner_key": PARTNER_PUBLIC_KEY}
    quoted = {name: json.dumps(value) for name, value in values.items()}
    text = Template((FILES / file_name).read_text()).safe_substitute(quoted)
    site |= merge_hash(site, yaml.safe_load(text))
