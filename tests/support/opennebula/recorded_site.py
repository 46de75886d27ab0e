"""A site whose objects are recorded in oned."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from b2ct.leftovers import cloud as cloud_leftovers
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.load import load_site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.client import Client, OneError
from b2ct.shared.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)
from tests.support.opennebula.deployed import (
    deploy,
    password_of,
    role_tasks,
    role_variables_of,
    verify_failures,
)
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.sites.cloud_sites import write_site

LOCAL = Connection("localhost", local=True, become=False)


class RecordedSite:
    """A site.yml that a test can rewrite and deploy, with its fake OpenNebula."""

    def __init__(self, cloud: ModuleCloud, folder: Path) -> None:
        self.cloud = cloud
        self.folder = folder
        self.client = Client(cloud.oned.endpoint, str(cloud.auth_file))
        self.write()

    def write(self, *parts: str, **sections: str) -> RecordedSite:
        """Rewrite site.yml as :func:`write_site` does, and reload the role's variables."""
        self.file = write_site(self.folder, *parts, **sections)
        self.variables = role_variables_of(self.file)
        return self

    def deploy(self, *, recorded: bool = True) -> list[str]:
        return deploy(self.cloud, self.variables, recorded=recorded)

    def refusal(self) -> str:
        """Return the error with which the ``record`` module refuses to start a deployment.

        That module, the role's first task, keeps the list of the site's objects in oned.
        """
        return self.cloud.run_failing("record", **role_tasks(self.variables)[0][1])

    def failures(self) -> str:
        """Return the messages of the `b2ct verify` checks that fail, skip or warn."""
        return "\n".join(verify_failures(self.cloud, self.file, self.variables).values())

    def pools(self) -> Pools:
        return Pools(read_pools(self.client.info, self.client.user, RECORD_TYPE))

    def find_object(self, kind: str, name: str) -> Element:
        element = self.pools().find(kind, name)
        assert element is not None
        return element

    def object_id(self, kind: str, name: str) -> int:
        return self.pools().id_of(kind, name)

    def acl_rules(self) -> list[str]:
        return [rule.findtext("STRING", "") for rule in self.pools().all_of("rule").values()]

    def range_starts(self, network: str = "private") -> list[str | None]:
        """Return the first IP address of each address range of a network."""
        return [ip.text for ip in self.find_object("network", network).findall("AR_POOL/AR/IP")]

    def login(self, user: str) -> Client:
        """Return an oned client that authenticates with a user's test password."""
        auth_file = self.folder / user
        auth_file.touch(mode=0o600)
        auth_file.write_text(f"{user}:{password_of(user)}")
        return Client(self.cloud.oned.endpoint, str(auth_file))

    def can_log_in(self, user: str) -> bool:
        try:
            return bool(self.login(user).call("one.system.version"))
        except OneError:
            return False

    def instantiate_vm(self, name: str) -> None:
        """Instantiate the template ``small`` as a VM on hold."""
        self.client.call(
            "one.template.instantiate", self.object_id("template", "small"), name, True
        )

    def hosts_and_fleet(self, *names: str, **overrides: Any) -> tuple[RemoteHosts, Fleet]:
        """Return the ``RemoteHosts`` and ``Fleet`` through which b2ct reaches the control nodes.

        The nodes, by default only control1, all run on this host and use the fake oned.
        ``overrides`` replace role variables, named without the prefix ``opennebula_objects_``.
        """
        role_settings = {
            "endpoint": self.cloud.oned.endpoint,
            "auth_file": str(self.cloud.auth_file),
            **{"ca_file": "", "here": True, "failover_address": "", **overrides},
        }
        variables = self.variables | {
            f"opennebula_objects_{key}": value for key, value in role_settings.items()
        }
        targets = tuple(Target(name, (), variables, LOCAL) for name in names or ["control1"])
        connections = {target.name: LOCAL for target in targets}
        hosts = RemoteHosts(load_site(self.file), connections, self.folder)
        return hosts, Fleet(targets, {}, lambda name: LOCAL)

    def leftovers(self) -> dict[str, Leftover]:
        """Return the objects that are still in oned but no longer in site.yml, by ``KIND NAME``.

        Assert that the search was complete: an ``Unknown`` result means that something could not be
        checked.
        """
        results = list(cloud_leftovers.find(*self.hosts_and_fleet()))
        assert not [leftover for leftover in results if isinstance(leftover, Unknown)]
        return {f"{leftover.kind} {leftover.name}": leftover for leftover in results}

    def remove(self, leftover: Leftover) -> None:
        cloud_leftovers.remove(*self.hosts_and_fleet(), leftover)
