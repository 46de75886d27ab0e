"""Checks of a freshly installed server at its first SSH login, before any deployment."""

import json

from b2ct.model import ResolvedNode
from b2ct.model.nodes.kernel import argument_name
from tests.boot.qemu import VmError
from tests.boot.ssh import Ssh


def check_installed(ssh: Ssh, node: ResolvedNode) -> None:
    """Check the host name, volume group, kernel arguments and interfaces against site.yml.

    The installer's record must also say that it has removed the kickstart (``scrubbed``).
    """
    expect_equal("host name", ssh.run("cat /etc/hostname"), node.fqdn)
    record = json.loads(ssh.run("cat /etc/b2ct/installed.json"))
    expect_equal("kickstart removed", record["scrubbed"], True)

    tags = ssh.run("sudo lvm vgs --noheadings -o vg_tags").split(",")
    site_tags = [tag for tag in tags if not tag.startswith("b2ct-kickstart-")]
    expect_equal("tags of the volume group", site_tags, ["b2ct-site-example"])

    argument_names = set(map(argument_name, node.kernel.arguments))
    cmdline = ssh.run("cat /proc/cmdline").split()
    arguments = tuple(argument for argument in cmdline if argument_name(argument) in argument_names)
    expect_equal("kernel arguments", arguments, node.kernel.arguments)

    devices = set(ssh.run("ls /sys/class/net").split())
    # QEMU's NICs have other names than those in site.yml.
    virtual_interfaces = {link.interface for link in node.links} - set(node.nics)
    expect_equal("missing bonds, VLANs and bridges", virtual_interfaces - devices, set())


def expect_equal(subject: str, actual: object, expected: object) -> None:
    """Fail with both values if they differ."""
    if actual != expected:
        raise VmError(f"{subject}: expected {expected}, found {actual}")
