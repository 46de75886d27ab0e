"""The README's steps, word for word, from a vendor's spreadsheet to installed servers.

The USB key is a loop device, and `b2ct rehearse` boots the servers. `make real-test` and
`make real-one-server-test` take the last step, with the real OpenNebula.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.installers.image_install import IMAGE_STORE
from tests.support.media.fake_usb_key import attach_usb_key
from tests.support.media.fakehost import FakeHost
from tests.support.project.readme import first_cloud_commands
from tests.support.sites.site_texts import SSH_KEY
from tests.support.terminal import type_in_terminal

pytestmark = [pytest.mark.boot, pytest.mark.install]

VENDOR_EXPORT = Path(__file__).parents[1] / "data/servers/vendor-export.csv"
ANSWERS = {"Login name": "ada", "The admin's ssh public key": SSH_KEY, "DNS servers": "10.20.0.3"}
ADDRESSES = {"control1": "10.20.0.11", "node1": "10.20.0.21"}
KEY_SIZE = 1 << 30


@pytest.fixture
def workstation(tmp_path, monkeypatch):
    """Yield a workstation with one USB key, in an empty folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
    backing = tmp_path / "backing"
    backing.touch()
    os.truncate(backing, KEY_SIZE)
    fake_host = FakeHost(tmp_path / "machine")
    key = attach_usb_key(fake_host, backing, KEY_SIZE)
    yield fake_host
    subprocess.run(["losetup", "-d", key.node], check=True)
    subprocess.run(["b2ct", "lab", "down", "torino"], check=False)


def type_command(command, answers=None):
    return type_in_terminal(command, answers or {}, folder=Path.cwd(), environment=os.environ)


@pytest.mark.parametrize("names", [["control1", "node1"], ["control1"]], ids=" and ".join)
def test_readme_steps_install_the_servers_of_a_vendor_export(workstation, names):
    """Each step names the next one, and no file is edited."""
    new, create_key, up = first_cloud_commands()
    lines = VENDOR_EXPORT.read_bytes().splitlines(keepends=True)
    Path("servers.csv").write_bytes(b"".join(lines[: 1 + len(names)]))

    assert type_command(new, ANSWERS).endswith(f" {create_key}\n")

    # In this process, because only it can be shown the loop device as a USB key.
    arguments = [*shlex.split(create_key)[1:], "--consent=Ultra Fit 4C530001"]
    result = CliRunner().invoke(main, arguments, obj=workstation.host)
    assert result.exit_code == 0, result.output
    assert result.output.endswith(f" {up}\n")

    type_command("b2ct rehearse torino --until install")

    for name in names:
        identity = type_command(f"b2ct lab ssh torino {name} 'hostname -f; hostname -I'").split()
        assert identity[:2] == [f"{name}.cloud.example.org", ADDRESSES[name]]
