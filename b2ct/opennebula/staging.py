"""Fill the hypervisors' caches with an image. The front-end's program does it, as for a start."""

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
from b2ct.node.ownership import Ours
from b2ct.node.user_text import number_of, printable, text_of
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import ANSWER_S, RemoteHosts
from b2ct.text.console import human_count, say
from b2ct.text.suggest import did_you_mean

COMMAND: Final = ("runuser", "-u", "oneadmin", "--", "/var/lib/one/remotes/tm/local/clone.b2ct")
_RUN: Final = "import os, sys; os.chdir('/'); os.execvp(sys.argv[1], sys.argv[1:])"
#: The longest time until the next hypervisor is done.
_COPY_S: Final = 4 * 3600.0
#: ``STATE`` of an image that is ready, or in use (include/Image.h).
_USABLE: Final = ("1", "2")


@dataclass(frozen=True)
class Staged:
    """For each hypervisor, why it lacks the image; nothing if it has it."""

    image: str
    problems: dict[str, str]

    @property
    def good(self) -> bool:
        """Whether all hypervisors have it."""
        return not any(self.problems.values())

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        nodes = [{"node": name, "problem": why or None} for name, why in self.problems.items()]
        return {"image": self.image, "good": self.good, "nodes": nodes}

    def as_text(self) -> str:
        """Return the problems and a summary."""
        lines = [f"{name}: {why}\n" for name, why in self.problems.items() if why]
        total = human_count(len(self.problems), "hypervisor")
        staged_count = len(self.problems) - len(lines)
        return f"{''.join(lines)}{self.image} is on {staged_count} of {total}.\n"


def targets(site: Site, image: str, nodes: Sequence[str]) -> list[str]:
    """Return the named hypervisors, or all; refuse what site.yml shows to be wrong."""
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
    known = site.with_role(Role.HYPERVISOR)
    for name in nodes:
        if name not in known:
            raise B2ctError(f"{name} is not a hypervisor", did_you_mean(name, known))
    return [name for name in known if name in nodes or not nodes]


def stage(hosts: RemoteHosts, front: Frontend, image: str, names: Sequence[str]) -> Staged:
    """Copy an image to the hypervisors that lack it."""
    with open_oned(hosts, front) as oned:
        path = text_of(_find(oned, hosts.site, image), "SOURCE")
        source = f"{text_of(oned.info('one.system.config'), 'HOSTNAME')}:{path}"
    backend = NodeBackend(hosts.connections[front.name], hosts.sockets, ANSWER_S)
    words = (*COMMAND, "stage", source, datastore_location(hosts.site), *names)
    say(f"Copying {image} to {human_count(len(names), 'hypervisor')}.")
    found: dict[str, str] = {}
    with contextlib.closing(LineProgram(backend, _RUN, *words)) as program:
        with contextlib.suppress(TimeoutError):
            while line := program.read(_COPY_S):
                done = json.loads(line)
                found[done["node"]] = done["problem"]
                result = "failed" if done["problem"] else "has it"
                say(f"  {done['node']}: {result} ({len(found)} of {len(names)})")
        if names and not found:
            raise B2ctError(
                f"{front.name}: {program.error or 'no hypervisor has answered'}",
                f"if the cache is new, run: b2ct deploy {hosts.site.site.name}",
            )
    return Staged(image, {name: found.get(name, "the copy has not ended") for name in names})


def _find(oned: Oned, site: Site, name: str) -> Element:
    """Return an image that machines get through the cache."""
    pool = oned.pool("one.imagepool.info")
    if name in site.opennebula.images:
        owner = site.opennebula.images[name].owner or ""
        found = Ours.read(oned.info, "oneadmin").find("image", pool, name, owner)
    else:
        found = next((one for one in pool if text_of(one, "ID") == name), None)
    if found is None:
        raise B2ctError(f"OpenNebula has no image {name}", "see oneimage list, or deploy the site")
    store = text_of(found, "DATASTORE")
    if store not in cached_datastores(site):
        why = f"its datastore {printable(store)} is not one of site.yml with the driver local"
    elif not _is_cached(oned.info("one.datastore.info", number_of(found, "DATASTORE_ID"), False)):
        why = f"in OpenNebula, its datastore {store} lacks the driver local or the cache"
    elif text_of(found, "PERSISTENT") != "0":
        why = "it is persistent"
    elif text_of(found, "STATE") not in _USABLE:
        why = "it is not ready"
    else:
        return found
    raise B2ctError(f"no VM gets the image {name} from a cache: {why}", "see oneimage show")


def _is_cached(store: Element) -> bool:
    """A site that was upgraded from 6.10 keeps the driver ssh."""
    return text_of(store, "TM_MAD") == "local" and store.find("TEMPLATE/B2CT_CACHE") is not None
