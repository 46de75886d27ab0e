"""The steps of a deployment, in order. They pass values, and none calls an earlier one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from b2ct.declarations.stages import BEFORE_STAGE, PRECHECK, STAGES
from b2ct.deploy.checks import DeployChecks
from b2ct.deploy.due import Decision, all_roles, changed_roles
from b2ct.deploy.hashes import InputHashes
from b2ct.deploy.reasons import DueRoles, busy_hosts
from b2ct.deploy.recorder import Recorder
from b2ct.deploy.results import Outcome, StageEnd
from b2ct.deploy.run import StageRunner
from b2ct.deploy.stage_run import StageRun
from b2ct.deploy.view import explain_due_roles
from b2ct.text.console import say


class Deployment:
    """Decides, runs, records and checks. ``sockets`` is the directory of its ssh connections.

    Without ``checks``, no role is skipped. Without ``hashes``, nothing is recorded either.
    """

    def __init__(
        self,
        runner: StageRunner,
        sockets: Path,
        hashes: InputHashes | None = None,
        checks: DeployChecks | None = None,
    ) -> None:
        self._runner = runner
        self._sockets = sockets
        self._hashes = hashes
        self._checks = checks
        self._check_mode = runner.ansible.options.check
        self._recorder = Recorder(hashes, check=self._check_mode) if hashes else None

    def decide(self, stages: Sequence[str]) -> Decision:
        """Select the roles whose inputs have changed or whose checks fail, and print why."""
        if not self._hashes:
            return Decision()
        everything = all_roles(self._hashes.receipts, stages)
        if not self._checks:
            self._start_ansible(everything)
            return everything
        changed = changed_roles(self._hashes, everything)
        if changed.has_work:  # Ansible starts while the checks run
            self._start_ansible(changed.with_dependents({}))
        failed = self._checks.failed(self._sockets, changed.unchanged_roles())
        decision = changed.with_dependents(failed)
        for line in explain_due_roles(decision.due, everything.due):
            say(line)
        return decision

    def _start_ansible(self, certain: Decision) -> None:
        """Start Ansible, and let it probe Mitogen on the hosts that are certain to have work."""
        hosts = busy_hosts(certain.due).intersection(certain.answering)
        # A custom playbook that runs first may install what Mitogen needs.
        self._runner.ansible.start(() if BEFORE_STAGE in self._runner.custom_playbooks else hosts)

    def run(self, decision: Decision, stages: Sequence[str]) -> tuple[Decision, Outcome]:
        """Run and record stages until one fails; also return the decision as the precheck left it.

        A task that fails in check mode may succeed in a real run. So check mode continues after a
        failure, unless the precheck failed or a required host is unreachable.
        """
        runner = self._runner
        ends: list[StageEnd] = []
        for index, stage in enumerate(stages):
            if decision.of_stage(stage, runner.excluded).has_work:
                stage_run = runner.stage(stage, decision, self._recorder)
                if stage == PRECHECK:
                    decision = decision.after_precheck(runner.excluded)
                self._record(stage_run, decision, stages[index + 1 :])
                end = stage_run.end()
            else:
                last_run = self._hashes.receipts.last_run(stage) if self._hashes else None
                end = StageEnd(stage, 0.0, skipped=True, done_before=last_run)
            runner.view.ended(end)
            ends.append(end)
            is_failure_real = stage == PRECHECK or not self._check_mode
            if any(is_failure_real or failure.unreachable for failure in end.failures):
                return decision, Outcome(tuple(ends), stage)
        return decision, Outcome(tuple(ends))

    def _record(self, run: StageRun, decision: Decision, later_stages: Sequence[str]) -> None:
        """Record the end of a stage, together with the start of the next one that has work."""
        if self._recorder:
            excluded = self._runner.excluded
            later_parts = (decision.of_stage(stage, excluded) for stage in later_stages)
            next_due: DueRoles = next((part.due for part in later_parts if part.has_work), {})
            self._recorder.finish(decision.of_stage(run.stage, excluded).due, run, next_due)

    def decide_repairs(self, ran: Decision, outcome: Outcome) -> Decision | None:
        """Check the roles of which only steps ran; return those that must now run in full, if any.

        Earlier, these checks would have failed on the changes that the steps were about to make.
        """
        roles_in_steps = ran.roles_in_steps(outcome.unfinished_hosts)
        if outcome.stopped or self._check_mode or not any(roles_in_steps.values()):
            return None
        assert self._hashes and self._checks, "without them, only whole roles run"
        sockets = self._runner.reusable_sockets(self._sockets)
        repairs = ran.repairs(self._checks.failed(sockets, roles_in_steps))
        everything = all_roles(self._hashes.receipts, repairs.busy_stages)
        # Omit the last line, which says that the other roles are unchanged.
        for line in explain_due_roles(repairs.due, everything.due)[:-1]:
            say(line)
        return repairs if repairs.busy_stages else None

    def recheck(self, ran: Decision, outcome: Outcome, stages: Sequence[str]) -> Outcome:
        """Repeat the checks that made roles run, and add those that still fail to the outcome."""
        if self._check_mode or not self._checks:
            return outcome
        all_stages = {*stages} >= {*STAGES}
        failed, deferred = self._checks.recheck(
            ran.due, outcome.unfinished_hosts, all_stages=all_stages
        )
        for failure in deferred:
            self._runner.note(failure.host, failure.message)
        if failed:
            self._runner.view.checked(failed)
        return replace(outcome, checks=tuple(failed))
