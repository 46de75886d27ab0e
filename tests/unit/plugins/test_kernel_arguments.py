"""The kernel_arguments module and its verify check, on a node's files in a temporary folder."""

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

GRUB_TEMPLATE = (ROOT / "roles/hardware/files/grub.cfg").read_text().rstrip("\n")
DISTRO_ARGUMENTS = "ro crashkernel=auto console=tty0 console=ttyS0"
HUGEPAGE_ARGUMENTS = ["hugepagesz=1G", "hugepages=4", "hugepagesz=2M", "hugepages=4"]
#: Reads the files as grub-mkconfig does, and joins the variables as 10_linux does.
UPDATE_GRUB = """set -e; . etc/default/grub
for x in etc/default/grub.d/*.cfg; do if [ -e "$x" ]; then . "./$x"; fi; done
echo "\tlinux\t/vmlinuz $GRUB_CMDLINE_LINUX $GRUB_CMDLINE_LINUX_DEFAULT" >boot/grub/grub.cfg"""


class FakeBootNode(NodeSystem):
    """A node with a fake update-grub (Debian), or a fake grubby modelled on grubby-bls."""

    def __init__(self, root: Path, *, debian: bool) -> None:
        super().__init__(root, self.command)
        self.debian = debian
        self.bls_arguments = DISTRO_ARGUMENTS.split()
        self.broken = False
        self.write(
            "etc/default/grub",
            f'GRUB_CMDLINE_LINUX="{DISTRO_ARGUMENTS}"\nGRUB_CMDLINE_LINUX_DEFAULT=\n',
        )
        self.write("boot/grub/grub.cfg", f"\tlinux /vmlinuz {DISTRO_ARGUMENTS}\n")
        self.reboot()

    def command(self, program: str, *options: str) -> str:
        """Play update-grub or grubby. While ``broken`` is set, every change fails.

        As in ``update_args`` of grubby-bls, an added argument replaces all others of its name.
        """
        values_by_option = dict(option.split("=", 1) for option in options)
        if "--info" in values_by_option:
            return f'index=0\nargs="{" ".join(self.bls_arguments)}"\nroot="/dev/x"\n'
        if self.broken:
            raise BootLoaderError("the power fails")
        if program == "update-grub":
            return subprocess.check_output(["sh", "-c", UPDATE_GRUB], cwd=self.root, text=True)
        added = values_by_option.get("--args", "").split()
        removed_names = {*values_by_option["--remove-args"].split(), *map(argument_name, added)}
        self.bls_arguments = [
            argument
            for argument in self.bls_arguments
            if argument_name(argument) not in removed_names
        ] + added
        return ""

    @property
    def line(self) -> list[str]:
        """The kernel arguments that the boot loader will use at the next boot."""
        return self.read("boot/grub/grub.cfg").split()[2:] if self.debian else self.bls_arguments

    def reboot(self) -> None:
        self.write("proc/cmdline", " ".join(self.line) + "\n")
        (self.root / WITHDRAWN_FILE).unlink(missing_ok=True)

    def deploy(self, desired: list[str], *, check: bool = False) -> tuple[object, object]:
        """Run the module; return whether it changed anything, and why a reboot is due, if it is."""
        result = ensure_arguments(self, desired, GRUB_TEMPLATE if self.debian else "", check=check)
        return result["changed"], result["restart"]

    def verify(self, desired: list[str]) -> str:
        """Run the check of ``b2ct verify``, and return its failure message; empty if it passes."""

        def run(script: str) -> subprocess.CompletedProcess[str]:
            rerooted_script = re.sub(" /", f" {self.root}/", script)
            return subprocess.run(
                ["sh", "-c", rerooted_script], capture_output=True, text=True, check=False
            )

        try:
            checks.test_kernel_arguments(
                SimpleNamespace(run=run), {"hardware_kernel_arguments": desired}
            )
        except AssertionError as error:
            return str(error)
        return ""


@pytest.fixture(params=["debian", "el"])
def node(request: pytest.FixtureRequest, tmp_path: Path) -> FakeBootNode:
    return FakeBootNode(tmp_path, debian=request.param == "debian")


def test_adding_or_removing_arguments_needs_a_reboot_until_it_is_done(node: FakeBootNode) -> None:
    """``deploy`` returns (changed, why a reboot is due). ``verify`` returns its failure.

    ``line`` is the kernel command line of the next boot.
    """
    desired = ["console=tty0", "console=ttyS1", "crashkernel=1G", *HUGEPAGE_ARGUMENTS]
    assert node.deploy([]) == (False, "") and not node.verify([])
    assert node.deploy(desired, check=True)[0] and node.line == DISTRO_ARGUMENTS.split()
    assert "run b2ct deploy" in node.verify(desired)
    changed, reboot_reason = node.deploy(desired)
    assert changed and "console=ttyS1" in reboot_reason and node.line == ["ro", *desired]
    assert node.deploy(desired) == (False, reboot_reason) and "a restart is due" in node.verify(
        desired
    )
    node.reboot()
    assert node.deploy(desired) == (False, "") and not node.verify(desired)

    assert "run b2ct deploy" in node.verify([])
    changed, reboot_reason = node.deploy([])
    assert changed and "still runs with console=ttyS1 crashkernel=1G" in reboot_reason
    assert sorted(node.line) == sorted(DISTRO_ARGUMENTS.split()), "what they replaced is back"
    assert node.deploy([]) == (False, reboot_reason) and "still runs with" in node.verify([])
    node.reboot()
    assert node.deploy([]) == (False, "") and not node.verify([])


def test_change_reverted_before_the_reboot_needs_no_reboot(node: FakeBootNode) -> None:
    """``deploy`` returns whether it changed anything, and why a reboot is due."""
    node.deploy(["a=1"])
    node.reboot()
    node.deploy(["a=2"])
    assert node.deploy(["a=1"]) == (True, "")


@pytest.mark.parametrize("new_arguments", [["b"], []])
def test_retry_after_an_interrupted_run_leaves_no_stale_argument(
    node: FakeBootNode, new_arguments: list[str]
) -> None:
    node.deploy(["a=1"])
    node.broken = True
    with pytest.raises(BootLoaderError):
        node.deploy(new_arguments)
    node.broken = False
    assert node.deploy(new_arguments)[0] and node.line == [
        *DISTRO_ARGUMENTS.split(),
        *new_arguments,
    ]


def test_an_override_by_another_file_is_an_error(tmp_path: Path) -> None:
    """GRUB reads zzz.cfg after b2ct's drop-in file, so it would discard the arguments."""
    node = FakeBootNode(tmp_path, debian=True)
    node.write("etc/default/grub.d/zzz.cfg", "GRUB_CMDLINE_LINUX=quiet\n")
    with pytest.raises(BootLoaderError, match="overrides them"):
        node.deploy(["a=1"])


def test_argument_that_would_inject_a_command_into_grub_config_is_refused(
    node: FakeBootNode,
) -> None:
    with pytest.raises(BootLoaderError, match="not one kernel argument"):
        node.deploy(['a="; reboot; "'])
    assert not node.read(DROP_IN)


def test_the_role_takes_over_what_the_installer_has_set(node: FakeBootNode) -> None:
    """On a node as the installer leaves it, the role changes nothing and needs no reboot.

    The three settings are for the hardware profile, node1 (ttyS1) and the whole site (ttyS0).
    """
    console_site = kernel_site(
        "kernel_arguments: [a=1]", "serial_console: ttyS1", "serial_console: ttyS0"
    )
    site_node = console_site.resolved["node1"]
    (file,) = (
        kernel.grub_drop_in(site_node)
        if node.debian
        else kernel.el_arguments_files(console_site, site_node)
    )
    node.write(file.path[1:], file.text({}))
    node.bls_arguments = ["ro", "crashkernel=auto", *kernel.command_line(console_site, site_node)]
    node.command("update-grub")
    node.reboot()
    desired = list(site_node.kernel.arguments)
    assert node.deploy(desired) == (False, "") and not node.verify(desired)
    node.deploy([])
    assert node.line == DISTRO_ARGUMENTS.split(), "the site's console is back"
