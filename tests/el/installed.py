"""What an installed server must show at its first SSH login, before any deployment."""

import json

from b2ct.model import ResolvedNode
from b2ct.model.nodes.kernel import argument_name
from tests.boot.qemu import VmError
from tests.boot.ssh import Ssh


def check_installed(ssh: Ssh, node: ResolvedNode) -> None:
    """Compare the server with site.yml."""
    expect("host name", ssh.run("cat /etc/hostname"), node.fqdn)
    record = json.loads(ssh.run("cat /etc/b2ct/installed.json"))
    expect("kickstart removed", record["scrubbed"], True)

    tags = ssh.run("sudo lvm vgs --noheadings -o vg_tags").split(",")
    marks = [tag for tag in tags if not tag.startswith("b2ct-kickstart-")]
    expect("tags of the volume group", marks, ["b2ct-site-example"])

    names = set(map(argument_name, node.kernel.arguments))
    running = ssh.run("cat /proc/cmdline").split()
    arguments = tuple(argument for argument in running if argument_name(argument) in names)
    expect("kernel arguments", arguments, node.kernel.arguments)

    devices = set(ssh.run("ls /sys/class/net").split())
    # QEMU's NICs have other names than those in site.yml.
    virtual = {link.interface for link in node.links} - set(node.nics)
    expect("missing bonds, VLANs and bridges", virtual - devices, set())


def expect(subject: str, found: object, expected: object) -> None:
    """Fail with both values if they differ."""
    if found != expected:
        raise VmError(f"{subject}: expected {expected}, found {found}")
