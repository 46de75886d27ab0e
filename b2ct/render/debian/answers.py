"""The static debconf answers of a preseed. The script sets those for the network and the disk."""

from __future__ import annotations

from b2ct.derived.sources import security_mirror
from b2ct.model import Release, Site
from b2ct.model.nodes.kernel import console_arguments
from b2ct.render.debian.facts import (
    COMPONENTS,
    installer_keyboard,
    language,
    mirror_answers,
)

_Answer = tuple[str, str, str]


def answers(site: Site, release: Release, mirror: str) -> tuple[str, ...]:
    """Return the preseed's debconf lines, each with owner, question, type and value."""
    lines = (
        *_system_answers(site),
        *mirror_answers(mirror, release),
        *_account_answers(),
        *_package_answers(site, mirror, release),
        *_final_answers(site),
    )
    return tuple(f"d-i {name} {kind} {value}".rstrip() for name, kind, value in lines)


def _system_answers(site: Site) -> tuple[_Answer, ...]:
    return (
        ("debconf/priority", "select", "critical"),
        ("debian-installer/locale", "string", language(site)),
        ("keyboard-configuration/xkb-keymap", "select", installer_keyboard(site)),
        ("hw-detect/load_firmware", "boolean", "true"),
        ("time/zone", "string", site.site.timezone),
        ("clock-setup/utc", "boolean", "true"),
        ("clock-setup/ntp", "boolean", "true"),
        ("clock-setup/ntp-server", "string", site.site.time_servers[0]),
    )


def _account_answers() -> tuple[_Answer, ...]:
    """Return the answers that lock root's password and make the installer create no user."""
    # The script creates the accounts, because the installer saves its answers, including password
    # hashes.
    return (
        ("passwd/root-login", "boolean", "true"),
        ("passwd/root-password-crypted", "password", "*"),
        ("passwd/make-user", "boolean", "false"),
    )


def _package_answers(site: Site, mirror: str, release: Release) -> tuple[_Answer, ...]:
    """Return the answers for apt's sources, and for a minimal, fully upgraded system."""
    suite = release.suite
    security = security_mirror(site, release)
    return (
        ("base-installer/install-recommends", "boolean", "false"),
        ("base-installer/includes", "string", "ca-certificates"),
        ("apt-setup/non-free-firmware", "boolean", "true"),
        ("apt-setup/non-free", "boolean", "false"),
        ("apt-setup/contrib", "boolean", "false"),
        ("apt-setup/enable-source-repositories", "boolean", "false"),
        ("apt-setup/disable-cdrom-entries", "boolean", "true"),
        # The installer would add these services with http:// addresses.
        ("apt-setup/services-select", "multiselect", ""),
        ("apt-setup/local0/repository", "string", f"{security} {suite}-security {COMPONENTS}"),
        ("apt-setup/local1/repository", "string", f"{mirror} {suite}-updates {COMPONENTS}"),
        ("pkgsel/run_tasksel", "boolean", "false"),
        ("pkgsel/upgrade", "select", "full-upgrade"),
        ("pkgsel/update-policy", "select", "none"),
        ("popularity-contest/participate", "boolean", "false"),
    )


def console_kernel_arguments(site: Site) -> str:
    """Return the kernel arguments that name the consoles of an installed system."""
    return " ".join(console_arguments(site.install.serial_console))


def _final_answers(site: Site) -> tuple[_Answer, ...]:
    """Return the answers for the boot loader and the end of the installation."""
    return (
        ("grub-installer/only_debian", "boolean", "true"),
        ("grub-installer/with_other_os", "boolean", "false"),
        # A replacement mainboard has no boot entries, and looks for a loader in the removable media
        # path.
        ("grub-installer/force-efi-extra-removable", "boolean", "true"),
        ("debian-installer/add-kernel-opts", "string", console_kernel_arguments(site)),
        ("finish-install/keep-consoles", "boolean", "true"),
        ("finish-install/reboot_in_progress", "note", ""),
        ("cdrom-detect/eject", "boolean", "true"),
    )
