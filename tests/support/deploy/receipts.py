"""Deployments to simulated nodes that keep receipts."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from b2ct.collection.stages import STAGES
from b2ct.deploy import on_host
from b2ct.deploy.receipts import Receipts
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Fleet, fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "inventories" / "example"
#: What the example site leaves out.
MORE = "cvmfs:\n  clients: [hypervisor]\ntls: {days: 90}\n"


def request_in(command: str) -> Any:
    """Return a command's last argument. shlex is too slow for the program before it."""
    (request,) = shlex.split(command[command.rindex(""" '{"file": """) :])
    return json.loads(request)


class Machines(RemoteHosts):
    """Hosts of which only the receipts exist; ``changed`` replaces parts of their answers."""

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
        results = {}
        for name, command in commands.items():
            request = request_in(command)
            self.calls.append(name)
            change = self.changed.get(name, {})
            if change is None:
                results[name] = CommandResult(-1, "", "no route to host")
                continue
            here = {"file": str(self.sockets / name), "watched": []}
            answer = on_host.handle_request(request | here)
            results[name] = CommandResult(0, json.dumps({**answer, **change}))
        return results


def read(folder: Path, *edits: tuple[str, str]) -> Fleet:
    """Read a copy of the example site after some changes of its file."""
    shutil.copytree(EXAMPLE, folder, dirs_exist_ok=True)
    text = (folder / "site.yml").read_text() + MORE
    for old, new in edits:
        assert old in text
        text = text.replace(old, new, 1)
    (folder / "site.yml").write_text(text)
    vault = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
    return fleet(folder / "site.yml", (), vault)


def nothing_fails(roles: object) -> Mapping[tuple[str, str], str]:
    return {}


def deploy(machines: Machines, site: Fleet, *files: str) -> None:
    """Run everything without failure; squid manages some files."""
    receipts = Receipts(machines, site, b"key")
    every = receipts.all_roles(STAGES)
    assert receipts.begin(every)[1] == {}
    receipts.finish(every, {("cache1", "squid"): files}, {})
