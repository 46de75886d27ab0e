"""Everything that the collection's plugins use of b2ct; they import no other module of it.

This is no public interface. It may change in any version, because the plugins refuse to work with
another version than their own: see plugins/plugin_utils/b2ct_package.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from b2ct.errors import B2ctError, ProblemsError
from b2ct.image.local import local_files
from b2ct.inventory import Inventory, Secret, inventory, needed_secrets, protections
from b2ct.inventory.secrets import check_required_secret
from b2ct.inventory.shared import MAX_INLINE_ENTRIES, SITE_FILE, STORES, Reference, shared_mapping
from b2ct.load import VAULT_FILE, read_site
from b2ct.load.typed import refuse_newer_format
from b2ct.load.vault_text import FORMAT_KEY, with_quoted_secrets
from b2ct.model import Site

__all__ = [
    "FORMAT_KEY", "MAX_INLINE_ENTRIES", "SITE_FILE", "STORES", "VAULT_FILE", "B2ctError",
    "Inventory", "ProblemsError", "Reference", "Secret", "Site", "check_required_secret",
    "counts_as_changed", "inventory", "local_files", "needed_secrets", "protections", "read_site",
    "refuse_newer_format", "shared_mapping", "with_quoted_secrets",
]  # fmt: skip


def counts_as_changed(unfinished_by_host: Mapping[str, Any], host: str, task: object) -> bool:
    """Return whether a task may have changed something on a host in a failed or killed run."""
    from b2ct.deploy import catch_up  # only a deployment needs it

    return catch_up.counts_as_changed(unfinished_by_host, host, task)
