"""drivers.sh with the real dpkg, and a volume that is mounted over the package's files."""

from __future__ import annotations

import os
import subprocess

import pytest

from b2ct.maintain.site import role_script_command

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mount namespaces need root")

FILES = ("VERSION", "tm/local/mv", "etc/kvmrc")
CHECK = role_script_command("opennebula_frontend", "drivers.sh", "check")
REPAIR = role_script_command("opennebula_frontend", "drivers.sh", "repair")


class Node:
    def __init__(self, folder):
        self.folder = folder
        self.drivers = folder / "volume/remotes"
        for name in ("lib/one", "lib/dpkg", "volume"):
            (folder / name).mkdir(parents=True)

    def run(self, command, *, active=True):
        mounts = "mount -n --bind lib /var/lib; mount -n -t tmpfs run /run;"
        mounts += "mount -n --bind volume /var/lib/one;" if active else ""
        argv = ["unshare", "--mount", "sh", "-ec", mounts + command]
        return subprocess.check_output(argv, cwd=self.folder, text=True).splitlines()

    def install(self, version, *, active):
        control = f"Package: opennebula\nVersion: {version}-1\nArchitecture: all\n"
        texts = {f"var/lib/one/remotes/{name}": version for name in FILES}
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
        return [(self.drivers / name).read_text() for name in FILES]


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_the_volume_gets_what_was_installed_on_the_standby(node):
    node.install("7.4.0", active=False)
    assert "missing /var/lib/one/remotes/tm/local/mv" in node.run(CHECK)
    assert node.run(REPAIR)[-1].endswith("/VERSION")
    assert node.contents() == ["7.4.0"] * 3
    assert (node.drivers / "tm/ssh").is_symlink()
    assert os.access(node.drivers / "tm/local/mv", os.X_OK)
    assert node.run(CHECK) == node.run(REPAIR) == []


def test_drivers_of_another_release_are_replaced_but_not_their_settings(node):
    node.install("7.2.0", active=True)
    node.install("7.4.0", active=False)
    assert "release 7.2.0" in node.run(CHECK)
    node.run(REPAIR)
    assert node.contents() == ["7.4.0", "7.4.0", "7.2.0"]


def test_an_edited_driver_is_reported_and_kept(node):
    node.install("7.4.0", active=False)
    node.run(REPAIR)
    (node.drivers / "tm/local/mv").write_text("edited")
    (node.drivers / "VERSION").write_text("7.4.0.1")
    assert node.run(REPAIR) == []
    assert [line.split()[0] for line in node.run(CHECK)] == ["changed", "changed"]


def test_newer_drivers_are_reported_and_kept(node):
    node.install("7.4.0", active=True)
    node.install("7.2.0", active=False)
    assert node.run(REPAIR) == []
    assert "release 7.4.0" in node.run(CHECK)


def test_an_old_release_below_the_mount_point_is_never_copied(node):
    node.install("7.2.0", active=False)
    node.install("7.4.0", active=True)
    (node.drivers / "tm/local/mv").unlink()
    assert node.run(REPAIR) == []
    assert node.run(CHECK) == ["missing /var/lib/one/remotes/tm/local/mv"]


def test_nothing_is_written_through_a_link(node, tmp_path):
    node.install("7.4.0", active=False)
    (tmp_path / "elsewhere").mkdir()
    node.drivers.symlink_to(tmp_path / "elsewhere")
    node.run(REPAIR)
    assert not list((tmp_path / "elsewhere").iterdir())
