"""Copy an image into the hypervisors' caches, with the same driver script that a VM start uses."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.derived.datastore_folders import datastore_location
from b2ct.derived.starts import cache_percent, cached_datastores
from b2ct.errors import B2ctError
from b2ct.model import Role, Site
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import ANSWER_S, RemoteHosts
from b2ct.shared.node.ownership import Ownership
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.shared.suggest import did_you_mean
from b2ct.text.console import human_count, say

COMMAND: Final = ("runuser", "-u", "oneadmin", "--", "/var/lib/one/remotes/tm/local/clone.b2ct")
_EXEC_SCRIPT: Final = "import os, sys; os.chdir('/'); os.execvp(sys.argv[1], sys.argv[1:])"
#: How long to wait for the next hypervisor to finish its copy.
_COPY_TIMEOUT_S: Final = 4 * 3600.0
#: ``STATE`` of an image that is ready, or in use (include/Image.h).
_USABLE_STATES: Final = ("1", "2")


@dataclass(frozen=True)
class Staged:
    """The result of copying an image into the hypervisors' caches.

    ``problems`` says for each hypervisor why it lacks the image, and is "" for one that has it.
    """

    image: str
    problems: dict[str, str]

    @property
    def good(self) -> bool:
        """Whether all hypervisors have the image."""
        return not any(self.problems.values())

    def as_json(self) -> dict[str, Any]:
        """Return the result for each hypervisor, for ``--json``."""
        nodes = [
            {"node": name, "problem": problem or None} for name, problem in self.problems.items()
        ]
        return {"image": self.image, "good": self.good, "nodes": nodes}

    def as_text(self) -> str:
        """Return the problems and a summary."""
        lines = [f"{name}: {problem}\n" for name, problem in self.problems.items() if problem]
        total = human_count(len(self.problems), "hypervisor")
        staged_count = len(self.problems) - len(lines)
        return f"{''.join(lines)}{self.image} is on {staged_count} of {total}.\n"


def staging_targets(site: Site, image: str, nodes: Sequence[str]) -> list[str]:
    """Return the hypervisors whose cache should get the image: those in ``nodes``, or else all.

    :raises B2ctError: site.yml has no image cache, no such image, or no such hypervisor.
    """
    if not cached_datastores(site):
        raise B2ctError(
            "no datastore of this site can use b2ct's image cache",
            "it is for the transfer driver local; images on shared storage need no staging",
        )
    if not cache_percent(site):
        raise B2ctError(
            "the hypervisors have no cache of images",
            "it is for datastores with the transfer driver local: set"
            " opennebula.image_cache_percent in site.yml, and deploy",
        )
    if image not in site.opennebula.images and not image.isdecimal():
        hint = did_you_mean(image, site.opennebula.images)
        raise B2ctError(f"site.yml has no image {image!r}", hint or "name another one by its ID")
    hypervisors = site.with_role(Role.HYPERVISOR)
    for name in nodes:
        if name not in hypervisors:
            raise B2ctError(f"{name} is not a hypervisor", did_you_mean(name, hypervisors))
    return [name for name in hypervisors if name in nodes or not nodes]


def stage_image(hosts: RemoteHosts, frontend: Frontend, image: str, names: Sequence[str]) -> Staged:
    """Copy an image into the cache of each named hypervisor that lacks it.

    The transfer driver's script on the front-end does the copying, and prints a JSON line as each
    hypervisor finishes. A hypervisor without such a line is reported as unfinished.
    """
    with open_oned(hosts, frontend) as oned:
        path = text_of(_find_cacheable_image(oned, hosts.site, image), "SOURCE")
        source = f"{text_of(oned.info('one.system.config'), 'HOSTNAME')}:{path}"
    backend = NodeBackend(hosts.connections[frontend.name], hosts.sockets, ANSWER_S)
    argv = (*COMMAND, "stage", source, datastore_location(hosts.site), *names)
    say(f"Copying {image} to {human_count(len(names), 'hypervisor')}.")
    problems_by_node: dict[str, str] = {}
    with contextlib.closing(LineProgram(backend, _EXEC_SCRIPT, *argv)) as program:
        with contextlib.suppress(TimeoutError):
            while line := program.read(_COPY_TIMEOUT_S):
                report = json.loads(line)
                problems_by_node[report["node"]] = report["problem"]
                outcome = "failed" if report["problem"] else "has it"
                say(f"  {report['node']}: {outcome} ({len(problems_by_node)} of {len(names)})")
        if names and not problems_by_node:
            raise B2ctError(
                f"{frontend.name}: {program.error or 'no hypervisor has answered'}",
                f"if the cache is new, run: b2ct deploy {hosts.site.site.name}",
            )
    return Staged(
        image, {name: problems_by_node.get(name, "the copy has not ended") for name in names}
    )


def _find_cacheable_image(oned: Oned, site: Site, name: str) -> Element:
    """Return the image with this ID or site.yml name, if VMs would get it from the cache.

    :raises B2ctError: the image does not exist, is not ready, or bypasses the hypervisors' cache.
    """
    pool = oned.pool("one.imagepool.info")
    if name in site.opennebula.images:
        owner = site.opennebula.images[name].owner or ""
        image = Ownership.read(oned.info, "oneadmin").find("image", pool, name, owner)
    else:
        image = next((element for element in pool if text_of(element, "ID") == name), None)
    if image is None:
        raise B2ctError(f"OpenNebula has no image {name}", "see oneimage list, or deploy the site")
    datastore_name = text_of(image, "DATASTORE")
    if datastore_name not in cached_datastores(site):
        reason = (
            f"its datastore {printable(datastore_name)} is not one of site.yml with the"
            " driver local"
        )
    elif not _uses_image_cache(
        oned.info("one.datastore.info", number_of(image, "DATASTORE_ID"), False)
    ):
        reason = (
            f"in OpenNebula, its datastore {datastore_name} lacks the driver local or the cache"
        )
    elif text_of(image, "PERSISTENT") != "0":
        reason = "it is persistent"
    elif text_of(image, "STATE") not in _USABLE_STATES:
        reason = "it is not ready"
    else:
        return image
    raise B2ctError(f"no VM gets the image {name} from a cache: {reason}", "see oneimage show")


def _uses_image_cache(datastore: Element) -> bool:
    """Return whether a datastore in oned has the ``local`` driver and b2ct's image cache.

    This can differ from site.yml, because a site that was upgraded from 6.10 keeps the ``ssh``
    driver.
    """
    return (
        text_of(datastore, "TM_MAD") == "local"
        and datastore.find("TEMPLATE/B2CT_CACHE") is not None
    )
