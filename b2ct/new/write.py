"""Write the files of a new site. Existing files are never overwritten."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Iterable, Mapping
from importlib import resources
from pathlib import Path
from urllib.parse import urlsplit

import jinja2

from b2ct.check.el import lacks_package
from b2ct.check.nodes.sources import ELREPO
from b2ct.errors import B2ctError
from b2ct.load.edit import to_flow_yaml
from b2ct.model import RELEASES, Family, Release, ReleaseId, Role
from b2ct.model.clusters.cluster import CLUSTER_NAME_MAX
from b2ct.model.opennebula.lines import lines_published_for
from b2ct.new.answers import Answers
from b2ct.new.disk import CACHE_GIB, disk_lines, replicated_gib
from iso_builder.atomic import write_if_unchanged

_MAX_LABEL_LENGTH = 11
#: Name of the image and template for the new site's first VM.
_FIRST_VM_IMAGE = "debian-13"


def _template(name: str) -> jinja2.Template:
    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        autoescape=False,  # noqa: S701 - YAML, quoted by the filter below
    )
    environment.filters["yaml"] = to_flow_yaml
    environment.filters["disk_lines"] = disk_lines
    return environment.from_string(resources.files("b2ct.new").joinpath(name).read_text("utf-8"))


def host_vars_texts(answers: Answers, folder: Path) -> dict[Path, str]:
    """Return a file in host_vars for each installed server, which keeps its access and network."""
    template = _template("host_vars.yml.j2")
    return {
        folder / "host_vars" / f"{node.server.name}.yml": template.render(
            name=node.server.name,
            logs_in_as_root=node.server.system.login == "root",
            keeps_network=answers.keeps_installed_networks,
        )
        for node in answers.plan.nodes
        if node.server.system
    }


def site_text(answers: Answers, file: Path, folder_as_typed: str) -> str:
    """Return the text of the new site file, which passes ``b2ct check`` unchanged.

    :param folder_as_typed: the site's folder as the admin entered it.
    """
    release = RELEASES[ReleaseId(answers.release)]
    controls = [node for node in answers.plan.nodes if Role.CONTROL in node.server.roles]
    with_cache = any(Role.CACHE in node.server.roles for node in controls)
    sizes = [
        replicated_gib(answers.plan.profiles[node.hardware].disk, with_cache=with_cache)
        for node in controls
    ]
    return _template("site.yml.j2").render(
        answers=answers,
        shown=folder_as_typed,
        schema=shlex.quote(str(file.with_name("site.schema.json"))),
        label=_volume_label(answers.name),
        image=_FIRST_VM_IMAGE,
        version=lines_published_for(release)[-1],
        elrepo=ELREPO if answers.vip and release.family is Family.EL else "",
        replicated=min(sizes, key=lambda gib: gib["images"]),
        controls=controls,
        has_cache=answers.plan.has_role(Role.CACHE),
        cache_gib=CACHE_GIB,
        package_domain=_package_domain(release),
        cluster=_cluster_name(answers.name),
        has_gfs2=not lacks_package(release, "gfs2-utils"),
    )


def write_site(
    texts: Mapping[Path, str], vault_file: Path, encrypted_vault: bytes
) -> tuple[Path, ...]:
    """Write a site's files and its vault, or none of them; return the written files.

    :raises B2ctError: one of the files exists.
    """
    contents = {vault_file: encrypted_vault, **{file: texts[file].encode() for file in texts}}
    refuse_existing(contents)
    for folder in dict.fromkeys(file.parent for file in contents):
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise B2ctError(
                f"cannot create the folder {folder}: {error.strerror}", "choose another place"
            ) from None
    with contextlib.ExitStack() as undo:  # as on a full disk: leave no partial site behind
        for file, content in contents.items():
            if file == vault_file:
                write_if_unchanged(file, None, content, mode=0o600)
            else:
                write_if_unchanged(file, None, content)
            undo.callback(file.unlink)
        undo.pop_all()
    return (*texts, vault_file)


def refuse_existing(files: Iterable[Path]) -> None:
    """Raise an error if one of the files exists."""
    for file in files:
        if file.exists() or file.is_symlink():
            raise B2ctError(f"{file} already exists", "choose another name, or remove it")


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
