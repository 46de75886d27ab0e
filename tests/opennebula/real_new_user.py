"""Run the tests of a new user's rights and quotas with the real oned: `make real-new-user-test`."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.opennebula.alone import RealCloud, isolate
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.sites.new_command import blank_workstation
from tests.support.waiting import until
from tests.unit.plugins import test_new_user

__all__ = ["blank_workstation"]  # for pytest

globals().update(item for item in vars(test_new_user).items() if item[0].startswith("test_"))
_SETTINGS = {
    "oned.conf": {
        "DB": {"BACKEND": "sqlite", "TIMEOUT": 2500},
        "SCHED_MAX_WND_TIME": 1,
        "ONEGATE_ENDPOINT": "http://front:5030",
    }
}


class RealModuleCloud(ModuleCloud):
    def find_object(self, kind: str, name: str):
        return self.oned.info(f"one.{kind}pool.info", -2, -1, -1).find(f"*[NAME='{name}']")


@pytest.fixture
def cloud(tmp_path):
    with RealCloud(tmp_path, _SETTINGS) as real:
        real.start(1, mariadb=False)
        until(
            "it has a size", lambda: "<TOTAL_MB>0<" not in real.oned.call("one.datastore.info", 1)
        )
        real.oned.call("one.datastore.update", 1, "TM_MAD=dummy", 1)
        real.login.chmod(0o600)
        yield RealModuleCloud(real.oned, real.login)


if __name__ == "__main__":
    isolate()
    # A new process, because Ansible's collection loader must start before the first import.
    arguments = ["-m", "pytest", "-q", os.path.relpath(__file__), *sys.argv[1:]]
    sys.exit(subprocess.call([sys.executable, "-Xutf8", *arguments]))
