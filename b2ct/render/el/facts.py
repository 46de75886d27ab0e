"""The differences between the major releases of Enterprise Linux, as data.

Sources: the installers' own code (branches rhel6-branch, rhel7-branch, rhel-8, rhel-9 and
rhel-10 of rhinstaller/anaconda), pykickstart's handlers, and the releases' package groups.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from b2ct.model.nodes.releases import el_repositories


class TimeStyle(StrEnum):
    """How a kickstart names time servers."""

    SCRIPT = "script"  #: not at all; %post writes ntp.conf
    TIMEZONE = "timezone"  #: ``timezone --ntpservers``
    TIMESOURCE = "timesource"  #: ``timesource --ntp-server``


class NetworkFiles(StrEnum):
    """The format of an installed system's network configuration files."""

    IFCFG = "ifcfg"
    KEYFILE = "keyfile"


#: sshd settings that allow only key logins. OpenSSH 8.7 renamed ChallengeResponseAuthentication.
_SSHD = (
    "PasswordAuthentication no",
    "KbdInteractiveAuthentication no",
    "PermitRootLogin prohibit-password",
)
_SSHD_OLD = (
    "PasswordAuthentication no",
    "ChallengeResponseAuthentication no",
    "PermitRootLogin without-password",
)


@dataclass(frozen=True)
class PackageSelection:
    """The content of %packages for one kind of node. ``environment`` is empty if there is none."""

    environment: str
    groups: tuple[str, ...]
    packages: tuple[str, ...]


@dataclass(frozen=True)
class ReleaseFacts:
    """What the installer and the installed system of one major EL release support and need.

    ``trees`` are the repositories below the release's base address, the first one being the install
    tree. ``boot_mib`` is the size of /boot, ``efi_mib`` that of the EFI partition.
    ``firewall_drop`` are the services that the firewall's default zone opens besides ssh.

    ``display``, ``keyboard``, ``boot_drive`` and ``root_locked`` are the release's spelling of a
    kickstart command or option. ``reqpart``, ``sshkey`` and ``eula`` say whether those commands can
    be used.

    ``vlan_at_install`` says whether the installer brings up a VLAN by itself. ``https_mirror`` says
    whether it opens the network for an https:// mirror. If not, an unattended installation needs
    http://. ``sshd_include`` says whether sshd reads /etc/ssh/sshd_config.d.
    """

    major: int
    display: str
    keyboard: str
    time_style: TimeStyle
    network_files: NetworkFiles
    trees: tuple[tuple[str, str], ...]
    control: PackageSelection
    hypervisor: PackageSelection
    services: tuple[str, ...]
    file_system: str
    boot_mib: int
    efi_mib: int
    boot_drive: str
    firewall_drop: tuple[str, ...] = ()
    reqpart: bool = True
    sshkey: bool = True
    eula: bool = True
    systemd: bool = True
    grub2: bool = True
    vlan_at_install: bool = True
    https_mirror: bool = True
    ipv6_gateway: bool = True
    sshd_include: bool = True
    sshd: tuple[str, ...] = _SSHD
    root_locked: str = "rootpw --lock"


#: Packages with the same name in every release.
_COMMON_PACKAGES = (
    "device-mapper-multipath",
    "iscsi-initiator-utils",
    "lvm2",
    "openssh-server",
    "rsync",
    "sg3_utils",
    "sudo",
    "tar",
    "xfsprogs",
)
#: Packages of EL 8 and later: the firewall, time, and what Ansible needs.
_MODERN_PACKAGES = ("chrony", "ethtool", "firewalld", "nvme-cli", "python3-libselinux")
_LIBVIRT_PACKAGES = ("libvirt-client", "libvirt-daemon-kvm", "qemu-kvm")
_SERVICES = ("chronyd", "firewalld", "sshd")


def _with_common_packages(*names: str) -> tuple[str, ...]:
    """Return the given packages together with those of every release, sorted."""
    return tuple(sorted({*_COMMON_PACKAGES, *names}))


def _modern_facts(
    major: int, python_package: str, *, boot_mib: int, time_style: TimeStyle
) -> ReleaseFacts:
    """Return the installer's capabilities, the packages and the defaults for EL 8 or later."""
    release_packages = (*_MODERN_PACKAGES, "policycoreutils-python-utils", python_package)
    return ReleaseFacts(
        major=major,
        display="text --non-interactive",
        keyboard="--vckeymap=",
        time_style=time_style,
        network_files=NetworkFiles.KEYFILE,
        trees=el_repositories(major),
        control=PackageSelection(
            "minimal-environment", (), _with_common_packages(*release_packages)
        ),
        hypervisor=PackageSelection(
            "virtualization-host-environment",
            (),
            _with_common_packages(*release_packages, *_LIBVIRT_PACKAGES),
        ),
        services=_SERVICES,
        file_system="xfs",
        boot_mib=boot_mib,
        efi_mib=600,
        boot_drive="--boot-drive=",
        firewall_drop=("cockpit", "dhcpv6-client"),
        sshd_include=major >= 9,
        sshd=_SSHD if major >= 9 else _SSHD_OLD,
    )


_EL7_PACKAGES = (
    "chrony",
    "ethtool",
    "firewalld",
    "libselinux-python",
    "policycoreutils-python",
    "python",
)
_EL6_PACKAGES = ("ethtool", "libselinux-python", "ntp", "policycoreutils-python", "python")

#: Facts by major release.
FACTS: dict[int, ReleaseFacts] = {
    # ansible-core needs Python 3.8 or later. EL 8's default is 3.6; 8.10 also offers 3.12.
    8: _modern_facts(8, "python3.12", boot_mib=1024, time_style=TimeStyle.TIMEZONE),
    9: _modern_facts(9, "python3", boot_mib=1024, time_style=TimeStyle.TIMESOURCE),
    10: _modern_facts(10, "python3", boot_mib=2048, time_style=TimeStyle.TIMESOURCE),
    7: ReleaseFacts(
        major=7,
        display="cmdline",
        keyboard="--vckeymap=",
        time_style=TimeStyle.TIMEZONE,
        network_files=NetworkFiles.IFCFG,
        trees=el_repositories(7),
        control=PackageSelection("minimal", (), _with_common_packages(*_EL7_PACKAGES)),
        hypervisor=PackageSelection(
            "virtualization-host-environment",
            (),
            _with_common_packages(*_EL7_PACKAGES, "libvirt-client", "qemu-kvm"),
        ),
        services=_SERVICES,
        file_system="xfs",
        boot_mib=1024,
        efi_mib=600,
        boot_drive="--boot-drive=",
        firewall_drop=("dhcpv6-client",),
        sshkey=False,
        sshd_include=False,
        sshd=_SSHD_OLD,
    ),
    6: ReleaseFacts(
        major=6,
        display="cmdline",
        keyboard="",
        time_style=TimeStyle.SCRIPT,
        network_files=NetworkFiles.IFCFG,
        trees=el_repositories(6),
        control=PackageSelection("", ("core", "base"), _with_common_packages(*_EL6_PACKAGES)),
        hypervisor=PackageSelection(
            "",
            ("core", "base", "virtualization", "virtualization-client", "virtualization-platform"),
            _with_common_packages(*_EL6_PACKAGES, "bridge-utils", "libvirt-client", "qemu-kvm"),
        ),
        services=("network", "ntpd", "sshd"),
        file_system="ext4",
        boot_mib=500,
        efi_mib=200,
        boot_drive="--driveorder=",
        reqpart=False,
        sshkey=False,
        eula=False,
        systemd=False,
        grub2=False,
        vlan_at_install=False,
        https_mirror=False,
        ipv6_gateway=False,
        sshd_include=False,
        sshd=_SSHD_OLD,
        root_locked='rootpw --iscrypted --lock "*"',
    ),
}

#: The package groups and environments of each release, for the linter. The lists are not complete:
#: they have only those that make sense on a b2ct server.
_GROUPS_SINCE_7 = {
    "core",
    "debugging",
    "network-file-system-client",
    "performance",
    "remote-system-management",
    "hardware-monitoring",
    "infiniband",
    "virtualization-client",
    "virtualization-hypervisor",
    "virtualization-platform",
    "virtualization-tools",
}
_GROUPS_SINCE_8 = {
    "container-management",
    "development",
    "file-server",
    "guest-agents",
    "headless-management",
    "network-server",
    "security-tools",
    "standard",
    "system-tools",
}
_ENVIRONMENTS_SINCE_8 = {
    "custom-environment",
    "graphical-server-environment",
    "minimal-environment",
    "server-product-environment",
    "virtualization-host-environment",
    "workstation-product-environment",
}
GROUPS: dict[int, frozenset[str]] = {
    6: frozenset(
        {
            "base",
            "client-mgmt-tools",
            "console-internet",
            "core",
            "debugging",
            "directory-client",
            "hardware-monitoring",
            "java-platform",
            "large-systems",
            "network-file-system-client",
            "network-server",
            "network-tools",
            "performance",
            "perl-runtime",
            "server-platform",
            "server-policy",
            "storage-client-fcoe",
            "storage-client-iscsi",
            "storage-client-multipath",
            "system-admin-tools",
            "virtualization",
            "virtualization-client",
            "virtualization-platform",
            "virtualization-tools",
        }
    ),
    7: frozenset({"base", "compat-libraries", "development", "guest-agents", *_GROUPS_SINCE_7}),
    8: frozenset(_GROUPS_SINCE_7 | _GROUPS_SINCE_8),
    9: frozenset(_GROUPS_SINCE_7 | _GROUPS_SINCE_8),
    10: frozenset(_GROUPS_SINCE_7 | _GROUPS_SINCE_8),
}
ENVIRONMENTS: dict[int, frozenset[str]] = {
    6: frozenset(),
    7: frozenset(
        {
            "compute-node-environment",
            "graphical-server-environment",
            "infrastructure-server-environment",
            "minimal",
            "virtualization-host-environment",
        }
    ),
    8: frozenset(_ENVIRONMENTS_SINCE_8),
    9: frozenset(_ENVIRONMENTS_SINCE_8),
    10: frozenset(_ENVIRONMENTS_SINCE_8),
}
