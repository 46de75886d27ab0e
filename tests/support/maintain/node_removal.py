"""A site from which nodes are removed."""

from __future__ import annotations

import pytest

from b2ct.load import read_site
from b2ct.maintain.site import RunningSite
from tests.support.maintain.keys import make_etc_writable

SYSTEMCTL = '#!/bin/sh\ncase $1 in is-*) exit 1 ;; esac; echo "$(cat $NODE/name) $*" >>$NODES/log\n'


@pytest.fixture
def removal_bench(bench, failing_checks, monkeypatch):
    """A site of fake nodes with a writable /etc, on which deployments are only recorded.

    Each deployment appends the node names in its site.yml to ``deployments``.
    ``known_hosts`` is the path of the workstation's known_hosts file.
    """
    bench.known_hosts = make_etc_writable(bench)
    bench.program(bench.nodes / "bin/systemctl", SYSTEMCTL)
    bench.deployments = []

    def deploy(running):
        bench.deployments.append(tuple(read_site(running.loaded.path).site.nodes))
        return []

    monkeypatch.setattr(RunningSite, "deploy", deploy)
    return bench
