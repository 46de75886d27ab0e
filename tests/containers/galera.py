"""Query the servers of a scenario's Galera cluster."""

from __future__ import annotations

import time

import testinfra
from testinfra.host import Host


def node(name: str) -> Host:
    """Connect to a container with podman, independently of ssh and the code under test."""
    return testinfra.get_host(f"podman://{name}")


def sql(name: str, statement: str) -> str:
    """Run an SQL statement on a server as root, and return its output."""
    return str(
        node(name).check_output("mariadb --batch --skip-column-names --execute %s", statement)
    )


def status(name: str, variable: str) -> str:
    """Return the value of a server's MariaDB status variable."""
    return sql(name, f"SHOW STATUS LIKE '{variable}'").partition("\t")[2]


def await_size(name: str, size: int) -> None:
    """Wait until a server sees a cluster of ``size`` members and is itself synced."""
    for _ in range(90):
        result = node(name).run("mariadb -BNe \"SHOW STATUS LIKE 'wsrep_%%'\"")
        if f"wsrep_cluster_size\t{size}\n" in result.stdout and "\tSynced" in result.stdout:
            return
        time.sleep(1)
    raise AssertionError(f"{name} does not see {size} members: {result.stdout}{result.stderr}")
