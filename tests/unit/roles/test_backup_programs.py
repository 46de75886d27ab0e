"""The database's backup and restore find their programs with sudo's PATH on Enterprise Linux."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.ansible.templates import load

pytestmark = pytest.mark.integration

DECLARATION = Path(__file__).parents[3] / "roles/mariadb/meta/b2ct.yml"
SECURE_PATH = "/sbin:/bin:/usr/sbin:/usr/bin"


@pytest.mark.parametrize(
    ("step", "program"), [("files", "b2ct-database-backup"), ("load", "b2ct-database-restore")]
)
def test_program_in_usr_local_sbin_is_found(step: str, program: str, tmp_path: Path) -> None:
    (tmp_path / program).write_text("#!/bin/sh\necho found\n")
    (tmp_path / program).chmod(0o755)
    command = load(DECLARATION)["backup"]["database"][step]
    script = f"mount --bind {tmp_path} /usr/local/sbin\n{command}"
    argv = ["unshare", "--map-root-user", "--mount", "sh", "-ec", script]
    output = subprocess.check_output(argv, env={"PATH": SECURE_PATH}, text=True)
    assert output.startswith("found\n")
