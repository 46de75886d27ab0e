"""Find the roles that need not run, because nothing that they depend on has changed.

Each host keeps a receipt of every role that has run there without failure.
docs/reference/deployment.md, Unchanged roles, tells what is in it, and when a role runs again.
"""

from __future__ import annotations

import hashlib
import hmac
import inspect
import json
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from b2ct import __version__
from b2ct.collection.roles import Feature, role_declaration, role_inputs, role_variables
from b2ct.collection.stages import AFTER_STAGE, OWN_ROLE, PRECHECK, STAGES, StageRole, stage_roles
from b2ct.data import collection_folder
from b2ct.deploy import on_host
from b2ct.deploy.playbook import FORKS
from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError
from b2ct.inventory import LOCAL_FILES
from b2ct.inventory.shared import SITE_FILE, Shared
from b2ct.model.opennebula.lines import TABLE
from b2ct.node.packing import script_of
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from iso_builder.formats import refuse_newer

#: Where a host keeps its receipts.
FILE: Final = "/var/lib/b2ct/receipts.json"

#: Where the files are whose change makes a role reload something.
WATCHED: Final = ("/etc", "/usr/libexec/b2ct", "/usr/local/sbin", "/var/lib/one/.ssh")

#: Why a role runs on a host, besides repairs.
NEW: Final = "it has not run there, or not to its end"
CHANGED: Final = "its settings, b2ct or the node changed"
SILENT: Final = "the node does not answer"
FACTS: Final = "its settings depend on facts about the node"
OTHERS: Final = "it depends on nodes that are not in this run"
FOLLOWS: Final = "it depends on a role that repairs something"
TOGETHER: Final = "it runs on all of its nodes together"
UNDECLARED: Final = "it has no meta/b2ct.yml, or Ansible takes it from another collection"
LAST: Final = "it comes after roles that run"
_NO_REPAIR: Final = frozenset({NEW, CHANGED, SILENT, FACTS, OTHERS, FOLLOWS, TOGETHER, UNDECLARED})
#: The beginning of the reason for which only some files of a role's tasks run; they follow it.
STEPS: Final = "only its steps "
#: The beginning of the reason for a repair after a failed check.
CHECK_FAILS: Final = "a check fails"

#: The hosts on which a role may depend: two groups, and all but the hypervisors that do not run it.
_ALL: Final = "all"
_CONTROL: Final = "control"
_NEAR: Final = "near"

#: The variables by which other hosts know a host.
_NAMES: Final = frozenset({"ansible_host", "b2ct_fqdn"})

#: Time limit for the removal of receipts: a busy host must not fail a stage.
_BEGIN_S: Final = 600.0

#: Hosts that are named; of more only the number is told.
_SHOWN_HOSTS: Final = 4

#: The hosts on which each role runs, with the reasons.
Due = Mapping[StageRole, Mapping[str, str]]
#: Takes names of roles by host; returns the title of a failed check by host and role.
FailedChecks = Callable[[Mapping[str, Collection[str]]], Mapping[tuple[str, str], str]]


class Receipts:
    """The receipts on the hosts of a run.

    :param key: the key of their hashes, from :func:`key_from`.
    :param own: the hash of the site's folder, for its own playbooks.
    """

    def __init__(self, remote: RemoteHosts, fleet: Fleet, key: bytes, own: str = "") -> None:
        self._remote = remote
        self._fleet = fleet
        self._key = key
        self._own = own
        self._run = uuid4().hex
        self._targets = {target.name: target for target in fleet.targets}
        self._local = fleet.targets[0].variables.get(LOCAL_FILES, {}) if fleet.targets else {}
        self._local_values = list(leaves(self._local))
        #: Hashes that many hosts need, so that the work does not grow with the square of the site.
        self._of_shared: dict[int, str] = {}
        self._of_members: dict[StageRole, str | None] = {}
        self._of_others: dict[tuple[str, StageRole], tuple[str, str] | None] = {}
        #: The stage that :meth:`finish` has begun on some hosts, and their answers.
        self._early: tuple[Due, dict[str, dict[str, Any]]] = {}, {}
        self._features = _features()
        traces = {str(role): feature.traces for role, feature in self._features.items()}
        requests = {name: {"traces": traces} for name in self._targets}
        self._answers, failures = self._ask("read", requests)
        #: The hypervisors that are not control nodes, too.
        self._hypervisors = {*fleet.groups.get("hypervisor", ())}
        self._hypervisors -= {*fleet.groups.get(_CONTROL, ())}
        #: Those of them that this run cannot connect to.
        self.unreachable_hypervisors = frozenset(
            name for name in self._hypervisors & failures.keys() if failures[name].error
        )
        #: The hosts that are not in this run, gave no receipts, or were left out later.
        self.absent = {*fleet.groups.get(_ALL, ())} - self._answers.keys()
        self._all_there = True

    @property
    def answering(self) -> Collection[str]:
        """The hosts whose receipts could be read."""
        return self._answers.keys()

    def every(self, stages: Iterable[str]) -> Due:
        """Return all roles of some stages, except for features where they have never been."""
        roles = [role for stage in stages for role in stage_roles(stage)]
        for role in roles:
            _source(role.name)  # a wrong declaration is refused before anything runs
        return {
            role: {name: "" for name in self.members(role) if not self._never_had(name, role)}
            for role in roles
        }

    def _never_had(self, name: str, role: StageRole) -> bool:
        feature = self._features.get(role)
        target = self._targets[name]
        if feature is None or name not in self._answers:
            return False
        if target.reads_facts or any(switch in target.unknown for switch in feature.switches):
            return False
        defaults = role_variables(role.name, "defaults/main")
        values = (target.variables.get(switch, defaults[switch]) for switch in feature.switches)
        is_off = all(value in (False, []) for value in values)
        return is_off and str(role) not in self._answers[name]["used"]

    def due(
        self,
        stages: Iterable[str],
        failed_checks: FailedChecks,
        prepare: Callable[[Collection[str]], object] = set,
    ) -> Due:
        """Return the roles of some stages that must run, and the precheck of their hosts.

        :param prepare: is called before the checks, with the hosts that have work in any case.
        """
        changed_roles: dict[StageRole, dict[str, str]] = {}
        for stage_role, role_hosts in self.every(stages).items():
            changed_roles[stage_role] = {
                name: why for name in role_hosts if (why := self._difference(stage_role, name))
            }
        certain_roles = self._with_others(changed_roles, {})
        if busy := {name for hosts in certain_roles.values() for name in hosts}:
            prepare(busy & self._answers.keys())
        fitting = self._hosts_roles(
            {role: set(self.members(role)) - hosts.keys() for role, hosts in changed_roles.items()}
        )
        return self._with_others(changed_roles, failed_checks(fitting))

    def after_steps(self, ran: Due, failed_checks: FailedChecks) -> Due:
        """Return what must run because a check fails of a role of which only steps have run.

        Before the steps, its checks would have failed for what the steps were about to do.
        """
        stepped = {
            role: [host for host, reason in reason_by_host.items() if steps(reason)]
            for role, reason_by_host in ran.items()
        }
        failed = failed_checks(self._hosts_roles(stepped)) if any(stepped.values()) else {}
        return self._with_others({role: {} for role in ran}, failed)

    def after_precheck(self, due: Due, left_out: Collection[str]) -> Due:
        """Add what must run together with a hypervisor that Ansible has reached after all."""
        if self.unreachable_hypervisors.issubset(left_out):
            return due
        self.unreachable_hypervisors = self.unreachable_hypervisors.intersection(left_out)
        later = {role: hosts for role, hosts in due.items() if role.stage != PRECHECK}
        return {**due, **self._with_others(later, {})}

    def _hosts_roles(self, hosts: Mapping[StageRole, Collection[str]]) -> dict[str, set[str]]:
        return {name: {it.name for it in hosts if name in hosts[it]} for name in self._answers}

    def _with_others(self, own: Due, failed: Mapping[tuple[str, str], str]) -> Due:
        """Add the roles whose checks have failed, and those that must run with the others."""
        due = {
            role: {name: why for name, why in hosts.items() if not steps(why)}
            for role, hosts in own.items()
        }
        for role in own:
            source = _source(role.name)
            members = self.members(role)
            failures = {
                name: f"{CHECK_FAILS}: {failed[name, role.name]}"
                for name in members
                if (name, role.name) in failed
            }
            due[role] = failures | due[role]
            follows_repair = source.others and any(
                earlier.stage == role.stage
                and earlier.play < role.play
                and not _NO_REPAIR.issuperset(due[earlier].values())
                for earlier in own
            )
            if follows_repair:
                due[role] = dict.fromkeys(members, FOLLOWS) | due[role]
            if role.stage == AFTER_STAGE and any([*due.values(), *own.values()]):
                due[role] = dict.fromkeys(members, LAST) | due[role]
            if source.together and due[role].keys() - self.unreachable_hypervisors:
                due[role] = dict.fromkeys(members, TOGETHER) | due[role]
        for role in own:
            if role.stage == PRECHECK:
                busy_hosts = {name for hosts in due.values() for name in hosts}
                precheck_hosts = {name: "" for name in self.members(role) if name in busy_hosts}
                due[role] = precheck_hosts | due[role]
        return {role: {**own[role], **due[role]} for role in own}

    def begin(
        self, due: Due, *, check: bool = False
    ) -> tuple[Mapping[str, on_host.Unfinished], Mapping[str, str]]:
        """Replace the receipts of a stage's roles that are about to run by a mark.

        :param check: change nothing.
        :return: what earlier runs have left unfinished, by host; and the hosts that did not
            answer, with the reasons.
        """
        prestarted_roles, prestarted_replies = self._early
        early = prestarted_replies if prestarted_roles == due else {}
        self._early = {}, {}
        missing = {
            host: request for host, request in self._beginning(due).items() if host not in early
        }
        answers, failures = self._ask("look" if check else "write", missing, _BEGIN_S)
        unreachable = {host: failure.reason for host, failure in failures.items()}
        unfinished = {
            host: reply["unfinished"]
            for host, reply in (early | answers).items()
            if reply["unfinished"]
        }
        return unfinished, {} if check else unreachable

    def finish(
        self,
        due: Due,
        files: Mapping[tuple[str, str], Collection[str]],
        following: Due,
        incomplete: Collection[str] = (),
    ) -> None:
        """Write the receipts of roles that have run without failure.

        A role without a receipt runs again: a host that does not answer now needs no error.

        :param files: the paths of the files that a role manages, by host and role.
        :param following: the next stage. It begins in the same call, on the hosts that need one.
        :param incomplete: the names of roles that have left work undone for an absent host.
        """
        complete = {role for role in due if self._had_its_hosts(role, incomplete)}

        def hashed(role: StageRole, name: str) -> str | None:
            return self._hash(role, name) if role in complete else None

        def paths(role: StageRole, name: str) -> set[str]:
            before = self._answers[name]["receipts"].get(str(role), {})
            kept = before["paths"] if steps(due[role][name]) else ()
            return {*kept, *files.get((name, role.name), ())}

        beginning = self._beginning(following)
        requests = {}
        for host_name, roles in self._by_host(due).items():
            new_receipts = {
                str(role): [hashed(role, host_name), sorted(paths(role, host_name))]
                for role in roles
            }
            requests[host_name] = {**beginning.get(host_name, {}), "receipts": new_receipts}
        replies, _ = self._ask("write", requests)
        self._early = following, replies

    def unmark(self, due: Due) -> None:
        """Remove the marks of roles that have nothing to make up for, although the stage failed."""
        by_host = self._by_host(due).items()
        self._ask("write", {name: {"unmark": list(map(str, roles))} for name, roles in by_host})

    def last_run(self, stage: str) -> datetime:
        """Return when a role of a stage last ran, by the hosts' clocks; now, if it has no work."""
        times = [
            answer["receipts"][str(role)]["time"]
            for role in stage_roles(stage)
            for answer in self._answers.values()
            if str(role) in answer["receipts"]
        ]
        return datetime.fromtimestamp(max(times), UTC) if times else datetime.now(UTC)

    def miss_a_host(self) -> None:
        """Write no more receipts of roles that depend on other hosts: any may be missing."""
        self._all_there = False

    def members(self, role: StageRole) -> list[str]:
        """Return the hosts of this run that the play of a role selects."""
        return [name for name in self._fleet.matching(role.pattern) if name in self._targets]

    def _had_its_hosts(self, role: StageRole, incomplete: Collection[str]) -> bool:
        """Whether a role has run with all the hosts that it needs outside of its steps."""
        which = _source(role.name).others
        if not which:
            return True
        is_complete = self._all_there and role.name not in incomplete
        return is_complete and self.absent.isdisjoint(self._needed(role, which))

    def _needed(self, role: StageRole, which: str) -> set[str]:
        if which != _NEAR:
            return {*self._fleet.groups.get(which, ())}
        near = {*self._fleet.groups.get(_ALL, ())} - self._hypervisors
        return near.union(self._fleet.matching(role.pattern))

    def _others(self, role: StageRole, which: str) -> tuple[str, str] | None:
        """Hash what some hosts know each other by, and their groups; None if one is missing."""
        key = (which, role)
        groups = self._fleet.groups
        if key not in self._of_others:
            names = identified = self._needed(role, which)
            if which == _NEAR and _source(role.name).together:
                # A replaced member's own receipt makes the role due on all, so it may be down now.
                identified = names - self._hypervisors
            self._of_others[key] = None
            if names <= self._targets.keys() and identified <= self._answers.keys():
                identities = {it: self._answers[it]["identity"] for it in identified}
                known = {it: [identities.get(it), self._values(it, _NAMES)] for it in names}
                among = {group: sorted(names.intersection(groups[group])) for group in groups}
                self._of_others[key] = self._keyed(known), self._keyed(among)
        return self._of_others[key]

    def _by_host(self, due: Due) -> dict[str, list[StageRole]]:
        """Return the roles that are due on each host that has answered and has any."""
        found = {name: [role for role in due if name in due[role]] for name in self._answers}
        return {name: roles for name, roles in found.items() if roles}

    def _beginning(self, due: Due) -> dict[str, dict[str, Any]]:
        """Return the requests that begin a stage, by host."""
        return {
            name: {
                "stage": roles[0].stage,
                "roles": list(map(str, roles)),
                "watched": () if roles[-1].stage == PRECHECK else WATCHED,
            }
            for name, roles in self._by_host(due).items()
        }

    def _difference(self, role: StageRole, name: str) -> str:
        if name not in self._answers:
            return SILENT
        receipt = self._answers[name]["receipts"].get(str(role))
        if receipt is None or not _source(role.name).hash:
            return NEW if _source(role.name).hash else UNDECLARED
        source = _source(role.name)
        expected = self._main_hash(role, name)
        if expected is None:
            return OTHERS if source.others and not self._others(role, source.others) else FACTS
        if not hmac.compare_digest(receipt["hash"][: len(expected)], expected):
            return CHANGED
        if receipt["changed"]:
            return f"{receipt['changed']} is not as it left it"
        had = receipt["hash"][len(expected) :]
        files = [file for file in source.steps if self._step_hash(role, name, file) not in had]
        return STEPS + " ".join(files) if files else ""

    def _hash(self, role: StageRole, name: str) -> str | None:
        """Hash everything on which a role depends on a host; None if that is not known."""
        main = self._main_hash(role, name)
        files = _source(role.name).steps
        return main and main + "".join(self._step_hash(role, name, file) for file in files)

    def _step_hash(self, role: StageRole, name: str, file: str) -> str:
        """Hash what only one file of a role's tasks applies. What is not known never fits."""
        source = _source(role.name)
        values = self._values(name, source.steps[file])
        if source.others:
            peer_hashes = self._others(role, _ALL)
            peers_hash = peer_hashes[0] if peer_hashes and not self.absent else None
        else:
            peers_hash = ""
        # No later run has this run's ID, so the step runs again.
        salt = self._run if None in (values, peers_hash) else ""
        return self._keyed([file, values, peers_hash, salt])

    def _main_hash(self, role: StageRole, name: str) -> str | None:
        source = _source(role.name)
        if role.name == OWN_ROLE and role not in self._of_members:
            everything = {host: self._all_values(host) for host in self.members(role)}
            self._of_members[role] = self._keyed([self._own, everything])
        if source.together and role not in self._of_members:
            each = {member: self._values(member, source.inputs) for member in self.members(role)}
            self._of_members[role] = None if None in each.values() else self._keyed(each)
        values = self._of_members[role] if source.together else self._values(name, source.inputs)
        others = self._others(role, source.others) if source.others else ("", "")
        if values is None or not source.hash or others is None:
            return None
        peer_identities, peer_groups = others
        answer = self._answers[name]
        host_details = [name, answer["system"], answer["identity"], peer_identities]
        if "groups" in source.inputs:
            host_details.append([peer_groups, self._targets[name].groups])
        # A workstation's system for the role follows the hash: without one, any receipt's fits.
        system: str = self._local.get(f"roles/{role.name}", {}).get("sha256", "")
        return self._keyed([str(role), _release(), source.hash, host_details, values]) + system

    def _keyed(self, content: object) -> str:
        text = json.dumps(content, sort_keys=True)
        return hmac.new(self._key, text.encode(), hashlib.sha256).hexdigest()

    def _values(self, name: str, names: frozenset[str]) -> object:
        """Return a host's variables with these names; None if one needs a running playbook."""
        target = self._targets[name]
        if target.unknown & names:
            return None
        # An empty text is the default of those that only some workstations set.
        given = target.variables
        return self._short({key: given[key] for key in names & given.keys() if given[key] != ""})

    def _all_values(self, name: str) -> object:
        """Return a host's variables and secrets, without those of a workstation or a login.

        The files of the site's folder stand for the variables that need a running playbook.
        """
        target = self._targets[name]
        names = (key for key in target.variables if not key.startswith(("ansible_", "__b2ct")))
        return [self._values(name, frozenset(names) - {SITE_FILE}), target.secrets]

    def _short(self, value: object) -> object:
        """Return a value with a hash in place of each long part that other hosts have too.

        The parts from this workstation are left out: receipts hold for every admin.
        """
        if isinstance(value, Shared):
            if id(value.whole) not in self._of_shared:
                self._of_shared[id(value.whole)] = self._keyed(value.whole)
            return [self._of_shared[id(value.whole)], value.without]
        if isinstance(value, dict):
            local = self._local_values
            return {key: self._short(part) for key, part in value.items() if part not in local}
        return [self._short(part) for part in value] if isinstance(value, list) else value

    def _ask(
        self, do: str, requests: Mapping[str, Mapping[str, Any]], timeout_s: float = ANSWER_S
    ) -> tuple[dict[str, dict[str, Any]], dict[str, CommandResult]]:
        """Return the answers to requests by host, and why the other hosts gave none."""
        commands = {}
        source = script_of(Path(on_host.__file__))
        for name, request in requests.items():
            python = str(self._targets[name].variables.get("ansible_python_interpreter", ""))
            program = python if python.startswith("/") else "python3"
            text = json.dumps({"file": FILE, "do": do, "run": self._run, **request})
            # With -I and -S, Python starts without searching for other packages.
            commands[name] = shlex.join([program, "-ISc", source, text])
        # Beside Ansible's own connections, so many that stay open would take too much memory.
        remote = self._remote.passing() if do != "read" and len(commands) > FORKS else self._remote
        results = remote.run_each(commands, timeout_s)
        answers = {name: json.loads(done.text) for name, done in results.items() if not done.code}
        for name, answer in answers.items():
            refuse_newer(answer, f"{FILE} on {name}", B2ctError)
        return answers, {name: done for name, done in results.items() if done.code}


def steps(why: str) -> list[str]:
    """Return the files of tasks that run for a reason; none if the whole role does."""
    return why.removeprefix(STEPS).split() if why.startswith(STEPS) else []


def is_whole(due: Mapping[str, str], hosts: Collection[str]) -> bool:
    """Whether all of a role is due on just these hosts."""
    return due.keys() == {*hosts} and not any(map(steps, due.values()))


def reasons(due: Due, every: Due) -> list[str]:
    """Return in words which roles run, and why; nothing if that is all of them."""
    if all(is_whole(due[role], hosts) for role, hosts in every.items()):
        return []
    lines = []
    for role, hosts in due.items():
        for why in dict.fromkeys(filter(None, hosts.values())):
            names = [name for name, other in hosts.items() if other == why]
            more = [f"and {len(names) - _SHOWN_HOSTS} more"] if len(names) > _SHOWN_HOSTS else []
            where = ", ".join([*names[:_SHOWN_HOSTS], *more])
            lines.append(f"{role.stage}: {role.name} runs on {where}: {why}")
    others = "All other roles" if lines else "All roles"
    return [*lines, f"{others} are left out, because nothing has changed; --full runs them, too."]


@dataclass(frozen=True)
class _Source:
    """A role together with those that it includes. Without a ``hash`` it gets no receipt."""

    hash: str = ""
    inputs: frozenset[str] = frozenset()
    together: bool = False
    #: The other hosts that it depends on, beside its steps; those depend on all.
    others: str = ""
    #: Files of its tasks, with the inputs that only they read. Those are not among ``inputs``.
    steps: Mapping[str, frozenset[str]] = field(default_factory=dict)


@cache
def _source(role: str) -> _Source:
    if role == OWN_ROLE:  # they may use the roles of b2ct
        ours = "" if _is_overridden() else _digest(collection_folder("roles"))
        return _Source(ours, together=True, others=_ALL)
    roles = [role]
    hosts = set()
    for name in roles:  # it grows
        declared = role_declaration(name)
        if declared is None or _is_overridden():
            return _Source()
        hosts.add(declared.hosts)
        roles += [other for other in declared.includes if other not in roles]
    own = role_declaration(role)
    assert own is not None
    parts = {file: frozenset(names) for file, names in own.steps.items()}
    # A role that deals with all hosts in a step does not need them otherwise.
    if "others" in hosts and not parts:
        required_hosts = _ALL
    elif own.hosts == _CONTROL:
        required_hosts = _CONTROL
    elif hosts != {"alone"}:
        required_hosts = _NEAR
    else:
        required_hosts = ""
    return _Source(
        hash="".join(_digest(collection_folder("roles") / name) for name in roles),
        inputs=frozenset[str]().union(*map(role_inputs, roles)).difference(*parts.values()),
        together="together" in hosts,
        others=required_hosts,
        steps=parts,
    )


def _features() -> dict[StageRole, Feature]:
    """Return the roles that declare a feature; another collection's copy may do more."""
    if _is_overridden():
        return {}
    declared = {
        role: role_declaration(role.name) for stage in STAGES for role in stage_roles(stage)
    }
    return {role: found.feature for role, found in declared.items() if found and found.feature}


def _is_overridden() -> bool:
    """Whether Ansible finds another copy of the collection first, as in ~/.ansible/collections."""
    first = next(iter(import_module("ansible_collections.b2ct.cloud").__path__))
    return Path(first, "plugins").resolve() != collection_folder("plugins").resolve()


@cache
def _release() -> list[str]:
    """Return the versions of b2ct and Ansible, and hashes of the code and data that roles use."""
    from ansible.release import __version__ as ansible_version

    return [
        *(__version__, ansible_version, _digest(TABLE.parent, TABLE.name)),
        _digest(Path(inspect.getfile(on_host)).parents[1], "*.py"),
        *(_digest(collection_folder(name)) for name in ("playbooks", "plugins")),
    ]


def _digest(folder: Path, pattern: str = "*") -> str:
    digest = hashlib.sha256()
    for file in sorted(folder.rglob(pattern)):
        if file.is_file() and file.parent.name != "__pycache__":
            digest.update(f"{file.relative_to(folder)}\0".encode() + file.read_bytes() + b"\0")
    return digest.hexdigest()


def key_from(passwords: Iterable[bytes], site: str) -> bytes:
    """Return the key for the hashes of a site, which contain secrets of its vault.

    Without the vault's passwords nobody can try out which secret fits to a hash, and to try out
    those is as slow as scrypt.
    """
    return hashlib.scrypt(
        b"\0".join(sorted(set(passwords))), salt=f"b2ct {site}".encode(), n=1 << 14, r=8, p=1
    )
