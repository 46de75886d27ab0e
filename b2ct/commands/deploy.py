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

from b2ct.collection.stages import OWN_STAGES, PRECHECK, STAGES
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
from b2ct.commands._unreachable import needs_nodes, reported_as_stage
from b2ct.commands.plan import show_plan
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
    pass --full or select their stage. Missing cloud images are downloaded first.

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
    with reported_as_stage(PRECHECK):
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
) -> bool:
    """Deploy a site, and report on it; return whether every node is finished."""
    from b2ct.deploy.session import open_session, stages_of
    from b2ct.deploy.view import view
    from b2ct.leftovers import report

    loaded = read_site(site)
    again = _again(site, names, nodes)
    chosen = stages_of(loaded.site, names)
    refuse_unknown_checks(loaded.path, ignored)
    with open_session(
        loaded,
        "deploy",
        vault,
        login,
        limit=host_pattern(loaded.site, nodes, names),
        verbosity=verbose,
        images="opennebula" in chosen,
    ) as session:
        begun = time.monotonic()
        log = f"Log: {session.log}"
        say(log)
        shown = view(sys.stdout, chosen, as_json=as_json)
        interrupted = f"Interrupted; Ansible has ended. {again}"
        full = full or bool(names)
        search = chosen != (PRECHECK,)
        outcome = replace(session, ignored=ignored).stages(
            chosen, shown, full=full, interrupted=interrupted, leftovers=search, consent=consent
        )
        for one in outcome.unfinished:
            say(f"Not done: {one.host}: {one.message.strip()}")
        if outcome.stopped:
            say(f"The stage {outcome.stopped} failed, and the stages after it were not started.")
            remaining_stages = chosen[len(outcome.ends) - 1 :] if names else ()
            say(f"{_again(site, remaining_stages, nodes)}\n{log}")
            return False
        if found := outcome.leftovers:
            if not as_json:
                click.echo(report.text(found.leftovers, found.unknown), nl=False)
            elif found.leftovers or found.unknown:
                event = {"event": "leftovers", **report.as_json(found.leftovers, found.unknown)}
                click.echo(json.dumps(event, ensure_ascii=False))
    hosts = session.selected.hosts
    unfinished = {one.host for one in outcome.unfinished}
    behind = [name for name in hosts if name in unfinished]
    count = human_count(len(hosts) - len(behind), "host")
    stages_run = dict.fromkeys(end.stage for end in outcome.ends if not end.skipped)
    done = ", ".join(stages_run) or "nothing"
    took = human_time(time.monotonic() - begun)
    say(f"{loaded.site.site.name}: {done} done on {count} in {took}.")
    if behind:
        say(f"Not finished: {', '.join(behind)}.\n{again}\n{log}")
    return not behind


_STAGES = "\n".join(f"  {name:<11} {purpose}" for name, purpose in (STAGES | OWN_STAGES).items())
command.help = f"{inspect.cleandoc(command.help or '')}\n\n\b\nStages:\n{_STAGES}"


def _again(site: Path, names: tuple[str, ...], nodes: tuple[str, ...]) -> str:
    argv = ["b2ct", "deploy", str(site), *nodes]
    for stage in names:
        argv += ["--stage", stage]
    return f"Continue with: {shlex.join(argv)}"
