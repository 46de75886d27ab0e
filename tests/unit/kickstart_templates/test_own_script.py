"""Test the site's custom ``install.script``, from the saved file to its run in the new system."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.render import render_all
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD, SECRET
from tests.support.doubles.fake_server import script
from tests.support.installers import scratch
from tests.support.installers.debian_installer import FakeDebianInstaller, set_up_node1
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

#: A script with lines that could end the kickstart section or here-document that embeds it.
SCRIPT = """#!/bin/sh -e
cat >/root/made <<END
%end
B2CT_END
B2CT_OWN_SCRIPT_END
\t$B2CT_NODE of $B2CT_SITE: città
END
read -r line || echo no input"""
EXPECTED_OUTPUT = "%end\nB2CT_END\nB2CT_OWN_SCRIPT_END\n\tnode1 of unit: città\n"
CRLF_SCRIPT = SCRIPT.replace("\n", "\r\n")
UNFINISHED_MARKER = "etc/b2ct/script-unfinished"


def site_with_script(folder: Path, content: bytes | None, release: str = "almalinux-9") -> Path:
    """Create a site whose script has this content (None: no file), and return its folder."""
    folder = folder / "site"
    folder.mkdir()
    text = BASE.replace("release: almalinux-9", f"release: {release}\n  script: enrol.sh")
    (folder / "site.yml").write_text(
        text.replace("  box:\n", "  box:\n    kernel_arguments: a=1\n")
    )
    if content is not None:
        (folder / "enrol.sh").write_bytes(content)
    return folder


@pytest.fixture(scope="module")
def chroot_programs(tmp_path_factory):
    """Copy the programs for the chroot, with those that running ``install.script`` needs."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scratch, "PROGRAMS", (*scratch.PROGRAMS, "base64", "tail", "timeout"))
        return scratch.copy_programs(tmp_path_factory.mktemp("programs"))


@pytest.fixture
def new_system(tmp_path, chroot_programs):
    """Return a minimal root file system that stands for the freshly installed node1."""
    system = scratch.ScratchRoot(tmp_path / "new")
    system.fill(chroot_programs)
    system.write("usr/bin/sync", "#!/bin/sh\n", 0o755)
    system.write("etc/b2ct/installed.json", '{\n  "site": "unit",\n  "node": "node1",\n}\n')
    return system


def run_script_post(folder: Path, new_system: scratch.ScratchRoot):
    """Run the ``%post`` section that contains node1's custom script in the new system."""
    (kickstart,) = render_all(load_site(folder), Secrets("site"), ["node1"])
    # The script's section is second to last: the last only removes the unfinished-install marker.
    assert kickstart.text.split("\n%post")[-2].startswith(" --erroronfail\n")
    new_system.write("tmp/post", script(kickstart, "%post", -2))
    return new_system.run("/bin/sh", "/tmp/post")


@pytest.mark.parametrize(
    "content",
    [SCRIPT.encode(), CRLF_SCRIPT.encode("utf-8-sig"), CRLF_SCRIPT.encode("utf-16")],
    ids=["linux", "notepad", "powershell"],
)
def test_script_runs_the_same_in_any_encoding_and_line_ending(tmp_path, new_system, content):
    result = run_script_post(site_with_script(tmp_path, content), new_system)
    assert result.returncode == 0, result.stderr
    assert new_system.read("root/made") == EXPECTED_OUTPUT
    assert new_system.read("var/log/b2ct/script.log") == "no input\n"
    assert not new_system.path(UNFINISHED_MARKER).exists()


def test_failed_script_aborts_installation_and_leaves_marker(tmp_path, new_system):
    """The marker file records in the new system that ``install.script`` has not finished."""
    result = run_script_post(
        site_with_script(tmp_path, b"#!/bin/sh\necho no licence >&2\nexit 7\n"), new_system
    )
    assert result.returncode == 1
    assert "no licence" in result.stderr and "has failed with status 7" in result.stderr
    assert new_system.path(UNFINISHED_MARKER).exists()


@pytest.mark.parametrize("status", [0, 1])
def test_debian_runs_script_in_chroot_and_returns_its_status(
    tmp_path, fake_server, new_system, status
):
    """A fake ``chroot`` saves the script and exits with ``status``; the test then runs it.

    b2ct's own set-up (``/bin/sh -eu``) passes through the same ``chroot``, and always succeeds.
    """
    folder = site_with_script(tmp_path, SCRIPT.encode(), "debian-12")
    (preseed,) = render_all(load_site(folder), Secrets("site"), ["node1"])
    set_up_node1(fake_server)
    fake_server.nic("ens1f0x", "52:54:00:20:01:12")
    fake_server.nic("ens1f1x", "52:54:00:20:01:13")
    installer = FakeDebianInstaller(fake_server, preseed, "bash")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    installer.run_step("base")
    assert '"a=1"' in (fake_server.root / "target/etc/default/grub.d/zz-b2ct.cfg").read_text()
    for name in ("mount", "umount"):
        fake_server.program(name, "exit 0")
    fake_server.program(
        "chroot", f'cat >{new_system.root}/tmp/post; [ "$3" = -eu ] || exit {status}'
    )
    installer.start("late")
    assert fake_server.finish() == status
    assert fake_server.calls().count(f"umount {fake_server.root}/target/") == 3
    assert (
        new_system.run("/bin/sh", "/tmp/post").returncode == 0
        and new_system.read("root/made") == EXPECTED_OUTPUT
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "site.yml:30: install.script: cannot read"),
        (b"echo hello\n", "begin it with #!/bin/sh -e"),
        (b"#!/bin/sh -e\n%post --log=/root/log\ntrue\n%end\n", "enrol.sh has %post, which"),
        (b"%post\r\ntrue\r\n%end\r\n", "remove the lines %post and %end"),
        (b"#!/bin/sh\ncat <<A\n%post\nA\n  %end\n", "line 5 of"),
        (b"text\n%packages\n@core\n%end\n", "b2ct iso build --kickstart FILE"),
        (b"#!/bin/sh\recho\r", "is not a text with lines"),
        (b"#!/bin/sh\njoin {{ vault_join }}\n", "line 2 of"),
        (b"#!/bin/sh\ncurl https://ada:pw@example.org\n", "has or asks for a secret"),
        (
            f"#!/bin/sh\n\njoin {SECRET}\n".encode(),
            "enrol.sh:3: this line has a value of vault_root",
        ),
    ],
)
def test_check_and_kickstart_commands_reject_bad_script(tmp_path, content, message):
    folder = site_with_script(tmp_path, content)
    shutil.copy(EXAMPLE / "vault.yml", folder)
    site_args = [str(folder), "--vault-password-file", PASSWORD]
    check_result = CliRunner().invoke(main, ["check", *site_args])
    assert (
        check_result.exit_code == 2
        and message in check_result.output
        and SECRET not in check_result.output
    )
    kickstart_result = CliRunner().invoke(
        main, ["kickstart", *site_args, "-o", str(tmp_path / "out")]
    )
    assert kickstart_result.exit_code == 2 and "enrol.sh" in kickstart_result.output
    assert not list(tmp_path.glob("out/*"))


@pytest.mark.parametrize(
    "setting",
    [
        "script: |\n    %post\n    true\n    %end",
        "script: %post",
        "pre: |\n    %pre\n    true\n    %end",
        "packages: |\n    %packages\n    vim\n    %end",
        "packages: ['%packages', vim, '%end']",
        "script: enrol.sh\n%post\ntrue\n%end",
        "kickstart: own.ks",
    ],
)
def test_kickstart_pasted_into_the_site_is_refused_with_the_working_form(tmp_path, setting):
    file = site_with_script(tmp_path, b"#!/bin/sh\n") / "site.yml"
    file.write_text(file.read_text().replace("script: enrol.sh", setting))
    result = CliRunner().invoke(main, ["check", str(file)])
    assert result.exit_code == 2
    assert "b2ct iso build --kickstart FILE" in result.output
