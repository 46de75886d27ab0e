"""Tests of drivers.sh with the real dpkg, and a volume mounted over the package's files."""

from __future__ import annotations

import os
import subprocess

import pytest

from b2ct.maintain.site import role_script_command

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mount namespaces need root")

DRIVER_FILES = ("VERSION", "tm/local/mv", "etc/kvmrc")
CHECK_COMMAND = role_script_command("opennebula_frontend", "drivers.sh", "check")
REPAIR_COMMAND = role_script_command("opennebula_frontend", "drivers.sh", "repair")


class HaFrontend:
    """A simulated HA front-end; while it is active, its volume covers /var/lib/one."""

    def __init__(self, folder):
        self.folder = folder
        self.drivers = folder / "volume/remotes"
        for name in ("lib/one", "lib/dpkg", "volume"):
            (folder / name).mkdir(parents=True)

    def run(self, command, *, active=True):
        """Run a shell command as the active or the standby node; return the output lines."""
        mounts = "mount -n --bind lib /var/lib; mount -n -t tmpfs run /run;"
        mounts += "mount -n --bind volume /var/lib/one;" if active else ""
        argv = ["unshare", "--mount", "sh", "-ec", mounts + command]
        return subprocess.check_output(argv, cwd=self.folder, text=True).splitlines()

    def install(self, version, *, active):
        """Build and install an opennebula package whose files contain their version."""
        control = f"Package: opennebula\nVersion: {version}-1\nArchitecture: all\n"
        texts = {f"var/lib/one/remotes/{name}": version for name in DRIVER_FILES}
        texts["DEBIAN/control"] = f"{control}Maintainer: x\nDescription: x\n"
        for name, text in texts.items():
            file = self.folder / version / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o755)
        (self.folder / version / "var/lib/one/remotes/tm/ssh").symlink_to("local")
        build = f"dpkg-deb --build -Znone {version} new.deb"
        self.run(f"{build}; dpkg --log=/dev/null --install new.deb", active=active)

    def contents(self):
        """Return the contents of ``DRIVER_FILES`` on the volume."""
        return [(self.drivers / name).read_text() for name in DRIVER_FILES]


@pytest.fixture
def node(tmp_path):
    return HaFrontend(tmp_path)


def test_repair_copies_drivers_installed_while_standby_to_the_volume(node):
    """The standby installs to its own disk. The HA volume hides those files after a failover."""
    node.install("7.4.0", active=False)
    assert "missing /var/lib/one/remotes/tm/local/mv" in node.run(CHECK_COMMAND)
    assert node.run(REPAIR_COMMAND)[-1].endswith("/VERSION")
    assert node.contents() == ["7.4.0"] * 3
    assert (node.drivers / "tm/ssh").is_symlink()
    assert os.access(node.drivers / "tm/local/mv", os.X_OK)
    assert node.run(CHECK_COMMAND) == node.run(REPAIR_COMMAND) == []


def test_repair_replaces_older_drivers_but_keeps_their_settings(node):
    """``contents`` gives the release of VERSION, of a driver script and of the file etc/kvmrc."""
    node.install("7.2.0", active=True)
    node.install("7.4.0", active=False)
    assert "release 7.2.0" in node.run(CHECK_COMMAND)
    node.run(REPAIR_COMMAND)
    assert node.contents() == ["7.4.0", "7.4.0", "7.2.0"]


def test_an_edited_driver_is_reported_and_kept(node):
    node.install("7.4.0", active=False)
    node.run(REPAIR_COMMAND)
    (node.drivers / "tm/local/mv").write_text("edited")
    (node.drivers / "VERSION").write_text("7.4.0.1")
    assert node.run(REPAIR_COMMAND) == []
    assert [line.split()[0] for line in node.run(CHECK_COMMAND)] == ["changed", "changed"]


def test_newer_drivers_are_reported_and_kept(node):
    """The HA volume has the drivers of 7.4.0, while this node's package is 7.2.0."""
    node.install("7.4.0", active=True)
    node.install("7.2.0", active=False)
    assert node.run(REPAIR_COMMAND) == []
    assert "release 7.4.0" in node.run(CHECK_COMMAND)


def test_repair_never_copies_older_drivers_hidden_by_the_mount(node):
    """The node's own disk still has the 7.2.0 drivers, below the HA volume with 7.4.0."""
    node.install("7.2.0", active=False)
    node.install("7.4.0", active=True)
    (node.drivers / "tm/local/mv").unlink()
    assert node.run(REPAIR_COMMAND) == []
    assert node.run(CHECK_COMMAND) == ["missing /var/lib/one/remotes/tm/local/mv"]


def test_repair_does_not_write_through_a_symlink(node, tmp_path):
    node.install("7.4.0", active=False)
    (tmp_path / "elsewhere").mkdir()
    node.drivers.symlink_to(tmp_path / "elsewhere")
    node.run(REPAIR_COMMAND)
    assert not list((tmp_path / "elsewhere").iterdir())
