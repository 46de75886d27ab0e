"""kernel_arguments, serial_console and passthrough: from site.yml to media and inventory."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.lab.site import lab_site
from b2ct.load import check_text, read_site
from b2ct.load.vault import Secrets
from b2ct.media.plan import boot_menu, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.render import render_all
from iso_builder.bootconfig.model import BootChange
from iso_builder.plan import MediaPlan
from tests.support.sites.cloud_sites import write_site
from tests.support.sites.kernel_settings import ROOT, kernel_site, kernel_site_text
from tests.support.sites.site_texts import BASE, notes_of, problems_of

PASSTHROUGH_SETTING = 'passthrough: ["10DE:20b5"]'
NODE2_YAML = """\
  node2:
    roles: [hypervisor]
    hardware: box
    serial: SN0003
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.22}
"""


def variable_by_host(site_model: Site, name: str) -> dict[str, object]:
    """Return an inventory variable's value for each host that defines it."""
    return {
        host: variables[name]
        for host, variables in inventory(site_model).host_variables.items()
        if name in variables
    }


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("kernel_arguments: [console=ttyS0]", "write serial_console"),
        ("kernel_arguments: [rd.lvm.lv=a/b]", "how the node finds its system"),
        ("kernel_arguments: [net.ifnames=0]", "rename the NICs"),
        ("kernel_arguments: [inst.text]", "is for an installer"),
        ("kernel_arguments: [isolcpus=1,2]", "in quotes"),
        ("kernel_arguments: ['a=$(reboot)']", "is not one kernel argument"),
        ("kernel_arguments: ['a b']", "is not one kernel argument"),
        (f"kernel_arguments: a={'x' * 1500}", "the limit is 1500"),
        ("serial_console: COM1", "such as ttyS1,115200n8, or none"),
        ("passthrough: ['41:00.0']", "lspci -nn"),
        ("passthrough: ['10de:*']", "lspci -nn"),
        (
            f"{PASSTHROUGH_SETTING}\n    kernel_arguments: [intel_iommu=off]",
            "switches off the IOMMU",
        ),
        ("gpus: [a100]", "write it as hardware.<name>.passthrough"),
    ],
)
def test_invalid_kernel_console_or_passthrough_setting_is_refused(
    tmp_path: Path, setting: str, message: str
) -> None:
    (problem,) = problems_of(tmp_path, kernel_site_text(setting))
    assert message in problem and "hardware.box" in problem


@pytest.mark.parametrize(
    ("roles", "argument", "has_ipv6", "message"),
    [
        ("control, hypervisor", "ipv6.disable=1", False, "nginx on node1 cannot listen"),
        ("hypervisor", "ipv6.disable=1", True, "node1 cannot have its IPv6 address"),
        ("hypervisor", "ipv6.disable=1", False, ""),
        ("control", "ipv6.disable=0", False, ""),
        ("control", "ipv6.disable_ipv6=1", False, ""),
    ],
)
def test_check_reports_disabled_ipv6_only_on_nodes_that_need_ipv6(
    tmp_path: Path, roles: str, argument: str, has_ipv6: bool, message: str
) -> None:
    """A node needs IPv6 if it has an IPv6 address, or runs nginx as a control node.

    The site loads in every case, and the fault is among its notes. An empty ``message`` means that
    no fault is expected.
    """
    node = f"roles: [{roles}], kernel_arguments: [{argument}]"
    address = ", addresses: {service: {ipv4: 10.20.0.21, ipv6: 'fd00::21'}}" * has_ipv6
    network = "service: {ipv6: {subnet: 'fd00::/64'}}" if has_ipv6 else "{}"
    file = write_site(tmp_path, nodes=f"node1: {{{node}{address}}}", networks=network)
    faults = [str(note) for note in read_site(file).notes if isinstance(note, Fault)]
    faults = [fault for fault in faults if "nodes.node1.kernel_arguments" in fault]
    assert [message in fault for fault in faults] == [True] * bool(message)


def test_kickstart_style_install_options_get_hints_to_the_right_settings(tmp_path: Path) -> None:
    arguments_problem, post_problem = problems_of(
        tmp_path, kernel_site_text(install="kernel_arguments: iommu=pt\n  post: enrol.sh")
    )
    assert "hardware.<name>.kernel_arguments" in arguments_problem
    assert "install.script" in post_problem and "site.playbooks" in post_problem


def test_pci_passthrough_applies_only_to_hypervisors(tmp_path: Path) -> None:
    """Both nodes share the hardware profile, but only node1 is a hypervisor.

    Setting ``passthrough`` on the control node itself is an error.
    """
    assert variable_by_host(kernel_site(PASSTHROUGH_SETTING), "hardware_passthrough") == {
        "node1": ["10de:20b5"]
    }
    (problem,) = problems_of(
        tmp_path, BASE.replace("  control1:\n", f"  control1:\n    {PASSTHROUGH_SETTING}\n")
    )
    assert "control1 runs no VMs" in problem


def test_node_kernel_settings_override_those_of_its_hardware_profile() -> None:
    """``kernel_site`` takes settings for the shared hardware profile, then for node1.

    In the second site, node1's ``iommu=nopt`` wins over the IOMMU mode that passthrough implies.
    """
    hardware_settings = "kernel_arguments: a=1 b\n    serial_console: ttyS1,115200n8"
    assert variable_by_host(
        kernel_site(hardware_settings, "kernel_arguments: []\n    serial_console: none"),
        "hardware_kernel_arguments",
    ) == {
        "control1": ["console=tty0", "console=ttyS1,115200n8", "a=1", "b"],
        "node1": ["console=tty0"],
    }
    gpu_site = kernel_site(PASSTHROUGH_SETTING, "kernel_arguments: [iommu=nopt]")
    assert variable_by_host(gpu_site, "hardware_kernel_arguments") == {
        "node1": ["intel_iommu=on", "iommu=nopt"]
    }


def test_installer_console_alone_sets_no_boot_loader_or_pci_variables() -> None:
    plain_inventory = inventory(kernel_site(install="serial_console: ttyS0"))
    assert not re.search("'hardware_|pci_devices|PCI_FILTER", str(plain_inventory.host_variables))


def test_kickstart_has_the_kernel_arguments_of_its_own_node() -> None:
    """The three settings are for the shared hardware profile, node1 and ``install``."""
    console_site = kernel_site(
        "kernel_arguments: [a=1]", "serial_console: ttyS1", "serial_console: ttyS0"
    )
    control_kickstart, node_kickstart = (
        rendered.text for rendered in render_all(console_site, Secrets("site"), jobs=1)
    )
    assert '--append="console=tty0 console=ttyS0 a=1"' in control_kickstart
    assert '--append="console=tty0 console=ttyS1 a=1"' in node_kickstart


def test_boot_menu_titles_fit_the_width_of_the_bios_menu():
    releases = [RELEASES[ReleaseId("almalinux-9")]]
    entries = boot_menu(
        select_nodes(kernel_site(), MediumRequest(everything=True), among=releases), "/ks"
    )
    assert max(len(entry.title) for entry in entries) <= 56  # the width of syslinux's menu


def test_boot_menu_entry_uses_the_serial_console_of_its_node() -> None:
    """node1 has ttyS1 and the site has ttyS0. Both replace the base ISO's ttyS3."""
    console_site = kernel_site(node1="serial_console: ttyS1", install="serial_console: ttyS0")
    releases = [RELEASES[ReleaseId("almalinux-9")]]
    entries = boot_menu(
        select_nodes(console_site, MediumRequest(everything=True), among=releases), "/ks"
    )
    change = BootChange(MediaPlan(label="X", title="x", entries=entries, serial="ttyS0"), "OLD")
    command_lines = {entry.ident: change.command_line("console=ttyS3", entry) for entry in entries}
    consoles = {name: re.findall(r"console=(\S+)", line) for name, line in command_lines.items()}
    assert consoles["b2ct-node1"] == ["tty0", "ttyS1"]
    assert consoles["b2ct-control1"] == consoles["b2ct-auto"] == ["tty0", "ttyS0"]


@pytest.mark.parametrize(
    ("version", "filters", "offered_devices"),
    [("7.0", ["10de:20b5", "0:0"], {}), ("6.10", [None, None], {"node2": ["10de:20b5"]})],
)
def test_host_without_passthrough_is_kept_from_offering_pci_devices(
    version: str, filters: list, offered_devices: dict
) -> None:
    """Only node1 passes a GPU through, so node2 must not offer that model to VMs.

    OpenNebula 7.0 has a filter per host, and ``0:0`` matches no device. In 6.10 one filter covers
    all hosts, so node2's role is told the model, and fails if the host needs such a device itself.
    """
    gpu_site = kernel_site(
        node1=PASSTHROUGH_SETTING,
        extra_sections=f"{NODE2_YAML}opennebula: {{version: '{version}'}}\n",
    )
    hosts = inventory(gpu_site).site_variables["opennebula_objects_hosts"]
    assert [host.get("attributes", {}).get("PCI_FILTER") for host in hosts] == filters
    assert variable_by_host(gpu_site, "hardware_offered_devices") == offered_devices
    assert variable_by_host(gpu_site, "opennebula_frontend_pci_devices") == {
        "control1": ["10de:20b5"]
    }
    assert "52:54:00:20:01:12" in variable_by_host(gpu_site, "hardware_needed_cards")["node1"]


def test_pci_template_and_manual_filter_get_notes_about_passthrough(tmp_path: Path) -> None:
    """The site passes device 20b5 through, so a template that asks for 2330 gets a note.

    So does a hand-written ``PCI_FILTER``. A template that asks for 20b5 gets none.
    """
    template = (
        "templates: {vm: {attributes: {CPU: 1, MEMORY: 512, PCI: [{VENDOR: 10de, DEVICE: '%s'}]}}}"
    )
    manual_filter = "hosts: {node1: {attributes: {PCI_FILTER: '10de:*'}}}"
    site_notes = notes_of(
        tmp_path,
        kernel_site_text(
            PASSTHROUGH_SETTING,
            extra_sections=f"opennebula: {{{template % '2330'}, {manual_filter}}}\n",
        ),
    )
    assert sum('add passthrough: ["10de:2330"]' in note for note in site_notes) == 1
    assert sum("PCI_FILTER: this replaces the filter" in note for note in site_notes) == 1
    site_notes = notes_of(
        tmp_path,
        kernel_site_text(
            PASSTHROUGH_SETTING, extra_sections=f"opennebula: {{{template % '20b5'}}}\n"
        ),
    )
    assert not [note for note in site_notes if "passthrough" in note]


@pytest.mark.parametrize(
    "filter_yaml",
    [
        ":filter: '0:0'",
        ":filter:\n  - '10de:*'  # GPUs\n  # - '1:2'\n  - '8086::0c03'",
        ":filter:\n- 'a:b'",
    ],
)
def test_role_regex_replaces_the_whole_filter_of_the_pci_probe(filter_yaml: str) -> None:
    """The pattern ``any`` matches every ``:filter:`` in pci.conf, even a multi-line list.

    The pattern ``own`` matches only a filter that the role wrote.
    """
    variables = yaml.safe_load((ROOT / "roles/opennebula_frontend/vars/main.yml").read_text())
    patterns = {
        key: re.compile(regex, re.M)
        for key, regex in variables["__opennebula_frontend_pci"].items()
    }
    before = f"#   :filter: '*:*'\n{filter_yaml}\n\n# Next\n:nvidia_vendors:\n  - '10de'\n"
    after = patterns["any"].sub(":filter: '10de:20b5' # b2ct: passthrough", before)
    assert yaml.safe_load(after) == {":filter": "10de:20b5", ":nvidia_vendors": ["10de"]}
    assert patterns["own"].search(after) and not patterns["own"].search(before)


def test_lab_rehearsal_drops_hardware_settings_scripts_and_playbooks(tmp_path: Path) -> None:
    """A rehearsal runs a copy of the site in VMs, which lack the real hardware.

    Of the kernel arguments, only the neutral ``a=1`` stays. ``cut_off`` names the script and
    playbook settings that the copy leaves out.
    """
    hardware_settings = (
        f"{PASSTHROUGH_SETTING}\n    serial_console: ttyS1\n    kernel_arguments: a=1 hugepages=64"
    )
    site_text = kernel_site_text(hardware_settings, install="script: enrol.sh")
    (tmp_path / "site.yml").write_text(
        site_text.replace("site:\n", "site:\n  playbooks: {after: [a.yml]}\n")
    )
    lab_copy = lab_site(read_site(tmp_path), ["control1", "node1"], rehearsal=True)
    rehearsal_site = check_text(lab_copy.text, tmp_path / "site.yml")
    assert lab_copy.cut_off == ("install.script", "site.playbooks")
    assert rehearsal_site.resolved["node1"].kernel.arguments == ("a=1",)
    assert not rehearsal_site.install.script and not rehearsal_site.site.playbooks.stages
