"""Other arguments would restart dlm on all members, and end the virtual machines on GFS2."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.ansible.templates import evaluate, load

VARIABLES = load(Path(__file__).resolve().parents[3] / "roles/cluster/vars/main.yml")
SCTP = {"args": "-s 0 --protocol sctp"}
NEW = {"rc": 105, "stdout": ""}
WITH_TCP = {"rc": 0, "stdout": '<primitive id="dlm"/>'}
WITH_SCTP = {"rc": 0, "stdout": '<nvpair name="args" value="-s 0 --protocol sctp"/>'}


@pytest.mark.parametrize(
    ("links", "configured", "parameters"),
    [(1, NEW, {}), (2, NEW, SCTP), (2, WITH_TCP, {}), (1, WITH_SCTP, SCTP), (2, WITH_SCTP, SCTP)],
)
def test_only_a_new_dlm_follows_the_links(links, configured, parameters):
    given = {
        "inventory_hostname": "node1",
        "cluster_locks": True,
        "cluster_members": {"node1": {"addresses": ["192.0.2.1"] * links}},
        "__cluster_dlm": configured,
    }
    (locks,) = evaluate("{{ __cluster_lock_managers }}", VARIABLES | given)
    assert locks["members"][0]["parameters"] == parameters
