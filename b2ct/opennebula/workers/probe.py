"""Ask the cloud what DIRAC asks it, as the same user, and find what would stop DIRAC.

The calls are those of ``DIRAC.Resources.Computing.CloudProviders.OpenNebula`` (releases 8 and 9).
Workers that are started through EC2 are asked for there. Nothing is started or changed.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from xml.etree import ElementTree

from b2ct.errors import B2ctError
from b2ct.model.opennebula.cloud import BUILTIN_USERS
from b2ct.model.services.workers import StartedBy, Workers
from b2ct.node import client
from b2ct.node.ownership import find_own
from b2ct.node.pools import read_pool
from b2ct.node.programs.ec2.client import ask
from b2ct.node.programs.ec2.errors import Ec2Error
from b2ct.node.user_text import printable, text_of
from b2ct.opennebula.workers.access import Access
from b2ct.opennebula.workers.capacity import HostSize, too_many
from b2ct.text import debug
from b2ct.text.console import human_count

#: DIRAC counts the machines whose names begin like this.
PREFIX: Final = "VMDIRAC3_"
_POWEROFF: Final = "8"
_ANSWER_S: Final = 30.0


@dataclass(frozen=True)
class Probe:
    """What DIRAC sees, and what would stop it. ``machines`` are its workers that exist."""

    name: str
    endpoint: str
    machines: int
    number: int
    problems: tuple[str, ...]

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        return {
            "name": self.name,
            "endpoint": self.endpoint,
            "machines": self.machines,
            "number": self.number,
            "problems": list(self.problems),
        }

    def as_text(self) -> str:
        """Return it in words."""
        free = max(self.number - self.machines, 0)
        answer = f"{human_count(self.machines, 'worker')}, capacity for {free} more"
        lines = [f"{self.name}: {self.endpoint} answers: {answer}"]
        lines += [f"problem: {problem}" for problem in self.problems]
        return "\n".join(lines) + "\n"


@dataclass(frozen=True)
class Probes:
    """The results for several kinds of workers."""

    found: tuple[Probe, ...]

    @property
    def good(self) -> bool:
        """Whether nothing would stop DIRAC."""
        return not any(one.problems for one in self.found)

    def as_json(self) -> dict[str, Any]:
        """Return them as JSON's types."""
        return {"good": self.good, "workers": [one.as_json() for one in self.found]}

    def as_text(self) -> str:
        """Return them one after the other."""
        return "".join(one.as_text() for one in self.found)


def probe(access: Access, name: str, workers: Workers, hosts: Sequence[HostSize] = ()) -> Probe:
    """Make the calls that DIRAC makes before it starts a worker.

    :param hosts: the sizes of the hypervisors, if they are known.
    :raises B2ctError: the cloud does not answer, or refuses the user.
    """
    if workers.started_by is StartedBy.EC2:
        return _by_ec2(access, name, workers, hosts)
    oned = partial(_ask, access, name)
    large: dict[str, None] = {}

    def read_objects(kind: str) -> list[ElementTree.Element]:
        method = f"one.{kind}pool.info"
        return list(read_pool(oned, method, lambda _, reason: large.setdefault(reason)))

    images = read_objects("image")
    templates = read_objects("template")
    all_vms = read_objects("vm")
    machines = [vm for vm in all_vms if text_of(vm, "NAME").startswith(PREFIX)]
    own = find_own(templates, name, BUILTIN_USERS[0])
    image_owner = "" if own is None else text_of(own, "TEMPLATE/DISK/IMAGE_UNAME")
    problems = [
        *large,
        *_named("image", images, workers.image, image_owner or BUILTIN_USERS[0]),
        *_named("template", templates, name, BUILTIN_USERS[0]),
        *_templates(templates),
        *_machines(machines, workers),
    ]
    if problem := too_many(workers, hosts):
        problems.append(problem)
    return Probe(name, access.endpoint, len(machines), workers.number, tuple(problems))


def _by_ec2(access: Access, name: str, workers: Workers, hosts: Sequence[HostSize]) -> Probe:
    url = access.ec2_endpoint
    secret = access.password(name, ec2=True)
    trust = ssl.create_default_context(cadata=access.authority or None)
    try:
        images = ask(url, name, secret, "DescribeImages", trust)
        types = ask(url, name, secret, "DescribeInstanceTypes", trust)
        instances = ask(url, name, secret, "DescribeInstances", trust)
    except Ec2Error as error:
        hint = "run the stage opennebula again; on the front-end: journalctl -u b2ct-ec2"
        raise B2ctError(f"EC2 for {name!r}: {printable(error)}", hint) from None
    problems = [
        f"the user cannot see the {kind} {needed_name!r}; run the stage opennebula again"
        for kind, needed_name, visible_names in (
            ("image", workers.image, images.findall(".//name")),
            ("template", name, types.findall(".//instanceType")),
        )
        if needed_name not in {element.text for element in visible_names}
    ]
    if problem := too_many(workers, hosts):
        problems.append(problem)
    states = [element.text for element in instances.findall(".//instanceState/name")]
    vm_count = len(states) - states.count("terminated")
    return Probe(name, url, vm_count, workers.number, tuple(problems))


def _named(kind: str, pool: list[ElementTree.Element], name: str, owner: str) -> Iterator[str]:
    own = find_own(pool, name, owner)
    if own is None:
        yield f"the user cannot see the {kind} {name!r}; run the stage opennebula again"
    for one in pool:
        if one is not own and text_of(one, "NAME") == name:
            yield (
                f"{printable(text_of(one, 'UNAME'))} shares another {kind} named {name!r}, which"
                f" DIRAC may take for the site's; hide it: one{kind} chmod {text_of(one, 'ID')} 600"
            )


def _templates(templates: list[ElementTree.Element]) -> Iterator[str]:
    for one in templates:
        for key in ("CPU", "MEMORY"):
            value = one.findtext(f"TEMPLATE/{key}")
            # DIRAC reads those of all templates as whole numbers, also of those that it never uses.
            if value is not None and not value.strip().isdecimal():
                yield (
                    f"the template {one.findtext('NAME')!r} has {key} = {printable(value, 40)},"
                    " which DIRAC cannot read, so it starts no workers at all; write a whole"
                    f" number, or hide the template: onetemplate chmod {one.findtext('ID')} 600"
                )


def _machines(machines: list[ElementTree.Element], workers: Workers) -> Iterator[str]:
    finished = [one for one in machines if one.findtext("STATE") == _POWEROFF]
    if finished:
        numbers = ", ".join(one.findtext("ID") or "" for one in finished[:9])
        yield (
            f"{human_count(len(finished), 'finished worker')} still count as running ({numbers});"
            " the hook removes them within seconds: if they stay, read journalctl -t"
            " b2ct-finished-workers on the front-end"
        )
    if len(machines) > workers.number:
        yield (
            f"there are {len(machines)} workers, more than the {workers.number} of site.yml: DIRAC"
            " starts no others before some have finished"
        )


def _ask(access: Access, user: str, method: str, *arguments: int) -> ElementTree.Element:
    """Call a method that answers with XML as DIRAC does, and return the root element."""
    try:
        login = f"{user}:{access.password(user)}"
        oned = client.Client(
            access.endpoint, timeout=_ANSWER_S, login=login, authority=access.authority
        )
        with debug.timed("oned", access.endpoint, method):
            return oned.info(method, *arguments)
    except client.TooLargeError:
        raise
    except client.RefusedError as error:
        raise B2ctError(
            f"OpenNebula refuses {method} to {user!r}: {error.reason}",
            "run the stage opennebula again: it sets the user's password and rights",
        ) from None
    except client.OneError as error:
        if isinstance(cause := error.__cause__, ssl.SSLCertVerificationError):
            raise B2ctError(
                f"the certificate of {access.endpoint} is not valid: {cause.verify_message}",
                "run the stage base again;"
                " see docs/guides/manage-secrets-and-certificates.md, The site CA",
            ) from None
        raise B2ctError(
            f"{access.endpoint} does not answer: {cause}" if cause else error.message,
            "check the network and, on the front-end: systemctl status opennebula nginx",
        ) from None
