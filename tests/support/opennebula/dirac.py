"""DIRAC's real cloud client, in a separate virtual environment.

DIRAC needs other versions of b2ct's libraries. Its dependency M2Crypto must be compiled, which
requires a C compiler and the Python and OpenSSL headers.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

from b2ct.opennebula.workers.handover import Handover
from tests.support.waiting import LONG_TIMEOUT_S

ROOT = Path(__file__).parents[3]
REQUIREMENTS = ROOT / "tools" / "pip-dirac.txt"
CLIENT = Path(__file__).with_name("dirac_client.py")
#: M2Crypto's build requirements, which must be installed before pip processes the other packages.
BUILD_REQUIREMENTS = ("packaging", "setuptools", "swig")
#: The enclosing site section of DIRAC's configuration, which the handover leaves to its reader.
SITE_SECTION = "Resources\n{\nSites\n{\nCLOUD\n{\nCLOUD.Example.org\n{\n%s\n}\n}\n}\n}\n"


def dirac_python() -> Path:
    """Return a Python that has DIRAC; its virtual environment is cached in ``build``."""
    requirements = REQUIREMENTS.read_text()
    cache_key = hashlib.sha256(f"{sys.version}{requirements}".encode()).hexdigest()[:12]
    folder = ROOT / "build" / f"dirac-{cache_key}"
    python = folder / "bin" / "python"
    if (folder / "complete").exists():
        return python
    subprocess.run([sys.executable, "-m", "venv", "--clear", str(folder)], check=True)
    entries = re.findall(r"^([\w.-]+)(==.*(?:\n .*)+)", requirements, re.MULTILINE)
    build_requirements = folder / "build.txt"
    build_requirements.write_text(
        "".join(f"{name}{pin}\n" for name, pin in entries if name in BUILD_REQUIREMENTS)
    )
    options = ["--quiet", "--no-deps", "--no-build-isolation", "--require-hashes"]
    for file in (build_requirements, REQUIREMENTS):
        result = subprocess.run(
            [str(python), "-m", "pip", "install", *options, "-r", str(file)],
            env=os.environ | {"PATH": f"{python.parent}:{os.environ['PATH']}"},
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert result.returncode == 0, result.stderr[-3000:]
    (folder / "complete").touch()
    return python


class Dirac:
    """A DIRAC computing element, configured from the output of ``b2ct workers handover``."""

    def __init__(self, folder: Path, handover: Handover) -> None:
        credentials = handover.as_text().partition("etc/cloud.auth")[2].partition("\n\n")[2]
        (folder / "etc").mkdir(parents=True)
        (folder / "dirac.cfg").write_text(SITE_SECTION % handover.configuration())
        (folder / "etc" / "cloud.auth").write_text(credentials.partition("\n\n")[0])
        (folder / "authorities.pem").write_text(handover.access.authority)
        self.pilot = folder / "pilot.sh"
        self.pilot.write_text("#!/bin/sh\necho a pilot of DIRAC\n")
        self._log = (folder / "log").open("w+")
        dirac_environment = {
            "DIRAC_ROOT_PATH": str(folder),
            "SSL_CERT_FILE": str(folder / "authorities.pem"),
        }
        self._process = subprocess.Popen(
            [str(dirac_python()), str(CLIENT), str(folder / "dirac.cfg")],
            env=os.environ | dirac_environment, cwd=folder, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log,
        )  # fmt: skip
        self.name, self.cpu_time = self._read_answer()

    def __call__(self, method: str, *arguments: Any) -> Any:
        """Call a method of the computing element."""
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps([method, *arguments]) + "\n")
        self._process.stdin.flush()
        return self._read_answer()

    def submit(self, count: int) -> Any:
        """Start workers as SiteDirector does."""
        return self("submitJob", str(self.pilot), "", count)

    def free(self) -> int:
        """Return how many more workers DIRAC would start."""
        return int(self("available")["Value"])

    def _read_answer(self) -> Any:
        """Return the client's next ``@@`` JSON answer, and print any other output."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if line.startswith("@@"):
                return json.loads(line[2:])
            print(line, end="")
        self._log.seek(0)
        raise AssertionError(f"DIRAC's client has ended: {self._log.read()[-3000:]}")

    def close(self) -> None:
        """End the client."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait(LONG_TIMEOUT_S)
        self._log.close()
