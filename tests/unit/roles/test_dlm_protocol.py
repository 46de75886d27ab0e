"""Tests that an existing dlm resource keeps its protocol.

Changed arguments would restart dlm on all nodes, and that would stop the VMs on GFS2.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.ansible.templates import evaluate, load

ROLE_VARIABLES = load(Path(__file__).resolve().parents[3] / "roles/cluster/vars/main.yml")
SCTP_PARAMETERS = {"args": "-s 0 --protocol sctp"}
NOT_CONFIGURED = {"rc": 105, "stdout": ""}
WITH_TCP = {"rc": 0, "stdout": '<primitive id="dlm"/>'}
WITH_SCTP = {"rc": 0, "stdout": '<nvpair name="args" value="-s 0 --protocol sctp"/>'}


@pytest.mark.parametrize(
    ("link_count", "existing_dlm", "expected"),
    [
        (1, NOT_CONFIGURED, {}),
        (2, NOT_CONFIGURED, SCTP_PARAMETERS),
        (2, WITH_TCP, {}),
        (1, WITH_SCTP, SCTP_PARAMETERS),
        (2, WITH_SCTP, SCTP_PARAMETERS),
    ],
)
def test_number_of_links_selects_protocol_only_for_new_dlm_resource(
    link_count, existing_dlm, expected
):
    """A new dlm resource uses SCTP with several Corosync links, and otherwise TCP (``{}``).

    An existing one keeps its protocol: changed arguments would restart dlm on all nodes, and stop
    the VMs on GFS2.
    """
    variables = {
        "inventory_hostname": "node1",
        "cluster_locks": True,
        "cluster_members": {"node1": {"addresses": ["192.0.2.1"] * link_count}},
        "__cluster_dlm": existing_dlm,
    }
    (lock_group,) = evaluate("{{ __cluster_lock_managers }}", ROLE_VARIABLES | variables)
    assert lock_group["members"][0]["parameters"] == expected
