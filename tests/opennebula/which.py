"""Select the OpenNebula packages under test: those of a real repository, or the tests' mocks.

Usage: python -m tests.opennebula.which [address|key|fingerprint|folder|version]
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

REPO_ENV_VAR = "B2CT_TEST_OPENNEBULA_REPO"
#: The URL under which the scenarios' container serves a local folder.
SERVED_URL = "https://packages.scenario.example.org/repo"


def report_header() -> str:
    """Return a line for the test report that says which packages are tested."""
    repository = os.environ.get(REPO_ENV_VAR)
    if repository:
        return f"OpenNebula packages: those of {repository}"
    return f"OpenNebula packages: the tests' own, with a double of oned ({REPO_ENV_VAR} is not set)"


def is_real() -> bool:
    """Return whether the real OpenNebula packages are tested."""
    return bool(os.environ.get(REPO_ENV_VAR))


def folder() -> Path | None:
    """Return the local folder of the repository, or None if the repository is a URL."""
    from tests.opennebula.build import build

    repository = os.environ.get(REPO_ENV_VAR)
    if not repository:
        return build() / "repo"
    if repository.startswith("https://"):
        return None
    path = Path(repository)
    if not (path / "repo2.key").is_file():
        raise SystemExit(f"{REPO_ENV_VAR}: {path} is no https:// address, and holds no repo2.key")
    return path.resolve()


def fingerprint() -> str:
    """Return the fingerprint of the key that signed the packages."""
    from tests.opennebula.build import build

    if configured := os.environ.get("B2CT_TEST_OPENNEBULA_FINGERPRINT"):
        return configured
    if is_real():
        raise SystemExit(f"{REPO_ENV_VAR} wants B2CT_TEST_OPENNEBULA_FINGERPRINT beside it")
    return (build() / "fingerprint").read_text()


def guest_image() -> Path:
    """Return the path of a guest image that has OpenNebula's contextualisation package."""
    path = Path(os.environ.get("B2CT_TEST_OPENNEBULA_IMAGE", ""))
    if not (is_real() and path.is_file()):
        raise SystemExit(
            f"set {REPO_ENV_VAR}, and B2CT_TEST_OPENNEBULA_IMAGE to a file;"
            " see tests/opennebula/README.md"
        )
    return path.resolve()


def oldest_line() -> str:
    """Return the oldest release line with Debian 13 packages, in the local folder or upstream."""
    from b2ct.model.opennebula.lines import LINES

    if packages := folder():
        return next(name for name in LINES if (packages / name / "Debian/13").is_dir())
    return next(name for name, line in LINES.items() if "debian13" in line.systems)


def repository_setting(setting: str) -> str:
    """Return one setting of the package repository, for the scenarios' inventories."""
    repository = os.environ.get(REPO_ENV_VAR, "")
    address = repository if repository.startswith("https://") else SERVED_URL
    match setting:
        case "address":
            return address
        case "key":
            return os.environ.get("B2CT_TEST_OPENNEBULA_KEY") or f"{address}/repo2.key"
        case "fingerprint":
            return fingerprint()
        case "folder":
            return str(folder() or "")
        case "version":
            return os.environ.get("B2CT_TEST_OPENNEBULA_VERSION") or "7.4"
    raise SystemExit(f"{setting}: ask for address, key, fingerprint, folder or version")


if __name__ == "__main__":
    print(repository_setting(sys.argv[1]) if sys.argv[1:] else report_header())
