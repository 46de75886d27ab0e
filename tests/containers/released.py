"""Run the b2ct of an earlier release in a scenario, and list the files of the containers."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.containers.places import ROOT

#: The commit of each release from which sites are upgraded.
COMMITS = (
    "d1c335213dcd9e26508bdd677601b0dc3c46c156",
    "09e8e9a82ba29b2eb04080f3f4a27d5833b09ce1",
    "ca2e8d9dbf9647feefd50c300abccccab33ee0fa",
    "75d9ea8eafe3376a069ec821eebafb9665ee12ab",
)
#: All code that a deployment runs.
CODE_FOLDERS = (
    "b2ct",
    "iso_builder",
    "kickstart_templates",
    "meta",
    "playbooks",
    "plugins",
    "roles",
)
_CHECK_IMPORTS_SCRIPT = """
from ansible.plugins.loader import init_plugin_loader
init_plugin_loader()
import os, sys, b2ct, ansible_collections.b2ct.cloud as collection
places = {"b2ct": b2ct.__path__[0]}
places |= {name: f"{collection.__path__[0]}/{name}" for name in ("playbooks", "plugins", "roles")}
for name, place in places.items():
    assert os.path.samefile(place, f"{sys.argv[1]}/{name}"), f"{place} is not the release's"
"""
#: Prints the mode, owner and link target of each path, and then checksums. Reading all packaged
#: files would take too long, so below /usr only /usr/local and paths that contain b2ct get a
#: checksum.
_LIST_FILES_SCRIPT = r"""
set -- / -xdev -regextype posix-extended '(' -regex "$1" -prune ')' -o
find "$@" -printf '%p\t%M\t%u:%g\t%l\n'
echo
find "$@" -type f '(' ! -path '/usr/*' -o -path '/usr/local/*' -o -path '*b2ct*' ')' -print0 \
    | xargs -0 sha256sum --zero 2>/dev/null | tr '\0' '\n'
"""


class File(NamedTuple):
    """A file, folder or link."""

    mode: str
    owner: str
    #: A checksum, or the target of a link.
    content: str


def checkout(commit: str, folder: Path) -> list[str]:
    """Unpack a release, and return the argv prefix that makes a command run with its code.

    The release's folders are bind-mounted over the checkout's, for that command only. So it has the
    current Python packages, as after a ``git pull``, and cannot use a file of the current b2ct by
    mistake.
    """
    archive = subprocess.run(
        ["git", "archive", commit, *CODE_FOLDERS], cwd=ROOT, capture_output=True, check=False
    )
    assert archive.returncode == 0, f"fetch the history of git: {archive.stderr.decode()}"
    subprocess.run(["tar", "--extract", "--directory", folder], input=archive.stdout, check=True)
    mounts = "".join(f'mount --bind "$0/{name}" "$1/{name}"; ' for name in CODE_FOLDERS)
    prefix = [
        "unshare",
        "--mount",
        "sh",
        "-ec",
        f'{mounts}shift; exec "$@"',
        str(folder),
        str(ROOT),
    ]
    subprocess.run([*prefix, sys.executable, "-c", _CHECK_IMPORTS_SCRIPT, folder], check=True)
    return prefix


def files(hosts: Sequence[str], without: Sequence[str]) -> dict[tuple[str, str], File]:
    """Return the files of some containers, by host and path.

    :param without: regular expressions for whole paths to leave out, with everything below them.
    """
    files_by_path = {}
    for host in hosts:
        argv = ["podman", "exec", host, "sh", "-c", _LIST_FILES_SCRIPT, "sh", "|".join(without)]
        output = subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout
        listing, checksum_listing = output.split("\n\n")
        checksums = {line[66:]: line[:16] for line in checksum_listing.splitlines()}
        for path, mode, owner, target in (line.split("\t") for line in listing.split("\n")):
            files_by_path[host, path] = File(mode, owner, checksums.get(path, target))
    return files_by_path
