"""Checks of the role ``hardware``: kernel arguments, and PCI devices for virtual machines."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.nodes.kernel import argument_name

GROUPS = ("all",)
UNITS = ("b2ct-passthrough",)
#: They need a restart of the node.
LATER = ("test_kernel_arguments",)

Variables = Mapping[str, Any]
_PROGRAM = "/usr/libexec/b2ct/b2ct-passthrough"
_FILES = "/etc/default/grub.d/zz-b2ct.cfg /etc/b2ct/kernel-arguments"


def test_kernel_arguments(host: Host, variables: Variables) -> None:
    """The kernel runs with the arguments of site.yml"""
    wanted = list(variables["hardware_kernel_arguments"])
    script = f"cat /proc/cmdline; echo $(cat /run/b2ct-withdrawn-arguments); cat {_FILES}"
    line, gone, *stored = host.run(script).stdout.split("\n")
    running = line.split()
    kept = "\n".join([*stored, ""])
    words = " ".join(wanted)
    has_arguments = f'="{words}"\n' in kept or f"set: {words}\n" in kept
    is_kept = has_arguments if wanted else not kept.strip()
    assert is_kept, "the boot loader has other arguments than site.yml; run b2ct deploy"
    same = [word for word in running if argument_name(word) in map(argument_name, wanted)]
    running_consoles = [word for word in same if word.startswith("console=")]
    expected_consoles = [word for word in wanted if word.startswith("console=")]
    actual_text = " ".join(same) or "none"
    assert same[-len(wanted) :] == wanted and running_consoles == expected_consoles, (
        f"a restart is due: the kernel is to run with {words}, and has {actual_text}"
    )
    still = " ".join(word for word in gone.split() if word in running)
    assert not still, f"a restart is due: the kernel still runs with {still}"


def test_pci_devices(host: Host, variables: Variables) -> None:
    """vfio-pci has the devices for virtual machines, and the node needs none of them"""
    models = variables["hardware_passthrough"]
    if not models:
        pytest.skip("the node passes no device through")
    enabled = host.run("systemctl is-enabled b2ct-passthrough").rc == 0
    assert enabled, "the unit b2ct-passthrough is not enabled; run b2ct deploy"
    cards = [f"--card={card}" for card in variables["hardware_needed_cards"]]
    found = json.loads(host.check_output(shlex.join([_PROGRAM, *cards, *models])))
    unbound = [f"vfio-pci does not have {address}" for address in found["unbound"]]
    faults = [*found["refused"], *found["missing"], *unbound]
    assert not faults, "; ".join(faults)
    closed = host.run("find /dev/vfio -name '[0-9]*' ! '(' -group kvm -perm -060 ')'").stdout
    assert not closed, f"the group kvm cannot open {', '.join(closed.split())}"
