"""A login with a dot, an apostrophe and a key with options arrive on the node as they are."""

from __future__ import annotations

import subprocess

from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.model import ReleaseId
from b2ct.model.nodes.general import Admin
from b2ct.render import render_node
from tests.support.doubles.fake_server import script
from tests.support.installers.cases import RootAndAdminHashes, example_site_on
from tests.support.installers.debian_installer import (
    FakeDebianInstaller,
    render_preseed,
    set_up_node1,
)
from tests.support.installers.scratch import ScratchRoot, copy_programs
from tests.support.sites.site_texts import SSH_KEY

KEY = f'from="10.0.0.0/8",command="echo \\"$USER\'s #1\\"" {SSH_KEY} D\'Example'
ADMIN = {"name": "ada.example", "full_name": "Ada D'Example", "ssh_keys": [KEY]}
RULE = "ada.example ALL=(ALL) NOPASSWD: ALL\n"


def kickstart(release):
    site = example_site_on(release.value)
    admins = (Admin.model_validate(ADMIN),)
    site = site.with_sections(site=site.site.model_copy(update={"admins": admins}))
    return render_node(site, site.resolved["control1"], RootAndAdminHashes())


def sudo_reads(folder, tmp_path):
    """Return the rules that sudo's own parser finds in a sudoers.d."""
    (tmp_path / "sudoers").write_text(f"#includedir {folder}\n")
    words = ["cvtsudoers", "-f", "sudoers", str(tmp_path / "sudoers")]
    return subprocess.run(words, capture_output=True, text=True, check=True).stdout


def test_anaconda_gets_them():
    handler = makeVersion("RHEL9")
    parser = KickstartParser(handler, missingIncludeIsFatal=False)
    parser.readKickstartFromString(kickstart(ReleaseId.ALMALINUX_9).text)
    (user,) = handler.user.userList
    assert (user.name, user.gecos) == (ADMIN["name"], ADMIN["full_name"])
    assert [(key.username, key.key) for key in handler.sshkey.sshUserList] == [(user.name, KEY)]


def test_post_writes_keys_and_a_file_that_sudo_reads(tmp_path):
    new = ScratchRoot(tmp_path / "root")
    new.fill(copy_programs(tmp_path / "programs"))
    new.write("etc/passwd", new.read("etc/passwd").replace("ada:", "ada.example:", 1))
    new.write("etc/ssh/sshd_config", "Port 22\n")
    new.write("tmp/post", script(kickstart(ReleaseId.CENTOS_7), "%post", 1))
    done = new.run("/bin/sh", "/tmp/post")
    assert done.returncode == 0, done.stderr
    assert new.read("home/ada/.ssh/authorized_keys") == f"{KEY}\n"
    assert new.read("etc/sudoers.d/b2ct-ada+example") == RULE
    assert "ada.example ALL" in sudo_reads(new.path("etc/sudoers.d"), tmp_path)


def test_debian_s_installer_gets_them(fake_server):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, render_preseed(site__admins=[ADMIN]), "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    installer.run_step("late")
    assert (fake_server.root / "target/etc/sudoers.d/b2ct-ada+example").read_text() == RULE
    inside = (fake_server.root / "inside").read_text().splitlines()
    calls = [line for line in inside if line.lstrip().startswith(("useradd ", "ssh_keys "))]
    show = "".join(f'{name}() {{ printf "%s\\n" "$@"; }}\n' for name in ("useradd", "ssh_keys"))
    done = subprocess.run(
        ["dash", "-c", show + "\n".join(calls)], capture_output=True, text=True, check=True
    )
    assert done.stdout.splitlines()[-4:] == [ADMIN["full_name"], *[ADMIN["name"]] * 2, KEY]
