"""Run `b2ct discover`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner, Result

from b2ct.cli import main
from tests.support.sites.server_lists import SITE


def discover(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, ["discover", *map(str, arguments)])


class Admin:
    """An admin who runs `b2ct discover` on server lists, in a folder with a site.yml."""

    def __init__(self) -> None:
        self.site = Path("site.yml")
        self.site.write_text(SITE)

    def run(self, content: str | bytes, *options: str, name: str = "list.csv") -> Result:
        """Write the list to the file ``name``, and run ``b2ct discover --yes`` on it."""
        Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
        arguments = ["discover", name, str(self.site), "--yes", *options]
        return CliRunner().invoke(main, arguments, catch_exceptions=False)

    def changed_nodes(
        self, content: str | bytes, *options: str, **run_kwargs: str
    ) -> dict[str, Any]:
        """Run `b2ct discover` on the list; return the nodes that it adds or changes."""
        before = yaml.safe_load(self.site.read_text())["nodes"]
        result = self.run(content, *options, **run_kwargs)
        assert result.exit_code == 0, result.output
        self.output = " ".join(result.output.split())
        after = yaml.safe_load(self.site.read_text())["nodes"]
        return {
            node_name: node for node_name, node in after.items() if node != before.get(node_name)
        }

    def added_nodes(self, content: str | bytes, *options: str, **run_kwargs: str) -> dict[str, Any]:
        """Run `b2ct discover`; return serial, MACs and address of each new or changed node."""
        return {
            node_name: (node.get("serial"), node["macs"], node["addresses"]["service"])
            for node_name, node in self.changed_nodes(content, *options, **run_kwargs).items()
        }

    def expect_refusal(self, content: str | bytes, *options: str, **run_kwargs: str) -> str:
        """Run `b2ct discover`, assert a refusal and an unchanged site, and return stderr."""
        before = self.site.read_text()
        result = self.run(content, *options, **run_kwargs)
        assert (result.exit_code, self.site.read_text()) == (2, before), result.output
        return " ".join(result.stderr.split())
