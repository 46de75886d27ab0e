"""Run the tests of a new user's rights and quotas with the real oned: `make real-new-user-test`."""

from __future__ import annotations

import os
import subprocess
import sys

from tests.opennebula.alone import isolate
from tests.support.opennebula.either_cloud import USE_REAL

if __name__ == "__main__":
    isolate()
    # A new process, because Ansible's collection loader must start before the first import.
    command = [sys.executable, "-Xutf8", "-m", "pytest", "tests/unit/plugins/test_new_user.py"]
    sys.exit(subprocess.call([*command, "-q", *sys.argv[1:]], env=os.environ | {USE_REAL: "1"}))
