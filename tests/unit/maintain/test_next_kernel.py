"""Test that no update makes a node boot a kernel that lacks one of its modules.

depmod and modprobe are real and see the test's kernels; dnf and grubby are test doubles.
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
OLD_KERNEL = "5.14.0-503.9.1.el9_5.x86_64"
NEW_KERNEL = "5.14.0-570.12.1.el9_6.x86_64"
FAKE_PROGRAMS = {
    "dnf": "",
    "rpm": "",
    "uname": f"echo {OLD_KERNEL}",
    "grubby": '[ "$1" != --set-default ] || echo "$2" >/boot/default; cat /boot/default',
}
ENTER_NAMESPACE = """for folder in boot lib/modules var/lib etc; do
    mount -n --bind $folder /$folder || exit
done
mount -n -t tmpfs run /run && mount -n --bind proc /proc && PATH=$PWD/bin:$PATH eval "$0"
"""


class FakeElNode:
    """An EL node that runs the old kernel, with DRBD from another repository."""

    def __init__(self, folder):
        self.folder = folder
        self.write_file("var/lib/.keep")
        self.write_file("proc/stat", "btime 1\n")
        self.write_file("etc/modules-load.d/b2ct-drbd.conf", "# A comment\ndrbd\n")
        self.write_file("proc/modules", "ext4 1 0 - Live 0x0\n")
        (folder / "etc/alternatives").mkdir()
        (folder / "etc/alternatives/awk").symlink_to(Path("/usr/bin/awk").resolve())
        for name, script in FAKE_PROGRAMS.items():
            self.write_file(f"bin/{name}", f"#!/bin/sh\n{script}\n").chmod(0o755)
        self.install_kernel(OLD_KERNEL, "drbd", "gfs2", "megaraid_sas")

    def write_file(self, name, text=""):
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def install_kernel(self, version, *modules):
        self.write_file(f"boot/vmlinuz-{version}")
        self.write_file("boot/default", f"/boot/vmlinuz-{version}\n")
        self.install_modules(version, *modules)

    def install_modules(self, version, *modules):
        """Add empty object files as modules of this kernel, and index them with depmod."""
        self.write_file(f"lib/modules/{version}/extra/.keep")
        for name in modules:
            file = self.folder / f"lib/modules/{version}/extra/{name}.ko"
            subprocess.run(["as", "-o", file, os.devnull], check=True)
        subprocess.run(["depmod", "-b", self.folder, version], check=True, capture_output=True)

    def check_output(self, command):
        """Run a shell command with this node's folders mounted over the system's; return stdout."""
        argv = ["unshare", "--mount", "sh", "-c", ENTER_NAMESPACE, command]
        return subprocess.check_output(argv, cwd=self.folder, text=True).strip()

    def run_updates_script(self, action):
        return self.check_output(role_script_command("base", "updates.sh", action))

    def default_kernel(self):
        return (self.folder / "boot/default").read_text().strip().removeprefix("/boot/vmlinuz-")

    def check_next_kernel(self):
        """Run the ``test_next_kernel`` check against this node, and return its warnings."""
        warnings = []
        test_base.test_next_kernel(self, warnings.append)
        return warnings


@pytest.fixture
def node(tmp_path):
    return FakeElNode(tmp_path)


def test_a_new_kernel_is_skipped_until_its_module_arrives(node):
    assert node.check_next_kernel() == []
    node.install_kernel(NEW_KERNEL)
    with pytest.raises(
        AssertionError, match=f"{NEW_KERNEL} lacks the module drbd: run b2ct update"
    ):
        node.check_next_kernel()
    node.run_updates_script("install")
    assert node.default_kernel() == OLD_KERNEL
    (warning,) = node.check_next_kernel()
    assert f"{NEW_KERNEL} lacks the module drbd" in warning
    assert node.run_updates_script("restart-needed") == ""
    node.install_modules(NEW_KERNEL, "drbd")
    assert node.run_updates_script("restart-needed") == "a new kernel"
    node.run_updates_script("install")
    assert node.default_kernel() == NEW_KERNEL
    assert node.check_next_kernel() == []


@pytest.mark.parametrize(
    ("proc_modules_line", "expected_kernel"),
    [
        ("gfs2 1 0 - Live 0x0", OLD_KERNEL),
        ("megaraid_sas 1 0 - Live 0x0 (OE)", OLD_KERNEL),
        # In-tree helper modules come and go between releases, so they do not count.
        ("crc32c_intel 1 0 - Live 0x0", NEW_KERNEL),
    ],
)
def test_loaded_gfs2_or_out_of_tree_module_holds_kernel_back(
    node, proc_modules_line, expected_kernel
):
    """The new kernel lacks the loaded module; "(OE)" in /proc/modules marks it as out-of-tree."""
    node.write_file("proc/modules", f"{proc_modules_line}\n")
    node.install_kernel(NEW_KERNEL, "drbd")
    node.run_updates_script("install")
    assert node.default_kernel() == expected_kernel


def test_loaded_module_counts_without_a_modules_load_file(node):
    (node.folder / "etc/modules-load.d/b2ct-drbd.conf").unlink()
    node.write_file("proc/modules", "gfs2 1 0 - Live 0x0\n")
    node.install_kernel(NEW_KERNEL)
    node.run_updates_script("install")
    assert node.default_kernel() == OLD_KERNEL


@pytest.mark.parametrize(
    "proc_modules_line", ["sensor 1 0 - Live 0x0 (POE)", "kpatch_1 1 0 - Live 0x0 (OEK)"]
)
def test_module_from_outside_lib_modules_does_not_block_kernel(node, proc_modules_line):
    """The running kernel has no file for these modules either, as with a live patch."""
    node.write_file("proc/modules", f"{proc_modules_line}\n")
    assert node.check_next_kernel() == []
    node.install_kernel(NEW_KERNEL, "drbd")
    node.run_updates_script("install")
    assert node.default_kernel() == NEW_KERNEL


def test_update_fails_if_it_removed_a_loaded_module_everywhere(node):
    """After the fake dnf has run, no installed kernel has the loaded RAID driver any more."""
    node.write_file("proc/modules", "megaraid_sas 1 0 - Live 0x0 (OE)\n")
    (node.folder / f"lib/modules/{OLD_KERNEL}/extra/megaraid_sas.ko").unlink()
    node.write_file("bin/dnf", f"#!/bin/sh\ndepmod {OLD_KERNEL}\n")
    with pytest.raises(subprocess.CalledProcessError) as caught:
        node.run_updates_script("install")
    assert "lacks the module megaraid_sas" in caught.value.output


def test_older_default_kernel_chosen_by_admin_is_kept(node):
    node.install_kernel(NEW_KERNEL, "drbd")
    node.write_file("boot/default", f"/boot/vmlinuz-{OLD_KERNEL}\n")
    node.run_updates_script("install")
    assert node.default_kernel() == OLD_KERNEL


def test_without_grubby_the_update_fails_before_the_reboot(node):
    """The new kernel lacks DRBD, and without grubby the old one cannot be made the default."""
    (node.folder / "bin/grubby").unlink()
    node.install_kernel(NEW_KERNEL)
    with pytest.raises(subprocess.CalledProcessError) as caught:
        node.run_updates_script("install")
    assert (
        f"{NEW_KERNEL} lacks the module drbd; install the module, or remove" in caught.value.output
    )


def test_failing_next_kernel_check_does_not_block_the_update(bench, monkeypatch):
    """That check advises ``b2ct update``, so it must not stop that very command."""
    name = test_base.test_next_kernel.__name__
    failed_check = Check("control1", "base", name, "Kernel", Outcome.FAILED, begun=0, seconds=0)
    report = SimpleNamespace(checks=[failed_check], failed=[failed_check])
    monkeypatch.setattr(verify, "verify", lambda *_, **__: report)
    bench.put("control1", "pending", "kernel\n")
    bench.put("control1", "var/lib/b2ct/skipped-kernel", f"{NEW_KERNEL} lacks the module drbd\n")
    with bench.running() as running_site:
        operation = update(running_site, ["control1"], MIGRATION_OPTIONS)
        perform_successfully(operation)
    assert bench.log() == ["control1 updates", "control1 restarts"]
    assert (
        f"control1 boots an older kernel, because {NEW_KERNEL} lacks the module drbd"
        in operation.notes
    )


def test_nightly_updates_exclude_kernel_and_drbd_on_el_ha_pair(tmp_path):
    site = (ROOT / "tests/lab/sites/ha2p/site.yml").read_text()
    (tmp_path / "site.yml").write_text(site.replace("debian-12", "almalinux-9"))
    defaults = yaml.safe_load((ROOT / "roles/base/defaults/main.yml").read_text())
    defaults |= {"ansible_managed": "", "base_updates_exclude": ["squid"]}
    template = ROOT / "roles/base/templates/etc/dnf/automatic.conf.j2"
    for name, variables in inventory(load_site(tmp_path)).host_variables.items():
        excluded = "squid,kernel*,kmod-drbd*" if name.startswith("control") else "squid"
        assert f"excludepkgs = {excluded}\n" in rendered(template, defaults | variables)
