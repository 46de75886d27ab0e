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
from b2ct.media.plan import boot_menu, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.render import NoHashes, render_all
from iso_builder.bootconfig.model import BootChange
from iso_builder.plan import MediaPlan
from tests.support.sites.cloud_sites import write_site
from tests.support.sites.kernel_settings import ROOT, kernel_site, kernel_site_text
from tests.support.sites.site_texts import BASE, notes_of, problems_of

GPU = 'passthrough: ["10DE:20b5"]'
NODE2 = """\
  node2:
    roles: [hypervisor]
    hardware: box
    serial: SN0003
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.22}
"""


def variable(of: Site, name: str) -> dict[str, object]:
    return {host: own[name] for host, own in inventory(of).host_variables.items() if name in own}


@pytest.mark.parametrize(
    ("key", "said"),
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
        (f"{GPU}\n    kernel_arguments: [intel_iommu=off]", "switches off the IOMMU"),
        ("gpus: [a100]", "write it as hardware.<name>.passthrough"),
    ],
)
def test_what_cannot_work_is_refused(tmp_path: Path, key: str, said: str) -> None:
    (problem,) = problems_of(tmp_path, kernel_site_text(key))
    assert said in problem and "hardware.box" in problem


@pytest.mark.parametrize(
    ("roles", "argument", "ipv6", "said"),
    [
        ("control, hypervisor", "ipv6.disable=1", False, "nginx on node1 cannot listen"),
        ("hypervisor", "ipv6.disable=1", True, "node1 cannot have its IPv6 address"),
        ("hypervisor", "ipv6.disable=1", False, ""),
        ("control", "ipv6.disable=0", False, ""),
        ("control", "ipv6.disable_ipv6=1", False, ""),
    ],
)
def test_only_check_refuses_a_kernel_without_ipv6_where_it_is_needed(
    tmp_path: Path, roles: str, argument: str, ipv6: bool, said: str
) -> None:
    node = f"roles: [{roles}], kernel_arguments: [{argument}]"
    address = ", addresses: {service: {ipv4: 10.20.0.21, ipv6: 'fd00::21'}}" * ipv6
    network = "service: {ipv6: {subnet: 'fd00::/64'}}" if ipv6 else "{}"
    file = write_site(tmp_path, nodes=f"node1: {{{node}{address}}}", networks=network)
    faults = [str(one) for one in read_site(file).notes if isinstance(one, Fault)]
    faults = [one for one in faults if "nodes.node1.kernel_arguments" in one]
    assert [said in one for one in faults] == [True] * bool(said)


def test_hints_lead_from_a_kickstart_s_habits_to_the_keys(tmp_path: Path) -> None:
    first, second = problems_of(
        tmp_path, kernel_site_text(install="kernel_arguments: iommu=pt\n  post: enrol.sh")
    )
    assert "hardware.<name>.kernel_arguments" in first
    assert "install.script" in second and "site.playbooks" in second


def test_only_hypervisors_pass_through(tmp_path: Path) -> None:
    assert variable(kernel_site(GPU), "hardware_passthrough") == {"node1": ["10de:20b5"]}
    (problem,) = problems_of(tmp_path, BASE.replace("  control1:\n", f"  control1:\n    {GPU}\n"))
    assert "control1 runs no VMs" in problem


def test_a_node_replaces_the_keys_of_its_hardware() -> None:
    box = "kernel_arguments: a=1 b\n    serial_console: ttyS1,115200n8"
    assert variable(
        kernel_site(box, "kernel_arguments: []\n    serial_console: none"),
        "hardware_kernel_arguments",
    ) == {
        "control1": ["console=tty0", "console=ttyS1,115200n8", "a=1", "b"],
        "node1": ["console=tty0"],
    }
    own = kernel_site(GPU, "kernel_arguments: [iommu=nopt]")
    assert variable(own, "hardware_kernel_arguments") == {"node1": ["intel_iommu=on", "iommu=nopt"]}


def test_a_site_without_the_keys_leaves_the_boot_loader_alone() -> None:
    plain = inventory(kernel_site(install="serial_console: ttyS0"))
    assert not re.search("'hardware_|pci_devices|PCI_FILTER", str(plain.host_variables))


def test_each_node_s_kickstart_has_its_own_arguments() -> None:
    own = kernel_site("kernel_arguments: [a=1]", "serial_console: ttyS1", "serial_console: ttyS0")
    control, node = (one.text for one in render_all(own, NoHashes(), jobs=1))
    assert '--append="console=tty0 console=ttyS0 a=1"' in control
    assert '--append="console=tty0 console=ttyS1 a=1"' in node


def test_the_bios_menu_cuts_no_entry():
    among = [RELEASES[ReleaseId("almalinux-9")]]
    entries = boot_menu(
        select_nodes(kernel_site(), MediumRequest(everything=True), among=among), "/ks"
    )
    assert max(len(entry.title) for entry in entries) <= 56  # the width of syslinux's menu


def test_the_menu_starts_each_node_s_installer_on_its_console() -> None:
    own = kernel_site(node1="serial_console: ttyS1", install="serial_console: ttyS0")
    among = [RELEASES[ReleaseId("almalinux-9")]]
    entries = boot_menu(select_nodes(own, MediumRequest(everything=True), among=among), "/ks")
    change = BootChange(MediaPlan(label="X", title="x", entries=entries, serial="ttyS0"), "OLD")
    lines = {one.ident: change.command_line("console=ttyS3", one) for one in entries}
    consoles = {name: re.findall(r"console=(\S+)", line) for name, line in lines.items()}
    assert consoles["b2ct-node1"] == ["tty0", "ttyS1"]
    assert consoles["b2ct-control1"] == consoles["b2ct-auto"] == ["tty0", "ttyS0"]


@pytest.mark.parametrize(
    ("version", "filters", "guarded"),
    [("7.0", ["10de:20b5", "0:0"], {}), ("6.10", [None, None], {"node2": ["10de:20b5"]})],
)
def test_no_other_host_offers_a_card_that_it_needs(
    version: str, filters: list, guarded: dict
) -> None:
    own = kernel_site(node1=GPU, extra_sections=f"{NODE2}opennebula: {{version: '{version}'}}\n")
    hosts = inventory(own).site_variables["opennebula_objects_hosts"]
    assert [host.get("attributes", {}).get("PCI_FILTER") for host in hosts] == filters
    assert variable(own, "hardware_offered_devices") == guarded
    assert variable(own, "opennebula_frontend_pci_devices") == {"control1": ["10de:20b5"]}
    assert "52:54:00:20:01:12" in variable(own, "hardware_needed_cards")["node1"]


def test_notes_lead_from_a_template_and_a_filter_to_the_key(tmp_path: Path) -> None:
    template = (
        "templates: {vm: {attributes: {CPU: 1, MEMORY: 512, PCI: [{VENDOR: 10de, DEVICE: '%s'}]}}}"
    )
    by_hand = "hosts: {node1: {attributes: {PCI_FILTER: '10de:*'}}}"
    found = notes_of(
        tmp_path,
        kernel_site_text(GPU, extra_sections=f"opennebula: {{{template % '2330'}, {by_hand}}}\n"),
    )
    assert sum('add passthrough: ["10de:2330"]' in note for note in found) == 1
    assert sum("PCI_FILTER: this replaces the filter" in note for note in found) == 1
    found = notes_of(
        tmp_path, kernel_site_text(GPU, extra_sections=f"opennebula: {{{template % '20b5'}}}\n")
    )
    assert not [note for note in found if "passthrough" in note]


@pytest.mark.parametrize(
    "written",
    [
        ":filter: '0:0'",
        ":filter:\n  - '10de:*'  # GPUs\n  # - '1:2'\n  - '8086::0c03'",
        ":filter:\n- 'a:b'",
    ],
)
def test_the_probe_s_filter_is_replaced_whole(written: str) -> None:
    variables = yaml.safe_load((ROOT / "roles/opennebula_frontend/vars/main.yml").read_text())
    patterns = {
        key: re.compile(one, re.M) for key, one in variables["__opennebula_frontend_pci"].items()
    }
    before = f"#   :filter: '*:*'\n{written}\n\n# Next\n:nvidia_vendors:\n  - '10de'\n"
    after = patterns["any"].sub(":filter: '10de:20b5' # b2ct: passthrough", before)
    assert yaml.safe_load(after) == {":filter": "10de:20b5", ":nvidia_vendors": ["10de"]}
    assert patterns["own"].search(after) and not patterns["own"].search(before)


def test_a_rehearsal_has_neither_the_cards_nor_the_site_s_own_steps(tmp_path: Path) -> None:
    box = f"{GPU}\n    serial_console: ttyS1\n    kernel_arguments: a=1 hugepages=64"
    written = kernel_site_text(box, install="script: enrol.sh")
    (tmp_path / "site.yml").write_text(
        written.replace("site:\n", "site:\n  playbooks: {after: [a.yml]}\n")
    )
    made = lab_site(read_site(tmp_path), ["control1", "node1"], rehearsal=True)
    guests = check_text(made.text, tmp_path / "site.yml")
    assert made.cut_off == ("install.script", "site.playbooks")
    assert guests.resolved["node1"].kernel.arguments == ("a=1",)
    assert not guests.install.script and not guests.site.playbooks.stages
