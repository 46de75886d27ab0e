"""Run the storage driver tests in separate namespaces. The arguments are passed to pytest."""

import os
import subprocess
import sys
from pathlib import Path

from tests.containers.places import ROOT
from tests.lab.cloud.ceph_server import CephServer

if os.getuid() or "ONE_LOCATION" not in os.environ:
    sys.exit("run it as root, and set ONE_LOCATION: see tests/storage/README.md")
# Download Ceph now: the namespaces have no network.
CephServer(ROOT / "build/storage").unpack()
unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
# The shell reaps the orphans of killed scripts.
init = ["bash", "-c", '"$@"; exit', "init"]
pytest = [sys.executable, "-m", "pytest", "-q", Path(__file__).with_name("real_drivers.py")]
environment = os.environ | {"B2CT_TEST_OWN_NAMESPACES": "yes"}
sys.exit(subprocess.call([*unshare, *init, *pytest, *sys.argv[1:]], env=environment))
