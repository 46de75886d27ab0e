"""Check a new configuration file of a service that can only check its whole folder.

Usage: validate_config DEST NEW_FILE

DEST is a file in a subfolder of nginx's or firewalld's folder. The service checks a copy of that
folder with NEW_FILE in DEST's place, so a file that it rejects never reaches its next start.
"""

import contextlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path


def _check_nginx(folder: Path, copy: Path) -> int:
    main_file = copy / "nginx.conf"
    old_include = bytes(folder / "conf.d")
    main_file.write_bytes(main_file.read_bytes().replace(old_include, bytes(copy / "conf.d")))
    return subprocess.call(["nginx", "-t", "-q", "-c", str(main_file)])


def _check_firewalld(_folder: Path, copy: Path) -> int:
    return subprocess.call(["firewall-offline-cmd", "--system-config", str(copy), "--check-config"])


_CHECKS = {"nginx": _check_nginx, "firewalld": _check_firewalld}


def main() -> int:
    """Return the exit code of the service's own check."""
    dest, new_file = map(Path, sys.argv[1:])
    folder = dest.parents[1]
    with tempfile.TemporaryDirectory() as temporary:
        copy = Path(temporary, folder.name)
        # Links are followed, so that nothing is written through one. A dangling one is left out.
        with contextlib.suppress(shutil.Error):
            shutil.copytree(str(folder), str(copy))
        shutil.copyfile(str(new_file), str(copy / dest.relative_to(folder)))
        return _CHECKS[folder.name](folder, copy)
