"""The script of a site's own, from the file that an editor saved to its run in the new system."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.render import NoHashes, render_all
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD, SECRET
from tests.support.doubles.fake_server import script
from tests.support.installers import scratch
from tests.support.installers.debian_installer import FakeDebianInstaller, set_up_node1
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

#: Its lines would end the sections and here-documents that carry it.
SCRIPT = """#!/bin/sh -e
cat >/root/made <<END
%end
B2CT_END
B2CT_OWN_SCRIPT_END
\t$B2CT_NODE of $B2CT_SITE: città
END
read -r line || echo no input"""
MADE = "%end\nB2CT_END\nB2CT_OWN_SCRIPT_END\n\tnode1 of unit: città\n"
WINDOWS = SCRIPT.replace("\n", "\r\n")
UNFINISHED = "etc/b2ct/script-unfinished"


def site_with(folder: Path, content: bytes | None, release: str = "almalinux-9") -> Path:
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
def programs(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scratch, "PROGRAMS", (*scratch.PROGRAMS, "base64", "tail", "timeout"))
        return scratch.copy_programs(tmp_path_factory.mktemp("programs"))


@pytest.fixture
def new(tmp_path, programs):
    system = scratch.ScratchRoot(tmp_path / "new")
    system.fill(programs)
    system.write("usr/bin/sync", "#!/bin/sh\n", 0o755)
    system.write("etc/b2ct/installed.json", '{\n  "site": "unit",\n  "node": "node1",\n}\n')
    return system


def last_post(folder: Path, new: scratch.ScratchRoot):
    (kickstart,) = render_all(load_site(folder), NoHashes(), ["node1"])
    # Only the removal of the mark of an unfinished installation comes later.
    assert kickstart.text.split("\n%post")[-2].startswith(" --erroronfail\n")
    new.write("tmp/post", script(kickstart, "%post", -2))
    return new.run("/bin/sh", "/tmp/post")


@pytest.mark.parametrize(
    "content",
    [SCRIPT.encode(), WINDOWS.encode("utf-8-sig"), WINDOWS.encode("utf-16")],
    ids=["linux", "notepad", "powershell"],
)
def test_it_runs_as_it_was_meant(tmp_path, new, content):
    done = last_post(site_with(tmp_path, content), new)
    assert done.returncode == 0, done.stderr
    assert new.read("root/made") == MADE
    assert new.read("var/log/b2ct/script.log") == "no input\n"
    assert not new.path(UNFINISHED).exists()


def test_a_failure_ends_the_installation_and_stays_known(tmp_path, new):
    done = last_post(site_with(tmp_path, b"#!/bin/sh\necho no licence >&2\nexit 7\n"), new)
    assert done.returncode == 1
    assert "no licence" in done.stderr and "has failed with status 7" in done.stderr
    assert new.path(UNFINISHED).exists()


@pytest.mark.parametrize("status", [0, 1])
def test_debian_runs_it_in_the_new_system(tmp_path, fake_server, new, status):
    folder = site_with(tmp_path, SCRIPT.encode(), "debian-12")
    (preseed,) = render_all(load_site(folder), NoHashes(), ["node1"])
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
    fake_server.program("chroot", f'cat >{new.root}/tmp/post; [ "$3" = -eu ] || exit {status}')
    installer.start("late")
    assert fake_server.finish() == status
    assert fake_server.calls().count(f"umount {fake_server.root}/target/") == 3
    assert new.run("/bin/sh", "/tmp/post").returncode == 0 and new.read("root/made") == MADE


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (None, "site.yml:30: install.script: cannot read"),
        (b"echo hello\n", "begin it with #!/bin/sh -e"),
        (b"#!/bin/sh\recho\r", "is not a text with lines"),
        (b"#!/bin/sh\njoin {{ vault_join }}\n", "line 2 of"),
        (b"#!/bin/sh\ncurl https://ada:pw@example.org\n", "has or asks for a secret"),
        (
            f"#!/bin/sh\n\njoin {SECRET}\n".encode(),
            "enrol.sh:3: this line has a value of vault_root",
        ),
    ],
)
def test_check_and_media_refuse_it(tmp_path, content, said):
    folder = site_with(tmp_path, content)
    shutil.copy(EXAMPLE / "vault.yml", folder)
    vault = [str(folder), "--vault-password-file", PASSWORD]
    checked = CliRunner().invoke(main, ["check", *vault])
    assert checked.exit_code == 2 and said in checked.output and SECRET not in checked.output
    written = CliRunner().invoke(main, ["kickstart", *vault, "-o", str(tmp_path / "out")])
    assert written.exit_code == 2 and "enrol.sh" in written.output
    assert not list(tmp_path.glob("out/*"))
