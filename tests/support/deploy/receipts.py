"""Deployments to simulated nodes that keep receipts."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from b2ct.declarations.stages import STAGES
from b2ct.deploy import on_host
from b2ct.deploy.receipts import Receipts
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Fleet, fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "inventories" / "example"
#: Settings that the example site lacks.
EXTRA_SETTINGS = "cvmfs:\n  clients: [hypervisor]\ntls: {days: 90}\n"


def request_in(command: str) -> Any:
    """Return the JSON request that is the last argument of a shell command.

    Only that argument is split, because shlex is too slow for the long program before it.
    """
    (request,) = shlex.split(command[command.rindex(""" '{"file": """) :])
    return json.loads(request)


class ReceiptHosts(RemoteHosts):
    """Fake hosts that only store receipts, the records of which roles have run on them.

    ``changed`` overrides parts of a host's response. The value None makes the host unreachable.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(None, {}, folder)  # type: ignore[arg-type]
        object.__setattr__(self, "changed", {})
        object.__setattr__(self, "calls", [])

    changed: dict[str, Mapping[str, Any] | None]
    #: The host of each call.
    calls: list[str]

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S
    ) -> dict[str, CommandResult]:
        """Handle each host's receipts request in this process, with one local file per host."""
        results = {}
        for name, command in commands.items():
            request = request_in(command)
            self.calls.append(name)
            override = self.changed.get(name, {})
            if override is None:
                results[name] = CommandResult(-1, "", "no route to host")
                continue
            local_paths = {"file": str(self.sockets / name), "watched": []}
            response = on_host.handle_request(request | local_paths)
            results[name] = CommandResult(0, json.dumps({**response, **override}))
        return results


def read(folder: Path, *edits: tuple[str, str]) -> Fleet:
    """Load a copy of the example site, after replacing (old, new) texts in its site.yml."""
    shutil.copytree(EXAMPLE, folder, dirs_exist_ok=True)
    text = (folder / "site.yml").read_text() + EXTRA_SETTINGS
    for old, new in edits:
        assert old in text
        text = text.replace(old, new, 1)
    (folder / "site.yml").write_text(text)
    vault = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
    return fleet(folder / "site.yml", (), vault)


def nothing_fails(roles: object) -> Mapping[tuple[str, str], str]:
    return {}


def deploy(hosts: ReceiptHosts, site: Fleet, *files: str) -> None:
    """Record receipts for a successful run of all roles, without running any.

    ``files`` are recorded as the files that the role squid manages on cache1.
    """
    receipts = Receipts(hosts, site, b"key")
    all_roles = receipts.all_roles(STAGES)
    assert receipts.begin(all_roles)[1] == {}
    receipts.finish(all_roles, {("cache1", "squid"): files}, {})
