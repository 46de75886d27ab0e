"""Find the roles that can be skipped, because none of their inputs has changed.

Each host keeps a receipt for every role that has run there successfully.
docs/reference/deployment.md, Unchanged roles, describes its contents, and when a role runs again.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from b2ct.declarations.roles import role_variables
from b2ct.declarations.stages import AFTER_STAGE, OWN_ROLE, PRECHECK, StageRole, stage_roles
from b2ct.deploy import on_host
from b2ct.deploy.playbook import MAX_FORKS
from b2ct.deploy.profiles import (
    ALL,
    CONTROL,
    NEARBY_HOSTS,
    release_fingerprint,
    role_features,
    role_profile,
)
from b2ct.deploy.reasons import Cause, DueRoles, Reason
from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError
from b2ct.inventory import LOCAL_FILES
from b2ct.inventory.shared import SITE_FILE, SharedValue
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from b2ct.shared.node.packing import script_of
from iso_builder.formats import refuse_newer

#: Where a host keeps its receipts.
RECEIPTS_FILE: Final = "/var/lib/b2ct/receipts.json"

#: The directories with the files whose change makes a role reload a service.
WATCHED_DIRS: Final = ("/etc", "/usr/libexec/b2ct", "/usr/local/sbin", "/var/lib/one/.ssh")

#: The variables with a host's address and name, which other hosts use.
_HOST_NAME_VARIABLES: Final = frozenset({"ansible_host", "b2ct_fqdn"})

#: Timeout for marking the roles of a stage as started. Long, so that a busy host does not fail it.
_BEGIN_TIMEOUT_S: Final = 600.0

#: Takes role names by host; returns the title of a failed check for each (host, role).
FailedChecks = Callable[[Mapping[str, Collection[str]]], Mapping[tuple[str, str], str]]


class Receipts:
    """Decides which roles are due (must run) on the hosts of a run, and records their runs.

    After a role has succeeded, the host keeps a receipt with a hash of the role's inputs. ``key``
    is the HMAC key for these hashes, from :func:`derive_hash_key`. ``site_digest`` is the hash of
    the site's directory, on which the site's custom playbooks depend.
    """

    def __init__(
        self, remote: RemoteHosts, fleet: Fleet, key: bytes, site_digest: str = ""
    ) -> None:
        """Read the receipts from all hosts of the run, and note which hosts do not reply."""
        self._remote = remote
        self._fleet = fleet
        self._key = key
        self._site_digest = site_digest
        self._run_id = uuid4().hex
        self._targets = {target.name: target for target in fleet.targets}
        self._local_files = fleet.targets[0].variables.get(LOCAL_FILES, {}) if fleet.targets else {}
        self._local_values = list(leaves(self._local_files))
        #: Caches of hashes that many hosts need, so that the work is not quadratic in the site's
        #: size.
        self._shared_value_hashes: dict[int, str] = {}
        self._member_hashes: dict[StageRole, str | None] = {}
        self._peer_hash_cache: dict[tuple[str, StageRole], tuple[str, str] | None] = {}
        #: The next stage's roles, which :meth:`finish` has already marked, and the hosts' replies.
        self._prestarted: tuple[DueRoles, dict[str, dict[str, Any]]] = {}, {}
        self._features = role_features()
        traces = {str(role): feature.traces for role, feature in self._features.items()}
        requests = {name: {"traces": traces} for name in self._targets}
        self._replies, failures = self._send_requests("read", requests)
        #: The hypervisors that are not also control nodes.
        self._hypervisors = {*fleet.groups.get("hypervisor", ())}
        self._hypervisors -= {*fleet.groups.get(CONTROL, ())}
        #: The hypervisors among these that this run cannot connect to.
        self.unreachable_hypervisors = frozenset(
            name for name in self._hypervisors & failures.keys() if failures[name].error
        )
        #: The hosts that are not in this run, returned no receipts, or were excluded later.
        self.absent = {*fleet.groups.get(ALL, ())} - self._replies.keys()
        self._no_host_missed = True

    @property
    def answering(self) -> Collection[str]:
        """The hosts whose receipts could be read."""
        return self._replies.keys()

    def all_roles(self, stages: Iterable[str]) -> DueRoles:
        """Return every role of the stages with its hosts, as for a run that skips nothing.

        A role for an optional feature omits the hosts on which
        that feature is off and was never set up.
        """
        roles = [role for stage in stages for role in stage_roles(stage)]
        for role in roles:
            role_profile(role.name)  # rejects an invalid meta/b2ct.yml before anything runs
        due = {}
        for role in roles:
            hosts = [host for host in self.members(role) if not self._is_unused_feature(host, role)]
            due[role] = dict.fromkeys(hosts, Reason(Cause.UNCONDITIONAL))
        return due

    def _is_unused_feature(self, host: str, role: StageRole) -> bool:
        """Return whether a role's optional feature is off on a host, and was never set up there.

        The role then has nothing to clean up either. ``feature.switches`` are the variables that
        turn the feature on. If only a playbook run could evaluate them, the answer is False.
        """
        feature = self._features.get(role)
        target = self._targets[host]
        if feature is None or host not in self._replies:
            return False
        if target.reads_facts or any(switch in target.unknown for switch in feature.switches):
            return False
        defaults = role_variables(role.name, "defaults/main")
        values = (target.variables.get(switch, defaults[switch]) for switch in feature.switches)
        is_off = all(value in (False, []) for value in values)
        return is_off and str(role) not in self._replies[host]["used"]

    def due(
        self,
        stages: Iterable[str],
        failed_checks: FailedChecks,
        prepare: Callable[[Collection[str]], object] = set,
    ) -> DueRoles:
        """Return the roles of the stages that must run, plus the precheck on their hosts.

        A role is due if its inputs have changed or one of its checks fails. Before the checks run,
        ``prepare`` is called with the hosts that have work in any case.
        """
        changed_roles: dict[StageRole, dict[str, Reason]] = {}
        for stage_role, role_hosts in self.all_roles(stages).items():
            changed_roles[stage_role] = {
                host: reason
                for host in role_hosts
                if (reason := self._reason_to_run(stage_role, host))
            }
        certain_roles = self._add_dependent_roles(changed_roles, {})
        if busy_hosts := {host for hosts in certain_roles.values() for host in hosts}:
            prepare(busy_hosts & self._replies.keys())
        unchanged_roles = self._role_names_by_host(
            {role: set(self.members(role)) - hosts.keys() for role, hosts in changed_roles.items()}
        )
        return self._add_dependent_roles(changed_roles, failed_checks(unchanged_roles))

    def after_steps(self, ran: DueRoles, failed_checks: FailedChecks) -> DueRoles:
        """Check the roles that ran only some task files (steps), and return those due in full.

        Their checks cannot run earlier: they would fail on the changes that the steps were about to
        make.
        """
        hosts_with_steps = {
            role: [host for host, reason in reason_by_host.items() if reason.steps]
            for role, reason_by_host in ran.items()
        }
        failed = (
            failed_checks(self._role_names_by_host(hosts_with_steps))
            if any(hosts_with_steps.values())
            else {}
        )
        return self._add_dependent_roles({role: {} for role in ran}, failed)

    def after_precheck(self, due: DueRoles, left_out: Collection[str]) -> DueRoles:
        """Update the due roles if the precheck reached a hypervisor that b2ct could not.

        ``left_out`` are the hosts that the precheck has excluded. Roles that run on all their hosts
        together may now become due on the other hosts.
        """
        if self.unreachable_hypervisors.issubset(left_out):
            return due
        self.unreachable_hypervisors = self.unreachable_hypervisors.intersection(left_out)
        later_roles = {role: hosts for role, hosts in due.items() if role.stage != PRECHECK}
        return {**due, **self._add_dependent_roles(later_roles, {})}

    def _role_names_by_host(
        self, hosts_by_role: Mapping[StageRole, Collection[str]]
    ) -> dict[str, set[str]]:
        """Invert ``hosts_by_role`` into the role names of each host that has replied."""
        return {
            host: {role.name for role in hosts_by_role if host in hosts_by_role[role]}
            for host in self._replies
        }

    def _add_dependent_roles(
        self, changed_roles: DueRoles, failed_checks: Mapping[tuple[str, str], str]
    ) -> DueRoles:
        """Return the changed roles, plus the roles that have to run for other reasons.

        A role also runs if one of its checks has failed, or if it depends on other hosts and an
        earlier role in its stage repairs something. A role of the last stage runs if any other role
        does. A role that runs on all its hosts together is due on all if it is due on one. Hosts
        with any work also get the precheck.
        """
        due = {
            role: {host: reason for host, reason in hosts.items() if not reason.steps}
            for role, hosts in changed_roles.items()
        }
        for role in changed_roles:
            profile = role_profile(role.name)
            members = self.members(role)
            failures = {
                host: Reason(Cause.CHECK_FAILS, detail=failed_checks[host, role.name])
                for host in members
                if (host, role.name) in failed_checks
            }
            due[role] = failures | due[role]
            follows_repair = profile.others and any(
                other_role.stage == role.stage
                and other_role.play < role.play
                and any(reason.may_repair for reason in due[other_role].values())
                for other_role in changed_roles
            )
            if follows_repair:
                due[role] = dict.fromkeys(members, Reason(Cause.FOLLOWS_REPAIR)) | due[role]
            if role.stage == AFTER_STAGE and any([*due.values(), *changed_roles.values()]):
                due[role] = dict.fromkeys(members, Reason(Cause.AFTER_OTHER_ROLES)) | due[role]
            if profile.together and due[role].keys() - self.unreachable_hypervisors:
                due[role] = dict.fromkeys(members, Reason(Cause.TOGETHER)) | due[role]
        for role in changed_roles:
            if role.stage == PRECHECK:
                busy_hosts = {host for hosts in due.values() for host in hosts}
                precheck_hosts = {
                    host: Reason(Cause.UNCONDITIONAL)
                    for host in self.members(role)
                    if host in busy_hosts
                }
                due[role] = precheck_hosts | due[role]
        return {role: {**changed_roles[role], **due[role]} for role in changed_roles}

    def begin(
        self, due: DueRoles, *, check: bool = False
    ) -> tuple[Mapping[str, on_host.UnfinishedStage], Mapping[str, str]]:
        """Mark the roles that are about to run as in progress, in place of their receipts.

        Return two mappings by host: the work that earlier runs left unfinished, and the error of
        each unreachable host. With ``check``, nothing is changed and no errors are returned.
        """
        prestarted_roles, prestarted_replies = self._prestarted
        early_replies = prestarted_replies if prestarted_roles == due else {}
        self._prestarted = {}, {}
        requests = {
            host: request
            for host, request in self._begin_requests(due).items()
            if host not in early_replies
        }
        replies, failures = self._send_requests(
            "look" if check else "write", requests, _BEGIN_TIMEOUT_S
        )
        unreachable = {host: failure.reason for host, failure in failures.items()}
        unfinished = {
            host: reply["unfinished"]
            for host, reply in (early_replies | replies).items()
            if reply["unfinished"]
        }
        return unfinished, {} if check else unreachable

    def finish(
        self,
        due: DueRoles,
        files: Mapping[tuple[str, str], Collection[str]],
        next_stage: DueRoles,
        incomplete: Collection[str] = (),
    ) -> None:
        """Write a receipt for each role that has succeeded, so that later runs can skip it.

        An unreachable host is not an error here: a role without a receipt simply runs again.

        ``files`` are the paths that each role manages, by host and role. The roles in
        ``next_stage`` are marked as started in the same request, on the hosts that get one.
        ``incomplete`` names the roles that skipped work because a host was absent.
        """
        complete_roles = {role for role in due if self._ran_with_needed_hosts(role, incomplete)}

        def receipt_hash(role: StageRole, host: str) -> str | None:
            return self._receipt_hash(role, host) if role in complete_roles else None

        def managed_paths(role: StageRole, host: str) -> set[str]:
            """Return the paths to record in a role's receipt: the files that it has just written.

            If only some of its task files (steps) ran, the paths of its previous receipt are kept
            too.
            """
            old_receipt = self._replies[host]["receipts"].get(str(role), {})
            kept_paths = old_receipt["paths"] if due[role][host].steps else ()
            return {*kept_paths, *files.get((host, role.name), ())}

        begin_requests = self._begin_requests(next_stage)
        requests = {}
        for host_name, roles in self._due_roles_by_host(due).items():
            new_receipts = {
                str(role): [receipt_hash(role, host_name), sorted(managed_paths(role, host_name))]
                for role in roles
            }
            requests[host_name] = {**begin_requests.get(host_name, {}), "receipts": new_receipts}
        replies, _ = self._send_requests("write", requests)
        self._prestarted = next_stage, replies

    def unmark(self, due: DueRoles) -> None:
        """Remove the in-progress marks of the given roles, without writing receipts.

        This is for roles that missed no service reload, for example although their stage failed.
        They run again next time, but do not repeat their handlers.
        """
        by_host = self._due_roles_by_host(due).items()
        self._send_requests(
            "write", {host: {"unmark": list(map(str, roles))} for host, roles in by_host}
        )

    def last_run(self, stage: str) -> datetime:
        """Return when a role of the stage last ran, by the hosts' clocks; now if none has."""
        times = [
            reply["receipts"][str(role)]["time"]
            for role in stage_roles(stage)
            for reply in self._replies.values()
            if str(role) in reply["receipts"]
        ]
        return datetime.fromtimestamp(max(times), UTC) if times else datetime.now(UTC)

    def mark_host_missed(self) -> None:
        """Record that a task went on without some host, and that it is not known which.

        From now on, roles that depend on other hosts get no receipt, so they run again next time.
        """
        self._no_host_missed = False

    def members(self, role: StageRole) -> list[str]:
        """Return the hosts of this run that the play of a role selects."""
        return [name for name in self._fleet.matching(role.pattern) if name in self._targets]

    def _ran_with_needed_hosts(self, role: StageRole, incomplete: Collection[str]) -> bool:
        """Return whether all other hosts that a role depends on were present when it ran.

        Only then may it get a receipt. ``incomplete`` names the roles that reported undone work.
        Hosts that only its separately tracked task files (steps) need do not count here.
        """
        host_scope = role_profile(role.name).others
        if not host_scope:
            return True
        is_complete = self._no_host_missed and role.name not in incomplete
        return is_complete and self.absent.isdisjoint(self._needed_hosts(role, host_scope))

    def _needed_hosts(self, role: StageRole, host_scope: str) -> set[str]:
        """Return the hosts that a role depends on.

        ``host_scope`` is the inventory group "all" or "control", or else "near": all hosts except
        the hypervisors that do not run the role.
        """
        if host_scope != NEARBY_HOSTS:
            return {*self._fleet.groups.get(host_scope, ())}
        non_hypervisors = {*self._fleet.groups.get(ALL, ())} - self._hypervisors
        return non_hypervisors.union(self._fleet.matching(role.pattern))

    def _peer_hashes(self, role: StageRole, host_scope: str) -> tuple[str, str] | None:
        """Return two hashes of the hosts a role depends on; None if one of them is missing.

        The first hash covers their identities, names and addresses; the second their group
        memberships.
        """
        cache_key = (host_scope, role)
        groups = self._fleet.groups
        if cache_key not in self._peer_hash_cache:
            needed_hosts = identity_hosts = self._needed_hosts(role, host_scope)
            if host_scope == NEARBY_HOSTS and role_profile(role.name).together:
                # Ignore hypervisors' identities, so that one may be down: if it is replaced, its
                # own missing receipt makes the role due on all members.
                identity_hosts = needed_hosts - self._hypervisors
            self._peer_hash_cache[cache_key] = None
            if needed_hosts <= self._targets.keys() and identity_hosts <= self._replies.keys():
                identities = {host: self._replies[host]["identity"] for host in identity_hosts}
                peer_details = {
                    host: [identities.get(host), self._variable_values(host, _HOST_NAME_VARIABLES)]
                    for host in needed_hosts
                }
                members_by_group = {
                    group: sorted(needed_hosts.intersection(groups[group])) for group in groups
                }
                self._peer_hash_cache[cache_key] = (
                    self._hmac(peer_details),
                    self._hmac(members_by_group),
                )
        return self._peer_hash_cache[cache_key]

    def _due_roles_by_host(self, due: DueRoles) -> dict[str, list[StageRole]]:
        """Return the due roles of each host that has replied; omit hosts without any."""
        roles_by_host = {
            host: [role for role in due if host in due[role]] for host in self._replies
        }
        return {host: roles for host, roles in roles_by_host.items() if roles}

    def _begin_requests(self, due: DueRoles) -> dict[str, dict[str, Any]]:
        """Return, by host, the request that marks a stage's due roles as started.

        ``watched`` lists the directories to snapshot, so that the next run can tell which files an
        interrupted run wrote. The precheck needs no snapshot.
        """
        return {
            host: {
                "stage": roles[0].stage,
                "roles": list(map(str, roles)),
                "watched": () if roles[-1].stage == PRECHECK else WATCHED_DIRS,
            }
            for host, roles in self._due_roles_by_host(due).items()
        }

    def _reason_to_run(self, role: StageRole, host: str) -> Reason | None:
        """Return why a role must run on a host, or None if the receipt of its last run is valid.

        The receipt's hash is the role's main hash, followed by one hash for each separately tracked
        task file (step). If only step hashes differ, the reason names those files, and only they
        run.
        """
        if host not in self._replies:
            return Reason(Cause.UNREACHABLE)
        receipt = self._replies[host]["receipts"].get(str(role))
        if receipt is None or not role_profile(role.name).hash:
            return Reason(Cause.NEW if role_profile(role.name).hash else Cause.UNDECLARED)
        profile = role_profile(role.name)
        expected_hash = self._main_hash(role, host)
        if expected_hash is None:
            return Reason(
                Cause.NEEDS_OTHER_HOSTS
                if profile.others and not self._peer_hashes(role, profile.others)
                else Cause.NEEDS_FACTS
            )
        if not hmac.compare_digest(receipt["hash"][: len(expected_hash)], expected_hash):
            return Reason(Cause.CHANGED)
        if receipt["changed"]:
            return Reason(Cause.FILE_CHANGED, detail=receipt["changed"])
        recorded_step_hashes = receipt["hash"][len(expected_hash) :]
        changed_steps = [
            file
            for file in profile.steps
            if self._step_hash(role, host, file) not in recorded_step_hashes
        ]
        return Reason(Cause.STEPS_CHANGED, tuple(changed_steps)) if changed_steps else None

    def _receipt_hash(self, role: StageRole, host: str) -> str | None:
        """Return the hash to store in a role's receipt, or None if some inputs are unknown.

        It is the role's main hash, followed by one hash for each separately tracked task file
        (step).
        """
        main_hash = self._main_hash(role, host)
        step_inputs = role_profile(role.name).steps
        return main_hash and main_hash + "".join(
            self._step_hash(role, host, file) for file in step_inputs
        )

    def _step_hash(self, role: StageRole, host: str, file: str) -> str:
        """Return the hash of the inputs of a step: a task file of a role that can run by itself.

        If the role depends on other hosts, the hash covers the identities of all hosts. If an input
        is unknown, the hash is one that no later run can match.
        """
        profile = role_profile(role.name)
        values = self._variable_values(host, profile.steps[file])
        if profile.others:
            peer_hashes = self._peer_hashes(role, ALL)
            peers_hash = peer_hashes[0] if peer_hashes and not self.absent else None
        else:
            peers_hash = ""
        # No later run has this run's ID, so the step runs again.
        salt = self._run_id if None in (values, peers_hash) else ""
        return self._hmac([file, values, peers_hash, salt])

    def _main_hash(self, role: StageRole, host_name: str) -> str | None:
        """Return the hash of a role's inputs on a host, or None if some of them are unknown.

        It covers the code of b2ct and of the role, the role's variables, the host's system and
        identity, and the other hosts that the role depends on. If the role runs on all its hosts
        together, the variables of all of them count. For the site's custom playbooks
        (``OWN_ROLE``), so does the site's directory.

        The inputs of separately tracked task files (steps) are left to :meth:`_step_hash`.
        """
        profile = role_profile(role.name)
        if role.name == OWN_ROLE and role not in self._member_hashes:
            all_values = {host: self._all_variable_values(host) for host in self.members(role)}
            self._member_hashes[role] = self._hmac([self._site_digest, all_values])
        if profile.together and role not in self._member_hashes:
            values_by_member = {
                member: self._variable_values(member, profile.inputs)
                for member in self.members(role)
            }
            self._member_hashes[role] = (
                None if None in values_by_member.values() else self._hmac(values_by_member)
            )
        values = (
            self._member_hashes[role]
            if profile.together
            else self._variable_values(host_name, profile.inputs)
        )
        peer_hashes = self._peer_hashes(role, profile.others) if profile.others else ("", "")
        if values is None or not profile.hash or peer_hashes is None:
            return None
        peer_identities, peer_groups = peer_hashes
        reply = self._replies[host_name]
        host_details = [host_name, reply["system"], reply["identity"], peer_identities]
        if "groups" in profile.inputs:
            host_details.append([peer_groups, self._targets[host_name].groups])
        # Append the checksum of the system archive that this workstation built for the role. Hashes
        # are compared by prefix, so a workstation without an archive accepts any.
        archive_hash: str = self._local_files.get(f"roles/{role.name}", {}).get("sha256", "")
        return (
            self._hmac([str(role), release_fingerprint(), profile.hash, host_details, values])
            + archive_hash
        )

    def _hmac(self, content: object) -> str:
        """Return the HMAC-SHA256 of a value's JSON form."""
        text = json.dumps(content, sort_keys=True)
        return hmac.new(self._key, text.encode(), hashlib.sha256).hexdigest()

    def _variable_values(self, host: str, variable_names: frozenset[str]) -> object:
        """Return the named variables of a host, in a form for hashing.

        Return None if one of them can only be evaluated in a playbook run.
        """
        target = self._targets[host]
        if target.unknown & variable_names:
            return None
        # Skip empty strings: that is the default of variables that only some workstations set.
        variables = target.variables
        return self._condense(
            {
                key: variables[key]
                for key in variable_names & variables.keys()
                if variables[key] != ""
            }
        )

    def _all_variable_values(self, host: str) -> object:
        """Return a host's variables and secrets, except workstation and login settings.

        Variables that only a playbook run can evaluate are covered by the hash of the site's
        directory.
        """
        target = self._targets[host]
        variable_names = (
            key for key in target.variables if not key.startswith(("ansible_", "__b2ct"))
        )
        return [
            self._variable_values(host, frozenset(variable_names) - {SITE_FILE}),
            target.secrets,
        ]

    def _condense(self, value: object) -> object:
        """Prepare a variable's value for hashing, and return the result.

        Each large part that hosts share (``SharedValue``) is replaced by its cached hash, to save
        time. Parts specific to this workstation are dropped, so that receipts are valid for every
        admin.
        """
        if isinstance(value, SharedValue):
            if id(value.whole) not in self._shared_value_hashes:
                self._shared_value_hashes[id(value.whole)] = self._hmac(value.whole)
            return [self._shared_value_hashes[id(value.whole)], value.without]
        if isinstance(value, dict):
            local_values = self._local_values
            return {
                key: self._condense(item) for key, item in value.items() if item not in local_values
            }
        return [self._condense(item) for item in value] if isinstance(value, list) else value

    def _send_requests(
        self, action: str, requests: Mapping[str, Mapping[str, Any]], timeout_s: float = ANSWER_S
    ) -> tuple[dict[str, dict[str, Any]], dict[str, CommandResult]]:
        """Run the receipts script ``on_host`` on each host, with that host's request.

        ``action`` is "read", "write" or "look" (a dry run of a write). Return two mappings by host:
        the parsed replies, and the command results of the hosts that failed.
        """
        commands = {}
        script = script_of(Path(on_host.__file__))
        for host, request in requests.items():
            python = str(self._targets[host].variables.get("ansible_python_interpreter", ""))
            program = python if python.startswith("/") else "python3"
            request_json = json.dumps(
                {"file": RECEIPTS_FILE, "do": action, "run": self._run_id, **request}
            )
            # With -I and -S, Python starts without searching for other packages.
            commands[host] = shlex.join([program, "-ISc", script, request_json])
        # Keep no new connections open on a large run: with Ansible's own they would use too much
        # memory.
        remote = (
            self._remote.without_new_masters()
            if action != "read" and len(commands) > MAX_FORKS
            else self._remote
        )
        results = remote.run_each(commands, timeout_s)
        replies = {
            host: json.loads(result.text) for host, result in results.items() if not result.code
        }
        for host, reply in replies.items():
            refuse_newer(reply, f"{RECEIPTS_FILE} on {host}", B2ctError)
        return replies, {host: result for host, result in results.items() if result.code}


def derive_hash_key(passwords: Iterable[bytes], site_name: str) -> bytes:
    """Derive the HMAC key for a site's receipts from its vault passwords.

    The hashed inputs include vault secrets. Without the vault passwords, nobody can test a guessed
    secret against a hash, and scrypt makes guessing those passwords slow.
    """
    return hashlib.scrypt(
        b"\0".join(sorted(set(passwords))), salt=f"b2ct {site_name}".encode(), n=1 << 14, r=8, p=1
    )
