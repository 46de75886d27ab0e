"""A fixture for tests that use only the API, and so run with the double or with the real oned."""

from __future__ import annotations

import os

import pytest

from tests.opennebula.alone import RealCloud
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.waiting import until

#: Set by ``tests.opennebula.real_new_user``, inside its namespaces.
USE_REAL = "B2CT_TEST_REAL_ONED"
_ONED_CONF = {
    "DB": {"BACKEND": "sqlite", "TIMEOUT": 2500},
    "SCHED_MAX_WND_TIME": 1,
    "MANAGER_TIMER": 5,
    "MONITORING_INTERVAL_DATASTORE": 5,
    "ONEGATE_ENDPOINT": "http://front:5030",
}


class RealModuleCloud(ModuleCloud):
    def find_object(self, kind: str, name: str):
        return self.oned.info(f"one.{kind}pool.info", -2, -1, -1).find(f"*[NAME='{name}']")


@pytest.fixture
def cloud(tmp_path, request):
    if USE_REAL not in os.environ:
        with request.getfixturevalue("make_oned")() as oned:
            yield ModuleCloud(oned, tmp_path / "one_auth")
        return
    with RealCloud(tmp_path, {"oned.conf": _ONED_CONF}) as real:
        real.start(1, mariadb=False)
        oned = real.oned
        until("it has a size", lambda: "<TOTAL_MB>0<" not in oned.call("one.datastore.info", 1))
        oned.call("one.datastore.update", 1, "TM_MAD=dummy", 1)
        real.login.chmod(0o600)
        yield RealModuleCloud(oned, real.login)
