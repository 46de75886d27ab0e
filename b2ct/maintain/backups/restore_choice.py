"""Which backup a restore takes, which of its parts, and onto which release."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from b2ct.deploy.installed import version_command
from b2ct.errors import B2ctError
from b2ct.maintain.backups import restore_keys
from b2ct.maintain.backups.backup import Saved, whole_backups
from b2ct.maintain.backups.dumps import may_be_lost
from b2ct.maintain.backups.emptied import contents_of, last_full
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.restore_database import silent
from b2ct.maintain.backups.restore_files import ASK_S
from b2ct.maintain.backups.stores import LISTED, SiteStore
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import line_name, numbers
from b2ct.remote.hosts import in_sections, sections
from b2ct.text.suggest import did_you_mean

DATABASE: Final = "database"
OPENNEBULA: Final = "opennebula"
Answers = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True)
class Choice:
    """What the admin has asked for. ``lost`` are hypervisors that are gone for good."""

    backup: str = ""
    only: Collection[str] = ()
    replace: bool = False
    lost: Collection[str] = ()
    #: Go on if the living database cannot be dumped.
    discard: bool = False


def refuse_unknown(stores: Sequence[SiteStore], only: Iterable[str]) -> None:
    """Refuse a part that the site does not have."""
    names = [one.name for one in stores]
    for name in only:
        if name not in names:
            hint = did_you_mean(name, names) or f"its parts are {', '.join(names)}"
            raise B2ctError(f"the site has no part {name!r}", hint)


def ask(running: RunningSite, nodes: Iterable[str], stores: list[SiteStore], work: Work) -> Answers:
    """Return which parts each node has, which keys, and which release."""
    scripts = {}
    for name in nodes:
        found = {
            one.name: f"{one.command(one.store.found)} >/dev/null 2>&1 && echo yes"
            for one in stores
            if one.store.found and name in one.nodes
        }
        scripts[name] = in_sections(found | restore_keys.QUESTIONS | {"release": version_command()})
    said = {}
    for name, answer in running.hosts.run_each(scripts, ASK_S).items():
        if answer.code == 0:
            said[name] = sections(answer.text)
        else:
            work.obstacles.append(silent(running, name, answer))
    return said


def chosen(running: RunningSite, backups: list[Saved], name: str, work: Work) -> Saved:
    """Return the backup of that name; or the last one, if nothing speaks against it."""
    matching = [one for one in backups if name in ("", one.name)]
    if not matching:
        what = f"no whole backup {name}".rstrip()
        raise B2ctError(
            f"the repository has {what}", f"list them: {running.command('backup list')}"
        )
    *earlier, last = matching
    for one in reversed(earlier):
        if one.about.cloud and last.about.cloud and one.about.cloud != last.about.cloud:
            why = "another cloud than"
        elif last.about.machines == 0 and one.about.machines != 0:
            why = "a cloud without VMs, perhaps unlike"
        elif last.is_doubtful and not one.is_doubtful:
            why = "a cloud whose oned did not answer, unlike"
        else:
            continue
        work.obstacles.append(f"the last backup, {last.name}, is one of {why} {one.name}")
        work.remedy = f"choose one with --backup, from: {running.command('backup list')}"
        break
    return last


def held(saved: Saved, stores: list[SiteStore], choice: Choice, work: Work) -> list[SiteStore]:
    """Return the stores that a backup has, and name what it lacks."""
    work.notes += [f"the backup {saved.name}: {line}" for line in saved.about.missing]
    for one in stores:
        if one.name not in saved.snapshots:
            # Without its database, OpenNebula would start as an empty cloud.
            is_needed = one.name == DATABASE or (one.store.found and {*choice.only} == {one.name})
            lacks = f"the backup {saved.name} has no part {one.name}: {one.store.what}"
            (work.obstacles if is_needed else work.notes).append(lacks)
    return [one for one in stores if one.name in saved.snapshots]


def with_followers(stores: Iterable[SiteStore], parts: Collection[str], saved: Saved) -> set[str]:
    """Return some parts, and those of a backup that always come back with them."""
    followers = {store.name for store in stores if store.store.follows in parts}
    return {*parts} | (followers & saved.snapshots.keys())


def judge_emptied(
    restic: Restic,
    backups: list[Saved],
    saved: Saved,
    stores: Iterable[SiteStore],
    work: Work,
    *,
    is_chosen: bool,
) -> None:
    """Name the parts that are empty. If one had data before, the admin must choose the backup."""
    for store in stores:
        part = store.name
        if part in LISTED or store.store.load:
            continue
        contents = contents_of(restic, saved, part)
        full = saved.emptied.get(part)
        if not contents.files:
            work.notes.append(f"the part {part} of the backup {saved.name} has no files")
        if is_chosen:
            continue
        if not contents.files and part not in saved.contents:
            earlier = last_full(restic, backups[: backups.index(saved)], part, contents)
            full = earlier.name if earlier else None
        if full:
            work.obstacles.append(
                f"the part {part} has become empty in the last backup, {saved.name};"
                f" the backup {full} has {store.store.what}"
            )
            work.remedy = f"choose one with --backup, such as: --only {part} --backup {full}"


def also_lost(
    every: Iterable[SiteStore],
    restored: Collection[SiteStore],
    saved: Saved,
    said: Answers,
) -> list[str]:
    """Name the parts of a backup that no node has any more, and that this restore leaves out."""
    skipped = saved.snapshots.keys() - {store.name for store in restored}
    notes = []
    for store in every:
        contents = saved.contents.get(store.name)
        if store.name not in skipped or not store.store.found or (contents and not contents.files):
            continue
        if all(node in said and not said[node].get(store.name) for node in store.nodes):
            notes.append(f"no node has {store.store.what}; to restore it, add --only {store.name}")
    return notes


def judge_lost_again(
    running: RunningSite, restic: Restic, every: list[SiteStore], choice: Choice, work: Work
) -> None:
    """Refuse to repeat only the final check of a restore whose parts are gone again."""
    stores = [store.without(choice.lost) for store in every if store.store.found]
    stores = [store for store in stores if not choice.only or store.name in choice.only]
    said = ask(running, {node for store in stores for node in store.nodes}, stores, Work())
    for store in stores:
        part = store.name
        if not store.nodes or any(node not in said or said[node].get(part) for node in store.nodes):
            continue
        backups = reversed(whole_backups(restic, running.site.site.name))
        with_part = (saved for saved in backups if part in saved.snapshots)
        if any(contents_of(restic, saved, part).files for saved in with_part):
            work.obstacles.append(f"no node has {store.store.what} any more (part {part})")
            work.remedy = (
                "if it is only stopped or not mounted, correct that; to restore it anew, first"
                f" run: {running.command('give-up')} restore check"
            )


def in_update(running: RunningSite, work: Work) -> list[str]:
    """Return the hypervisors that may be held out of their cluster until OpenNebula is back."""
    names = [name for name in may_be_lost(running.site) if running.job("update", name).is_begun]
    work.notes += [f"{name} is not deployed, because its update is not finished" for name in names]
    return names


def of_other_lines(running: RunningSite, said: Answers, release: str, work: Work) -> list[str]:
    """Return the hypervisors whose packages a restore must leave alone; judge the other releases.

    :param release: that of the backup, if it is known.
    """
    line = running.site.opennebula.version
    others = []
    if numbers(release) > numbers(line):
        work.obstacles.append(f"the backup is one of OpenNebula {release}, and site.yml has {line}")
        work.remedy = f"OpenNebula has no downgrade; {set_line(release)}"
    controls = running.site.with_role(Role.CONTROL)
    installed = [said.get(name, {}).get("release", "") for name in controls]
    needed = max([release, *installed], key=numbers)
    for name in running.site.with_role(Role.CONTROL, Role.HYPERVISOR):
        version = said.get(name, {}).get("release")
        if not version or numbers(version) == numbers(line):
            continue
        differs = f"{name} has OpenNebula {version}, and site.yml has {line}"
        if name in controls:
            work.obstacles.append(differs)
            work.remedy = _for_control_node(running, name, version, needed)
        else:
            others.append(name)
            work.notes.append(
                f"{differs}, so it is not deployed; afterwards, with the newer line in site.yml:"
                f" {running.command('upgrade')}"
            )
    return others


def _for_control_node(running: RunningSite, name: str, installed: str, needed: str) -> str:
    """Return the remedy for a control node with another line than that of site.yml.

    :param needed: the newest release of the backup and the control nodes.
    """
    if numbers(needed) > numbers(installed):
        upgrade = running.command("upgrade")
        return f"with the line of {needed} in site.yml, install {name} again, or run: {upgrade}"
    return f"{set_line(installed)}; older backups migrate"


def set_line(release: str) -> str:
    """Return the advice to name the line of a release in site.yml."""
    return f'set opennebula.version to "{line_name(release)}", and run the command again'
