"""`b2ct deploy`: run the stages of a site, and show their progress."""

from __future__ import annotations

import inspect
import json
import shlex
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from b2ct.commands._options import (
    consent_option,
    dry_run_option,
    ignore_check_option,
    json_option,
    login_options,
    nodes_argument,
    refuse_unknown_checks,
    site_argument,
    stage_options,
    vault_options,
)
from b2ct.commands._site import EXIT_PROBLEMS, host_pattern
from b2ct.commands._unreachable import fail_stage_if_unreachable, needs_nodes
from b2ct.commands.plan import show_plan
from b2ct.declarations.stages import OWN_STAGES, PRECHECK, STAGES
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.console import human_count, human_time, say


@click.command()
@site_argument
@nodes_argument()
@stage_options
@dry_run_option("Only show what would change, like b2ct plan.")
@consent_option("Apply the disruptive changes that b2ct plan lists.")
@ignore_check_option
@json_option("Report as JSON, one object per line.")
@login_options
@vault_options
@needs_nodes
def command(*, dry_run: bool, consent: bool, **options: Any) -> None:  # noqa: ANN401 - those of deploy()
    """Configure a site's nodes according to site.yml.

    NODE is a node, a group, or an Ansible host pattern such as 'all:!node2'. The default is the
    whole site.

    This is equivalent to ansible-playbook -i SITE/site.yml b2ct.cloud.site, with a progress display
    for each stage and host. Roles that are unchanged since their last run are skipped, unless you
    pass --full or select their stage. Missing cloud images are downloaded first, and a missing
    rOCCI archive is built.

    Before it changes any node, it compares site.yml with the nodes and with OpenNebula, and refuses
    a new value for a setting that is fixed while in use.

    If a stage fails on any host, the run ends. Fix the cause and run the command again: it resumes
    at that stage. An unreachable node is skipped and reported as unfinished, unless it is a control
    node. A node is also unfinished if a failed check caused a role to run there, and still fails.

    Access that site.yml no longer grants is revoked. Anything else that b2ct created and site.yml
    no longer lists is reported at the end; `b2ct prune` removes it.

    Ansible's full output, without vault secrets, goes to a log that only you can read. The exit
    code is 0 if every stage succeeded, 1 if a stage failed or a node is unfinished, 2 for bad input
    and 130 after Ctrl-C.

    \b
    Example:
      b2ct deploy torino
      b2ct deploy torino cache1 --stage cache
      b2ct deploy torino --full
    """
    if dry_run:
        show_plan(**options)
        return
    with fail_stage_if_unreachable(PRECHECK):
        if not deploy(consent=consent, **options):
            click.get_current_context().exit(EXIT_PROBLEMS)


def deploy(
    site: Path,
    vault: VaultOptions,
    login: Login,
    names: tuple[str, ...] = (),
    nodes: tuple[str, ...] = (),
    *,
    full: bool = False,
    consent: bool = False,
    as_json: bool = False,
    verbose: int = 0,
    ignored: tuple[str, ...] = (),
    rerun: str = "",
) -> bool:
    """Deploy a site and print the outcome; return whether every node is finished.

    ``names`` are the stages to run. Naming any also runs their unchanged roles, as ``full`` does.
    ``ignored`` are the values of ``--ignore-check``. Leftovers are objects that b2ct created and
    site.yml no longer lists. They are only reported. ``rerun`` is the command that continues an
    incomplete run, if that is not ``b2ct deploy``.
    """
    from b2ct.deploy.session import open_session, stages_of
    from b2ct.deploy.view import view
    from b2ct.leftovers import report

    loaded = read_site(site)
    loaded.refuse_hazards()
    continue_hint = _continue_hint(site, names, nodes, rerun)
    stages = stages_of(loaded.site, names)
    refuse_unknown_checks(loaded.path, ignored)
    with open_session(
        loaded,
        "deploy",
        vault,
        login,
        limit=host_pattern(loaded.site, nodes, names),
        verbosity=verbose,
        stages=stages,
    ) as session:
        started_at = time.monotonic()
        log_line = f"Log: {session.log}"
        say(log_line)
        progress_view = view(sys.stdout, stages, as_json=as_json)
        interrupt_message = f"Interrupted; Ansible has ended. {continue_hint}"
        full = full or bool(names)
        find_leftovers = stages != (PRECHECK,)
        outcome = replace(session, ignored=ignored).stages(
            stages,
            progress_view,
            full=full,
            interrupt_message=interrupt_message,
            leftovers=find_leftovers,
            consent=consent,
        )
        for failure in outcome.unfinished:
            say(f"Not done: {failure.host}: {failure.message.strip()}")
        if outcome.stopped:
            say(f"The stage {outcome.stopped} failed, and the stages after it were not started.")
            remaining_stages = stages[len(outcome.ends) - 1 :] if names else ()
            say(f"{_continue_hint(site, remaining_stages, nodes, rerun)}\n{log_line}")
            return False
        if search_result := outcome.leftovers:
            if not as_json:
                click.echo(
                    report.format_report(search_result.leftovers, search_result.unknown), nl=False
                )
            elif search_result.leftovers or search_result.unknown:
                event = {
                    "event": "leftovers",
                    **report.as_json(search_result.leftovers, search_result.unknown),
                }
                click.echo(json.dumps(event, ensure_ascii=False))
    hosts = session.selected.hosts
    unfinished_hosts = [name for name in hosts if name in outcome.unfinished_hosts]
    host_count = human_count(len(hosts) - len(unfinished_hosts), "host")
    stages_run = dict.fromkeys(
        stage_end.stage for stage_end in outcome.ends if not stage_end.skipped
    )
    stage_list = ", ".join(stages_run) or "nothing"
    duration = human_time(time.monotonic() - started_at)
    say(f"{loaded.site.site.name}: {stage_list} done on {host_count} in {duration}.")
    if unfinished_hosts:
        say(f"Not finished: {', '.join(unfinished_hosts)}.\n{continue_hint}\n{log_line}")
    return not unfinished_hosts


_STAGES_HELP = "\n".join(
    f"  {name:<11} {purpose}" for name, purpose in (STAGES | OWN_STAGES).items()
)
command.help = f"{inspect.cleandoc(command.help or '')}\n\n\b\nStages:\n{_STAGES_HELP}"


def _continue_hint(site: Path, stages: tuple[str, ...], nodes: tuple[str, ...], rerun: str) -> str:
    """Return the hint with the command line that continues an incomplete deploy."""
    argv = ["b2ct", "deploy", str(site), *nodes]
    for stage in stages:
        argv += ["--stage", stage]
    return f"Continue with: {rerun or shlex.join(argv)}"
