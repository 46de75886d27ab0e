"""The known vulnerabilities of an image, which Debian's program debsecan lists when it is built."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final

from b2ct.model import Release
from b2ct.system.process import tied
from b2ct.vendor.route import route

#: The report in the folder of an image. It is published with the image.
REPORT: Final = "vulnerabilities.txt"
#: Debsecan recommends a mail server.
_INSTALL: Final = "apt install --no-install-recommends debsecan"
#: For downloading the list of Debian's security tracker.
_PATIENCE_S: Final = 120


def write_report(status: Path, release: Release, made: Path, *source: str) -> None:
    """Write the report into the folder of an image; if there is none, the file says why.

    :param status: dpkg's list of the installed packages.
    :param source: options for debsecan that name another source than Debian's security tracker.
    """
    argv = ["debsecan", "--suite", release.suite, "--format", "detail", "--status", str(status)]
    if shutil.which(argv[0]) is None:
        text = f"Not checked: debsecan is missing. Install it: {_INSTALL}\n"
    else:
        try:
            done = subprocess.run(
                tied([*argv, *source]),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=_PATIENCE_S,
                check=False,
                env=route().environment(status.parent),
            )
        except subprocess.TimeoutExpired:
            text = f"Not checked: debsecan did not end within {_PATIENCE_S} seconds\n"
        else:
            text = done.stdout or "No vulnerability is known.\n"
            if done.returncode:
                text = f"Not checked: debsecan has failed.\n{done.stderr}"
    (made / REPORT).write_text(text, encoding="utf-8")


def summary(image: Path) -> str:
    """Return a line about the report in the folder of an image; empty if it has none."""
    try:
        lines = (image / REPORT).read_text("utf-8").splitlines()
    except OSError:
        return ""
    if lines and lines[0].startswith("Not checked"):
        return f"known vulnerabilities: not checked, see {REPORT}"
    # An entry starts with its ID. Details are indented, and "N" starts "No vulnerability…".
    found = {line.split()[0] for line in lines if line[:1] not in ("", " ", "N")}
    return f"known vulnerabilities: {len(found)}, see {REPORT}"
