"""Rotate SSH keys without a lockout.

All nodes accept the new key before it is used, and accept the old key until the new one works.
"""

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
from b2ct.maintain.site import RunningSite, role_script_command, wait_until_ok
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.remote.connection import CommandTimeoutError, NodeBackend, NotReachableError
from b2ct.remote.hosts import ANSWER_S

_RELOAD_S: Final = 30.0


def _oneadmin_key_command(*args: str) -> str:
    """Return the command that runs the front-end role's key.sh as oneadmin."""
    as_oneadmin = 'setpriv --reuid oneadmin --regid "$(id -g oneadmin)" --init-groups'
    return f"cd / && {as_oneadmin} {role_script_command('opennebula_frontend', 'key.sh', *args)}"


def oneadmin_key(running: RunningSite) -> Work:
    """Plan the rotation of the SSH key with which OpenNebula logs in to its hosts.

    A front-end that already has a pending key shows an interrupted rotation, which is resumed with
    that key. All control nodes and hypervisors must be reachable.
    """
    site = running.site
    work = Work(remedy=REMEDY)
    frontends = site.with_role(Role.CONTROL)
    peers = site.with_role(Role.CONTROL, Role.HYPERVISOR)
    pending_keys = query_nodes(running, frontends, _oneadmin_key_command("look"), work)
    query_nodes(running, [name for name in peers if name not in frontends], "true", work)
    if work.obstacles:
        return work
    key_node = next((name for name in frontends if pending_keys[name]), "")
    if key_node:
        work.notes.append(RESUMED_NOTE)
    key_rotation = _OneadminKeyRotation(
        running, frontends, peers, sorted(set(_unmanaged_hosts(running))), work
    )
    work.steps = [
        Step(
            f"Make a new key for {short_list(frontends)}",
            partial(key_rotation.create_key, key_node),
        ),
        Step(
            f"Authorize it on {short_list(peers)}",
            partial(key_rotation.edit_authorized_keys, "authorize"),
        ),
        Step("Log in with it everywhere", key_rotation.test_logins, key_rotation.unmanaged_hosts),
        script_step(
            running, frontends, "Use it, also in the ssh agent", _oneadmin_key_command("switch")
        ),
        Step(
            "Withdraw the old key everywhere", partial(key_rotation.edit_authorized_keys, "retire")
        ),
        script_step(
            running,
            frontends,
            "Take the old key out of the ssh agent",
            _oneadmin_key_command("end"),
        ),
        check_step(running, rotation_job(running, "oneadmin"), frontends),
    ]
    work.notes.append("backups have the old key; make a new one")
    return work


def _unmanaged_hosts(running: RunningSite) -> Iterator[str]:
    """Yield the hosts that OpenNebula logs in to but that site.yml does not list.

    These are hypervisors, and the servers that datastores name. Hosts with the dummy driver need no
    login.
    """
    with running.oned() as oned:
        hosts = oned.info("one.hostpool.info")
        datastores = oned.info("one.datastorepool.info")
    names = [host.findtext("NAME", "") for host in hosts if host.findtext("VM_MAD") != "dummy"]
    for template in datastores.iterfind("DATASTORE/TEMPLATE"):
        names += datastore_logins({attribute.tag: attribute.text for attribute in template})
    return (name for name in names if not is_managed(running.site, name))


@dataclass
class _OneadminKeyRotation:
    """The steps that rotate oneadmin's SSH key.

    ``peers`` are the control nodes and hypervisors; ``unmanaged_hosts`` are not in site.yml.
    """

    running: RunningSite
    frontends: Sequence[str]
    peers: Sequence[str]
    unmanaged_hosts: Sequence[str]
    work: Work
    #: The new public key, followed by the old ones.
    keys: list[str] = field(default_factory=list)

    def create_key(self, key_node: str) -> None:
        """Create the new key on ``key_node`` or the first front-end; copy it to the others.

        ``key_node`` is the front-end that has the new key of an interrupted rotation, or "". The
        new and old public keys are stored in ``self.keys`` for the later steps.
        """
        run = partial(run_on_nodes, self.running)
        key_node = key_node or self.frontends[0]
        run([key_node], "make a key", _oneadmin_key_command("make"))
        if other_frontends := [name for name in self.frontends if name != key_node]:
            key = run([key_node], "read the new key", _oneadmin_key_command("show"))[key_node]
            run(other_frontends, "keep the new key", _oneadmin_key_command("take"), key)
        public_keys = run(self.frontends, "read the public keys", _oneadmin_key_command("prepare"))
        new_key = public_keys[key_node].splitlines()[0]
        lines = "\n".join(public_keys.values()).splitlines()
        # After an interrupted run, a front-end may already use the new key.
        self.keys = [new_key, *(line for line in lines if line and new_key.split()[1] not in line)]

    def edit_authorized_keys(self, verb: str) -> None:
        """Update oneadmin's authorized_keys on all control nodes and hypervisors.

        ``verb`` is ``authorize`` to add the new key, or ``retire`` to remove the old ones.
        """
        keys = "\n".join(self.keys)
        run_on_nodes(
            self.running, self.peers, "change authorized_keys", _oneadmin_key_command(verb), keys
        )

    def test_logins(self) -> Iterator[str]:
        """Try the new key from each front-end; yield the failures that stop the rotation.

        key.sh prints a line for each failed login. A host outside site.yml stops the rotation only
        if the old key still works there (``only-old``). Each such host also gets a note, because
        b2ct does not edit its authorized_keys.
        """
        script = _oneadmin_key_command("try", *self.peers, *self.unmanaged_hosts)
        failed_hosts = set()
        for frontend, output in run_on_nodes(
            self.running, self.frontends, "try the key", script
        ).items():
            for host, login_result, *reason_words in map(str.split, output.splitlines()):
                failed_hosts.add(host)
                if host in self.peers:
                    yield (
                        f"{frontend} cannot log in to {host} with the new key:"
                        f" {' '.join(reason_words)}"
                    )
                elif login_result == "only-old":
                    yield (
                        f"{host} is not in site.yml, and accepts only the old key; authorize"
                        f" /var/lib/one/.ssh/id_rsa.next.pub of {frontend} there"
                    )
        for host in self.unmanaged_hosts:
            first_task = "authorize the new key, and " if host in failed_hosts else ""
            self.work.notes.append(
                f"{host} is not in site.yml: {first_task}remove the old key there"
            )


def host_keys(running: RunningSite, names: Sequence[str]) -> Work:
    """Plan to rotate the SSH host keys of some nodes, and finish interrupted rotations.

    ``host_keys.sh look`` prints "begun" on a node with an interrupted rotation, and then the type
    and text of each key. Nodes that share a key must be rotated together.
    """
    work = Work(remedy=REMEDY)
    script = partial(role_script_command, "base", "host_keys.sh")
    # Query all nodes: any of them may have the others' keys in its known_hosts file.
    answers = query_nodes(running, running.site.nodes, script("look"), work)
    if work.obstacles:
        return work
    keys_by_node = {}
    for name, output in answers.items():
        types_and_keys = output.removeprefix("begun").split()
        keys_by_node[name] = set(types_and_keys[1::2])
    interrupted = [name for name, output in answers.items() if output.startswith("begun")]
    if interrupted:
        work.notes.append(f"{short_list(interrupted)}: {RESUMED_NOTE}")
    nodes = running.ordered_nodes({*names, *interrupted})
    lookups = {name: known_hosts.host_key_lookup(running.hosts.connections[name]) for name in nodes}
    for name, lookup in lookups.items():
        if same_key_nodes := [
            other
            for other in keys_by_node
            if other not in nodes and keys_by_node[other] & keys_by_node[name]
        ]:
            work.obstacles.append(
                f"{name} has the keys of {short_list(same_key_nodes)}; name them, too"
            )
        if lookup.strict and not lookup.has(keys_by_node[name]):
            work.obstacles.append(f"this workstation has the key of {name} in no known_hosts file")
    key_rotation = _HostKeyRotation(running, lookups, work)
    job = rotation_job(running, "host-keys", names)
    work.steps = [
        Step(
            f"Make new keys on {short_list(nodes)}",
            partial(key_rotation.create_keys, script("prepare")),
        ),
        Step(
            "Add them wherever the old ones are known",
            partial(key_rotation.edit_known_hosts, "add"),
            key_rotation.files,
        ),
        script_step(running, nodes, "Let sshd use them", script("switch")),
        Step(
            "Log in, trusting only the new keys",
            partial(wait_until_ok, key_rotation.test_logins, _RELOAD_S),
        ),
        Step(
            "Remove the old keys wherever they are known",
            partial(key_rotation.edit_known_hosts, "replace"),
        ),
        script_step(running, nodes, "End the change", script("end")),
        check_step(running, job, tuple(running.site.nodes), "Check the site"),
    ]
    work.notes.append("other workstations will refuse the new keys until their admins accept them")
    return work


@dataclass
class _HostKeyRotation:
    """The steps that rotate the SSH host keys of the nodes in ``lookups``."""

    running: RunningSite
    lookups: dict[str, known_hosts.HostKeyLookup]
    work: Work
    #: By node, a row for each key: the old key, the type of the new key, and the new key.
    keys: dict[str, list[list[str]]] = field(default_factory=dict)

    @property
    def files(self) -> list[str]:
        """The workstation's known_hosts files for these nodes."""
        return sorted({str(file) for lookup in self.lookups.values() for file in lookup.files})

    def create_keys(self, script: str) -> None:
        """Create the new host keys, and add their fingerprints to the notes."""
        for name, output in run_on_nodes(self.running, self.lookups, "make keys", script).items():
            self.keys[name] = [line.split() for line in output.splitlines()]
            for _, key_type, key in self.keys[name]:
                digest = base64.b64encode(hashlib.sha256(base64.b64decode(key)).digest())
                self.work.notes.append(f"{name}: {key_type} SHA256:{digest.decode().rstrip('=')}")

    def edit_known_hosts(self, verb: str) -> None:
        """Update the known_hosts files on all nodes and on the workstation.

        ``verb`` is ``add`` to add the new keys beside the old ones, or ``replace`` to drop the old
        ones.
        """
        lines = "".join(f"{' '.join(row)}\n" for rows in self.keys.values() for row in rows)
        known_hosts.edit_known_hosts(self.running, self.running.site.nodes, self.files, verb, lines)

    def test_logins(self) -> list[str]:
        """Log in to each node while trusting only its new keys; return the failures."""
        known_hosts_file = self.running.hosts.sockets / "new_keys"
        problems = []
        entries = []
        for name, rows in self.keys.items():
            entries += [f"{name} {key_type} {key}\n" for _, key_type, key in rows]
        known_hosts_file.write_text("".join(entries))
        for name in self.keys:
            connection = self.running.hosts.connections[name]
            options = (
                *("-o", f"HostKeyAlias={name}"),
                *("-o", f"UserKnownHostsFile={known_hosts_file}"),
                *("-o", "UpdateHostKeys=no"),
                *("-o", "GlobalKnownHostsFile=/dev/null"),
                *("-o", "StrictHostKeyChecking=yes"),
                *connection.options,
            )
            try:
                NodeBackend(replace(connection, options=options), None, ANSWER_S).run("true")
            except NotReachableError as error:
                # The remedy is about the admin's known_hosts, which this login does not use.
                problems.append(f"{name}: {error.failure.reason}")
            except CommandTimeoutError as error:
                problems.append(f"{name}: {error}")
        return problems
