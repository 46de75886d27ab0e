"""A site whose objects are recorded in oned."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client, OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)

from b2ct.leftovers import cloud as source
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.load import load_site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import RemoteHosts
from tests.support.opennebula.deployed import deploy, failures, password_of, tasks, variables_of
from tests.support.opennebula.fixtures import Cloud
from tests.support.sites.cloud_sites import write_site

LOCAL = Connection("localhost", local=True, become=False)


class Site:
    """A site that changes, and its OpenNebula."""

    def __init__(self, cloud: Cloud, folder: Path) -> None:
        self.cloud = cloud
        self.folder = folder
        self.client = Client(cloud.oned.endpoint, str(cloud.auth_file))
        self.write()

    def write(self, *parts: str, **sections: str) -> Site:
        self.file = write_site(self.folder, *parts, **sections)
        self.variables = variables_of(self.file)
        return self

    def deploy(self, *, recorded: bool = True) -> list[str]:
        return deploy(self.cloud, self.variables, recorded=recorded)

    def refusal(self) -> str:
        return self.cloud.fails("record", **tasks(self.variables)[0][1])

    def failures(self) -> str:
        return "\n".join(failures(self.cloud, self.file, self.variables).values())

    def pools(self) -> Pools:
        return Pools(read_pools(self.client.info, self.client.user, RECORD_TYPE))

    def one(self, kind: str, name: str) -> Element:
        found = self.pools().find(kind, name)
        assert found is not None
        return found

    def number(self, kind: str, name: str) -> int:
        return self.pools().id_of(kind, name)

    def rules(self) -> list[str]:
        return [one.findtext("STRING", "") for one in self.pools().all_of("rule").values()]

    def ranges(self, network: str = "private") -> list[str | None]:
        return [part.text for part in self.one("network", network).findall("AR_POOL/AR/IP")]

    def login(self, user: str) -> Client:
        file = self.folder / user
        file.touch(mode=0o600)
        file.write_text(f"{user}:{password_of(user)}")
        return Client(self.cloud.oned.endpoint, str(file))

    def can_log_in(self, user: str) -> bool:
        try:
            return bool(self.login(user).call("one.system.version"))
        except OneError:
            return False

    def start(self, name: str) -> None:
        self.client.call("one.template.instantiate", self.number("template", "small"), name, True)

    def nodes(self, *names: str, **more: Any) -> tuple[RemoteHosts, Fleet]:
        own = {
            "endpoint": self.cloud.oned.endpoint,
            "auth_file": str(self.cloud.auth_file),
            **{"ca_file": "", "here": True, "failover_address": "", **more},
        }
        variables = self.variables | {f"opennebula_objects_{k}": v for k, v in own.items()}
        targets = tuple(Target(name, (), variables, LOCAL) for name in names or ["control1"])
        connections = {one.name: LOCAL for one in targets}
        hosts = RemoteHosts(load_site(self.file), connections, self.folder)
        return hosts, Fleet(targets, {}, lambda name: LOCAL)

    def leftovers(self) -> dict[str, Leftover]:
        found = list(source.find(*self.nodes()))
        assert not [one for one in found if isinstance(one, Unknown)]
        return {f"{one.kind} {one.name}": one for one in found}

    def remove(self, leftover: Leftover) -> None:
        source.remove(*self.nodes(), leftover)
