"""Options and the course of the commands that plan their work on a running site, and then do it."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._options import (
    Command,
    dry_run_option,
    ignore_check_option,
    is_off_option,
    refuse_unknown_checks,
)
from b2ct.commands._site import show, site_options
from b2ct.commands._unreachable import command_name, no_node_answers, print_json, reported, stop
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.suggest import quoted

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work
    from b2ct.remote.unreachable import Silence

_EXIT_CODES = (
    "The exit code is 0 on success, 1 if a step failed (with --dry-run: if something blocks the"
    " operation), 2 if nothing was started, and 130 after Ctrl-C. After a failure or an"
    " interruption, you can run the command again."
)


def planned(plan: Callable[..., Work], *, urgent: bool = False) -> Callable[..., None]:
    """Make a command of a function that gets the running site and its options, and returns work.

    :param urgent: it does not take the lock of the site, so that no other run can hold it up.
    """

    @dry_run_option("Only show the plan.")
    @site_options
    @functools.wraps(plan)
    def command(
        site: Path,
        *,
        dry_run: bool,
        as_json: bool,
        login: Login,
        vault: VaultOptions,
        ignored: tuple[str, ...] = (),
        **own: object,
    ) -> None:
        from b2ct.deploy.session import locked
        from b2ct.deploy.unfinished import can_give_up
        from b2ct.maintain.site import open_site

        loaded = read_site(site)
        name = command_name()
        begun = None
        refuse_unknown_checks(loaded.path, ignored)
        try:
            with open_site(loaded, vault, login, ignored) as running, locked(
                loaded, vault, login, running.fleet.connection_to,
                check=dry_run or urgent, command=name, reads_record=False,
            ):  # fmt: skip
                own_plan = functools.partial(plan, running, **own)
                work = _plan(running, name, own_plan, urgent=urgent, dry_run=dry_run)
                if work.good and not dry_run:
                    if work.steps and ignored:
                        jobs = (step.job or work.job for step in work.steps)
                        running.limit_ignored(filter(None, jobs))
                    begun = work
                    work.perform()
                work.notes += running.notes
                running.notes.clear()
        except B2ctError as error:
            if begun is None:
                raise
            # The lock is lost. What was done until then must be told.
            work = begun
            work.problems.append("; ".join(filter(None, (error.message, error.hint))))
        refused = bool(work.obstacles) and not dry_run
        show(work, as_json=as_json, good=work.good or refused)
        if refused:
            remedy = work.remedy
            entry = work.job.entry if work.job else None
            if entry and can_give_up(entry, loaded.site):
                remedy += f"; see also: b2ct give-up {quoted(site)} {entry.command} --dry-run"
            raise B2ctError("the work was not begun, because something is in the way", remedy)

    command.__doc__ = inspect.cleandoc(plan.__doc__ or "").replace("\b", f"{_EXIT_CODES}\n\n\b")
    return command


def checked(plan: Callable[..., Work]) -> Callable[..., None]:
    """Like :func:`planned`, for work with steps that run the checks of `b2ct verify`."""
    return ignore_check_option(planned(plan))


def _plan(
    running: RunningSite, name: str, plan: Callable[[], Work], *, urgent: bool, dry_run: bool
) -> Work:
    """Return the command's work, or its refusal; end the command if no node answers."""
    from b2ct.deploy.unfinished import reminders
    from b2ct.maintain.work import Work
    from b2ct.remote.hosts import HEARD

    is_silent = not urgent and name != "startup" and not running.record.answering
    if is_silent:
        HEARD.clear()  # so that an error of the input is not taken for one of the nodes

    def report(silence: Silence) -> None:
        print_json(Work().as_json() | silence.as_json())

    with reported(report):
        work = (None if urgent else _waiting(running, name)) or plan()
    if name in {"shutdown", "startup"}:
        work.notes += reminders(running.record, running.loaded.path.parent)
    # A shutdown knows whether it has switched the site off.
    is_finished = work.good and name == "shutdown"
    if not is_finished and (silence := no_node_answers(ask=is_silent)):
        if click.get_current_context().params["as_json"]:
            report(silence)
        # A backup goes on without nodes, and was released with 2 if it has none.
        stop(silence, refused=name == "backup" or (bool(work.obstacles) and not dry_run))
    return work


def _waiting(running: RunningSite, name: str) -> Work | None:
    """Return the refusal of a command that must wait for unfinished work."""
    from b2ct.deploy import unfinished
    from b2ct.maintain.work import Work

    if name in unfinished.ALWAYS:
        return None
    entries = unfinished.in_the_way(running.record, name)
    if not entries:
        return None
    remedy = unfinished.remedy(entries, running.site, running.loaded.path.parent)
    return Work(obstacles=[str(one) for one in entries], remedy=remedy)


def moving_options(command: Command) -> Command:
    """Add the options of migrations to a command; its function gets ``moving: Moving``."""

    @click.option(
        "--interrupt",
        is_flag=True,
        help="Restart or pause VMs that cannot live-migrate, such as those with PCI devices.",
    )
    @click.option(
        "-j",
        "--jobs",
        type=click.IntRange(1, 64),
        default=2,
        show_default=True,
        help="Number of VMs to migrate in parallel.",
    )
    @timeout_option(60, "How long to wait for each VM or node.")
    @functools.wraps(command)
    def with_moving(
        *args: object,
        interrupt: bool,
        jobs: int,
        limit_s: float,
        **own: Any,  # noqa: ANN401 - click's
    ) -> object:
        from b2ct.maintain.evacuation.drain import Moving
        from b2ct.opennebula.vms.placement import Consents

        consents = Consents(interrupt, own.pop("remove_workers", False))
        return command(*args, moving=Moving(consents, jobs, limit_s), **own)

    return cast("Command", with_moving)


remove_workers_option = click.option(
    "--remove-workers",
    is_flag=True,
    help="Terminate workers, and lose their jobs, if other VMs need the capacity. Opportunistic"
    " workers are preempted without it.",
)


def power_options(command: Command) -> Command:
    """Add the options that shutdown and startup share."""
    is_off = is_off_option("Skip this node, which is powered off.")
    timeout = timeout_option(30, "How long to wait for each step.")
    return is_off(timeout(command))
