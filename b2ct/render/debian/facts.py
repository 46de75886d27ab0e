"""Packages, services and names for Debian's installer."""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlsplit

from b2ct.derived.sources import distribution_packages
from b2ct.model import Release, Role, Site

#: Kernel arguments of every boot entry. The plain text frontend leaves the console free for b2ct's
#: prompts; newt, bterm and screen would read the keystrokes.
INSTALLER_ARGUMENTS = "DEBIAN_FRONTEND=text TERM=dumb"
#: Kernel arguments of the installer's rescue mode.
RESCUE_ARGUMENTS = "rescue/enable=true"
#: The installer reads this preseed from its initrd by default.
PRESEED_PATH = "preseed.cfg"

BOOT_MIB = 1024
EFI_MIB = 512
FILE_SYSTEM = "ext4"

_COMMON_PACKAGES = (
    "apparmor",
    "ca-certificates",
    "chrony",
    "dbus",  # for systemctl, timedatectl and hostnamectl of users other than root
    "ethtool",
    "keyboard-configuration",
    "console-setup",
    "lvm2",
    "multipath-tools",
    "nftables",
    "nvme-cli",
    "open-iscsi",
    "openssh-server",
    "python3",
    "python3-apt",
    "rsync",
    "sg3-utils",
    "sudo",
    "xfsprogs",
)
_HYPERVISOR_PACKAGES = (
    "bridge-utils",
    "libvirt-clients",
    "libvirt-daemon-system",
    "qemu-system-x86",
    "qemu-utils",
)
#: Enabled in the installed system; networking (ifupdown) manages only the loopback interface.
SERVICES = ("chrony", "nftables", "ssh", "systemd-networkd")
#: sshd settings that allow only key logins.
SSHD = (
    "PasswordAuthentication no",
    "KbdInteractiveAuthentication no",
    "PermitRootLogin prohibit-password",
)
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
COMPONENTS = "main non-free-firmware"

#: The layouts that keyboard-configuration/xkb-keymap offers under their XKB name in both releases
#: (console-setup-udeb.templates). Any other layout is set up in the installed system.
_INSTALLER_KEYBOARDS = (
    "al ara ba bd be bg br bt by ca ch cn cz de dk ee epo es et fi gb ge gr hr hu ie il in ir is"
    " it jp kg kh kz la latam lk lt lv mk mm nl no ph pl pt ro rs ru se si sk th tj tr ua us vn"
)


def packages(site: Site, release: Release, roles: Iterable[Role]) -> tuple[str, ...]:
    """Return the packages that a node with these roles needs in addition to the base system."""
    role_packages = _HYPERVISOR_PACKAGES if Role.HYPERVISOR in roles else ()
    return tuple(sorted({*_COMMON_PACKAGES, *role_packages, *distribution_packages(site, release)}))


def language(site: Site) -> str:
    """Return the site's locale, with UTF-8 added if it names no character set."""
    name, separator, modifier = site.site.language.partition("@")
    if "." not in name:
        name = f"{name}.UTF-8"
    return name + separator + modifier


def installer_keyboard(site: Site) -> str:
    """Return the keymap that Debian's installer uses while it runs.

    The installer offers only some layouts, and French only as ``fr(latin9)``. Any other falls back
    to ``us``, which does not affect the installed system.
    """
    layout = site.site.keyboard.partition("-")[0]
    if layout == "fr":
        return "fr(latin9)"
    return layout if layout in _INSTALLER_KEYBOARDS.split() else "us"


def mirror_answers(address: str, release: Release) -> tuple[tuple[str, str, str], ...]:
    """Return the answers about the mirror at ``address``, as (question, type, answer)."""
    parts = urlsplit(address)
    return (
        ("mirror/country", "string", "manual"),
        ("mirror/protocol", "select", parts.scheme),
        (f"mirror/{parts.scheme}/hostname", "string", parts.netloc),
        (f"mirror/{parts.scheme}/directory", "string", parts.path or "/"),
        (f"mirror/{parts.scheme}/proxy", "string", ""),
        ("mirror/suite", "string", release.suite),
    )
