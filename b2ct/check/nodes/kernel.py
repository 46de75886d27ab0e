"""Rules about kernel arguments, and PCI devices for virtual machines."""

from __future__ import annotations

import re
from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role
from b2ct.model.nodes.kernel import argument_name

_DOCS_PAGE: Final = "docs/reference/opennebula.md, PCI and GPU passthrough"
_NO_IOMMU: Final = re.compile(r"(intel_|amd_)?iommu=(.*,)?off(,.*)?")
#: With this argument the kernel opens no IPv6 socket (Documentation/networking/ipv6.rst of Linux).
_NO_IPV6: Final = re.compile(r"ipv6\.disable=0*[1-9][0-9]*")
#: Arguments for a network system disk: from dracut.cmdline(7), and iscsi_* of Debian's open-iscsi.
_NETWORK_DISK: Final = re.compile(
    r"rd\.(iscsi|nvmf)\.|iscsi_[a-z_]+(=|$)|fcoe=|netroot=iscsi|ip=ibft"
)


def _setting_path(report: Report, name: str, key: str) -> YamlPath:
    """Return the path of a node's setting: in the node's entry, or in its ``hardware``."""
    node = report.site.nodes[name]
    is_on_node = key in node.model_fields_set or node.hardware is None
    return ("nodes", name, key) if is_on_node else ("hardware", str(node.hardware), key)


def check_passthrough(report: Report) -> None:
    """Check that a node with PCI passthrough is a hypervisor with its IOMMU enabled."""
    problems_by_path: dict[YamlPath, tuple[str, str]] = {}
    for name, node in report.site.resolved.items():
        kernel = node.kernel
        if report.site.nodes[name].passthrough and Role.HYPERVISOR not in node.roles:
            problems_by_path["nodes", name, "passthrough"] = (
                f"{name} runs no VMs",
                "remove this setting, or give the node the role hypervisor",
            )
        if not kernel.passthrough:
            continue
        if node.release.legacy:
            problems_by_path[_setting_path(report, name, "passthrough")] = (
                f"b2ct cannot pass devices through on {node.release.title}",
                "choose a current release, or give such nodes passthrough: []",
            )
        for argument in filter(_NO_IOMMU.fullmatch, kernel.own_arguments):
            problems_by_path[_setting_path(report, name, "kernel_arguments")] = (
                f"{argument} switches off the IOMMU, which passthrough needs",
                "remove one of the two",
            )
    for path, (message, hint) in problems_by_path.items():
        report.problem(path, message, hint)


def check_vfio_arguments(report: Report) -> None:
    """Note the kernel arguments ``vfio-pci.ids`` and ``pci-stub.ids``.

    They take devices from their drivers before b2ct can see whether the node itself needs them. The
    setting ``passthrough`` checks that first.
    """
    paths = []
    for name, node in report.site.resolved.items():
        for argument in node.kernel.own_arguments:
            if argument_name(argument).replace("_", "-") in {"vfio-pci.ids", "pci-stub.ids"}:
                paths.append(_setting_path(report, name, "kernel_arguments"))
    for path in dict.fromkeys(paths):
        report.note(
            path,
            "the kernel takes every device with these IDs, also one that the node needs",
            f"list the IDs under passthrough instead, which checks that (see {_DOCS_PAGE})",
        )


def check_ipv6_enabled(report: Report) -> None:
    """Check that IPv6 is not disabled on a node that runs nginx or has an IPv6 address."""
    problems_by_path: dict[YamlPath, tuple[str, str]] = {}
    for name, node in report.site.resolved.items():
        for argument in filter(_NO_IPV6.fullmatch, node.kernel.own_arguments):
            path = _setting_path(report, name, "kernel_arguments")
            if any(link.ipv6 for link in node.links):
                problems_by_path[path] = (
                    f"with {argument}, {name} cannot have its IPv6 address",
                    "remove it",
                )
            elif Role.CONTROL in node.roles:
                message = (
                    f"with {argument}, nginx on {name} cannot listen on [::] and does not start"
                )
                hint = "remove it, or write ipv6.disable_ipv6=1, which only keeps addresses away"
                problems_by_path.setdefault(path, (message, hint))
    for path, (message, hint) in problems_by_path.items():
        report.fault(path, message, hint)


def check_network_boot_disk(report: Report) -> None:
    """Note kernel arguments for a system disk on the network, which is not supported.

    Such arguments go only to the installed kernel, so the installer would never reach that disk.
    """
    paths = [
        _setting_path(report, name, "kernel_arguments")
        for name, node in report.site.resolved.items()
        if any(map(_NETWORK_DISK.match, node.kernel.own_arguments))
    ]
    for path in dict.fromkeys(paths):
        report.note(
            path,
            "a system disk on iSCSI, FCoE or NVMe over Fabrics is not supported: the installer"
            " does not get these arguments, and logs in to no target",
            "install on a disk of the server (see docs/reference/limitations.md)",
        )


def check_template_pci(report: Report) -> None:
    """Note VM templates that request a PCI device that no hypervisor passes through."""
    site = report.site
    available_ids: list[list[str]] = []
    for node in site.resolved.values():
        available_ids += [pci_id.split(":") for pci_id in node.kernel.passthrough]
    for name, template in site.opennebula.templates.items():
        pci = template.attributes.get("PCI") or ()
        requests = pci if isinstance(pci, tuple | list) else (pci,)
        for request in requests:
            vendor = _requested_pci_id(request, "VENDOR")
            device = _requested_pci_id(request, "DEVICE")
            if any(
                vendor in ("", available_vendor) and device in ("", available_device)
                for available_vendor, available_device in available_ids
            ):
                continue
            example = f"{vendor}:{device}" if vendor and device else "VENDOR:DEVICE"
            report.note(
                ("opennebula", "templates", name, "attributes", "PCI"),
                "no hypervisor passes such a device through, so none has the IOMMU and the driver"
                " vfio-pci set up for it",
                f'add passthrough: ["{example}"] to their hardware (see {_DOCS_PAGE})',
                depends_on=[("hardware",), ("nodes",)],
            )
            break


def _requested_pci_id(request: object, key: str) -> str:
    """Return the VENDOR or DEVICE of a PCI attribute as four hex digits; empty for any."""
    text = str(request.get(key, "")).lower() if isinstance(request, dict) else ""
    return text.removeprefix("0x").zfill(4) if text else ""


def check_pci_filters(report: Report) -> None:
    """Note an OpenNebula host's own PCI_FILTER attribute, which rarely does what is meant.

    Some OpenNebula releases ignore it. Otherwise it replaces the filter that b2ct generates from
    ``passthrough``, and may hide those devices, or it only narrows a default list that is empty.
    """
    site = report.site
    passthrough_nodes = [name for name, node in site.resolved.items() if node.kernel.passthrough]
    for name, host in site.opennebula.hosts.items():
        if "PCI_FILTER" not in host.attributes:
            continue
        if not site.opennebula.line.host_pci_filter:
            message = f"OpenNebula {site.opennebula.version} ignores this attribute"
        elif passthrough_nodes:
            message = f"this replaces the filter that b2ct generates for {name}"
        else:
            message = "this only narrows what OpenNebula's probe reports, by default no device"
        report.note(
            ("opennebula", "hosts", name, "attributes", "PCI_FILTER"),
            message,
            f"remove it, and list the devices under passthrough of the hardware (see {_DOCS_PAGE})",
            depends_on=[("hardware",), ("nodes",), ("opennebula", "version")],
        )
