"""No update leaves a node with a kernel that lacks one of its modules.

depmod and modprobe are real, and see the test's kernels. dnf and grubby are test doubles.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from b2ct import verify
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.maintain.site import role_script_command
from b2ct.maintain.updates.update import update
from b2ct.verify.checks import test_base
from b2ct.verify.model import Check, Outcome
from tests.support.clusters.drbd import rendered
from tests.support.maintain.fixtures import MIGRATION_OPTIONS, perform_successfully

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(os.geteuid() != 0, reason="mount namespaces need root"),
]

ROOT = Path(__file__).parents[3]
OLD = "5.14.0-503.9.1.el9_5.x86_64"
NEW = "5.14.0-570.12.1.el9_6.x86_64"
PROGRAMS = {
    "dnf": "",
    "rpm": "",
    "uname": f"echo {OLD}",
    "grubby": '[ "$1" != --set-default ] || echo "$2" >/boot/default; cat /boot/default',
}
ENTER = """for folder in boot lib/modules var/lib etc; do
    mount -n --bind $folder /$folder || exit
done
mount -n -t tmpfs run /run && mount -n --bind proc /proc && PATH=$PWD/bin:$PATH eval "$0"
"""


class Node:
    """An EL node that runs the old kernel, with DRBD from another repository."""

    def __init__(self, folder):
        self.folder = folder
        self.put("var/lib/.keep")
        self.put("proc/stat", "btime 1\n")
        self.put("etc/modules-load.d/b2ct-drbd.conf", "# A comment\ndrbd\n")
        self.put("proc/modules", "ext4 1 0 - Live 0x0\n")
        (folder / "etc/alternatives").mkdir()
        (folder / "etc/alternatives/awk").symlink_to(Path("/usr/bin/awk").resolve())
        for name, script in PROGRAMS.items():
            self.put(f"bin/{name}", f"#!/bin/sh\n{script}\n").chmod(0o755)
        self.install_kernel(OLD, "drbd", "gfs2", "megaraid_sas")

    def put(self, name, text=""):
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def install_kernel(self, version, *modules):
        self.put(f"boot/vmlinuz-{version}")
        self.put("boot/default", f"/boot/vmlinuz-{version}\n")
        self.install_modules(version, *modules)

    def install_modules(self, version, *modules):
        self.put(f"lib/modules/{version}/extra/.keep")
        for name in modules:
            file = self.folder / f"lib/modules/{version}/extra/{name}.ko"
            subprocess.run(["as", "-o", file, os.devnull], check=True)
        subprocess.run(["depmod", "-b", self.folder, version], check=True, capture_output=True)

    def check_output(self, command):
        argv = ["unshare", "--mount", "sh", "-c", ENTER, command]
        return subprocess.check_output(argv, cwd=self.folder, text=True).strip()

    def updates(self, action):
        return self.check_output(role_script_command("base", "updates.sh", action))

    def boots(self):
        return (self.folder / "boot/default").read_text().strip().removeprefix("/boot/vmlinuz-")

    def verify(self):
        warnings = []
        test_base.test_next_kernel(self, warnings.append)
        return warnings


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_a_new_kernel_is_skipped_until_its_module_arrives(node):
    assert node.verify() == []
    node.install_kernel(NEW)
    with pytest.raises(AssertionError, match=f"{NEW} lacks the module drbd: run b2ct update"):
        node.verify()
    node.updates("install")
    assert node.boots() == OLD
    (warning,) = node.verify()
    assert f"{NEW} lacks the module drbd" in warning
    assert node.updates("restart-needed") == ""
    node.install_modules(NEW, "drbd")
    assert node.updates("restart-needed") == "a new kernel"
    node.updates("install")
    assert node.boots() == NEW
    assert node.verify() == []


@pytest.mark.parametrize(
    ("loaded", "boots"),
    [
        ("gfs2 1 0 - Live 0x0", OLD),
        ("megaraid_sas 1 0 - Live 0x0 (OE)", OLD),
        # The kernel's own helpers come and go between releases.
        ("crc32c_intel 1 0 - Live 0x0", NEW),
    ],
)
def test_other_modules_that_the_node_needs(node, loaded, boots):
    node.put("proc/modules", f"{loaded}\n")
    node.install_kernel(NEW, "drbd")
    node.updates("install")
    assert node.boots() == boots


def test_loaded_modules_count_on_a_node_where_b2ct_loads_none_at_boot(node):
    (node.folder / "etc/modules-load.d/b2ct-drbd.conf").unlink()
    node.put("proc/modules", "gfs2 1 0 - Live 0x0\n")
    node.install_kernel(NEW)
    node.updates("install")
    assert node.boots() == OLD


@pytest.mark.parametrize("loaded", ["sensor 1 0 - Live 0x0 (POE)", "kpatch_1 1 0 - Live 0x0 (OEK)"])
def test_a_module_that_a_program_loads_from_its_own_folder_blocks_nothing(node, loaded):
    node.put("proc/modules", f"{loaded}\n")
    assert node.verify() == []
    node.install_kernel(NEW, "drbd")
    node.updates("install")
    assert node.boots() == NEW


def test_a_module_that_an_update_has_removed_from_every_kernel_is_missed(node):
    node.put("proc/modules", "megaraid_sas 1 0 - Live 0x0 (OE)\n")
    (node.folder / f"lib/modules/{OLD}/extra/megaraid_sas.ko").unlink()
    node.put("bin/dnf", f"#!/bin/sh\ndepmod {OLD}\n")
    with pytest.raises(subprocess.CalledProcessError) as caught:
        node.updates("install")
    assert "lacks the module megaraid_sas" in caught.value.output


def test_an_older_default_of_the_admin_stays(node):
    node.install_kernel(NEW, "drbd")
    node.put("boot/default", f"/boot/vmlinuz-{OLD}\n")
    node.updates("install")
    assert node.boots() == OLD


def test_without_grubby_the_update_fails_before_the_reboot(node):
    (node.folder / "bin/grubby").unlink()
    node.install_kernel(NEW)
    with pytest.raises(subprocess.CalledProcessError) as caught:
        node.updates("install")
    assert f"{NEW} lacks the module drbd; install the module, or remove" in caught.value.output


def test_the_failing_check_does_not_block_the_update(bench, monkeypatch):
    name = test_base.test_next_kernel.__name__
    failed = Check("control1", "base", name, "Kernel", Outcome.FAILED, begun=0, seconds=0)
    report = SimpleNamespace(checks=[failed], failed=[failed])
    monkeypatch.setattr(verify, "verify", lambda *_, **__: report)
    bench.put("control1", "pending", "kernel\n")
    bench.put("control1", "var/lib/b2ct/skipped-kernel", f"{NEW} lacks the module drbd\n")
    with bench.running() as running:
        work = update(running, ["control1"], MIGRATION_OPTIONS)
        perform_successfully(work)
    assert bench.log() == ["control1 updates", "control1 restarts"]
    assert f"control1 boots an older kernel, because {NEW} lacks the module drbd" in work.notes


def test_nightly_updates_leave_the_kernel_of_an_el_pair_alone(tmp_path):
    site = (ROOT / "tests/lab/sites/ha2p/site.yml").read_text()
    (tmp_path / "site.yml").write_text(site.replace("debian-12", "almalinux-9"))
    defaults = yaml.safe_load((ROOT / "roles/base/defaults/main.yml").read_text())
    defaults |= {"ansible_managed": "", "base_updates_exclude": ["squid"]}
    template = ROOT / "roles/base/templates/etc/dnf/automatic.conf.j2"
    for name, variables in inventory(load_site(tmp_path)).host_variables.items():
        excluded = "squid,kernel*,kmod-drbd*" if name.startswith("control") else "squid"
        assert f"excludepkgs = {excluded}\n" in rendered(template, defaults | variables)
