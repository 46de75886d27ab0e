"""Find the obstacles to a restore, and the things that it will revert.

The restore's job has these facts. ``choice``: the name of the backup, and the parts to restore.
``living``: the parts that the nodes still had at the start. ``written``: the parts that the restore
has started to put in place. ``replaced``: the written parts in which existing data were
overwritten.

``withdrawn``: the parts whose key is not restored. ``stopped``: the restore has stopped OpenNebula.
``loaded``: oned may have run since, so its data are not loaded again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from b2ct.maintain.backups import restore_choice, restore_database, restore_dump, restore_keys
from b2ct.maintain.backups.dumps import OLD_DATABASE_WARNING
from b2ct.maintain.backups.restore_choice import DATABASE, OPENNEBULA, NodeReports, RestoreOptions
from b2ct.maintain.backups.restore_files import BackupArchives
from b2ct.maintain.backups.stores import SiteStore, site_stores
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import major_minor
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.remote.record import Job


def parts_in(facts: Mapping[str, str], key: str) -> set[str]:
    """Return the part names in one of the lists that a restore's job has recorded.

    ``facts`` are the job's progress notes. ``key`` names a space-separated list, such as
    ``written``.
    """
    return {*facts.get(key, "").split()}


@dataclass
class RestorePlan:
    """A restore of some stores, with the nodes' reports about their current state.

    A store is one part of the backup, with the nodes that it is restored to. ``choice`` holds the
    admin's options. ``is_resumed`` means that this run continues an interrupted restore.
    ``rotated_key_parts`` are the parts whose key was rotated since the backup, and is left out.
    """

    running: RunningSite
    job: Job
    work: Work
    choice: RestoreOptions
    archives: BackupArchives
    stores: list[SiteStore]
    #: All nodes except the lost ones.
    nodes: tuple[str, ...]
    node_reports: NodeReports
    is_resumed: bool
    #: The files of the parts that contain keys; and the backup's release, if it is of an older
    #: line.
    files: dict[str, bytes] = field(default_factory=dict)
    older: str = ""
    #: Hypervisors that have another release line, or an unfinished update.
    skipped_hypervisors: list[str] = field(default_factory=list)
    rotated_key_parts: set[str] = field(default_factory=set)

    def _stores_in_phase(self, phase: str) -> list[SiteStore]:
        """Return the stores that are restored in one phase.

        ``first`` is before any deployment, ``stopped`` while OpenNebula is stopped, and ``last``
        after the deployment.
        """
        return [site_store for site_store in self.stores if site_store.store.restore == phase]

    @property
    def _stores_by_part(self) -> dict[str, SiteStore]:
        return {site_store.name: site_store for site_store in self.stores}

    @property
    def _control_nodes(self) -> tuple[str, ...]:
        return self.running.site.with_role(Role.CONTROL)

    @property
    def _nodes_to_deploy(self) -> list[str]:
        return [name for name in self.nodes if name not in self.skipped_hypervisors]

    @property
    def _is_loaded(self) -> bool:
        """Whether this run resumes a restore that has already loaded OpenNebula's data."""
        return self.is_resumed and "loaded" in self.job.facts

    def _existing_parts(self) -> dict[str, list[str]]:
        """Return, by part, the nodes that have data which this restore did not write itself.

        An interrupted restore has recorded two lists in its job: ``living``, the parts that the
        nodes had at its start, and ``written``, those that it began to restore. Once a restore has
        ``loaded`` its data, they count as existing for any other restore.
        """
        facts = self.job.facts
        restored_parts: set[str] = set()
        if self.is_resumed or "loaded" not in facts:
            restored_parts = parts_in(facts, "written") - parts_in(facts, "living")
        if self.is_resumed and "living" in facts:
            # The restore's own deployment creates the first files of the last phase's parts.
            last_parts = {site_store.name for site_store in self._stores_in_phase("last")}
            restored_parts |= last_parts - parts_in(facts, "living")
        nodes_by_part = {}
        for site_store in site_stores(self.running):
            part = site_store.name
            if part in restored_parts:
                continue
            if nodes := [node for node, report in self.node_reports.items() if report.get(part)]:
                nodes_by_part[part] = nodes
        return nodes_by_part

    def validate(self) -> None:
        """Add the restore's obstacles to the work plan, and notes on what it will revert.

        Obstacles are existing data without ``--consent``, an interrupted restore that this one
        would not complete, nodes that cannot be surveyed, mismatched releases, and a lack of disk
        space. This also fills in ``files``, ``older``, ``skipped_hypervisors`` and
        ``rotated_key_parts`` for the steps.
        """
        running = self.running
        work = self.work
        facts = self.job.facts
        remaining_stores = self._stores_in_phase("last") if self._is_loaded else self.stores
        nodes_by_part = self._existing_parts()
        if not self.choice.replace:
            for site_store in remaining_stores:
                for name in nodes_by_part.get(site_store.name, ()):
                    work.obstacles.append(
                        f"{name} still has {site_store.store.what} (part {site_store.name})"
                    )
                    work.remedy = (
                        "name the parts that are lost with --only, or add --consent to replace"
                        " these"
                    )
        database_incomplete = DATABASE in parts_in(facts, "written") and "loaded" not in facts
        if (
            database_incomplete or running.job(restore_dump.JOB_NAME).is_started
        ) and DATABASE not in self._stores_by_part:
            work.obstacles.append(
                f"a restore has left the database unfinished: add --only {DATABASE}"
            )
        if "stopped" in facts and not self._stores_in_phase("stopped"):
            work.obstacles.append("a restore has stopped OpenNebula; finish it, or give it up")
        if DATABASE in self._stores_by_part and not work.obstacles and not self._is_loaded:
            _, survey_problems = restore_database.survey_nodes(running, self.choice.lost)
            work.obstacles += survey_problems
        for part in restore_keys.KEYS:
            # The part opennebula also holds the release number and oneadmin's password.
            if part in self._stores_by_part or (
                part == OPENNEBULA and self._stores_in_phase("stopped")
            ):
                self.files |= self.archives.files(part)
        release = self.files.get(f"{ONEADMIN_HOME}/remotes/VERSION", b"").decode().strip()
        release = release or self.archives.saved.about.release or ""
        if not self._stores_in_phase("stopped"):
            release = ""
        self.skipped_hypervisors = restore_choice.check_release_lines(
            running, self.node_reports, release, work
        )
        self.skipped_hypervisors += [
            name
            for name in restore_choice.hypervisors_in_update(running, work)
            if name in self.nodes
        ]
        self.older = (
            release if major_minor(release) < major_minor(running.site.opennebula.version) else ""
        )
        self._check_keys()
        if not work.obstacles:
            for site_store in remaining_stores:
                mounted_on = [
                    name for name in site_store.nodes if self._is_mounted(site_store, name)
                ]
                work.obstacles += self.archives.space_shortages(site_store, mounted_on)

    def _is_mounted(self, store: SiteStore, name: str) -> bool:
        """Return whether a store's file system is already on a node, and so can be measured.

        The deployment may still mount the SAN, the HA pair's volumes, NFS exports or a datastore
        volume. Outside an HA pair, the last two count as mounted if the node still has OpenNebula's
        files.
        """
        if store.is_on_san:
            return False
        site = self.running.site
        variables = self.running.targets[name].variables
        has_extra_volumes = (
            site.ha or site.nfs or variables.get("opennebula_frontend_datastore_volume")
        )
        if not has_extra_volumes:
            return True
        return not site.ha and bool(self.node_reports.get(name, {}).get(OPENNEBULA))

    def _check_keys(self) -> None:
        """Decide which keys are not restored because they were rotated; add notes on that.

        A rotated key may have been stolen. ``--only authority --consent`` brings the old CA back
        nevertheless. A resumed restore repeats its first run's decision, which the job has recorded
        as ``withdrawn``.
        """
        wants_old_ca = self.choice.replace and {*self.choice.only} == {"authority"}
        for part in restore_keys.KEYS.keys() & self._stores_by_part.keys():
            if not self.is_resumed and not wants_old_ca:
                if note := restore_keys.rotated_key_note(part, self.files, self.node_reports):
                    self.rotated_key_parts.add(part)
                    self.work.notes.append(note)
            elif self.is_resumed and part in parts_in(self.job.facts, "withdrawn"):
                self.rotated_key_parts.add(part)
                self.work.notes.append(f"{restore_keys.KEYS[part].what} is not the backup's")
        restored_keys = [
            key.what
            for part, key in restore_keys.KEYS.items()
            if part in self._stores_by_part and part not in self.rotated_key_parts
        ]
        if restored_keys:
            self.work.notes.append(
                f"from the backup: {' and '.join(restored_keys)}; if a key was stolen before it was"
                " replaced, see b2ct rotate --help"
            )
        if DATABASE in self._stores_by_part:
            self.work.notes.append(OLD_DATABASE_WARNING)
