"""Write the files of a new site. Existing files are never overwritten."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from importlib import resources
from pathlib import Path
from urllib.parse import urlsplit

import jinja2

from b2ct.check.el import lacks_package
from b2ct.check.nodes.sources import ELREPO
from b2ct.errors import B2ctError
from b2ct.load import VAULT_FILE
from b2ct.load.edit import to_flow_yaml
from b2ct.load.vault_passwords import Vault
from b2ct.model import RELEASES, Family, Release, ReleaseId, Role, Site
from b2ct.model.clusters.cluster import CLUSTER_NAME_MAX
from b2ct.model.opennebula.lines import lines_published_for
from b2ct.new.answers import Answers
from b2ct.new.disk import CACHE_GIB, disk_lines, replicated_gib
from b2ct.new.vault import vault_text
from iso_builder.atomic import write_if_unchanged
from iso_builder.errors import MediaError

_MAX_LABEL_LENGTH = 11
#: Name of the image and template for the new site's first VM.
_FIRST_VM_IMAGE = "debian-13"


def site_text(answers: Answers, file: Path, folder_as_typed: str) -> str:
    """Return the text of the new site file, which passes ``b2ct check`` unchanged.

    :param folder_as_typed: the site's folder as the admin entered it.
    """
    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        autoescape=False,  # noqa: S701 - YAML, quoted by the filter below
    )
    environment.filters["yaml"] = to_flow_yaml
    template = resources.files("b2ct.new").joinpath("site.yml.j2").read_text("utf-8")
    release = RELEASES[ReleaseId(answers.release)]
    controls = [node for node in answers.plan.nodes if Role.CONTROL in node.server.roles]
    return environment.from_string(template).render(
        answers=answers,
        shown=folder_as_typed,
        schema=shlex.quote(str(file.with_name("site.schema.json"))),
        label=_volume_label(answers.name),
        image=_FIRST_VM_IMAGE,
        version=lines_published_for(release)[-1],
        elrepo=ELREPO if answers.vip and release.family is Family.EL else "",
        disk=disk_lines(answers.disk),
        replicated=replicated_gib(
            answers.disk, with_cache=any(Role.CACHE in node.server.roles for node in controls)
        ),
        controls=controls,
        has_cache=answers.plan.has_role(Role.CACHE),
        cache_gib=CACHE_GIB,
        package_domain=_package_domain(release),
        cluster=_cluster_name(answers.name),
        has_gfs2=not lacks_package(release, "gfs2-utils"),
    )


def write_site(
    text: str, site: Site, file: Path, vault: Vault, bmc_passwords: Mapping[str, str]
) -> tuple[Path, ...]:
    """Write the text of a site and its vault; return the written files.

    :raises B2ctError: one of the files exists.
    """
    vault_file = file.parent / VAULT_FILE
    refuse_existing(file)
    encrypted_vault = vault.encrypt(vault_text(site, bmc_passwords=bmc_passwords))
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise B2ctError(
            f"cannot create the folder {file.parent}: {error.strerror}", "choose another place"
        ) from None
    write_if_unchanged(vault_file, None, encrypted_vault, mode=0o600)
    try:
        write_if_unchanged(file, None, text.encode())
    except MediaError:  # such as a full disk: do not leave a partial site behind
        vault_file.unlink()
        raise
    return file, vault_file


def refuse_existing(file: Path) -> None:
    """Raise an error if the site file or its vault exists."""
    for target in (file, file.parent / VAULT_FILE):
        if target.exists() or target.is_symlink():
            raise B2ctError(f"{target} already exists", "choose another name, or remove it")


def _volume_label(name: str) -> str:
    """Derive the label of the site's installer media from the site name."""
    return re.sub(r"[^A-Z0-9_-]", "-", name.upper())[:_MAX_LABEL_LENGTH].rstrip("-") or "B2CT"


def _cluster_name(site_name: str) -> str:
    """Derive a valid cluster name from the site name: short, and starting with a letter."""
    prefixed_name = site_name if site_name[0].isalpha() else f"site-{site_name}"
    return prefixed_name[:CLUSTER_NAME_MAX].rstrip("-")


def _package_domain(release: Release) -> str:
    """Return the domain of a release's package servers in Squid's syntax: ``.debian.org``."""
    host = urlsplit(release.url).hostname or ""
    return "." + ".".join(host.split(".")[-2:])
