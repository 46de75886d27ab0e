"""A user name with a dot, a full name with an apostrophe and SSH key options arrive intact."""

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

KEY_WITH_OPTIONS = f'from="10.0.0.0/8",command="echo \\"$USER\'s #1\\"" {SSH_KEY} D\'Example'
ADMIN = {"name": "ada.example", "full_name": "Ada D'Example", "ssh_keys": [KEY_WITH_OPTIONS]}
SUDO_RULE = "ada.example ALL=(ALL) NOPASSWD: ALL\n"


def render_with_admin(release):
    """Render control1's kickstart for this release, with the test admin as the only admin."""
    site = example_site_on(release.value)
    admins = (Admin.model_validate(ADMIN),)
    site = site.with_sections(site=site.site.model_copy(update={"admins": admins}))
    return render_node(site, site.resolved["control1"], RootAndAdminHashes())


def parsed_sudo_rules(folder, tmp_path):
    """Return the rules that sudo's own parser finds in a sudoers.d."""
    (tmp_path / "sudoers").write_text(f"#includedir {folder}\n")
    argv = ["cvtsudoers", "-f", "sudoers", str(tmp_path / "sudoers")]
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout


def test_kickstart_parser_reads_admin_name_and_ssh_key_intact():
    handler = makeVersion("RHEL9")
    parser = KickstartParser(handler, missingIncludeIsFatal=False)
    parser.readKickstartFromString(render_with_admin(ReleaseId.ALMALINUX_9).text)
    (user,) = handler.user.userList
    assert (user.name, user.gecos) == (ADMIN["name"], ADMIN["full_name"])
    assert [(key.username, key.key) for key in handler.sshkey.sshUserList] == [
        (user.name, KEY_WITH_OPTIONS)
    ]


def test_post_script_writes_authorized_keys_and_valid_sudoers_file(tmp_path):
    """sudo ignores file names with a dot, so the file for ada.example has a plus instead."""
    target_root = ScratchRoot(tmp_path / "root")
    target_root.fill(copy_programs(tmp_path / "programs"))
    target_root.write(
        "etc/passwd", target_root.read("etc/passwd").replace("ada:", "ada.example:", 1)
    )
    target_root.write("etc/ssh/sshd_config", "Port 22\n")
    target_root.write("tmp/post", script(render_with_admin(ReleaseId.CENTOS_7), "%post", 1))
    result = target_root.run("/bin/sh", "/tmp/post")
    assert result.returncode == 0, result.stderr
    assert target_root.read("home/ada/.ssh/authorized_keys") == f"{KEY_WITH_OPTIONS}\n"
    assert target_root.read("etc/sudoers.d/b2ct-ada+example") == SUDO_RULE
    assert "ada.example ALL" in parsed_sudo_rules(target_root.path("etc/sudoers.d"), tmp_path)


def test_debian_installer_gets_admin_name_and_ssh_key_intact(fake_server):
    """Run the installer's ``useradd`` and ``ssh_keys`` lines with stubs that print their input."""
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, render_preseed(site__admins=[ADMIN]), "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    installer.run_step("late")
    assert (fake_server.root / "target/etc/sudoers.d/b2ct-ada+example").read_text() == SUDO_RULE
    chroot_script = (fake_server.root / "inside").read_text().splitlines()
    calls = [line for line in chroot_script if line.lstrip().startswith(("useradd ", "ssh_keys "))]
    echo_functions = "".join(
        f'{name}() {{ printf "%s\\n" "$@"; }}\n' for name in ("useradd", "ssh_keys")
    )
    result = subprocess.run(
        ["dash", "-c", echo_functions + "\n".join(calls)],
        capture_output=True,
        text=True,
        check=True,
    )
    assert result.stdout.splitlines()[-4:] == [
        ADMIN["full_name"],
        *[ADMIN["name"]] * 2,
        KEY_WITH_OPTIONS,
    ]
