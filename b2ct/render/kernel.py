"""Set a node's kernel arguments at installation, in the way the ``hardware`` role keeps them.

The files are the same as those of the module ``b2ct.cloud.kernel_arguments``; a test compares them.
"""

from __future__ import annotations

from b2ct.data import collection_folder
from b2ct.model import ResolvedNode, Site
from b2ct.model.nodes.kernel import ResolvedKernel, console_arguments
from b2ct.render.views import UnknownServer
from b2ct.shared.network.target_files import TargetFile


def _kernel_settings(server: ResolvedNode | UnknownServer) -> ResolvedKernel:
    """Return a node's kernel settings; the defaults for an unknown server."""
    return server.kernel if isinstance(server, ResolvedNode) else ResolvedKernel()


def command_line(site: Site, server: ResolvedNode | UnknownServer) -> tuple[str, ...]:
    """Return the kernel arguments that Anaconda adds to its own for the installed system.

    The site's console arguments come first, unless the node sets its own console. Then come the
    node's arguments.
    """
    kernel = _kernel_settings(server)
    site_console = () if kernel.console else console_arguments(site.install.serial_console)
    return (*site_console, *kernel.arguments)


def el_arguments_files(site: Site, server: ResolvedNode | UnknownServer) -> tuple[TargetFile, ...]:
    """Return the file that records an EL node's own kernel arguments, if it has any.

    It also lists the site's console arguments that they replace. With this record, the ``hardware``
    role can manage the arguments later.
    """
    kernel = _kernel_settings(server)
    replaced = console_arguments(site.install.serial_console) if kernel.console else ()
    lines = (" ".join(("set:", *kernel.arguments)), " ".join(("replaced:", *replaced)))
    return (TargetFile("/etc/b2ct/kernel-arguments", "0644", lines),) if kernel.arguments else ()


def grub_drop_in(server: ResolvedNode | UnknownServer) -> tuple[TargetFile, ...]:
    """Return the GRUB drop-in that adds a Debian node's kernel arguments, if it has any."""
    arguments = _kernel_settings(server).arguments
    if not arguments:
        return ()
    source = collection_folder("roles") / "hardware/files/grub.cfg"
    text = source.read_text(encoding="utf-8").replace("@ARGUMENTS@", " ".join(arguments))
    return (TargetFile("/etc/default/grub.d/zz-b2ct.cfg", "0644", tuple(text.splitlines())),)
