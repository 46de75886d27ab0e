"""The resolved site as JSON, for programs."""

from __future__ import annotations

import json

from b2ct.inventory.facts import host_facts, site_facts
from b2ct.model import Site


def json_text(site: Site) -> str:
    """Return the site and every node as JSON, with all defaults filled in.

    The names are those of the inventory's facts without the prefix ``b2ct_``. Sizes are in bytes.
    """

    def without_prefix(name: str) -> str:
        return name.removeprefix("b2ct_")

    document = {
        "site": {without_prefix(name): value for name, value in site_facts(site).items()},
        "nodes": {
            host: {without_prefix(name): value for name, value in host_facts(node).items()}
            for host, node in site.resolved.items()
        },
    }
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"
