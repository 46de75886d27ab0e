"""Replace ssh keys: all accept the new one before it is used, and the old one until that works."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.derived.oneadmin_logins import datastore_logins, is_managed
from b2ct.maintain.access import known_hosts
from b2ct.maintain.access.rotate import (
    REMEDY,
    RESUMED_NOTE,
    check_step,
    query_nodes,
    rotation_job,
    run_on_nodes,
    script_step,
)
from b2ct.maintain.site import RunningSite, step_of, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.node.ssh_errors import HINT
from b2ct.remote.connection import NodeBackend, NotReachableError, TooSlowError
from b2ct.remote.hosts import ANSWER_S

_RELOAD_S: Final = 30.0


def _as_oneadmin(*words: str) -> str:
    user = 'setpriv --reuid oneadmin --regid "$(id -g oneadmin)" --init-groups'
    return f"cd / && {user} {step_of('opennebula_frontend', 'key.sh', *words)}"


def oneadmin_key(running: RunningSite) -> Work:
    """Plan to replace the key with which OpenNebula logs in to its hosts."""
    site = running.site
    work = Work(remedy=REMEDY)
    fronts = site.with_role(Role.CONTROL)
    peers = site.with_role(Role.CONTROL, Role.HYPERVISOR)
    begun = query_nodes(running, fronts, _as_oneadmin("look"), work)
    query_nodes(running, [name for name in peers if name not in fronts], "true", work)
    if work.obstacles:
        return work
    maker = next((name for name in fronts if begun[name]), "")
    if maker:
        work.notes.append(RESUMED_NOTE)
    change = _Oneadmin(running, fronts, peers, sorted(set(_strangers(running))), work)
    work.steps = [
        Step(f"Make a new key for {short_list(fronts)}", partial(change.make, maker)),
        Step(f"Authorize it on {short_list(peers)}", partial(change.tell, "authorize")),
        Step("Log in with it everywhere", change.prove, change.strangers),
        script_step(running, fronts, "Use it, also in the ssh agent", _as_oneadmin("switch")),
        Step("Withdraw the old key everywhere", partial(change.tell, "retire")),
        script_step(running, fronts, "Take the old key out of the ssh agent", _as_oneadmin("end")),
        check_step(running, rotation_job(running, "oneadmin"), fronts),
    ]
    work.notes.append("backups have the old key; make a new one")
    return work


def _strangers(running: RunningSite) -> Iterator[str]:
    """Iterate over the hosts that OpenNebula logs in to, and that are not in site.yml."""
    with running.oned() as oned:
        hosts = oned.info("one.hostpool.info")
        datastores = oned.info("one.datastorepool.info")
    names = [one.findtext("NAME", "") for one in hosts if one.findtext("VM_MAD") != "dummy"]
    for template in datastores.iterfind("DATASTORE/TEMPLATE"):
        names += datastore_logins({attribute.tag: attribute.text for attribute in template})
    return (name for name in names if not is_managed(running.site, name))


@dataclass
class _Oneadmin:
    running: RunningSite
    fronts: Sequence[str]
    peers: Sequence[str]
    strangers: Sequence[str]
    work: Work
    #: The new public key, and then the old ones.
    keys: list[str] = field(default_factory=list)

    def make(self, maker: str) -> None:
        run = partial(run_on_nodes, self.running)
        maker = maker or self.fronts[0]
        run([maker], "make a key", _as_oneadmin("make"))
        if others := [name for name in self.fronts if name != maker]:
            key = run([maker], "read the new key", _as_oneadmin("show"))[maker]
            run(others, "keep the new key", _as_oneadmin("take"), key)
        said = run(self.fronts, "read the public keys", _as_oneadmin("prepare"))
        new = said[maker].splitlines()[0]
        lines = "\n".join(said.values()).splitlines()
        # After an interruption, the key that a front-end uses may be the new one.
        self.keys = [new, *(line for line in lines if line and new.split()[1] not in line)]

    def tell(self, verb: str) -> None:
        keys = "\n".join(self.keys)
        run_on_nodes(self.running, self.peers, "change authorized_keys", _as_oneadmin(verb), keys)

    def prove(self) -> Iterator[str]:
        script = _as_oneadmin("try", *self.peers, *self.strangers)
        failed = set()
        for front, text in run_on_nodes(self.running, self.fronts, "try the key", script).items():
            for host, works, *why in map(str.split, text.splitlines()):
                failed.add(host)
                if host in self.peers:
                    yield f"{front} cannot log in to {host} with the new key: {' '.join(why)}"
                elif works == "only-old":
                    yield (
                        f"{host} is not in site.yml, and accepts only the old key; authorize"
                        f" /var/lib/one/.ssh/id_rsa.next.pub of {front} there"
                    )
        for host in self.strangers:
            first_task = "authorize the new key, and " if host in failed else ""
            self.work.notes.append(
                f"{host} is not in site.yml: {first_task}remove the old key there"
            )


def host_keys(running: RunningSite, names: Sequence[str]) -> Work:
    """Plan to replace the host keys of some nodes, and of those whose change was interrupted."""
    work = Work(remedy=REMEDY)
    script = partial(step_of, "base", "host_keys.sh")
    # Any node may know the keys of the others.
    answers = query_nodes(running, running.site.nodes, script("look"), work)
    if work.obstacles:
        return work
    keys = {}
    for name, output in answers.items():
        types_and_keys = output.removeprefix("begun").split()
        keys[name] = set(types_and_keys[1::2])
    begun = [name for name, output in answers.items() if output.startswith("begun")]
    if begun:
        work.notes.append(f"{short_list(begun)}: {RESUMED_NOTE}")
    nodes = running.known({*names, *begun})
    lookups = {name: known_hosts.host_key_lookup(running.hosts.connections[name]) for name in nodes}
    for name, lookup in lookups.items():
        if twins := [one for one in keys if one not in nodes and keys[one] & keys[name]]:
            work.obstacles.append(f"{name} has the keys of {short_list(twins)}; name them, too")
        if lookup.strict and not lookup.has(keys[name]):
            work.obstacles.append(f"this workstation has the key of {name} in no known_hosts file")
    change = _HostKeys(running, lookups, work)
    job = rotation_job(running, "host-keys", names)
    work.steps = [
        Step(f"Make new keys on {short_list(nodes)}", partial(change.make, script("prepare"))),
        Step("Add them wherever the old ones are known", partial(change.tell, "add"), change.files),
        script_step(running, nodes, "Let sshd use them", script("switch")),
        Step("Log in, trusting only the new keys", partial(until_none, change.prove, _RELOAD_S)),
        Step("Remove the old keys wherever they are known", partial(change.tell, "replace")),
        script_step(running, nodes, "End the change", script("end")),
        check_step(running, job, tuple(running.site.nodes), "Check the site"),
    ]
    work.notes.append("other workstations will refuse the new keys until their admins accept them")
    return work


@dataclass
class _HostKeys:
    running: RunningSite
    lookups: dict[str, known_hosts.HostKeyLookup]
    work: Work
    #: By node: each old key, and the type and text of its new one.
    keys: dict[str, list[list[str]]] = field(default_factory=dict)

    @property
    def files(self) -> list[str]:
        return sorted({str(file) for one in self.lookups.values() for file in one.files})

    def make(self, script: str) -> None:
        for name, text in run_on_nodes(self.running, self.lookups, "make keys", script).items():
            self.keys[name] = [line.split() for line in text.splitlines()]
            for _, kind, key in self.keys[name]:
                digest = base64.b64encode(hashlib.sha256(base64.b64decode(key)).digest())
                self.work.notes.append(f"{name}: {kind} SHA256:{digest.decode().rstrip('=')}")

    def tell(self, verb: str) -> None:
        lines = "".join(f"{' '.join(one)}\n" for keys in self.keys.values() for one in keys)
        known_hosts.edit_known_hosts(self.running, self.running.site.nodes, self.files, verb, lines)

    def prove(self) -> list[str]:
        file = self.running.hosts.sockets / "new_keys"
        problems = []
        entries = []
        for name, rows in self.keys.items():
            entries += [f"{name} {key_type} {key}\n" for _, key_type, key in rows]
        file.write_text("".join(entries))
        for name in self.keys:
            connection = self.running.hosts.connections[name]
            options = (
                *("-o", f"HostKeyAlias={name}"),
                *("-o", f"UserKnownHostsFile={file}"),
                *("-o", "UpdateHostKeys=no"),
                *("-o", "GlobalKnownHostsFile=/dev/null"),
                *("-o", "StrictHostKeyChecking=yes"),
                *connection.options,
            )
            try:
                NodeBackend(replace(connection, options=options), None, ANSWER_S).run("true")
            except (NotReachableError, TooSlowError) as error:
                # The remedies are for the admin's known_hosts, which this login does not use.
                problems.append(f"{name}: {str(error).partition(HINT)[0]}")
        return problems
