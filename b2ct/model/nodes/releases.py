"""Facts about the OS releases that b2ct installs."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from b2ct.model.types import Role
from b2ct.shared.suggest import did_you_mean


class ReleaseId(StrEnum):
    """A release as site.yml and the media catalogue name it."""

    ALMALINUX_8 = "almalinux-8"
    ALMALINUX_9 = "almalinux-9"
    ALMALINUX_10 = "almalinux-10"
    ROCKY_8 = "rocky-8"
    ROCKY_9 = "rocky-9"
    ROCKY_10 = "rocky-10"
    CENTOS_STREAM_9 = "centos-stream-9"
    CENTOS_STREAM_10 = "centos-stream-10"
    CENTOS_7 = "centos-7"
    CENTOS_6 = "centos-6"
    DEBIAN_12 = "debian-12"
    DEBIAN_13 = "debian-13"


class Family(StrEnum):
    """Which installer, hence which answer file, a release has."""

    EL = "el"
    DEBIAN = "debian"


@dataclass(frozen=True)
class Release:
    """Facts about one release.

    ``url`` is the distribution's install tree (EL) or archive (Debian). A ``legacy`` release gets
    no security updates. ``handler`` is pykickstart's version name. ``suite`` is Debian's code name.
    ``roles`` are the node roles that b2ct supports on the release. ``python`` is the interpreter
    for Ansible, where its own choice is wrong. ``ansible_before`` is the first ansible-core that
    cannot manage the release.
    """

    id: ReleaseId
    title: str
    family: Family
    major: int
    url: str
    vendor: str
    roles: frozenset[Role]
    legacy: bool = False
    handler: str = ""
    suite: str = ""
    python: str = ""
    ansible_before: str = ""

    @property
    def group(self) -> str:
        """The Ansible group of nodes of this release: ``el9``, ``debian12``."""
        return f"{self.family.value}{self.major}"

    @property
    def base_id(self) -> str:
        """The catalogue ID of the base medium that installs this release."""
        return f"{self.id}-netboot" if self.family is Family.DEBIAN else str(self.id)


_R = ReleaseId
_ALMA = "https://repo.almalinux.org/almalinux"
_ROCKY = "https://dl.rockylinux.org/pub/rocky"
_STREAM = "https://mirror.stream.centos.org"
_CENTOS_VAULT = "https://vault.centos.org"
_DEBIAN = "https://deb.debian.org/debian"


def _el_release(
    release_id: ReleaseId, title: str, major: int, url: str, vendor: str, *, legacy: bool = False
) -> Release:
    """Return the facts of an Enterprise Linux release."""
    # The cache role needs packages that the vaults of CentOS 6 and 7 no longer carry.
    roles = frozenset({Role.CONTROL, Role.HYPERVISOR}) if legacy else frozenset(Role)
    handler = f"RHEL{major}"
    # EL 8's dnf works only with the system Python 3.6, and ansible-core 2.16 is the last to run on
    # that. b2ct's modules need a newer Python, which EL 8.10 offers in addition.
    python, ansible_before = ("/usr/bin/python3.12", "2.17") if major == 8 else ("", "")
    return Release(
        release_id, title, Family.EL, major, url, vendor, roles, legacy, handler,
        python=python, ansible_before=ansible_before,
    )  # fmt: skip


def _debian_release(release_id: ReleaseId, major: int, suite: str) -> Release:
    title = f"Debian {major}"
    roles = frozenset(Role)
    return Release(release_id, title, Family.DEBIAN, major, _DEBIAN, "debian", roles, suite=suite)


#: Every release by its id.
RELEASES: dict[ReleaseId, Release] = {
    release.id: release
    for release in (
        _el_release(_R.ALMALINUX_8, "AlmaLinux 8", 8, f"{_ALMA}/8", "almalinux"),
        _el_release(_R.ALMALINUX_9, "AlmaLinux 9", 9, f"{_ALMA}/9", "almalinux"),
        _el_release(_R.ALMALINUX_10, "AlmaLinux 10", 10, f"{_ALMA}/10", "almalinux"),
        _el_release(_R.ROCKY_8, "Rocky Linux 8", 8, f"{_ROCKY}/8", "rocky"),
        _el_release(_R.ROCKY_9, "Rocky Linux 9", 9, f"{_ROCKY}/9", "rocky"),
        _el_release(_R.ROCKY_10, "Rocky Linux 10", 10, f"{_ROCKY}/10", "rocky"),
        _el_release(
            _R.CENTOS_STREAM_9, "CentOS Stream 9", 9, f"{_STREAM}/9-stream", "centos-stream"
        ),
        _el_release(
            _R.CENTOS_STREAM_10, "CentOS Stream 10", 10, f"{_STREAM}/10-stream", "centos-stream"
        ),
        _el_release(
            _R.CENTOS_7, "CentOS 7.9", 7, f"{_CENTOS_VAULT}/7.9.2009", "centos", legacy=True
        ),
        _el_release(_R.CENTOS_6, "CentOS 6.7", 6, f"{_CENTOS_VAULT}/6.7", "centos", legacy=True),
        _debian_release(_R.DEBIAN_12, 12, "bookworm"),
        _debian_release(_R.DEBIAN_13, 13, "trixie"),
    )
}
#: The Debian releases, for which b2ct builds system images.
DEBIAN_RELEASES = tuple(release for release in RELEASES.values() if release.family is Family.DEBIAN)


def el_repositories(major: int) -> tuple[tuple[str, str], ...]:
    """Return (name, folder) of an EL release's repositories; the install tree is first."""
    if major < 8:
        return ("os", "os/x86_64/"), ("updates", "updates/x86_64/")
    return ("BaseOS", "BaseOS/x86_64/os/"), ("AppStream", "AppStream/x86_64/os/")


def release_hint(name: str) -> str:
    """Return a "did you mean" hint for a release name that b2ct does not know.

    A release without security updates is suggested only if its number is in ``name``.
    """
    candidates = [
        release.id.value
        for release in RELEASES.values()
        if not release.legacy or str(release.major) in name
    ]
    return did_you_mean(name, candidates)
