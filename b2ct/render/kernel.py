"""How an installer gives a node its kernel arguments, so that the role ``hardware`` can keep them.

The files are those of the module ``b2ct.cloud.kernel_arguments``; a test compares them.
"""

from __future__ import annotations

from b2ct.data import collection_folder
from b2ct.model import ResolvedNode, Site
from b2ct.model.nodes.kernel import ResolvedKernel, console_arguments
from b2ct.render.parts import TargetFile
from b2ct.render.views import UnknownMachine


def _kernel(machine: ResolvedNode | UnknownMachine) -> ResolvedKernel:
    return machine.kernel if isinstance(machine, ResolvedNode) else ResolvedKernel()


def command_line(site: Site, machine: ResolvedNode | UnknownMachine) -> tuple[str, ...]:
    """Return the arguments that Anaconda adds to its own."""
    kernel = _kernel(machine)
    of_site = () if kernel.console else console_arguments(site.install.serial_console)
    return (*of_site, *kernel.arguments)


def record(site: Site, machine: ResolvedNode | UnknownMachine) -> tuple[TargetFile, ...]:
    """Return the file in which EL notes the node's own arguments, and those that they replace."""
    kernel = _kernel(machine)
    replaced = console_arguments(site.install.serial_console) if kernel.console else ()
    lines = (" ".join(("set:", *kernel.arguments)), " ".join(("replaced:", *replaced)))
    return (TargetFile("/etc/b2ct/kernel-arguments", "0644", lines),) if kernel.arguments else ()


def drop_in(machine: ResolvedNode | UnknownMachine) -> tuple[TargetFile, ...]:
    """Return the file with which Debian's GRUB adds the node's own arguments."""
    arguments = _kernel(machine).arguments
    if not arguments:
        return ()
    source = collection_folder("roles") / "hardware/files/grub.cfg"
    text = source.read_text(encoding="utf-8").replace("@ARGUMENTS@", " ".join(arguments))
    return (TargetFile("/etc/default/grub.d/zz-b2ct.cfg", "0644", tuple(text.splitlines())),)
