"""Rules about releases, roles and what the installation takes from where."""

from __future__ import annotations

from importlib.metadata import version

from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.check.setups import is_described
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import RELEASES, Family, Release, Role
from b2ct.model.nodes.install import SelinuxMode
from b2ct.text.suggest import did_you_mean


def legacy(report: Report) -> None:
    """A release without security updates needs consent."""
    install = report.site.install
    for path, release in _chosen(report).items():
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


def errata(report: Report) -> None:
    """The nightly updates can tell which updates are for security."""
    for path, release in _chosen(report).items():
        if release.vendor == "centos-stream":
            report.note(
                path,
                f"{release.title} marks no update as one for security, so none is installed at"
                " night",
                "run b2ct update regularly, or choose AlmaLinux or Rocky Linux",
            )


def selinux(report: Report) -> None:
    """SELinux protects the nodes that have it."""
    mode = report.site.install.selinux
    where = ("install", "selinux")
    if mode and all(release.family is not Family.EL for release in _chosen(report).values()):
        report.note(where, "no node has Enterprise Linux", "remove it", depends_on=RELEASE_PATHS)
    elif mode is SelinuxMode.PERMISSIVE:
        report.note(
            where,
            "a permissive SELinux confines neither services nor VMs",
            "write enforcing once b2ct verify shows no denials",
        )


def _chosen(report: Report) -> dict[YamlPath, Release]:
    """Return the releases of the nodes, by each path that chooses one."""
    releases: dict[YamlPath, Release] = {}
    for name, node in report.site.nodes.items():
        path = ("nodes", name, "release") if node.release else ("install", "release")
        releases[path] = report.site.release_of(node)
    return releases


def ansible(report: Report) -> None:
    """Ansible of this machine can manage the packages of every release."""
    ours = version("ansible-core")
    for path, release in _chosen(report).items():
        before = release.ansible_before
        if before and _parts(ours) >= _parts(before):
            major, minor = _parts(before)
            report.note(
                path,
                f"install media can be built, but ansible-core {ours} on this workstation "
                "cannot manage the"
                f" packages of {release.title}: its dnf has Python 3.6",
                f"before you deploy: pip install 'ansible-core~={major}.{minor - 1}.0' (no longer"
                " maintained); or choose EL 9",
            )


def _parts(text: str) -> tuple[int, int]:
    major, minor, *_ = text.split(".")
    return int(major), int(minor)


def roles(report: Report) -> None:
    """Each node's release supports its roles; each role is named once."""
    for name, node in report.site.nodes.items():
        release = report.site.release_of(node)
        seen: set[Role] = set()
        for position, role in enumerate(node.roles):
            path: YamlPath = ("nodes", name, "roles", position)
            if role in seen:
                report.problem(path, f"{role.value!r} is named twice", "remove one")
            seen.add(role)
            if role in release.roles:
                continue
            able = [other.id.value for other in RELEASES.values() if role in other.roles]
            depends: list[YamlPath] = [("nodes", name, "release"), ("install", "release")]
            if able:
                report.problem(
                    path,
                    f"{release.title} does not support the role {role.value!r}",
                    f"choose another release, such as {', '.join(able[:3])}",
                    depends_on=depends,
                )
            else:
                report.problem(
                    path,
                    f"no release supports the role {role.value!r}",
                    "remove the role",
                    depends_on=depends,
                )


def control(report: Report) -> None:
    """A cloud has a node that controls it."""
    if not report.site.with_role(Role.CONTROL):
        report.note(
            ("nodes",),
            "no node has the role control, so no cloud front-end will run here",
            "give one node roles: [control]",
        )


def hardware(report: Report) -> None:
    """Nodes name hardware that is described, and what is described is used."""
    site = report.site
    default = site.node_defaults.hardware
    named: dict[YamlPath, str] = {("node_defaults", "hardware"): default} if default else {}
    for name, node in site.nodes.items():
        if node.hardware is None:
            if not is_described(site, node):
                report.problem(
                    ("nodes", name),
                    "its hardware is not described: it has no disk, volumes or networks",
                    f"add hardware: {' or '.join(site.hardware)}",
                    depends_on=[
                        ("node_defaults",),
                        *(("nodes", name, part) for part in ("hardware", "attach", "disk")),
                    ],
                )
        elif node.hardware != default:
            named["nodes", name, "hardware"] = node.hardware
    for path, name in named.items():
        if name not in site.hardware:
            report.problem(
                path,
                f"unknown hardware {name!r}",
                did_you_mean(name, site.hardware),
                depends_on=[("hardware", name)],
            )
    used = set(named.values())
    for name in site.hardware:
        if name not in used:
            report.note(("hardware", name), "no node uses this hardware", "remove it, or use it")


def sources(report: Report) -> None:
    """Mirrors are for releases in use, and repositories have names of their own."""
    install = report.site.install
    used = {release.id for release in report.site.releases}
    for ident in install.mirrors:
        if ident not in used:
            report.note(
                ("install", "mirrors", ident.value),
                f"no node installs {RELEASES[ident].title}",
                "remove this mirror",
                depends_on=[("install", "release"), ("nodes",)],
            )
        if install.mirrors[ident].security and RELEASES[ident].family is Family.EL:
            report.problem(
                ("install", "mirrors", ident.value, "security"),
                f"{RELEASES[ident].title} gets security updates from the same address as packages",
                "remove it",
            )
    seen: dict[str, int] = {}
    for position, repository in enumerate(install.repositories):
        if repository.name in seen:
            first = ("install", "repositories", seen[repository.name], "name")
            report.problem(
                ("install", "repositories", position, "name"),
                f"{repository.name!r} is already a repository, on line {report.line(first)}",
                "choose another name",
            )
        seen.setdefault(repository.name, position)


def transport(report: Report) -> None:
    """The address that a release is installed from is one that its installer can trust.

    Anaconda checks no package signatures, so a mirror must be encrypted; apt checks them.
    The installer of CentOS 6 opens the network by itself for http:// only.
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
