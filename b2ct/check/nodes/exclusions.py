"""Rules about the entries of ``install.packages`` that leave a package out."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import Final

from b2ct.check.report import RELEASE_PATHS, Report, short_list
from b2ct.derived.sources import custom_packages
from b2ct.model import Family, Release, Site
from b2ct.model.nodes.install import Package

#: What an EL node needs to boot and to be deployed, besides the packages that its kickstart names.
_BASE_SYSTEM: Final = """
    NetworkManager bash coreutils dnf dracut e2fsprogs efibootmgr glibc grub grub2 grub2-efi-x64
    grub2-pc grub2-tools grubby iproute kernel kernel-core kernel-modules linux-firmware
    mdadm openssh policycoreutils python3 rpm selinux-policy selinux-policy-targeted shadow-utils
    shim-x64 systemd util-linux yum
"""


def check_exclusions(report: Report) -> None:
    """Check that each exclusion is for Enterprise Linux, and spares what the nodes need."""
    site = report.site
    for position, package in enumerate(site.install.packages):
        if not package.excluded:
            continue
        for release in site.releases:
            if package.family in (None, release.family) and (
                problem := _problem(site, package, release)
            ):
                path = ("install", "packages", position)
                report.install_fault(path, *problem, depends_on=RELEASE_PATHS)
                break


def _problem(site: Site, package: Package, release: Release) -> tuple[str, str] | None:
    """Return the message and the hint if a release's installer cannot honour an exclusion."""
    name = package.excluded
    if release.family is Family.DEBIAN:
        hint = f"remove it in install.script or site.playbooks, with: apt-get -y purge '{name}'"
        if any(other.family is Family.EL for other in site.releases):
            hint += f'; for Enterprise Linux alone write {{name: "-{name}", family: el}}'
        return f"b2ct cannot leave a package out of {release.title}", hint
    if not package.name.startswith("-") or package.repository:
        return "this is not how a package is left out on Enterprise Linux", f'write "-{name}"'
    if needed := [other for other in _needed_packages(site, release) if fnmatchcase(other, name)]:
        return f"the nodes need {short_list(needed)}", "remove this exclusion"
    return None


def _needed_packages(site: Site, release: Release) -> list[str]:
    """Return the packages that b2ct or site.yml wants on the nodes of an EL release."""
    # Imported here, because only a site with exclusions needs to load the renderers.
    from b2ct.render.el.facts import FACTS

    facts = FACTS[release.major]
    own = (package.name for package in custom_packages(site, release) if not package.is_group)
    return sorted(
        {*_BASE_SYSTEM.split(), *facts.control.packages, *facts.hypervisor.packages, *own}
    )
