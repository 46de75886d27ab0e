"""Decide which roles are due (must run) on which hosts. Nothing here contacts a host."""

from __future__ import annotations

import hmac
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from b2ct.declarations.roles import role_variables
from b2ct.declarations.stages import AFTER_STAGE, PRECHECK, StageRole, stage_roles
from b2ct.deploy.hashes import InputHashes
from b2ct.deploy.profiles import role_profile
from b2ct.deploy.reasons import Cause, DueRoles, Reason, busy_hosts, select
from b2ct.deploy.receipts import Receipts

#: The title of a failed check, by host and by the name of a role that could repair it.
FailedChecks = Mapping[tuple[str, str], str]


@dataclass(frozen=True)
class Decision:
    """The roles that a run must run. Without receipts it is empty, and stages run in full."""

    due: DueRoles = field(default_factory=dict)
    #: For each role, all hosts of the run that its play selects.
    members: Mapping[StageRole, list[str]] = field(default_factory=dict)
    #: The hosts whose receipts could be read.
    answering: tuple[str, ...] = ()
    unreachable_hypervisors: frozenset[str] = frozenset()

    @property
    def has_work(self) -> bool:
        """Whether any playbook must run."""
        return not self.due or any(self.due.values())

    @property
    def busy_stages(self) -> tuple[str, ...]:
        """The stages in which any role is due."""
        return tuple(dict.fromkeys(role.stage for role in self.due if self.due[role]))

    def of_stage(self, stage: str, excluded: Collection[str]) -> Decision:
        """Return the part that concerns one stage, without the ``excluded`` hosts."""
        due = {role: reasons for role, reasons in self.due.items() if role.stage == stage}
        return replace(self, due=select(due, lambda host, _: host not in excluded))

    def unchanged_roles(self) -> dict[str, set[str]]:
        """Return the names of the roles that are not due, for each host that answers."""
        idle = {role: {*self.members[role]} - self.due[role].keys() for role in self.due}
        return self._role_names_by_host(idle)

    def roles_in_steps(self, excluded: Collection[str]) -> dict[str, set[str]]:
        """Return the names of the roles of which only steps are due, for each host that answers."""
        in_steps = select(self.due, lambda host, why: bool(why.steps) and host not in excluded)
        return self._role_names_by_host(in_steps)

    def _role_names_by_host(
        self, hosts: Mapping[StageRole, Collection[str]]
    ) -> dict[str, set[str]]:
        names = {}
        for host in self.answering:
            names[host] = {role.name for role in hosts if host in hosts[role]}
        return names

    def repairs(self, failed: FailedChecks) -> Decision:
        """Return the decision for a second pass, which only repairs the failed checks."""
        return replace(self, due={role: {} for role in self.due}).with_dependents(failed)

    def followed_by(self, repairs: Decision) -> Decision:
        """Return the roles of a second pass, and those of this one that a failed check made due."""
        failed = select(self.due, lambda _, reason: reason.cause is Cause.CHECK_FAILS)
        return replace(self, due={role: {**repairs.due[role], **failed[role]} for role in self.due})

    def after_precheck(self, excluded: Collection[str]) -> Decision:
        """Revise the decision if the precheck has reached a hypervisor that b2ct could not.

        Roles that run on all their hosts together may then become due on the other hosts.
        """
        still_unreachable = self.unreachable_hypervisors.intersection(excluded)
        if still_unreachable == self.unreachable_hypervisors:
            return self
        later_roles = {role: hosts for role, hosts in self.due.items() if role.stage != PRECHECK}
        later = replace(self, due=later_roles, unreachable_hypervisors=still_unreachable)
        return replace(later, due={**self.due, **later.with_dependents({}).due})

    def with_dependents(self, failed: FailedChecks) -> Decision:
        """Add the roles whose checks have failed, and those that must run because others do.

        A role that depends on other hosts runs if an earlier role of its stage repairs something.
        A role of the last stage runs if any other role does. A role that runs on all its hosts
        together is due on all if it is due on one. Hosts with a whole role also get the precheck.
        """
        whole = select(self.due, lambda _, reason: not reason.steps)

        def add(role: StageRole, hosts: Iterable[str], cause: Cause) -> None:
            whole[role] = dict.fromkeys(hosts, Reason(cause)) | whole[role]

        for role in self.due:
            profile = role_profile(role.name)
            members = self.members[role]
            failures = {
                host: Reason(Cause.CHECK_FAILS, detail=failed[host, role.name])
                for host in members
                if (host, role.name) in failed
            }
            whole[role] = failures | whole[role]
            if profile.others and _follows_repair(role, whole):
                add(role, members, Cause.FOLLOWS_REPAIR)
            if role.stage == AFTER_STAGE and any([*whole.values(), *self.due.values()]):
                add(role, members, Cause.AFTER_OTHER_ROLES)
            if profile.together and whole[role].keys() - self.unreachable_hypervisors:
                add(role, members, Cause.TOGETHER)
        for role in self.due:
            if role.stage == PRECHECK:
                busy = busy_hosts(whole)
                add(
                    role, [host for host in self.members[role] if host in busy], Cause.UNCONDITIONAL
                )
        return replace(self, due={role: {**self.due[role], **whole[role]} for role in self.due})


def _follows_repair(role: StageRole, due: DueRoles) -> bool:
    """Return whether a role in an earlier play of the same stage may repair something."""
    for other, reasons in due.items():
        is_earlier = other.stage == role.stage and other.play < role.play
        if is_earlier and any(reason.may_repair for reason in reasons.values()):
            return True
    return False


def all_roles(receipts: Receipts, stages: Iterable[str]) -> Decision:
    """Return the decision to run every role of the stages, except those of unused features."""
    due = {}
    members = {}
    for stage in stages:
        for role in stage_roles(stage):
            role_profile(role.name)  # rejects an invalid meta/b2ct.yml before anything runs
            members[role] = receipts.members(role)
            hosts = [host for host in members[role] if not _is_unused_feature(receipts, role, host)]
            due[role] = dict.fromkeys(hosts, Reason(Cause.UNCONDITIONAL))
    return Decision(due, members, tuple(receipts.replies), receipts.unreachable_hypervisors)


def _is_unused_feature(receipts: Receipts, role: StageRole, host: str) -> bool:
    """Return whether a role's optional feature is off on a host, and was never set up there.

    The role then has nothing to clean up either. If only a playbook run could evaluate the
    variables that turn the feature on, the answer is False.
    """
    feature = receipts.features.get(role)
    target = receipts.targets[host]
    if feature is None or host not in receipts.replies:
        return False
    if target.reads_facts or any(switch in target.unknown for switch in feature.switches):
        return False
    defaults = role_variables(role.name, "defaults/main")
    values = (target.variables.get(switch, defaults[switch]) for switch in feature.switches)
    is_off = all(value in (False, []) for value in values)
    return is_off and str(role) not in receipts.replies[host]["used"]


def changed_roles(hashes: InputHashes, candidates: Decision) -> Decision:
    """Return the decision to run only those of the candidates that have no valid receipt."""
    due: dict[StageRole, dict[str, Reason]] = {}
    for role, hosts in candidates.due.items():
        due[role] = {}
        for host in hosts:
            if reason := _reason_to_run(hashes, role, host):
                due[role][host] = reason
    return replace(candidates, due=due)


def _reason_to_run(hashes: InputHashes, role: StageRole, host: str) -> Reason | None:
    """Return why a role must run on a host, or None if the receipt of its last run is valid."""
    receipts = hashes.receipts
    profile = role_profile(role.name)
    if host not in receipts.replies:
        return Reason(Cause.UNREACHABLE)
    receipt = receipts.replies[host]["receipts"].get(str(role))
    if receipt is None or not profile.hash:
        return Reason(Cause.NEW if profile.hash else Cause.UNDECLARED)
    main_hash = hashes.main_hash(role, host)
    if main_hash is None:
        lacks_peers = profile.others and not hashes.peer_hashes(role, profile.others)
        return Reason(Cause.NEEDS_OTHER_HOSTS if lacks_peers else Cause.NEEDS_FACTS)
    if not hmac.compare_digest(receipt["hash"][: len(main_hash)], main_hash):
        return Reason(Cause.CHANGED)
    if receipt["changed"]:
        return Reason(Cause.FILE_CHANGED, detail=receipt["changed"])
    step_hashes = receipt["hash"][len(main_hash) :]
    changed_steps = tuple(
        file
        for file in profile.steps
        if hashes.step_hash(role, host, file, receipts.absent) not in step_hashes
    )
    return Reason(Cause.STEPS_CHANGED, changed_steps) if changed_steps else None
