"""`b2ct deploy`: run the stages of a site, and show their progress."""

from __future__ import annotations

import inspect
import json
import shlex
import sys
import time
from pathlib import Path

import click

from b2ct.collection.stages import STAGES
from b2ct.commands._options import (
    login_options,
    old_flags,
    site_argument,
    stage_options,
    vault_options,
)
from b2ct.console import human_count, human_time
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Login


@click.command()
@site_argument
@stage_options
@click.option("--full", is_flag=True, help="Also run roles for which nothing has changed.")
@click.option("--json", "as_json", is_flag=True, help="Report as JSON, one object per line.")
@click.option("-v", "--verbose", count=True, help="Log more of Ansible's output.")
@old_flags("deploy")
@login_options
@vault_options
def command(
    site: Path,
    *,
    names: tuple[str, ...],
    limit: str | None,
    full: bool,
    as_json: bool,
    verbose: int,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Configure the nodes of a site as site.yml describes them.

    This does the same as ansible-playbook -i SITE/site.yml b2ct.cloud.site, and shows the
    progress of each stage and host. It skips roles for which nothing has changed since they last
    ran, unless you give --full or their stage. If a stage fails on any host, the run ends. Fix the
    cause and run the command again: it continues there. If a node other than a control node does
    not answer, the others are deployed without it, and the run ends by naming it.

    Access that site.yml no longer grants is withdrawn. The run ends by naming all else that b2ct
    made and site.yml no longer has; `b2ct prune` removes that.

    Cloud images that the site needs and that are not on this machine yet are downloaded first.

    Ansible's complete output is written to a log that only you can read, without the secrets of the
    vault. The exit code is 0 if every stage succeeded, 1 if one failed or a node is not finished, 2
    for bad input and 130 after Ctrl-C.

    \b
    Example:
      b2ct deploy torino
      b2ct deploy torino --stage cache --limit cache1
      b2ct deploy torino --full
    """
    from b2ct.collection import stages
    from b2ct.commands._deploy import EXIT_FAILED, prepare
    from b2ct.deploy.run import deploy
    from b2ct.deploy.view import view
    from b2ct.leftovers import report, sources

    chosen = stages.select_stages(names)
    ready = prepare(site, limit, vault, login, check=False, verbosity=verbose, stages=chosen)
    begun = time.monotonic()
    shown = view(sys.stdout, chosen, as_json=as_json)
    interrupted = f"Interrupted; Ansible has ended. {_again(site, names, limit)}"
    with ready.run("deploy", shown.close, interrupted) as (path, log):
        click.echo(f"Log: {path}", err=True)
        with ready.runner(chosen, log, shown, full=full or bool(names)) as runner:
            ends = deploy(runner, chosen)
    unfinished = [one for end in ends for one in end.unfinished]
    for one in unfinished:
        click.echo(f"Not done: {one.host}: {one.message.strip()}", err=True)
    if not ends[-1].good:
        failure = f"The stage {ends[-1].stage} failed, and the stages after it were not started."
        left = chosen[len(ends) - 1 :] if names else ()
        click.echo(f"{failure}\n{_again(site, left, limit)}\nLog: {path}", err=True)
        click.get_current_context().exit(EXIT_FAILED)
    if chosen != (stages.PRECHECK,):
        silent = {one.host for one in unfinished if one.unreachable}
        found = sources.search_selected(ready.loaded.site, ready.selected, silent)
        if not as_json:
            click.echo(report.text(found.leftovers, found.unknown), nl=False)
        elif found.leftovers or found.unknown:
            event = {"event": "leftovers", **report.as_json(found.leftovers, found.unknown)}
            click.echo(json.dumps(event, ensure_ascii=False))
    behind = [name for name in ready.selected.hosts if name in {one.host for one in unfinished}]
    count = human_count(len(ready.selected.hosts) - len(behind), "host")
    done = ", ".join(end.stage for end in ends if not end.skipped)
    took = human_time(time.monotonic() - begun)
    click.echo(f"{ready.name}: {done or 'nothing'} done on {count} in {took}.", err=True)
    if behind:
        again = _again(site, names, limit)
        click.echo(f"Not finished: {', '.join(behind)}.\n{again}\nLog: {path}", err=True)
        click.get_current_context().exit(EXIT_FAILED)


_STAGES = "\n".join(f"  {name:<11} {purpose}" for name, purpose in STAGES.items())
command.help = f"{inspect.cleandoc(command.help or '')}\n\n\b\nStages:\n{_STAGES}"


def _again(site: Path, names: tuple[str, ...], limit: str | None) -> str:
    words = ["b2ct", "deploy", str(site), *(word for name in names for word in ("--stage", name))]
    return f"Continue with: {shlex.join([*words, *(['--limit', limit] if limit else [])])}"
