"""The preseed's own answers. Those about network and disk come from the script."""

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
    """Write the lines for debconf: owner, question, type, answer."""
    lines = (
        *_system(site),
        *mirror_answers(mirror, release),
        *_accounts(),
        *_packages(site, mirror, release),
        *_end(site),
    )
    return tuple(f"d-i {name} {kind} {value}".rstrip() for name, kind, value in lines)


def _system(site: Site) -> tuple[_Answer, ...]:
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


def _accounts() -> tuple[_Answer, ...]:
    # The script creates the accounts, because the installer saves its answers, and hashes among
    # them.
    return (
        ("passwd/root-login", "boolean", "true"),
        ("passwd/root-password-crypted", "password", "*"),
        ("passwd/make-user", "boolean", "false"),
    )


def _packages(site: Site, mirror: str, release: Release) -> tuple[_Answer, ...]:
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


def consoles(site: Site) -> str:
    """Return the kernel arguments that name the consoles of an installed system."""
    return " ".join(console_arguments(site.install.serial_console))


def _end(site: Site) -> tuple[_Answer, ...]:
    return (
        ("grub-installer/only_debian", "boolean", "true"),
        ("grub-installer/with_other_os", "boolean", "false"),
        # A new mainboard has no boot entries, and looks for a loader in the removable path.
        ("grub-installer/force-efi-extra-removable", "boolean", "true"),
        ("debian-installer/add-kernel-opts", "string", consoles(site)),
        ("finish-install/keep-consoles", "boolean", "true"),
        ("finish-install/reboot_in_progress", "note", ""),
        ("cdrom-detect/eject", "boolean", "true"),
    )
