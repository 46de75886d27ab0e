"""What is in the way of a restore, and what it will take back. The facts of its job:

``choice``     the name of the backup, and the parts that come back from it
``living``     the parts that the nodes still had at the beginning
``written``    those that it has begun to put in place
``replaced``   those of them in which something living has given way
``withdrawn``  those whose key does not come back
``stopped``    it has stopped OpenNebula
``loaded``     oned may have run since, so nothing of it is loaded again
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from b2ct.maintain.backups import restore_choice, restore_database, restore_dump, restore_keys
from b2ct.maintain.backups.dumps import TAKEN_BACK
from b2ct.maintain.backups.restore_choice import DATABASE, OPENNEBULA, Answers, Choice
from b2ct.maintain.backups.restore_files import Archives
from b2ct.maintain.backups.stores import SiteStore, site_stores
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import numbers
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.remote.record import Job


def parts_in(facts: Mapping[str, str], key: str) -> set[str]:
    """Return the parts that a fact names."""
    return {*facts.get(key, "").split()}


@dataclass
class Plan:
    """A restore of some stores, with what the nodes have ``said``."""

    running: RunningSite
    job: Job
    work: Work
    choice: Choice
    archives: Archives
    stores: list[SiteStore]
    #: All that are not lost.
    nodes: tuple[str, ...]
    said: Answers
    goes_on: bool
    #: The files of the parts with keys; and the release of the backup, if it is of an older line.
    files: dict[str, bytes] = field(default_factory=dict)
    older: str = ""
    #: Hypervisors with another release line, or in an update.
    others: list[str] = field(default_factory=list)
    withdrawn: set[str] = field(default_factory=set)

    def _of(self, phase: str) -> list[SiteStore]:
        return [one for one in self.stores if one.store.restore == phase]

    @property
    def _parts(self) -> dict[str, SiteStore]:
        return {one.name: one for one in self.stores}

    @property
    def _control(self) -> tuple[str, ...]:
        return self.running.site.with_role(Role.CONTROL)

    @property
    def _deployed(self) -> list[str]:
        return [name for name in self.nodes if name not in self.others]

    @property
    def _is_loaded(self) -> bool:
        return self.goes_on and "loaded" in self.job.facts

    def _living(self) -> dict[str, list[str]]:
        """Return the nodes on which each part is there, and is not just this restore's work."""
        facts = self.job.facts
        own_parts: set[str] = set()
        if self.goes_on or "loaded" not in facts:
            own_parts = parts_in(facts, "written") - parts_in(facts, "living")
        if self.goes_on and "living" in facts:
            # The restore's own deployment creates the first files of the last phase's parts.
            last_parts = {site_store.name for site_store in self._of("last")}
            own_parts |= last_parts - parts_in(facts, "living")
        nodes_by_part = {}
        for site_store in site_stores(self.running):
            part = site_store.name
            if part in own_parts:
                continue
            if nodes := [node for node, answers in self.said.items() if answers.get(part)]:
                nodes_by_part[part] = nodes
        return nodes_by_part

    def judge(self) -> None:
        """Add to the work what is in its way, and what it will take back."""
        running = self.running
        work = self.work
        facts = self.job.facts
        left = self._of("last") if self._is_loaded else self.stores
        living = self._living()
        if not self.choice.replace:
            for one in left:
                for name in living.get(one.name, ()):
                    work.obstacles.append(f"{name} still has {one.store.what} (part {one.name})")
                    work.remedy = (
                        "name the parts that are lost with --only, or add --consent to replace"
                        " these"
                    )
        is_half = DATABASE in parts_in(facts, "written") and "loaded" not in facts
        if (is_half or running.job(restore_dump.NAME).is_begun) and DATABASE not in self._parts:
            work.obstacles.append(
                f"a restore has left the database unfinished: add --only {DATABASE}"
            )
        if "stopped" in facts and not self._of("stopped"):
            work.obstacles.append("a restore has stopped OpenNebula; finish it, or give it up")
        if DATABASE in self._parts and not work.obstacles and not self._is_loaded:
            _, survey_problems = restore_database.survey(running, self.choice.lost)
            work.obstacles += survey_problems
        for part in restore_keys.KEYS:
            # It also tells the release, and oneadmin's password.
            if part in self._parts or (part == OPENNEBULA and self._of("stopped")):
                self.files |= self.archives.files(part)
        release = self.files.get(f"{ONEADMIN_HOME}/remotes/VERSION", b"").decode().strip()
        release = release or self.archives.saved.about.release or ""
        if not self._of("stopped"):
            release = ""
        self.others = restore_choice.of_other_lines(running, self.said, release, work)
        self.others += [it for it in restore_choice.in_update(running, work) if it in self.nodes]
        self.older = release if numbers(release) < numbers(running.site.opennebula.version) else ""
        self._judge_keys()
        if not work.obstacles:
            for one in left:
                mounted_on = [name for name in one.nodes if self._is_mounted(one, name)]
                work.obstacles += self.archives.without_room(one, mounted_on)

    def _is_mounted(self, store: SiteStore, name: str) -> bool:
        """Whether a node has its room already; a deployment may bring it further volumes."""
        if store.is_on_san:
            return False
        site = self.running.site
        own = self.running.targets[name].variables
        more = site.ha or site.nfs or own.get("opennebula_frontend_datastore_volume")
        if not more:
            return True
        return not site.ha and bool(self.said.get(name, {}).get(OPENNEBULA))

    def _judge_keys(self) -> None:
        is_asked_for = self.choice.replace and {*self.choice.only} == {"authority"}
        for part in restore_keys.KEYS.keys() & self._parts.keys():
            if not self.goes_on and not is_asked_for:
                if note := restore_keys.withdrawn(part, self.files, self.said):
                    self.withdrawn.add(part)
                    self.work.notes.append(note)
            elif self.goes_on and part in parts_in(self.job.facts, "withdrawn"):
                self.withdrawn.add(part)
                self.work.notes.append(f"{restore_keys.KEYS[part].what} is not the backup's")
        keys = [
            key.what
            for part, key in restore_keys.KEYS.items()
            if part in self._parts and part not in self.withdrawn
        ]
        if keys:
            self.work.notes.append(
                f"from the backup: {' and '.join(keys)}; if a key was stolen before it was"
                " replaced, see b2ct rotate --help"
            )
        if DATABASE in self._parts:
            self.work.notes.append(TAKEN_BACK)
