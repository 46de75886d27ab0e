"""Restore lost control nodes from a backup, while the VMs keep running.

oned never runs with an empty database, nor with an old one that was not compared with the nodes: it
is installed stopped, and starts once its keys and its reconciled database are in place.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from b2ct.deploy.session import stages_of
from b2ct.derived.pair import front_end_pair
from b2ct.load import load_secrets
from b2ct.maintain.backups import restore_choice, restore_database, restore_dump, restore_keys
from b2ct.maintain.backups.dumps import require_expendable
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.restore_choice import DATABASE, OPENNEBULA, RestoreOptions
from b2ct.maintain.backups.restore_files import BackupArchives, run_with_input
from b2ct.maintain.backups.restore_plan import RestorePlan, parts_in
from b2ct.maintain.backups.saved import complete_backups
from b2ct.maintain.backups.stores import SiteStore, site_stores
from b2ct.maintain.evacuation.drain import await_measurements
from b2ct.maintain.final_check import final_check, pending_final_check
from b2ct.maintain.services import (
    STOPPED_FLAG_FILE,
    start_opennebula,
    stop_opennebula,
    unmask_opennebula,
)
from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.switching.power_vms import is_shut_down, reenable_zone
from b2ct.maintain.work import Step, Work
from b2ct.model import HaEngine, Role
from b2ct.model.paths import CA_FOLDER, ONEADMIN_HOME, RESTORE_NOTES
from b2ct.opennebula.vms.measured import MONITORING_TIMEOUT_S
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.liveness import evidence_not_off
from b2ct.remote.old_marks import is_untracked_restore
from b2ct.remote.record import Job
from iso_builder.progress import Progress

#: The file on the control nodes that keeps the restore's findings.
FINDINGS_FILE: Final = "/var/lib/b2ct/restored.txt"
_STAGE: Final = "opennebula"
_CHECKS_S: Final = 300.0
#: The paths that onecfg migrates. An older release's drivers and probes must not be restored.
_RELEASE_BOUND_PATHS: Final = ("/etc/one", f"{ONEADMIN_HOME}/remotes")
_CRM_RESOURCE: Final = "crm_resource --resource b2ct-unit-opennebula"
_ENABLE_COMMAND: Final = f"{_CRM_RESOURCE} --meta --delete-parameter target-role"
#: Prints "held" if Pacemaker manages an oned that is not running. The role pair_pacemaker then
#: keeps oned stopped; otherwise the role would start it on the old database, or wait for it in
#: vain.
HOLD_IF_DOWN: Final = (
    f"if {_CRM_RESOURCE} --locate 2>&1 | grep -q 'is NOT running';"
    f" then mkdir -p {Path(STOPPED_FLAG_FILE).parent} && touch {STOPPED_FLAG_FILE} && echo held; fi"
)


def restore(
    running: RunningSite, restic: Restic, progress: Progress, options: RestoreOptions
) -> Work:
    """Plan a restore, or the remaining steps of an interrupted one.

    The job's facts are the progress notes of an interrupted restore: ``choice`` names its backup
    and parts, and ``loaded`` means that OpenNebula's data are back in place. A rerun with the same
    backup and parts resumes it. Any other restore needs ``--consent`` (``options.replace``).
    """
    site = running.site
    job = running.job("restore")
    all_stores = site_stores(running)
    work = Work(job=job)
    facts = job.facts
    restore_choice.require_known_parts(all_stores, options.only)
    require_expendable(site, options.lost)
    if check_only := pending_final_check(running, _job_with_options(job, options), _CHECKS_S):
        restore_choice.check_not_lost_again(running, restic, all_stores, options, check_only)
        return check_only
    work.obstacles += [
        f"--is-off is refused: {reason}" for reason in evidence_not_off(running.hosts, options.lost)
    ]
    nodes = tuple(name for name in site.nodes if name not in options.lost)
    node_reports = restore_choice.query_nodes(running, nodes, all_stores, work)
    job_backup, *job_parts = facts.get("choice", "").split() or [""]
    backups = complete_backups(restic, site.site.name)
    backup = restore_choice.choose_backup(running, backups, options.backup or job_backup, work)
    control_reports = [node_reports.get(name) for name in site.with_role(Role.CONTROL)]
    if "loaded" in facts and all(report and not report["release"] for report in control_reports):
        job_backup = ""  # The control nodes were reinstalled since, so the loaded data are gone.
    selected_parts = restore_choice.with_dependent_parts(all_stores, options.only, backup)
    parts_in_progress = restore_choice.with_dependent_parts(all_stores, job_parts, backup)
    requested_parts = (
        selected_parts & backup.snapshots.keys() if selected_parts else parts_in_progress
    )
    is_resumed = backup.name == job_backup and requested_parts == parts_in_progress
    if job_backup and not is_resumed and not options.replace:
        work.obstacles.append(
            f"a restore of {', '.join(job_parts)} from {job_backup} is not finished"
        )
        work.remedy = "leave out --backup and --only to finish it, or add --consent"
        return work
    part_filter = job_parts if is_resumed else selected_parts
    stores = [
        site_store.without(options.lost)
        for site_store in all_stores
        if not part_filter or site_store.name in part_filter
    ]
    stores = restore_choice.stores_in_backup(backup, stores, options, work)
    if not is_resumed:
        is_chosen = bool(options.backup)
        restore_choice.check_emptied_parts(
            restic, backups, backup, stores, work, is_chosen=is_chosen
        )
    work.notes += restore_choice.other_lost_parts(all_stores, stores, backup, node_reports)
    archives = BackupArchives(running, restic, progress, backup, work.notes)
    restoration = _RestoreSteps(
        running, job, work, options, archives, stores, nodes, node_reports, is_resumed
    )
    restoration.validate()
    if stores:
        work.steps += restoration.steps()
    return work


def _job_with_options(job: Job, options: RestoreOptions) -> Job:
    """Return the job with the command-line options that identify this restore."""
    values_by_option = {
        "--backup": [options.backup],
        "--only": options.only,
        "--is-off": options.lost,
    }
    argv = []
    for option, option_values in values_by_option.items():
        for value in sorted(option_values):
            if value:
                argv += [option, value]
    return Job(job.record, job.command, arguments=argv)


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to abandon a restore, which is possible only if it has replaced nothing.

    The job's facts record how far it got: ``living`` lists the parts that the nodes still had,
    ``written`` those that it began to restore, and ``replaced`` those whose data it overwrote. If
    it has ``stopped`` OpenNebula, that is started again, or only unmasked if its database or files
    are missing.
    """
    facts = job.facts
    work = Work()
    if is_untracked_restore(facts):
        work.obstacles.append("it may have replaced something")
    elif parts := parts_in(facts, "replaced") | (parts_in(facts, "written") & {DATABASE}):
        work.obstacles.append(f"it has begun to replace {', '.join(sorted(parts))}")
    elif "stopped" in facts and {DATABASE, OPENNEBULA} <= parts_in(facts, "living"):
        work.steps.append(Step("Start OpenNebula", partial(start_opennebula, running)))
        # The restore has configured OpenNebula as on a standby node.
        work.notes.append(f"to start it at each boot again: {running.command('deploy')} --full")
    elif "stopped" in facts:
        work.steps.append(Step("Let OpenNebula start again", partial(unmask_opennebula, running)))
        work.notes.append("without a database, a deployment makes an empty cloud")
        pair = front_end_pair(running.site)
        if pair and pair.engine is HaEngine.PACEMAKER:
            work.notes.append(
                f"if Pacemaker has OpenNebula disabled, this starts it: {_ENABLE_COMMAND}"
            )
    work.steps.append(Step("Remove the restore's lists", partial(_remove_survivor_lists, running)))
    return work


def _remove_survivor_lists(running: RunningSite) -> None:
    """Remove the restore's lists of surviving files from all reachable nodes."""
    running.hosts.run_each(dict.fromkeys(running.record.answering, f"rm -fr {RESTORE_NOTES}"))


def set_up_stopped(running: RunningSite, nodes: Iterable[str], *roles: str) -> list[str]:
    """Run some Ansible roles of the stage opennebula without starting OpenNebula.

    The front-ends are configured as standby nodes for this. Return the failures.
    """
    as_standby = '{"opennebula_frontend_active": false}'
    return running.play(_STAGE, nodes, "--tags", ",".join(roles), "--extra-vars", as_standby)


class _RestoreSteps(RestorePlan):
    """The steps that carry out a planned restore."""

    def steps(self) -> Iterator[Step]:
        """Yield the steps of the restore.

        The parts are restored in three phases: before any deployment, while OpenNebula is stopped,
        and after the deployment.
        """
        running = self.running
        first_stores = self._stores_in_phase("first")
        stopped_stores = self._stores_in_phase("stopped")
        last_stores = self._stores_in_phase("last")
        stages = stages_of(running.site, ())
        early_stages = stages[: stages.index(_STAGE)]
        late_stages = stages[stages.index(_STAGE) :]
        backup = self.archives.saved
        title = f"{'Go on with' if self.is_resumed else 'Begin'} the restore of the backup {backup}"
        yield Step(title, self._record_start)
        if self._is_loaded:
            # A run that was killed at its very end has already removed the lists of surviving
            # files.
            if last_stores:
                yield self._survivors_step(last_stores)
        else:
            yield from map(self._unpack_step, first_stores)
            if stopped_stores or last_stores:
                yield Step(
                    f"Deploy {', '.join(early_stages)}", partial(self._deploy_early, early_stages)
                )
            if stopped_stores:
                yield Step(
                    "Keep OpenNebula stopped", self._stop_opennebula, precheck=self._space_shortages
                )
                yield Step(
                    "Install OpenNebula", partial(self._run_roles_stopped, "opennebula_frontend")
                )
            yield self._survivors_step(self.stores)
            yield from map(self._unpack_step, stopped_stores)
            if stopped_stores:
                yield from self._adaptation_steps()
        if stopped_stores:
            yield Step("Start OpenNebula", self._start_opennebula)
        if stopped_stores or last_stores:
            yield Step(f"Deploy {', '.join(late_stages)}", partial(self._deploy, late_stages))
        else:
            self.work.notes.append(f"nothing is deployed; go on with: {running.command('deploy')}")
        yield from map(self._unpack_step, last_stores)
        yield Step("End the restore", self._end)
        if stopped_stores:
            yield Step(
                "Wait until each host has reported anew", self._wait_for_monitoring, read_only=True
            )
        if stopped_stores or last_stores:
            job = _job_with_options(self.job, self.choice)
            yield final_check(
                running, job, "Check the site", self._nodes_to_deploy, check=self._check_site
            )

    def _survivors_step(self, stores: list[SiteStore]) -> Step:
        """Return the step that lists the files of some stores that are still on the nodes."""
        return Step("Note which files have survived", partial(self.archives.note_survivors, stores))

    def _adaptation_steps(self) -> Iterator[Step]:
        """Yield the steps that adapt the restored OpenNebula to the current release and nodes.

        ``self.older`` is the backup's release if it is of an older release line. Only then are the
        configuration and the database migrated.
        """
        if self.older and OPENNEBULA in self._stores_by_part:
            yield Step(
                f"Migrate the configuration of OpenNebula {self.older}", self._migrate_configuration
            )
        # Otherwise oned could mistake a host that it cannot log in to for dead, and fence it.
        yield Step("Let the hypervisors accept oneadmin's key", self._authorize_oneadmin)
        if self.older and DATABASE in self._stores_by_part:
            yield Step(f"Migrate the database of OpenNebula {self.older}", self._migrate_database)
        yield Step(
            "Compare the database with the nodes", self._reconcile, precheck=self._lost_nodes_alive
        )

    def _lost_nodes_alive(self) -> list[str]:
        """Return a problem for each node named with --is-off that is not really off."""
        return [
            f"{reason}; leave out --is-off"
            for reason in evidence_not_off(self.running.hosts, self.choice.lost)
        ]

    def _space_shortages(self) -> Iterator[str]:
        """Yield the disk space problems that could not be checked before the deployment.

        These concern file systems that only the early deployment stages create or mount.
        """
        for site_store in self._stores_in_phase("stopped"):
            nodes = site_store.current_nodes(self.running)
            unchecked_nodes = [name for name in nodes if not self._is_mounted(site_store, name)]
            if unchecked_nodes:
                yield from self.archives.space_shortages(site_store, unchecked_nodes)

    def _record_start(self) -> None:
        """Record the chosen backup and parts in the job; take over an unfinished dump restore.

        The job's facts are notes for a rerun: ``choice`` is the backup and its parts, ``living``
        the parts that the nodes still have, and ``withdrawn`` those whose rotated key is not
        restored. A new restore clears the progress of an earlier one. All parts of an untracked
        restore count as ``replaced``.
        """
        facts = self.job.facts
        dump_job = self.running.job(restore_dump.JOB_NAME)
        new_facts: dict[str, str | None] = {"living": " ".join(self._existing_parts())}
        if "choice" not in facts or ("loaded" in facts and not self.is_resumed):
            _remove_survivor_lists(self.running)
            new_facts |= {"written": None, "loaded": None}
        if is_untracked_restore(facts):
            new_facts["replaced"] = " ".join(facts["choice"].split()[1:])
        backup_and_parts = " ".join([self.archives.saved.name, *self._stores_by_part])
        self.job.note(
            choice=backup_and_parts, withdrawn=" ".join(self.rotated_key_parts), **new_facts
        )
        if dump_job.is_started:
            self._record_part(DATABASE, "written")
            restore_dump.remove_note(self.running)
            dump_job.end()

    def _record_part(self, part: str, *keys: str) -> None:
        """Record a part's progress in the job, so that a rerun or a give-up knows of it.

        ``keys`` name the job's lists of parts to add it to: ``written``, ``replaced``, or both.
        """
        facts = self.job.facts
        new_facts = {}
        for key in keys:
            part_names = {part, *parts_in(facts, key)}
            new_facts[key] = " ".join(sorted(part_names))
        self.job.note(**new_facts)

    def _deploy_early(self, stages: Collection[str]) -> list[str]:
        """Deploy the stages before OpenNebula; if Pacemaker's oned is down, keep it stopped."""
        if self._stores_in_phase("stopped"):
            for name in self._control_nodes:
                if self.running.run(name, "ask Pacemaker", HOLD_IF_DOWN):
                    self.job.note(stopped="yes")
        return self._deploy(stages)

    def _deploy(self, stages: Collection[str]) -> list[str]:
        """Deploy some stages on the nodes that take part in the restore; return the failures.

        Work left undone for a lost or skipped node is expected, and only becomes a note.
        """
        skipped_nodes = {*self.running.site.nodes} - {*self._nodes_to_deploy}
        nodes = self._nodes_to_deploy if skipped_nodes else ()
        return self.running.deploy(stages, nodes, full=True, absent=skipped_nodes)

    def _run_roles_stopped(self, *roles: str) -> list[str]:
        """Run some Ansible roles without starting OpenNebula; return the failures."""
        return set_up_stopped(self.running, self._nodes_to_deploy, *roles)

    def _stop_opennebula(self) -> None:
        """Stop OpenNebula, and record that first, so that a give-up can undo it."""
        self.job.note(stopped="yes")
        stop_opennebula(self.running)

    def _unpack_step(self, site_store: SiteStore) -> Step:
        return Step(f"Restore {site_store.store.what}", partial(self._unpack, site_store))

    def _unpack(self, site_store: SiteStore) -> None:
        """Restore one part, and record in the job that it was written or has replaced data.

        Rotated keys are left out, and so are the configuration and drivers of an ``older`` release.
        The job's list ``living`` has the parts that the nodes still had at the start. A part with a
        ``load`` command, such as a dump, counts as written only once that command starts.
        """
        excluded_paths: tuple[str, ...] = ()
        if site_store.name in self.rotated_key_parts:
            excluded_paths += restore_keys.KEYS[site_store.name].paths
        if self.older and site_store.name == OPENNEBULA:
            excluded_paths += _RELEASE_BOUND_PATHS
        # A part of the first phase is mostly unchanged and not in use, so it counts as replaced
        # only if a file really was.
        overwrites_data = (
            site_store.name in parts_in(self.job.facts, "living")
            and site_store.store.restore != "first"
        )
        fact_keys = ("written", "replaced") if overwrites_data else ("written",)
        record_write = partial(self._record_part, site_store.name, *fact_keys)
        if not site_store.store.load:
            record_write()
        shell_variables = "DISCARD=yes" if self.choice.discard else ""
        has_replaced = self.archives.unpack(
            site_store, excluded_paths, record_write, shell_variables
        )
        if has_replaced and site_store.store.restore == "first":
            self._record_part(site_store.name, "replaced")
        if CA_FOLDER in excluded_paths:
            # Without the folder, the role tls refuses to create a CA while nodes trust another one.
            for name in site_store.current_nodes(self.running):
                script = f"mkdir -p -m 700 {CA_FOLDER}"
                run_with_input(self.running, name, "create the CA's folder", script, [])

    def _migrate_configuration(self) -> None:
        """Migrate the backup's configuration to the installed release on each control node."""
        for name in self._control_nodes:
            args = "configuration", self.older, self.archives.aside
            self.work.notes += restore_database.migrate(self.running, name, *args)

    def _migrate_database(self) -> None:
        """Migrate the restored database to the installed release, on the active front-end."""
        frontend = self.running.frontend().name
        self.work.notes += restore_database.migrate(self.running, frontend, "database")

    def _authorize_oneadmin(self) -> list[str]:
        """Make all hypervisors accept oneadmin's SSH key, also those that are not deployed."""
        if failures := self._run_roles_stopped("opennebula_frontend", "opennebula_node"):
            return failures
        authorized_keys = restore_keys.AUTHORIZED_KEYS
        run = self.running.run
        append_key = (
            f'read -r key && {{ grep -qF "$key" {authorized_keys}'
            f' || echo "$key" >>{authorized_keys}; }}'
        )
        for name in self.skipped_hypervisors:
            for control_node in self._control_nodes:
                key = run(control_node, "read oneadmin's key", f"cat {restore_keys.PUBLIC_KEY}")
                run_with_input(
                    self.running, name, "authorize the key", append_key, [f"{key}\n".encode()]
                )
        return []

    def _reconcile(self) -> list[str]:
        """Make the restored database match the nodes' VMs and images; return the problems.

        On success, the job is marked as ``loaded``: oned may run from now on, so a rerun must not
        load its data again.
        """
        if database := self._stores_by_part.get(DATABASE):
            inventories, problems = restore_database.survey_nodes(self.running, self.choice.lost)
            if problems:
                return problems
            self.work.notes += restore_database.reconcile(self.running, database, inventories)
        self._save_findings()
        self.job.note(loaded="")
        return []

    def _start_opennebula(self) -> None:
        """Start OpenNebula, trying oneadmin's vault and backup passwords, and enable its zone."""
        # The database may be newer or older than the file with oneadmin's password.
        running = self.running
        vault_password = load_secrets(
            running.loaded.path, running.site, running.vault
        ).oneadmin_password
        backup_login = self.files.get(f"{ONEADMIN_HOME}/.one/one_auth", b"").decode().strip()
        credentials = []
        if vault_password:
            credentials.append(f"oneadmin:{vault_password.get_secret_value()}")
        if backup_login:
            credentials.append(backup_login)
        start_opennebula(running, logins=credentials)
        # The backup may date from a site shutdown, but the deployment must be able to make changes.
        with running.oned() as oned:
            reenable_zone(oned)
            if any(map(is_shut_down, read_hosts(oned).values())):
                startup = running.command("startup")
                self.work.notes.append(f"the backup was made during a shutdown; run: {startup}")

    def _save_findings(self) -> None:
        """Write the notes to the findings file on each control node, keeping the old file."""
        old_file = f"{FINDINGS_FILE}.before-{Path(self.archives.aside).name}"
        script = (
            f"cat >{FINDINGS_FILE}.part &&"
            f" {{ test ! -e {FINDINGS_FILE} || mv {FINDINGS_FILE} {old_file}; }}"
        )
        script = (
            f"mkdir -p {Path(FINDINGS_FILE).parent} && {script} && mv {FINDINGS_FILE}.part"
            f" {FINDINGS_FILE}"
        )
        text = "".join(f"{note}\n" for note in self.work.notes).encode()
        for name in self._control_nodes:
            run_with_input(self.running, name, "keep the findings", script, [text])

    def _end(self) -> None:
        """Merge the saved findings into the notes, and remove the lists of surviving files.

        The findings are the notes that were saved on the control nodes when the database was
        reconciled, possibly by an earlier, interrupted run.
        """
        notes = self.work.notes
        control_node = self._control_nodes[0]
        if self._stores_in_phase("stopped"):
            # b2ct 0.3.0 kept the findings in the marker file that became this fact.
            if legacy_findings := self.job.facts.get("loaded"):
                notes += legacy_findings.splitlines()
                self._save_findings()
            saved_findings = self.running.run(
                control_node, "read the findings", f"cat {FINDINGS_FILE} 2>/dev/null; true"
            )
            location = f"{control_node} keeps this in {FINDINGS_FILE}"
            notes[:] = dict.fromkeys([*saved_findings.splitlines(), *notes, location])
        _remove_survivor_lists(self.running)

    def _wait_for_monitoring(self) -> list[str]:
        """Wait until each deployed host has been monitored again; return the problems.

        Until then, OpenNebula shows the hosts as they were at the time of the backup.
        """
        with self.running.oned() as oned:
            problems = await_measurements(oned, self._nodes_to_deploy, MONITORING_TIMEOUT_S)
        if not problems:
            return []
        return [*problems, "the restore is complete; the same command only checks the site"]

    def _check_site(self) -> list[str]:
        """Repeat the checks of the deployed nodes until they pass or time out."""
        return wait_until_ok(partial(self.running.check, self._nodes_to_deploy), _CHECKS_S)
