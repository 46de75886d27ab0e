"""The module kernel_arguments and its check, on the files of a node in a folder."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.render import kernel
from b2ct.verify.checks import test_hardware as checks
from plugins.modules.kernel_arguments import (
    DROP_IN,
    WITHDRAWN_FILE,
    BootLoaderError,
    NodeSystem,
    argument_name,
    ensure_arguments,
)
from tests.support.sites.kernel_settings import ROOT, kernel_site

TEMPLATE = (ROOT / "roles/hardware/files/grub.cfg").read_text().rstrip("\n")
VENDOR = "ro crashkernel=auto console=tty0 console=ttyS0"
PAGES = ["hugepagesz=1G", "hugepages=4", "hugepagesz=2M", "hugepages=4"]
#: As grub-mkconfig reads the files, and 10_linux joins the variables.
UPDATE_GRUB = """set -e; . etc/default/grub
for x in etc/default/grub.d/*.cfg; do if [ -e "$x" ]; then . "./$x"; fi; done
echo "\tlinux\t/vmlinuz $GRUB_CMDLINE_LINUX $GRUB_CMDLINE_LINUX_DEFAULT" >boot/grub/grub.cfg"""


class Node(NodeSystem):
    """A node with Debian's update-grub, or with a grubby that follows update_args of grubby-bls."""

    def __init__(self, root: Path, *, debian: bool) -> None:
        super().__init__(root, self.command)
        self.debian = debian
        self.entry = VENDOR.split()
        self.broken = False
        self.write(
            "etc/default/grub", f'GRUB_CMDLINE_LINUX="{VENDOR}"\nGRUB_CMDLINE_LINUX_DEFAULT=\n'
        )
        self.write("boot/grub/grub.cfg", f"\tlinux /vmlinuz {VENDOR}\n")
        self.restart()

    def command(self, program: str, *options: str) -> str:
        given = dict(option.split("=", 1) for option in options)
        if "--info" in given:
            return f'index=0\nargs="{" ".join(self.entry)}"\nroot="/dev/x"\n'
        if self.broken:
            raise BootLoaderError("the power fails")
        if program == "update-grub":
            return subprocess.check_output(["sh", "-c", UPDATE_GRUB], cwd=self.root, text=True)
        added = given.get("--args", "").split()
        gone = {*given["--remove-args"].split(), *map(argument_name, added)}
        self.entry = [word for word in self.entry if argument_name(word) not in gone] + added
        return ""

    @property
    def line(self) -> list[str]:
        return self.read("boot/grub/grub.cfg").split()[2:] if self.debian else self.entry

    def restart(self) -> None:
        self.write("proc/cmdline", " ".join(self.line) + "\n")
        (self.root / WITHDRAWN_FILE).unlink(missing_ok=True)

    def deploy(self, wanted: list[str], *, check: bool = False) -> tuple[object, object]:
        result = ensure_arguments(self, wanted, TEMPLATE if self.debian else "", check=check)
        return result["changed"], result["restart"]

    def verify(self, wanted: list[str]) -> str:
        def run(script: str) -> subprocess.CompletedProcess[str]:
            inside = re.sub(" /", f" {self.root}/", script)
            return subprocess.run(["sh", "-c", inside], capture_output=True, text=True, check=False)

        try:
            checks.test_kernel_arguments(
                SimpleNamespace(run=run), {"hardware_kernel_arguments": wanted}
            )
        except AssertionError as error:
            return str(error)
        return ""


@pytest.fixture(params=["debian", "el"])
def node(request: pytest.FixtureRequest, tmp_path: Path) -> Node:
    return Node(tmp_path, debian=request.param == "debian")


def test_arguments_come_and_go_and_a_restart_is_due_in_between(node: Node) -> None:
    wanted = ["console=tty0", "console=ttyS1", "crashkernel=1G", *PAGES]
    assert node.deploy([]) == (False, "") and not node.verify([])
    assert node.deploy(wanted, check=True)[0] and node.line == VENDOR.split()
    assert "run b2ct deploy" in node.verify(wanted)
    changed, due = node.deploy(wanted)
    assert changed and "console=ttyS1" in due and node.line == ["ro", *wanted]
    assert node.deploy(wanted) == (False, due) and "a restart is due" in node.verify(wanted)
    node.restart()
    assert node.deploy(wanted) == (False, "") and not node.verify(wanted)

    assert "run b2ct deploy" in node.verify([])
    changed, due = node.deploy([])
    assert changed and "still runs with console=ttyS1 crashkernel=1G" in due
    assert sorted(node.line) == sorted(VENDOR.split()), "what they replaced is back"
    assert node.deploy([]) == (False, due) and "still runs with" in node.verify([])
    node.restart()
    assert node.deploy([]) == (False, "") and not node.verify([])


def test_a_change_that_is_taken_back_needs_no_restart(node: Node) -> None:
    node.deploy(["a=1"])
    node.restart()
    node.deploy(["a=2"])
    assert node.deploy(["a=1"]) == (True, "")


@pytest.mark.parametrize("cut", [["b"], []])
def test_a_run_that_was_cut_short_leaves_nothing_behind(node: Node, cut: list[str]) -> None:
    node.deploy(["a=1"])
    node.broken = True
    with pytest.raises(BootLoaderError):
        node.deploy(cut)
    node.broken = False
    assert node.deploy(cut)[0] and node.line == [*VENDOR.split(), *cut]


def test_an_override_by_another_file_is_an_error(tmp_path: Path) -> None:
    node = Node(tmp_path, debian=True)
    node.write("etc/default/grub.d/zzz.cfg", "GRUB_CMDLINE_LINUX=quiet\n")
    with pytest.raises(BootLoaderError, match="overrides them"):
        node.deploy(["a=1"])


def test_a_variable_cannot_put_a_command_into_grub_s_file(node: Node) -> None:
    with pytest.raises(BootLoaderError, match="not one kernel argument"):
        node.deploy(['a="; reboot; "'])
    assert not node.read(DROP_IN)


def test_the_role_takes_over_what_the_installer_has_set(node: Node) -> None:
    own = kernel_site("kernel_arguments: [a=1]", "serial_console: ttyS1", "serial_console: ttyS0")
    machine = own.resolved["node1"]
    (file,) = (
        kernel.grub_drop_in(machine) if node.debian else kernel.el_arguments_files(own, machine)
    )
    node.write(file.path[1:], file.text({}))
    node.entry = ["ro", "crashkernel=auto", *kernel.command_line(own, machine)]
    node.command("update-grub")
    node.restart()
    wanted = list(machine.kernel.arguments)
    assert node.deploy(wanted) == (False, "") and not node.verify(wanted)
    node.deploy([])
    assert node.line == VENDOR.split(), "the site's console is back"
