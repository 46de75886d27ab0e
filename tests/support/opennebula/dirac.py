"""DIRAC's own client of clouds, in an environment of its own.

It has other versions of b2ct's libraries, and M2Crypto must be compiled: that needs a C compiler,
and the headers of Python and OpenSSL.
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
from tests.support.waiting import FAR_S

ROOT = Path(__file__).parents[3]
LOCKED = ROOT / "tools" / "pip-dirac.txt"
CLIENT = Path(__file__).with_name("dirac_client.py")
#: What M2Crypto is built with; pip would need them before it installs anything.
BUILD = ("packaging", "setuptools", "swig")
#: Below its site's section in DIRAC's configuration, which the handover leaves to the reader.
SITE = "Resources\n{\nSites\n{\nCLOUD\n{\nCLOUD.Example.org\n{\n%s\n}\n}\n}\n}\n"


def environment() -> Path:
    """Return the Python that has DIRAC; its environment is kept in ``build`` for later runs."""
    text = LOCKED.read_text()
    key = hashlib.sha256(f"{sys.version}{text}".encode()).hexdigest()[:12]
    folder = ROOT / "build" / f"dirac-{key}"
    python = folder / "bin" / "python"
    if (folder / "complete").exists():
        return python
    subprocess.run([sys.executable, "-m", "venv", "--clear", str(folder)], check=True)
    entries = re.findall(r"^([\w.-]+)(==.*(?:\n .*)+)", text, re.MULTILINE)
    first = folder / "build.txt"
    first.write_text("".join(f"{name}{rest}\n" for name, rest in entries if name in BUILD))
    options = ["--quiet", "--no-deps", "--no-build-isolation", "--require-hashes"]
    for file in (first, LOCKED):
        done = subprocess.run(
            [str(python), "-m", "pip", "install", *options, "-r", str(file)],
            env=os.environ | {"PATH": f"{python.parent}:{os.environ['PATH']}"},
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr[-3000:]
    (folder / "complete").touch()
    return python


class Dirac:
    """A computing element of DIRAC, made from the texts of ``b2ct workers handover``."""

    def __init__(self, folder: Path, handover: Handover) -> None:
        login = handover.as_text().partition("etc/cloud.auth")[2].partition("\n\n")[2]
        (folder / "etc").mkdir(parents=True)
        (folder / "dirac.cfg").write_text(SITE % handover.configuration())
        (folder / "etc" / "cloud.auth").write_text(login.partition("\n\n")[0])
        (folder / "authorities.pem").write_text(handover.access.authority)
        self.pilot = folder / "pilot.sh"
        self.pilot.write_text("#!/bin/sh\necho a pilot of DIRAC\n")
        self._log = (folder / "log").open("w+")
        known = {"DIRAC_ROOT_PATH": str(folder), "SSL_CERT_FILE": str(folder / "authorities.pem")}
        self._running = subprocess.Popen(
            [str(environment()), str(CLIENT), str(folder / "dirac.cfg")],
            env=os.environ | known, cwd=folder, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log,
        )  # fmt: skip
        self.name, self.cpu_time = self._answer()

    def __call__(self, method: str, *arguments: Any) -> Any:
        """Call a method of the computing element."""
        assert self._running.stdin is not None
        self._running.stdin.write(json.dumps([method, *arguments]) + "\n")
        self._running.stdin.flush()
        return self._answer()

    def submit(self, number: int) -> Any:
        """Start workers as SiteDirector does."""
        return self("submitJob", str(self.pilot), "", number)

    def free(self) -> int:
        """Return how many more workers DIRAC would start."""
        return int(self("available")["Value"])

    def _answer(self) -> Any:
        assert self._running.stdout is not None
        for line in self._running.stdout:
            if line.startswith("@@"):
                return json.loads(line[2:])
            print(line, end="")
        self._log.seek(0)
        raise AssertionError(f"DIRAC's client has ended: {self._log.read()[-3000:]}")

    def close(self) -> None:
        """End the client."""
        assert self._running.stdin is not None
        self._running.stdin.close()
        self._running.wait(FAR_S)
        self._log.close()
