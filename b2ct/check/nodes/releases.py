"""Rules about OS releases, roles, hardware entries and the installation's package sources."""

from __future__ import annotations

from importlib.metadata import version

from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.check.setups import has_hardware_description
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import RELEASES, Family, Release, Role
from b2ct.model.nodes.install import SelinuxMode
from b2ct.shared.suggest import did_you_mean


def check_legacy_consent(report: Report) -> None:
    """Check that a release without security updates has the ``allow_legacy`` consent."""
    install = report.site.install
    for path, release in _releases_by_path(report).items():
        if not release.legacy:
            continue
        message = f"{release.title} has had no security updates for years"
        if install.allow_legacy:
            report.note(path, message, "keep such nodes off public networks")
        else:
            report.problem(
                path,
                message,
                "choose a current release, or consent with install: allow_legacy: true",
                depends_on=[("install", "allow_legacy")],
            )


def check_security_errata(report: Report) -> None:
    """Note releases without security errata, on which the nightly update installs nothing."""
    for path, release in _releases_by_path(report).items():
        if release.vendor == "centos-stream":
            report.note(
                path,
                f"{release.title} marks no update as one for security, so none is installed at"
                " night",
                "run b2ct update regularly, or choose AlmaLinux or Rocky Linux",
            )


def check_selinux(report: Report) -> None:
    """Note an SELinux mode that is permissive, or that no node can use."""
    mode = report.site.install.selinux
    path = ("install", "selinux")
    if mode and all(
        release.family is not Family.EL for release in _releases_by_path(report).values()
    ):
        report.note(path, "no node has Enterprise Linux", "remove it", depends_on=RELEASE_PATHS)
    elif mode is SelinuxMode.PERMISSIVE:
        report.note(
            path,
            "a permissive SELinux confines neither services nor VMs",
            "write enforcing once b2ct verify shows no denials",
        )


def _releases_by_path(report: Report) -> dict[YamlPath, Release]:
    """Return the nodes' releases, keyed by the path of the setting that selects each."""
    releases: dict[YamlPath, Release] = {}
    for name, node in report.site.nodes.items():
        path = ("nodes", name, "release") if node.release else ("install", "release")
        releases[path] = report.site.release_of(node)
    return releases


def check_ansible_version(report: Report) -> None:
    """Note releases whose packages the workstation's ansible-core is too new to manage."""
    installed_version = version("ansible-core")
    for path, release in _releases_by_path(report).items():
        first_unsupported = release.ansible_before
        if first_unsupported and _major_minor(installed_version) >= _major_minor(first_unsupported):
            major, minor = _major_minor(first_unsupported)
            report.note(
                path,
                f"install media can be built, but ansible-core {installed_version} on this "
                "workstation cannot manage the"
                f" packages of {release.title}: its dnf has Python 3.6",
                f"before you deploy: pip install 'ansible-core~={major}.{minor - 1}.0' (no longer"
                " maintained); or choose EL 9",
            )


def _major_minor(version_text: str) -> tuple[int, int]:
    major, minor, *_ = version_text.split(".")
    return int(major), int(minor)


def check_roles(report: Report) -> None:
    """Check that each node's release supports its roles, and that no role is repeated."""
    for name, node in report.site.nodes.items():
        release = report.site.release_of(node)
        seen_roles: set[Role] = set()
        for position, role in enumerate(node.roles):
            path: YamlPath = ("nodes", name, "roles", position)
            if role in seen_roles:
                report.problem(path, f"{role.value!r} is named twice", "remove one")
            seen_roles.add(role)
            if role in release.roles:
                continue
            supporting_releases = [
                other.id.value for other in RELEASES.values() if role in other.roles
            ]
            depends: list[YamlPath] = [("nodes", name, "release"), ("install", "release")]
            if supporting_releases:
                report.problem(
                    path,
                    f"{release.title} does not support the role {role.value!r}",
                    f"choose another release, such as {', '.join(supporting_releases[:3])}",
                    depends_on=depends,
                )
            else:
                report.problem(
                    path,
                    f"no release supports the role {role.value!r}",
                    "remove the role",
                    depends_on=depends,
                )


def check_has_control_node(report: Report) -> None:
    """Note a site that has no control node."""
    if not report.site.with_role(Role.CONTROL):
        report.note(
            ("nodes",),
            "no node has the role control, so no cloud front-end will run here",
            "give one node roles: [control]",
        )


def check_hardware_names(report: Report) -> None:
    """Check that each node has a hardware description, and note unused ``hardware`` entries."""
    site = report.site
    default_hardware = site.node_defaults.hardware
    references: dict[YamlPath, str] = (
        {("node_defaults", "hardware"): default_hardware} if default_hardware else {}
    )
    for name, node in site.nodes.items():
        if node.hardware is None:
            if not has_hardware_description(site, node):
                report.problem(
                    ("nodes", name),
                    "its hardware is not described: it has no disk, volumes or networks",
                    f"add hardware: {' or '.join(site.hardware)}",
                    depends_on=[
                        ("node_defaults",),
                        *(("nodes", name, part) for part in ("hardware", "attach", "disk")),
                    ],
                )
        elif node.hardware != default_hardware:
            references["nodes", name, "hardware"] = node.hardware
    for path, name in references.items():
        if name not in site.hardware:
            report.problem(
                path,
                f"unknown hardware {name!r}",
                did_you_mean(name, site.hardware),
                depends_on=[("hardware", name)],
            )
    used_names = set(references.values())
    for name in site.hardware:
        if name not in used_names:
            report.note(("hardware", name), "no node uses this hardware", "remove it, or use it")


def check_sources(report: Report) -> None:
    """Check that mirrors are for releases in use, and that repository names are unique."""
    install = report.site.install
    used_release_ids = {release.id for release in report.site.releases}
    for release_id in install.mirrors:
        if release_id not in used_release_ids:
            report.note(
                ("install", "mirrors", release_id.value),
                f"no node installs {RELEASES[release_id].title}",
                "remove this mirror",
                depends_on=[("install", "release"), ("nodes",)],
            )
        if install.mirrors[release_id].security and RELEASES[release_id].family is Family.EL:
            report.problem(
                ("install", "mirrors", release_id.value, "security"),
                f"{RELEASES[release_id].title} gets security updates from the same address"
                " as packages",
                "remove it",
            )
    position_by_name: dict[str, int] = {}
    for position, repository in enumerate(install.repositories):
        if repository.name in position_by_name:
            first_path = ("install", "repositories", position_by_name[repository.name], "name")
            report.problem(
                ("install", "repositories", position, "name"),
                f"{repository.name!r} is already a repository, on line {report.line(first_path)}",
                "choose another name",
            )
        position_by_name.setdefault(repository.name, position)


def check_mirror_scheme(report: Report) -> None:
    """Check that each EL release is installed from a URL scheme that suits its installer.

    Anaconda checks no package signatures (apt does), so its mirror must use HTTPS. The installer of
    CentOS 6 starts the network by itself only for http://.
    """
    mirrors = report.site.install.mirrors
    for release in report.site.releases:
        if release.family is not Family.EL:
            continue
        mirror = mirrors.get(release.id)
        path: YamlPath = ("install", "mirrors", release.id.value, "url")
        depends: list[YamlPath] = [("install", "release"), ("nodes",)]
        if release.major >= 7 and mirror is not None and mirror.url.startswith("http://"):
            report.problem(
                path,
                f"the installer of {release.title} checks no package signatures,"
                " so its mirror must be encrypted",
                "write an https:// address",
                depends_on=depends,
            )
        if release.major < 7 and (mirror or release).url.startswith("https://"):
            report.problem(
                path if mirror else ("install", "release"),
                f"the installer of {release.title} can use https:// addresses only if you"
                " enable it by hand",
                f"give an http:// mirror in your own network: mirrors: {{{release.id.value}:"
                " {url: …}}",
                depends_on=[*depends, path],
            )
