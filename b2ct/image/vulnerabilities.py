"""The known vulnerabilities of an image, as listed by Debian's debsecan at build time."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final

from b2ct.downloads.route import route
from b2ct.model import Release
from b2ct.system.process import tied

#: The report in the folder of an image. It is published with the image.
REPORT_FILE: Final = "vulnerabilities.txt"
#: Without --no-install-recommends, debsecan would pull in a mail server.
_INSTALL_COMMAND: Final = "apt install --no-install-recommends debsecan"
#: Includes the download of the list from Debian's security tracker.
_DEBSECAN_TIMEOUT_S: Final = 120


def write_report(status: Path, release: Release, image_dir: Path, *source: str) -> None:
    """Write debsecan's report into an image's folder, or else why it could not be made.

    :param status: dpkg's list of the installed packages.
    :param source: options for debsecan that name another source than Debian's security tracker.
    """
    argv = ["debsecan", "--suite", release.suite, "--format", "detail", "--status", str(status)]
    if shutil.which(argv[0]) is None:
        text = f"Not checked: debsecan is missing. Install it: {_INSTALL_COMMAND}\n"
    else:
        try:
            result = subprocess.run(
                tied([*argv, *source]),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=_DEBSECAN_TIMEOUT_S,
                check=False,
                env=route().environment(status.parent),
            )
        except subprocess.TimeoutExpired:
            text = f"Not checked: debsecan did not end within {_DEBSECAN_TIMEOUT_S} seconds\n"
        else:
            text = result.stdout or "No vulnerability is known.\n"
            if result.returncode:
                text = f"Not checked: debsecan has failed.\n{result.stderr}"
    (image_dir / REPORT_FILE).write_text(text, encoding="utf-8")


def summary(image_dir: Path) -> str:
    """Return a one-line summary of an image's vulnerability report; "" if it has none."""
    try:
        lines = (image_dir / REPORT_FILE).read_text("utf-8").splitlines()
    except OSError:
        return ""
    if lines and lines[0].startswith("Not checked"):
        return f"known vulnerabilities: not checked, see {REPORT_FILE}"
    # An entry starts with its ID. Details are indented, and "N" starts "No vulnerability…".
    vulnerability_ids = {line.split()[0] for line in lines if line[:1] not in ("", " ", "N")}
    return f"known vulnerabilities: {len(vulnerability_ids)}, see {REPORT_FILE}"
