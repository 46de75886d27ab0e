"""Options and control flow shared by the commands that plan and run maintenance on a site."""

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
    print_json,
    refuse_unknown_checks,
)
from b2ct.commands._site import print_report, site_options
from b2ct.commands._unreachable import (
    command_name,
    detect_unreachable_site,
    exit_if_unreachable,
    exit_unreachable,
)
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.suggest import quoted

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work
    from b2ct.remote.unreachable import SiteUnreachable

_EXIT_CODES_HELP = (
    "The exit code is 0 on success, 1 if a step failed or no node answers (with --dry-run: if"
    " something blocks the operation), 2 if the work was refused, and 130 after Ctrl-C. After a"
    " failure or an interruption, you can run the command again."
)


def maintenance_command(
    plan_function: Callable[..., Work], *, urgent: bool = False
) -> Callable[..., None]:
    """Turn a function that plans maintenance into a command that also performs it.

    ``plan_function`` gets the running site and the command's own options, and returns the work to
    do. An ``urgent`` command does not take the site lock, so no other run can delay it.
    """

    @dry_run_option("Only show the plan.")
    @site_options
    @functools.wraps(plan_function)
    def command(
        site: Path,
        *,
        dry_run: bool,
        as_json: bool,
        login: Login,
        vault: VaultOptions,
        ignored: tuple[str, ...] = (),
        **own_options: object,
    ) -> None:
        """Lock the site, plan the work, perform it unless it is a dry run, and print the report.

        A plan with obstacles is printed but not started. Except in a dry run, the command then
        fails with the plan's remedy. ``ignored`` holds the values of ``--ignore-check``.
        """
        from b2ct.deploy.locking import locked
        from b2ct.deploy.unfinished import can_give_up
        from b2ct.maintain.site import open_site

        loaded = read_site(site)
        name = command_name()
        started_work = None
        refuse_unknown_checks(loaded.path, ignored)
        try:
            with open_site(loaded, vault, login, ignored) as running_site, locked(
                loaded, vault, login, running_site.fleet.connection_to,
                check=dry_run or urgent, command=name, reads_record=False,
            ):  # fmt: skip
                make_plan = functools.partial(plan_function, running_site, **own_options)
                work = _plan_work(running_site, name, make_plan, urgent=urgent)
                if work.good and not dry_run:
                    if work.steps and ignored:
                        jobs = (step.job or work.job for step in work.steps)
                        running_site.limit_ignored_checks(filter(None, jobs))
                    started_work = work
                    work.perform()
                work.notes += running_site.notes
                running_site.notes.clear()
        except B2ctError as error:
            if started_work is None:
                raise
            # The site lock was lost during the work. Still report the steps done so far.
            work = started_work
            work.problems.append("; ".join(filter(None, (error.message, error.hint))))
        refused = bool(work.obstacles) and not dry_run
        print_report(work, as_json=as_json, good=work.good or refused)
        if refused:
            remedy = work.remedy
            job_entry = work.job.entry if work.job else None
            if job_entry and can_give_up(job_entry, loaded.site):
                remedy += f"; see also: b2ct give-up {quoted(site)} {job_entry.command} --dry-run"
            raise B2ctError("the work was not begun, because something is in the way", remedy)

    command.__doc__ = inspect.cleandoc(plan_function.__doc__ or "").replace(
        "\b", f"{_EXIT_CODES_HELP}\n\n\b"
    )
    return command


def maintenance_with_checks(plan: Callable[..., Work]) -> Callable[..., None]:
    """Like :func:`maintenance_command`, plus ``--ignore-check``: for work that runs checks."""
    return ignore_check_option(maintenance_command(plan))


def _plan_work(
    running_site: RunningSite, name: str, make_plan: Callable[[], Work], *, urgent: bool
) -> Work:
    """Return the planned work of the command ``name``, or exit if no node is reachable.

    If an unfinished operation blocks the command, the work has only obstacles and no steps. An
    ``urgent`` command is never blocked in this way. ``running_site.record`` lists the unfinished
    operations, as read from the nodes.
    """
    from b2ct.deploy.unfinished import reminders
    from b2ct.maintain.work import Work
    from b2ct.remote.hosts import CONTACT_ERRORS

    no_node_answered = not urgent and name != "startup" and not running_site.record.answering
    if no_node_answered:
        CONTACT_ERRORS.clear()  # so that bad input is not reported as unreachable nodes

    def print_empty_work(unreachable: SiteUnreachable) -> None:
        """Print the command's usual JSON report without steps, plus the connection errors."""
        print_json(Work().as_json() | unreachable.as_json())

    with exit_if_unreachable(print_empty_work):
        work = (None if urgent else _refusal_if_unfinished(running_site, name)) or make_plan()
    if name in {"shutdown", "startup"}:
        work.notes += reminders(running_site.record, running_site.loaded.path.parent)
    # Unreachable nodes are no error for a shutdown that knows it has powered the site off.
    is_good_shutdown = work.good and name == "shutdown"
    if not is_good_shutdown and (unreachable := detect_unreachable_site(ask=no_node_answered)):
        if click.get_current_context().params["as_json"]:
            print_empty_work(unreachable)
        exit_unreachable(unreachable)
    return work


def _refusal_if_unfinished(running_site: RunningSite, name: str) -> Work | None:
    """Return a refusal if an unfinished operation blocks the command ``name``, else None.

    A refusal is a ``Work`` without steps, whose obstacles are the blocking operations.
    """
    from b2ct.deploy import unfinished
    from b2ct.maintain.work import Work

    if name in unfinished.ALWAYS_ALLOWED:
        return None
    blocking_entries = unfinished.blocking_entries(running_site.record, name)
    if not blocking_entries:
        return None
    remedy = unfinished.remedy(blocking_entries, running_site.site, running_site.loaded.path.parent)
    return Work(obstacles=[str(entry) for entry in blocking_entries], remedy=remedy)


def migration_options(command: Command) -> Command:
    """Add the options for VM migration to a command.

    The command's function gets them as one argument, ``moving: MigrationOptions``.
    """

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
    def with_migration_options(
        *args: object,
        interrupt: bool,
        jobs: int,
        limit_s: float,
        **other_options: Any,  # noqa: ANN401 - click's
    ) -> object:
        """Call the command with the migration options combined into ``moving``.

        Only some commands have ``--remove-workers``, so it is taken from the other options.
        """
        from b2ct.maintain.evacuation.drain import MigrationOptions
        from b2ct.opennebula.vms.placement import Consents

        consents = Consents(interrupt, other_options.pop("remove_workers", False))
        return command(*args, moving=MigrationOptions(consents, jobs, limit_s), **other_options)

    return cast("Command", with_migration_options)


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
