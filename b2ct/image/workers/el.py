"""The kickstart that installs an Enterprise Linux worker image onto a VM's disk."""

from __future__ import annotations

from typing import Final

from b2ct import __version__
from b2ct.errors import B2ctError, ProblemsError
from b2ct.image.store import Kind, build_command
from b2ct.image.workers import cvmfs
from b2ct.model import RELEASES, Family, Release, Site
from b2ct.render import Rendered, el
from b2ct.render.el.facts import FACTS
from b2ct.render.el.view import source_lines, system_lines, trust_lines
from b2ct.render.environment import render_template
from b2ct.render.logins import refuse_url_credentials
from b2ct.render.package_access import access_lines
from b2ct.shared.network.target_files import TargetFile

#: The Enterprise Linux releases that workers can run.
WORKER_RELEASES: Final = tuple(
    release for release in RELEASES.values() if release.family is Family.EL and release.major >= 9
)
_PACKAGES: Final = (
    "@core",
    "bzip2",
    "chrony",
    "cloud-init",
    "cloud-utils-growpart",
    "dracut-config-generic",
    "firewalld",
    "python3",
    "tar",
)


def worker_kickstart(site: Site, release: Release) -> Rendered:
    """Return the validated kickstart for workers. It has no secrets: the VM has no passwords.

    :raises B2ctError: workers cannot have this release, or the key of the CVMFS client's packages
        cannot be downloaded.
    """
    if release not in WORKER_RELEASES:
        if release.family is Family.DEBIAN:
            hint = f"build their image: {build_command(Kind.WORKER)} --release {release.id}"
        else:
            hint = f"choose one of {', '.join(supported.id for supported in WORKER_RELEASES)}"
        raise B2ctError(f"workers with {release.title} are not installed from this ISO", hint)
    facts = FACTS[release.major]
    text = render_template(
        "worker.j2",
        version=__version__,
        title=f"site {site.site.name}, virtual workers, {release.title}",
        display=facts.display,
        commands=(
            *source_lines(facts, site, release),
            *system_lines(facts, site, "poweroff"),
            facts.root_locked,
        ),
        trust=trust_lines(site),
        access=access_lines(site, release),
        packages=_PACKAGES,
        client=cvmfs.PACKAGES,
        files=(
            TargetFile("/etc/ssh/sshd_config.d/01-b2ct.conf", "0600", facts.sshd),
            # Probing for other clouds' datasources would delay each boot.
            TargetFile(
                "/etc/cloud/cloud.cfg.d/90_b2ct.cfg",
                "0644",
                ("datasource_list: [OpenNebula, None]",),
            ),
            *cvmfs.yum_files(site, release),
            *cvmfs.config_files(site),
        ),
    )
    refuse_url_credentials(text)
    rendered = Rendered("worker", None, release, f"worker.{el.SUFFIX}", text)
    if problems := el.problems(rendered):
        raise ProblemsError(problems)
    return rendered
