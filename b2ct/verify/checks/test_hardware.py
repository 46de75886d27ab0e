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
#: Passes only after the node reboots.
LATER = ("test_kernel_arguments",)

Variables = Mapping[str, Any]
_PASSTHROUGH_PROGRAM = "/usr/libexec/b2ct/b2ct-passthrough"
_KERNEL_ARGUMENT_FILES = "/etc/default/grub.d/zz-b2ct.cfg /etc/b2ct/kernel-arguments"


def test_kernel_arguments(host: Host, variables: Variables) -> None:
    """The kernel runs with the arguments of site.yml"""
    desired = list(variables["hardware_kernel_arguments"])
    script = (
        "cat /proc/cmdline; echo $(cat /run/b2ct-withdrawn-arguments); cat"
        f" {_KERNEL_ARGUMENT_FILES}"
    )
    cmdline, withdrawn, *stored_lines = host.run(script).stdout.split("\n")
    running = cmdline.split()
    stored_text = "\n".join([*stored_lines, ""])
    desired_text = " ".join(desired)
    has_arguments = f'="{desired_text}"\n' in stored_text or f"set: {desired_text}\n" in stored_text
    is_stored = has_arguments if desired else not stored_text.strip()
    assert is_stored, "the boot loader has other arguments than site.yml; run b2ct deploy"
    matching_arguments = [
        argument for argument in running if argument_name(argument) in map(argument_name, desired)
    ]
    running_consoles = [
        argument for argument in matching_arguments if argument.startswith("console=")
    ]
    expected_consoles = [argument for argument in desired if argument.startswith("console=")]
    actual_text = " ".join(matching_arguments) or "none"
    assert (
        matching_arguments[-len(desired) :] == desired and running_consoles == expected_consoles
    ), f"a restart is due: the kernel is to run with {desired_text}, and has {actual_text}"
    still_active = " ".join(argument for argument in withdrawn.split() if argument in running)
    assert not still_active, f"a restart is due: the kernel still runs with {still_active}"


def test_pci_devices(host: Host, variables: Variables) -> None:
    """vfio-pci has the devices for virtual machines, and the node needs none of them"""
    models = variables["hardware_passthrough"]
    if not models:
        pytest.skip("the node passes no device through")
    enabled = host.run("systemctl is-enabled b2ct-passthrough").rc == 0
    assert enabled, "the unit b2ct-passthrough is not enabled; run b2ct deploy"
    nic_options = [f"--card={nic}" for nic in variables["hardware_needed_cards"]]
    report = json.loads(
        host.check_output(shlex.join([_PASSTHROUGH_PROGRAM, *nic_options, *models]))
    )
    unbound = [f"vfio-pci does not have {address}" for address in report["unbound"]]
    faults = [*report["refused"], *report["missing"], *unbound]
    assert not faults, "; ".join(faults)
    inaccessible = host.run("find /dev/vfio -name '[0-9]*' ! '(' -group kvm -perm -060 ')'").stdout
    assert not inaccessible, f"the group kvm cannot open {', '.join(inaccessible.split())}"
