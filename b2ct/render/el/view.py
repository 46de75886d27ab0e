"""The values for the kickstart templates."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from b2ct.derived.keyboards import el_keymap
from b2ct.derived.sources import PackageSource, media_sources, proxy_for
from b2ct.model import Release, ResolvedNode, Site
from b2ct.model.nodes.install import SelinuxMode
from b2ct.model.nodes.kernel import console_arguments
from b2ct.render.el.facts import FACTS, ReleaseFacts, TimeStyle
from b2ct.render.el.installation import installation, package_lines, post_install_packages
from b2ct.render.el.summary import node_summary, site_summary
from b2ct.render.package_access import access_lines
from b2ct.render.quoting import kickstart_quote as quote
from b2ct.render.rendered import Hashes
from b2ct.render.views import Account, InstallView, install_view
from b2ct.shared.network.keyfiles import UNUSED_NICS_DOWN
from b2ct.shared.network.target_files import TargetFile

#: The CA certificates that the installer's programs trust.
_CA_BUNDLE: Final = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"


@dataclass(frozen=True)
class LiveImage:
    """A system image on the USB key: an archive that the installer finds at ``path``."""

    path: str
    sha256: str


@dataclass(frozen=True)
class KickstartView(InstallView):
    """The values for the kickstart template. ``commands`` are its static lines, by topic.

    ``image`` is the system image to install; if it is None, packages are installed from a mirror.
    ``trees`` are the URLs of that mirror's repositories, and ``proxy`` is their proxy, if any.
    ``consoles`` are the kernel arguments for the site's console.
    """

    facts: ReleaseFacts
    image: LiveImage | None
    commands: Mapping[str, tuple[str, ...]]
    repositories: tuple[PackageSource, ...]
    time_servers: tuple[str, ...]
    summary: tuple[str, ...]
    trees: tuple[str, ...]
    proxy: str
    consoles: tuple[str, ...]
    unused_nics_down: TargetFile = UNUSED_NICS_DOWN


def kickstart_view(
    site: Site,
    release: Release,
    node: ResolvedNode | None,
    hashes: Hashes,
    image: LiveImage | None = None,
) -> KickstartView:
    """Return the template values for one node's kickstart, or for all nodes of ``release``.

    Only the latter, for ``node`` None, also installs servers that are not in site.yml
    (``profiles``). With ``image``, that system image is installed instead of packages from a
    mirror.
    """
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
            "later packages": () if image else post_install_packages(site, release),
            "system": system_lines(facts, site, "reboot --eject", site.install.selinux),
            "accounts": _account_lines(facts, common.admins, hashes.hashed("root")),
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
    facts: ReleaseFacts, site: Site, release: Release, image: LiveImage | None = None
) -> tuple[str, ...]:
    """Return the commands that name the install source: a mirror's repositories, or an image."""
    if image:
        return (f"liveimg --url={quote(f'file://{image.path}')} --checksum={image.sha256}",)
    mirror = site.install.address(release)
    (_, install_tree), *other_trees = facts.trees
    lines = [f"url --url={quote(f'{mirror}/{install_tree}')}"]
    lines += [
        f"repo --name={name} --baseurl={quote(f'{mirror}/{path}')}" for name, path in other_trees
    ]
    proxy = proxy_for(site, mirror)
    options = f" --proxy={quote(proxy)}" if proxy else ""
    # Name the file explicitly: Python's requests may have loaded the bundle before %pre extended
    # it.
    options += f" --sslcacert={_CA_BUNDLE}" if site.site.trust else ""
    return tuple(line + options for line in lines)


def trust_lines(site: Site) -> tuple[str, ...]:
    """Return a %pre section that makes the installer trust the site's CAs, if it has any.

    This works because Anaconda runs %pre before it reads a repository. %certificate is not used,
    because only recent releases have it.
    """
    if not site.site.trust:
        return ()
    pem = "".join(site.site.trust).splitlines()
    return ("%pre --erroronfail", f"cat >>{_CA_BUNDLE} <<'B2CT_END'", *pem, "B2CT_END", "%end", "")


def system_lines(
    facts: ReleaseFacts, site: Site, end: str, selinux: SelinuxMode | None = None
) -> tuple[str, ...]:
    """Return the kickstart commands for locale, time, SELinux, firewall and services.

    :param end: the last command, which reboots or powers off after the installation.
    """
    site_info = site.site
    keymap = el_keymap(site_info.keyboard, facts.major) or site_info.keyboard
    keyboard = f"keyboard {facts.keyboard}{quote(keymap)}"
    timezone_line = f"timezone {quote(site_info.timezone)} --utc"
    time_servers = site_info.time_servers
    lines = [f"lang {quote(site_info.language)}", keyboard]
    if facts.time_style is TimeStyle.TIMEZONE:
        lines.append(f"{timezone_line} --ntpservers={quote(','.join(time_servers))}")
    else:
        lines.append(timezone_line)
    if facts.time_style is TimeStyle.TIMESOURCE:
        lines += [f"timesource --ntp-server={quote(server)}" for server in time_servers]
    remove_options = "".join(f" --remove-service={name}" for name in facts.firewall_drop)
    lines += [
        f"selinux --{selinux or SelinuxMode.ENFORCING}",
        f"firewall --enabled --service=ssh{remove_options}",
        f"services --enabled={','.join(facts.services)}",
        "firstboot --disable",
        "skipx",
    ]
    if facts.eula:
        lines.append("eula --agreed")
    lines.append(end)
    return tuple(lines)


def _account_lines(
    facts: ReleaseFacts, admins: tuple[Account, ...], root_hash: str | None
) -> tuple[str, ...]:
    """Return the ``rootpw``, ``user`` and ``sshkey`` commands for root and the admins."""
    lines = [f"rootpw --iscrypted {quote(root_hash)}" if root_hash else facts.root_locked]
    for admin in admins:
        comment = f" --gecos={quote(admin.comment)}" if admin.comment else ""
        password = f"--iscrypted --password={quote(admin.hashed)}" if admin.hashed else "--lock"
        lines.append(f"user --name={quote(admin.name)} --groups=wheel{comment} {password}")
    if facts.sshkey:
        lines += [
            f"sshkey --username={quote(admin.name)} {quote(key)}"
            for admin in admins
            for key in admin.ssh_keys
        ]
    return tuple(lines)
