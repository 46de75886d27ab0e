"""The values for the kickstart templates."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from b2ct.derived.sources import PackageSource, media_sources, proxy_for
from b2ct.model import Release, ResolvedNode, Site
from b2ct.model.nodes.install import SelinuxMode
from b2ct.model.nodes.kernel import console_arguments
from b2ct.render.el.facts import FACTS, Facts, TimeStyle
from b2ct.render.el.installation import installation, later_packages, package_lines
from b2ct.render.el.network_files import UNUSED_CARDS_DOWN
from b2ct.render.el.summary import node_summary, site_summary
from b2ct.render.package_access import access_lines
from b2ct.render.parts import TargetFile
from b2ct.render.quoting import kickstart_quote as q
from b2ct.render.rendered import Hashes
from b2ct.render.views import Account, InstallView, install_view

#: The authorities that the installer's programs trust.
_BUNDLE: Final = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"


@dataclass(frozen=True)
class LiveImage:
    """A system image on the install key, as an archive at ``path`` in the installer."""

    path: str
    sha256: str


@dataclass(frozen=True)
class KickstartView(InstallView):
    """The values of a kickstart. ``commands`` are its own lines.

    ``image`` is the system image to install; None: packages are installed from a mirror.
    ``trees`` are the addresses of that mirror's repositories, and ``proxy`` the one for them, if
    any. ``consoles`` are the kernel arguments for the site's console.
    """

    facts: Facts
    image: LiveImage | None
    commands: Mapping[str, tuple[str, ...]]
    repositories: tuple[PackageSource, ...]
    time_servers: tuple[str, ...]
    summary: tuple[str, ...]
    trees: tuple[str, ...]
    proxy: str
    consoles: tuple[str, ...]
    unused_cards_down: TargetFile = UNUSED_CARDS_DOWN


def kickstart(
    site: Site,
    release: Release,
    node: ResolvedNode | None,
    hashes: Hashes,
    image: LiveImage | None = None,
) -> KickstartView:
    """Return the values of one node's kickstart, or of the one for every node of ``release``."""
    facts = FACTS[release.major]
    common = install_view(
        site,
        release,
        node,
        hashes,
        partial(installation, facts, site, hashes),
        vlans=facts.vlan_at_install,
    )
    if node:
        common = replace(common, profiles=())
    mirror = None if image else site.install.address(release)
    return KickstartView(
        **vars(common),
        facts=facts,
        image=image,
        commands={
            "source": source_lines(facts, site, release, image),
            "trust": () if image else trust_lines(site),
            "access": access_lines(site, release),
            "later packages": () if image else later_packages(site, release),
            "system": system_lines(facts, site, "reboot --eject", site.install.selinux),
            "accounts": _accounts(facts, common.admins, hashes.hashed("root")),
            "packages": package_lines(facts, site, node)
            if node
            else ("%include /tmp/b2ct/packages.ks",),
        },
        repositories=media_sources(site, release),
        time_servers=site.site.time_servers,
        summary=node_summary(site, node) if node else site_summary(site, release),
        trees=tuple(f"{mirror}/{path}" for _, path in facts.trees) if mirror else (),
        proxy=(proxy_for(site, mirror) or "") if mirror else "",
        consoles=console_arguments(site.install.serial_console),
    )


def source_lines(
    facts: Facts, site: Site, release: Release, image: LiveImage | None = None
) -> tuple[str, ...]:
    """Return the commands that say what is installed: packages of a mirror, or an image."""
    if image:
        return (f"liveimg --url={q(f'file://{image.path}')} --checksum={image.sha256}",)
    mirror = site.install.address(release)
    (_, tree), *more = facts.trees
    lines = [f"url --url={q(f'{mirror}/{tree}')}"]
    lines += [f"repo --name={name} --baseurl={q(f'{mirror}/{path}')}" for name, path in more]
    proxy = proxy_for(site, mirror)
    options = f" --proxy={q(proxy)}" if proxy else ""
    # Python's requests may have read the bundle before %pre, unless a file is named.
    options += f" --sslcacert={_BUNDLE}" if site.site.trust else ""
    return tuple(line + options for line in lines)


def trust_lines(site: Site) -> tuple[str, ...]:
    """Return the section that makes the installer trust the site's authorities, if it has any.

    Anaconda runs %pre before it reads a repository. Only recent releases have %certificate.
    """
    if not site.site.trust:
        return ()
    pem = "".join(site.site.trust).splitlines()
    return ("%pre --erroronfail", f"cat >>{_BUNDLE} <<'B2CT_END'", *pem, "B2CT_END", "%end", "")


def system_lines(
    facts: Facts, site: Site, end: str, selinux: SelinuxMode | None = None
) -> tuple[str, ...]:
    """Return the commands for language, time and security; ``end`` restarts or switches off."""
    general = site.site
    keyboard = f"keyboard {facts.keyboard}{q(general.keyboard)}"
    zone = f"timezone {q(general.timezone)} --utc"
    servers = general.time_servers
    lines = [f"lang {q(general.language)}", keyboard]
    if facts.time_style is TimeStyle.TIMEZONE:
        lines.append(f"{zone} --ntpservers={q(','.join(servers))}")
    else:
        lines.append(zone)
    if facts.time_style is TimeStyle.TIMESOURCE:
        lines += [f"timesource --ntp-server={q(server)}" for server in servers]
    drop = "".join(f" --remove-service={name}" for name in facts.firewall_drop)
    lines += [
        f"selinux --{selinux or SelinuxMode.ENFORCING}",
        f"firewall --enabled --service=ssh{drop}",
        f"services --enabled={','.join(facts.services)}",
        "firstboot --disable",
        "skipx",
    ]
    if facts.eula:
        lines.append("eula --agreed")
    lines.append(end)
    return tuple(lines)


def _accounts(facts: Facts, admins: tuple[Account, ...], root: str | None) -> tuple[str, ...]:
    lines = [f"rootpw --iscrypted {q(root)}" if root else facts.root_locked]
    for admin in admins:
        comment = f" --gecos={q(admin.comment)}" if admin.comment else ""
        password = f"--iscrypted --password={q(admin.hashed)}" if admin.hashed else "--lock"
        lines.append(f"user --name={q(admin.name)} --groups=wheel{comment} {password}")
    if facts.sshkey:
        lines += [
            f"sshkey --username={q(admin.name)} {q(key)}"
            for admin in admins
            for key in admin.ssh_keys
        ]
    return tuple(lines)
