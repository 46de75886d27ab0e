"""`b2ct plan`: show what a deployment would change, and how risky that is."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from b2ct.commands._options import nodes_argument, refuse_unknown_checks, stage_options
from b2ct.commands._site import EXIT_PROBLEMS, host_pattern, site_options
from b2ct.commands._unreachable import detect_unreachable_site, exit_unreachable
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login

EXIT_CHANGES = 3


@click.command()
@stage_options
@click.option("--diff", "diffs", is_flag=True, help="Show a diff of each changed file.")
@click.option("--exit-code", is_flag=True, help="Exit with 3 if something would change.")
@site_options
@nodes_argument()
def command(*, exit_code: bool, **options: Any) -> None:  # noqa: ANN401 - those of show_plan()
    """Show what b2ct deploy would change on each host, without changing anything.

    NODE is a node, a group, or an Ansible host pattern such as 'all:!node2'. The default is the
    whole site.

    Each change has a risk: none, restart (a service restarts), network (connections may drop) or
    data (data may be lost). The plan uses Ansible's check mode, which cannot predict tasks that
    depend on earlier changes, especially on a new node. It lists those tasks, and anything that
    b2ct created and site.yml no longer lists.

    Like a deployment, the plan stops if a changed setting is fixed while in use, the precheck finds
    a problem or a control node is unreachable. It skips other unreachable nodes. It also skips
    unchanged roles, unless you pass --full or select their stage.

    The exit code is 0 whether or not there are changes; with --exit-code, changes give 3. It is 1
    if a host's plan is incomplete, 2 for bad input and 130 after Ctrl-C.

    \b
    Example:
      b2ct plan torino
      b2ct plan torino --stage network --diff
      b2ct plan torino cache1 --json
    """
    if show_plan(**options) and exit_code:
        click.get_current_context().exit(EXIT_CHANGES)


def show_plan(
    site: Path,
    *,
    names: tuple[str, ...],
    nodes: tuple[str, ...],
    full: bool,
    as_json: bool,
    verbose: int,
    login: Login,
    vault: VaultOptions,
    diffs: bool = False,
    ignored: tuple[str, ...] = (),
) -> bool:
    """Print what a deployment would change, and return whether there are any changes.

    ``names`` are the stages to plan, and ``ignored`` are the values of ``--ignore-check``. The
    command exits with 1 if the plan is incomplete: a stage stopped the run, or a host's changes are
    unknown. If no node is reachable, even for Ansible, that error replaces the text report.
    """
    from b2ct.deploy import plan_text
    from b2ct.deploy.plan import Planner
    from b2ct.deploy.session import open_session, stages_of

    loaded = read_site(site)
    loaded.refuse_hazards()
    stages = stages_of(loaded.site, names)
    limit = host_pattern(loaded.site, nodes, names)
    refuse_unknown_checks(loaded.path, ignored)
    planner = Planner(sys.stderr, stages)
    try:
        with open_session(
            loaded, "plan", vault, login, limit=limit, check=True, verbosity=verbose
        ) as session:
            interrupt_message = "Interrupted; nothing was changed."
            outcome = replace(session, ignored=ignored).stages(
                stages,
                planner,
                full=full or bool(names),
                interrupt_message=interrupt_message,
                leftovers=True,
            )
        plan = planner.plan(session.selected.hosts, outcome)
        if search_result := outcome.leftovers:
            plan = replace(
                plan, leftovers=tuple(search_result.leftovers), not_searched=search_result.unknown
            )
    except BaseException:
        planner.abandon()
        raise
    output = plan_text.json_text(plan) if as_json else plan_text.text(plan, diffs=diffs)
    unreachable = detect_unreachable_site(ask=True) if plan.stopped else None
    if unreachable and unreachable.also_for_ansible:
        click.echo(output if as_json else "", nl=False)
        exit_unreachable(unreachable)
    click.echo(output, nl=False)
    if plan.unknown:
        click.echo(f"Log: {session.log}", err=True)
    if plan.unknown or plan.stopped:
        click.get_current_context().exit(EXIT_PROBLEMS)
    return bool(plan.changes)
