"""Query the cloud as DIRAC does, as the same user, and find what would stop DIRAC.

The calls are those of ``DIRAC.Resources.Computing.CloudProviders.OpenNebula`` (releases 8 and 9).
For workers that are started through EC2, the EC2 interface is queried instead. Nothing is started
or changed.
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
from b2ct.opennebula.workers.access import CloudAccess
from b2ct.opennebula.workers.capacity import HostSize, capacity_problem
from b2ct.shared.node import client
from b2ct.shared.node.ownership import find_owned
from b2ct.shared.node.pools import read_pool
from b2ct.shared.node.programs.ec2.client import call_action
from b2ct.shared.node.programs.ec2.errors import Ec2Error
from b2ct.shared.node.user_text import printable, text_of
from b2ct.text import debug
from b2ct.text.console import human_count

#: DIRAC counts the VMs whose names have this prefix.
DIRAC_VM_PREFIX: Final = "VMDIRAC3_"
_POWEROFF: Final = "8"
_RESPONSE_TIMEOUT_S: Final = 30.0


@dataclass(frozen=True)
class ProbeResult:
    """What DIRAC or an EC2 client sees of the cloud, for one entry of ``workers``.

    ``vm_count`` workers exist, and ``limit`` are allowed. ``problems`` would keep it from starting
    more.
    """

    name: str
    endpoint: str
    vm_count: int
    limit: int
    problems: tuple[str, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the result for ``--json``."""
        return {
            "name": self.name,
            "endpoint": self.endpoint,
            "machines": self.vm_count,
            "number": self.limit,
            "problems": list(self.problems),
        }

    def as_text(self) -> str:
        """Return a line with the worker count and the free capacity, and one per problem."""
        free_slots = max(self.limit - self.vm_count, 0)
        summary = f"{human_count(self.vm_count, 'worker')}, capacity for {free_slots} more"
        lines = [f"{self.name}: {self.endpoint} answers: {summary}"]
        lines += [f"problem: {problem}" for problem in self.problems]
        return "\n".join(lines) + "\n"


@dataclass(frozen=True)
class Probes:
    """The probe results for several entries of ``workers`` in site.yml."""

    found: tuple[ProbeResult, ...]

    @property
    def good(self) -> bool:
        """Whether nothing would stop DIRAC."""
        return not any(result.problems for result in self.found)

    def as_json(self) -> dict[str, Any]:
        """Return all results for ``--json``."""
        return {"good": self.good, "workers": [result.as_json() for result in self.found]}

    def as_text(self) -> str:
        """Return the text of all results."""
        return "".join(result.as_text() for result in self.found)


def probe(
    access: CloudAccess, name: str, workers: Workers, hosts: Sequence[HostSize] = ()
) -> ProbeResult:
    """Query the cloud as DIRAC does before it starts a worker, and report what would stop it.

    Workers that are started through EC2 are probed through the EC2 interface instead.

    :param name: the entry of ``workers``, which is also the name of its OpenNebula user and
    template.

    :param hosts: the sizes of the hypervisors, if they are known.

    :raises B2ctError: the cloud does not answer, or refuses the user.
    """
    if workers.started_by is StartedBy.EC2:
        return _probe_ec2(access, name, workers, hosts)
    query = partial(_query_as_user, access, name)
    oversize_messages: dict[str, None] = {}

    def read_objects(kind: str) -> list[ElementTree.Element]:
        method = f"one.{kind}pool.info"
        return list(
            read_pool(query, method, lambda _, reason: oversize_messages.setdefault(reason))
        )

    images = read_objects("image")
    templates = read_objects("template")
    all_vms = read_objects("vm")
    dirac_vms = [vm for vm in all_vms if text_of(vm, "NAME").startswith(DIRAC_VM_PREFIX)]
    site_template = find_owned(templates, name, BUILTIN_USERS[0])
    image_owner = (
        "" if site_template is None else text_of(site_template, "TEMPLATE/DISK/IMAGE_UNAME")
    )
    problems = [
        *oversize_messages,
        *_name_problems("image", images, workers.image, image_owner or BUILTIN_USERS[0]),
        *_name_problems("template", templates, name, BUILTIN_USERS[0]),
        *_template_problems(templates),
        *_worker_vm_problems(dirac_vms, workers),
    ]
    if problem := capacity_problem(workers, hosts):
        problems.append(problem)
    return ProbeResult(name, access.endpoint, len(dirac_vms), workers.number, tuple(problems))


def _probe_ec2(
    access: CloudAccess, name: str, workers: Workers, hosts: Sequence[HostSize]
) -> ProbeResult:
    """Check through EC2 that the user sees the image and instance type, and count its VMs."""
    url = access.ec2_endpoint
    secret = access.password(name, ec2=True)
    tls_context = ssl.create_default_context(cadata=access.authority or None)
    try:
        images = call_action(url, name, secret, "DescribeImages", tls_context)
        types = call_action(url, name, secret, "DescribeInstanceTypes", tls_context)
        instances = call_action(url, name, secret, "DescribeInstances", tls_context)
    except Ec2Error as error:
        hint = "run the stage opennebula again; on the front-end: journalctl -u b2ct-ec2"
        raise B2ctError(f"EC2 for {name!r}: {printable(error)}", hint) from None
    problems = []
    for kind, needed_name, elements in (
        ("image", workers.image, images.findall(".//name")),
        ("template", name, types.findall(".//instanceType")),
    ):
        if needed_name not in {element.text for element in elements}:
            problems.append(
                f"the user cannot see the {kind} {needed_name!r}; run the stage opennebula again"
            )
    if problem := capacity_problem(workers, hosts):
        problems.append(problem)
    states = [element.text for element in instances.findall(".//instanceState/name")]
    vm_count = len(states) - states.count("terminated")
    return ProbeResult(name, url, vm_count, workers.number, tuple(problems))


def _name_problems(
    kind: str, pool: list[ElementTree.Element], name: str, owner: str
) -> Iterator[str]:
    """Yield the problems in finding the site's image or template by name, as DIRAC does.

    ``pool`` is what the workers' user can see. It must have the object of ``owner``, and no other
    of that name.
    """
    site_object = find_owned(pool, name, owner)
    if site_object is None:
        yield f"the user cannot see the {kind} {name!r}; run the stage opennebula again"
    for element in pool:
        if element is not site_object and text_of(element, "NAME") == name:
            yield (
                f"{printable(text_of(element, 'UNAME'))} shares another {kind} named {name!r},"
                f" which DIRAC may take for the site's; hide it: one{kind} chmod"
                f" {text_of(element, 'ID')} 600"
            )


def _template_problems(templates: list[ElementTree.Element]) -> Iterator[str]:
    """Yield a problem for each template whose CPU or MEMORY is not an integer."""
    for template in templates:
        for key in ("CPU", "MEMORY"):
            value = template.findtext(f"TEMPLATE/{key}")
            # DIRAC parses these values as integers in all templates, even in those that it never
            # uses.
            if value is not None and not value.strip().isdecimal():
                yield (
                    f"the template {template.findtext('NAME')!r} has {key} ="
                    f" {printable(value, 40)}, which DIRAC cannot read, so it starts no workers"
                    " at all; write a whole number, or hide the template: onetemplate chmod"
                    f" {template.findtext('ID')} 600"
                )


def _worker_vm_problems(vms: list[ElementTree.Element], workers: Workers) -> Iterator[str]:
    """Yield a problem if finished workers still exist, or there are more workers than allowed."""
    finished = [vm for vm in vms if vm.findtext("STATE") == _POWEROFF]
    if finished:
        id_list = ", ".join(vm.findtext("ID") or "" for vm in finished[:9])
        yield (
            f"{human_count(len(finished), 'finished worker')} still count as running ({id_list});"
            " the hook removes them within seconds: if they stay, read journalctl -t"
            " b2ct-finished-workers on the front-end"
        )
    if len(vms) > workers.number:
        yield (
            f"there are {len(vms)} workers, more than the {workers.number} of site.yml: DIRAC"
            " starts no others before some have finished"
        )


def _query_as_user(
    access: CloudAccess, user: str, method: str, *arguments: int
) -> ElementTree.Element:
    """Call oned with a worker user's credentials, as DIRAC does, and return the XML root.

    Errors become a B2ctError with a hint. Only TooLargeError passes through, so that the pool
    reader can request smaller ranges.
    """
    try:
        login = f"{user}:{access.password(user)}"
        oned = client.Client(
            access.endpoint, timeout=_RESPONSE_TIMEOUT_S, login=login, authority=access.authority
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
