"""VPN, EC2, secrets, quarantine and marketplace fail over when the active front-end loses power.

Grid jobs keep running through a second failover.

The steps are in services/steps.py, and run in private namespaces. With B2CT_TEST_KEEP set, the
nodes keep running, and the next run resumes at the failed step. A run without it removes them.
"""

from __future__ import annotations

import os
import sys

import pytest

from tests.containers import images
from tests.containers.session import Session

pytestmark = [
    pytest.mark.lab,
    pytest.mark.xdist_group("lab-ha-services"),
    pytest.mark.skipif(os.geteuid() != 0, reason="namespaces and loop devices need root"),
]


def test_the_services_survive_a_failover() -> None:
    """Run the steps in services/steps.py with pytest, inside a namespace session."""
    keep = "B2CT_TEST_KEEP" in os.environ
    images.ensure(["debian13"])
    session = Session("ha-services")
    if session.init is None:
        session.start(keep=keep)
    options = ("-v", "-s", "--tb=short", "--durations=0")
    try:
        result = session.run(
            [sys.executable, "-m", "pytest", *options, "tests/lab/services/steps.py"]
        )
        assert result.returncode == 0
    finally:
        if not keep:
            session.run(["podman", "rm", "--force", "--ignore", "--time=0", "node1"])
            session.stop()
