"""Bring lost control nodes back from a backup, while the virtual machines go on.

oned never runs with an empty database, nor with an old one that was not compared with the nodes:
it is installed stopped, and starts when its keys and its reconciled database are there.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from b2ct.deploy.session import stages_of
from b2ct.derived.pair import front_end_pair
from b2ct.load import load_secrets
from b2ct.maintain.backups import restore_choice, restore_database, restore_dump, restore_keys
from b2ct.maintain.backups.backup import whole_backups
from b2ct.maintain.backups.dumps import refuse_as_lost
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.restore_choice import DATABASE, OPENNEBULA, Choice
from b2ct.maintain.backups.restore_files import Archives, feed
from b2ct.maintain.backups.restore_plan import Plan, parts_in
from b2ct.maintain.backups.stores import SiteStore, site_stores
from b2ct.maintain.final_check import final_check, only_the_check
from b2ct.maintain.services import STOPPED, release_opennebula, start_opennebula, stop_opennebula
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.switching.power_vms import is_shut_down, open_zone
from b2ct.maintain.work import Step, Work
from b2ct.model import HaEngine, Role
from b2ct.model.paths import ONEADMIN_HOME, RESTORE_NOTES
from b2ct.opennebula.vms.measured import MEASURED_S, Measurements
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.liveness import against_off
from b2ct.remote.record import Job
from iso_builder.progress import Progress

#: Where the findings stay.
FINDINGS: Final = "/var/lib/b2ct/restored.txt"
_STAGE: Final = "opennebula"
_CHECKS_S: Final = 300.0
#: What onecfg migrates. An older release's drivers and probes must not come back.
_OF_RELEASE: Final = ("/etc/one", f"{ONEADMIN_HOME}/remotes")
_RESOURCE: Final = "crm_resource --resource b2ct-unit-opennebula"
_ENABLE: Final = f"{_RESOURCE} --meta --delete-parameter target-role"
#: Prints a word if Pacemaker has an oned that does not run. The role pair_pacemaker then keeps it
#: stopped; otherwise it would start it on the old database, or wait for it in vain.
HOLD_IF_DOWN: Final = (
    f"if {_RESOURCE} --locate 2>&1 | grep -q 'is NOT running';"
    f" then mkdir -p {Path(STOPPED).parent} && touch {STOPPED} && echo held; fi"
)


def restore(running: RunningSite, restic: Restic, progress: Progress, choice: Choice) -> Work:
    """Plan a restore, or the rest of one."""
    site = running.site
    job = running.job("restore")
    every = site_stores(running)
    work = Work(job=job)
    facts = job.facts
    restore_choice.refuse_unknown(every, choice.only)
    refuse_as_lost(site, choice.lost)
    if rest := only_the_check(running, _as_typed(job, choice), _CHECKS_S):
        restore_choice.judge_lost_again(running, restic, every, choice, rest)
        return rest
    work.obstacles += [
        f"--is-off is refused: {why}" for why in against_off(running.hosts, choice.lost)
    ]
    nodes = tuple(name for name in site.nodes if name not in choice.lost)
    said = restore_choice.ask(running, nodes, every, work)
    noted, *begun = facts.get("choice", "").split() or [""]
    backups = whole_backups(restic, site.site.name)
    saved = restore_choice.chosen(running, backups, choice.backup or noted, work)
    control = [said.get(name) for name in site.with_role(Role.CONTROL)]
    if "loaded" in facts and all(one and not one["release"] for one in control):
        noted = ""  # they were installed again since, so what it has loaded is gone
    only = restore_choice.with_followers(every, choice.only, saved)
    so_far = restore_choice.with_followers(every, begun, saved)
    asked = only & saved.snapshots.keys() if only else so_far
    goes_on = saved.name == noted and asked == so_far
    if noted and not goes_on and not choice.replace:
        work.obstacles.append(f"a restore of {', '.join(begun)} from {noted} is not finished")
        work.remedy = "leave out --backup and --only to finish it, or add --consent"
        return work
    wanted = begun if goes_on else only
    stores = [one.without(choice.lost) for one in every if not wanted or one.name in wanted]
    stores = restore_choice.held(saved, stores, choice, work)
    if not goes_on:
        is_chosen = bool(choice.backup)
        restore_choice.judge_emptied(restic, backups, saved, stores, work, is_chosen=is_chosen)
    work.notes += restore_choice.also_lost(every, stores, saved, said)
    archives = Archives(running, restic, progress, saved, work.notes)
    it = _Restoring(running, job, work, choice, archives, stores, nodes, said, goes_on)
    it.judge()
    if stores:
        work.steps += it.steps()
    return work


def _as_typed(job: Job, choice: Choice) -> Job:
    """Return the job with the options that tell one restore from another."""
    values = {"--backup": [choice.backup], "--only": choice.only, "--is-off": choice.lost}
    argv = []
    for option, option_values in values.items():
        for value in sorted(option_values):
            if value:
                argv += [option, value]
    return Job(job.record, job.command, words=argv)


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to end a restore that has replaced nothing."""
    facts = job.facts
    work = Work()
    # Earlier releases have not noted how far they came.
    if "choice" in facts and "living" not in facts:
        work.obstacles.append("it may have replaced something")
    elif parts := parts_in(facts, "replaced") | (parts_in(facts, "written") & {DATABASE}):
        work.obstacles.append(f"it has begun to replace {', '.join(sorted(parts))}")
    elif "stopped" in facts and {DATABASE, OPENNEBULA} <= parts_in(facts, "living"):
        work.steps.append(Step("Start OpenNebula", partial(start_opennebula, running)))
        # The restore has set it up as on a node that stands by.
        work.notes.append(f"to start it at each boot again: {running.command('deploy')} --full")
    elif "stopped" in facts:
        work.steps.append(Step("Let OpenNebula start again", partial(release_opennebula, running)))
        work.notes.append("without a database, a deployment makes an empty cloud")
        pair = front_end_pair(running.site)
        if pair and pair.engine is HaEngine.PACEMAKER:
            work.notes.append(f"if Pacemaker has OpenNebula disabled, this starts it: {_ENABLE}")
    work.steps.append(Step("Remove the restore's lists", partial(_forget, running)))
    return work


def _forget(running: RunningSite) -> None:
    running.hosts.run_each(dict.fromkeys(running.record.answering, f"rm -fr {RESTORE_NOTES}"))


def set_up_stopped(running: RunningSite, nodes: Iterable[str], *roles: str) -> list[str]:
    """Run roles of the stage opennebula as on a node that stands by, and return the failures."""
    extra = ("--tags", ",".join(roles), "--extra-vars", '{"opennebula_frontend_active": false}')
    return running.play(_STAGE, nodes, *extra)


class _Restoring(Plan):
    def steps(self) -> Iterator[Step]:
        running = self.running
        first = self._of("first")
        stopped = self._of("stopped")
        last = self._of("last")
        stages = stages_of(running.site, ())
        early = stages[: stages.index(_STAGE)]
        late = stages[stages.index(_STAGE) :]
        saved = self.archives.saved
        title = f"{'Go on with' if self.goes_on else 'Begin'} the restore of the backup {saved}"
        yield Step(title, self._begin)
        if self._is_loaded:
            # A run that was killed at its very end has already removed the lists of survivors.
            if last:
                yield self._noting_survivors(last)
        else:
            yield from map(self._unpacking, first)
            if stopped or last:
                yield Step(f"Deploy {', '.join(early)}", partial(self._deploy_early, early))
            if stopped:
                yield Step("Keep OpenNebula stopped", self._stop, only_if=self._without_room)
                yield Step("Install OpenNebula", partial(self._set_up, "opennebula_frontend"))
            yield self._noting_survivors(self.stores)
            yield from map(self._unpacking, stopped)
            if stopped:
                yield from self._fitting()
        if stopped:
            yield Step("Start OpenNebula", self._start)
        if stopped or last:
            yield Step(f"Deploy {', '.join(late)}", partial(self._deploy, late))
        else:
            self.work.notes.append(f"nothing is deployed; go on with: {running.command('deploy')}")
        yield from map(self._unpacking, last)
        yield Step("End the restore", self._end)
        if stopped:
            yield Step("Wait until each host has reported anew", self._measured, looks=True)
        if stopped or last:
            job = _as_typed(self.job, self.choice)
            yield final_check(running, job, "Check the site", self._deployed, check=self._check)

    def _noting_survivors(self, stores: list[SiteStore]) -> Step:
        return Step("Note which files have survived", partial(self.archives.note_survivors, stores))

    def _fitting(self) -> Iterator[Step]:
        if self.older and OPENNEBULA in self._parts:
            yield Step(f"Migrate the configuration of OpenNebula {self.older}", self._configure)
        # Otherwise oned could take a host that it cannot enter for dead, and fence it.
        yield Step("Let the hypervisors accept oneadmin's key", self._authorize)
        if self.older and DATABASE in self._parts:
            yield Step(f"Migrate the database of OpenNebula {self.older}", self._migrate)
        yield Step("Compare the database with the nodes", self._reconcile, only_if=self._returned)

    def _returned(self) -> list[str]:
        return [
            f"{why}; leave out --is-off"
            for why in against_off(self.running.hosts, self.choice.lost)
        ]

    def _without_room(self) -> Iterator[str]:
        for one in self._of("stopped"):
            nodes = one.nodes_now(self.running)
            names = [name for name in nodes if not self._is_mounted(one, name)]
            if names:
                yield from self.archives.without_room(one, names)

    def _begin(self) -> None:
        facts = self.job.facts
        of_dump = self.running.job(restore_dump.NAME)
        noted: dict[str, str | None] = {"living": " ".join(self._living())}
        if "choice" not in facts or ("loaded" in facts and not self.goes_on):
            _forget(self.running)
            noted |= {"written": None, "loaded": None}
        if "choice" in facts and "living" not in facts:
            noted["replaced"] = " ".join(facts["choice"].split()[1:])
        choice = " ".join([self.archives.saved.name, *self._parts])
        self.job.note(choice=choice, withdrawn=" ".join(self.withdrawn), **noted)
        if of_dump.is_begun:
            self._add(DATABASE, "written")
            restore_dump.forget(self.running)
            of_dump.end()

    def _add(self, part: str, *keys: str) -> None:
        facts = self.job.facts
        new_facts = {}
        for key in keys:
            part_names = {part, *parts_in(facts, key)}
            new_facts[key] = " ".join(sorted(part_names))
        self.job.note(**new_facts)

    def _deploy_early(self, stages: Collection[str]) -> list[str]:
        if self._of("stopped"):
            for name in self._control:
                if self.running.run(name, "ask Pacemaker", HOLD_IF_DOWN):
                    self.job.note(stopped="yes")
        return self._deploy(stages)

    def _deploy(self, stages: Collection[str]) -> list[str]:
        absent = {*self.running.site.nodes} - {*self._deployed}
        problems = self.running.deploy(stages, self._deployed if absent else (), full=True)
        of_absent = [one for one in problems if absent & {*re.findall(r"([\w-]+):", one)}]
        self.work.notes += of_absent
        return [one for one in problems if one not in of_absent]

    def _set_up(self, *roles: str) -> list[str]:
        return set_up_stopped(self.running, self._deployed, *roles)

    def _stop(self) -> None:
        self.job.note(stopped="yes")
        stop_opennebula(self.running)

    def _unpacking(self, one: SiteStore) -> Step:
        return Step(f"Restore {one.store.what}", partial(self._unpack, one))

    def _unpack(self, one: SiteStore) -> None:
        left = restore_keys.KEYS[one.name].paths if one.name in self.withdrawn else ()
        if self.older and one.name == OPENNEBULA:
            left += _OF_RELEASE
        # A part that is restored first is mostly unchanged, and no service uses it meanwhile.
        is_living = one.name in parts_in(self.job.facts, "living") and one.store.restore != "first"
        fact_keys = ("written", "replaced") if is_living else ("written",)
        begin = partial(self._add, one.name, *fact_keys)
        if not one.store.load:
            begin()
        settings = "DISCARD=yes" if self.choice.discard else ""
        has_replaced = self.archives.unpack(one, left, begin, settings)
        if has_replaced and one.store.restore == "first":
            self._add(one.name, "replaced")

    def _configure(self) -> None:
        for name in self._control:
            words = "configuration", self.older, self.archives.aside
            self.work.notes += restore_database.migrate(self.running, name, *words)

    def _migrate(self) -> None:
        front = self.running.frontend().name
        self.work.notes += restore_database.migrate(self.running, front, "database")

    def _authorize(self) -> list[str]:
        if failed := self._set_up("opennebula_frontend", "opennebula_node"):
            return failed
        file = restore_keys.AUTHORIZED
        run = self.running.run
        add = f'read -r key && {{ grep -qF "$key" {file} || echo "$key" >>{file}; }}'
        for name in self.others:
            for control in self._control:
                key = run(control, "read oneadmin's key", f"cat {restore_keys.PUBLIC_KEY}")
                feed(self.running, name, "authorize the key", add, [f"{key}\n".encode()])
        return []

    def _reconcile(self) -> list[str]:
        if database := self._parts.get(DATABASE):
            nodes, silent = restore_database.survey(self.running, self.choice.lost)
            if silent:
                return silent
            self.work.notes += restore_database.reconcile(self.running, database, nodes)
        self._keep_notes()
        self.job.note(loaded="")
        return []

    def _start(self) -> None:
        # The database may be newer than the file with oneadmin's password, or older.
        running = self.running
        vault = load_secrets(running.loaded.path, running.site, running.vault).oneadmin_password
        saved = self.files.get(f"{ONEADMIN_HOME}/.one/one_auth", b"").decode().strip()
        logins = []
        if vault:
            logins.append(f"oneadmin:{vault.get_secret_value()}")
        if saved:
            logins.append(saved)
        start_opennebula(running, logins=logins)
        # The backup may date from a site shutdown, but the deployment must be able to make changes.
        with running.oned() as oned:
            open_zone(oned)
            if any(map(is_shut_down, read_hosts(oned).values())):
                startup = running.command("startup")
                self.work.notes.append(f"the backup was made during a shutdown; run: {startup}")

    def _keep_notes(self) -> None:
        before = f"{FINDINGS}.before-{Path(self.archives.aside).name}"
        script = f"cat >{FINDINGS}.part && {{ test ! -e {FINDINGS} || mv {FINDINGS} {before}; }}"
        script = f"mkdir -p {Path(FINDINGS).parent} && {script} && mv {FINDINGS}.part {FINDINGS}"
        text = "".join(f"{note}\n" for note in self.work.notes).encode()
        for name in self._control:
            feed(self.running, name, "keep the findings", script, [text])

    def _end(self) -> None:
        notes = self.work.notes
        name = self._control[0]
        if self._of("stopped"):
            # Earlier releases have kept them in their mark.
            if earlier := self.job.facts.get("loaded"):
                notes += earlier.splitlines()
                self._keep_notes()
            kept = self.running.run(name, "read the findings", f"cat {FINDINGS} 2>/dev/null; true")
            notes[:] = dict.fromkeys(
                [*kept.splitlines(), *notes, f"{name} keeps this in {FINDINGS}"]
            )
        _forget(self.running)

    def _measured(self) -> list[str]:
        """Until then, OpenNebula shows the hosts as they were at the time of the backup."""
        with self.running.oned() as oned:
            measurements = Measurements()

            def missing() -> list[str]:
                hosts = [one for one in read_hosts(oned).values() if one.state != "offline"]
                ours = [one for one in hosts if one.name in self._deployed]
                return [*measurements.missing(oned, ours).values()]

            late = until_none(missing, MEASURED_S)
        if not late:
            return []
        return [*late, "the restore is complete; the same command only checks the site"]

    def _check(self) -> list[str]:
        return until_none(partial(self.running.check, self._deployed), _CHECKS_S)
