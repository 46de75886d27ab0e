"""Install extra packages on a lab node. The host downloads them, as apt is slow under emulation."""

from __future__ import annotations

import base64
import subprocess
import tempfile
from pathlib import Path

from b2ct.lab.lab import Lab
from tests.containers import apt

#: dpkg does not sort packages. It rejects a package whose pre-dependency is in the same batch, so
#: it is run twice.
_INSTALL_SCRIPT = """
cd "$(mktemp -d)" && base64 -d | tar -x &&
export DEBIAN_FRONTEND=noninteractive &&
{ dpkg --force-unsafe-io -i *.deb || dpkg --force-unsafe-io --skip-same-version -i *.deb; }
"""


def install(lab: Lab, node: str, *names: str) -> None:
    """Install packages and their dependencies on a node."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        folder.chmod(0o755)  # for the user _apt
        for name in ("lists", "archives"):
            (folder / name / "partial").mkdir(parents=True)
        (folder / "status").write_text(lab.run(node, "cat /var/lib/dpkg/status").stdout)
        suite = lab.run(node, '. /etc/os-release; echo "$VERSION_CODENAME"').stdout.strip()
        (folder / "sources.list").write_text(apt.sources(suite))
        settings = {
            "Dir::State": folder,
            "Dir::State::status": folder / "status",
            "Dir::Cache": folder,
            "Dir::Etc::SourceList": folder / "sources.list",
            "Dir::Etc::SourceParts": "-",
        }
        apt_get = ["apt-get", "-qq", *(f"-o{key}={value}" for key, value in settings.items())]
        for arguments in (["update"], ["install", "-d", "--no-install-recommends", *names]):
            subprocess.run([*apt_get, *arguments], check=True)
        tarball = subprocess.check_output("tar -c *.deb", shell=True, cwd=folder / "archives")
    result = lab.run(node, _INSTALL_SCRIPT, stdin=base64.b64encode(tarball).decode(), limit_s=1800)
    assert result.returncode == 0, result.stdout + result.stderr
