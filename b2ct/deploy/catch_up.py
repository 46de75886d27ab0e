"""Trigger the service reloads that a failed or killed run has missed.

Ansible reloads a service only in the run that changes its file. So in the next run, a task is
reported as changed again if the unfinished run wrote its file. Its handlers, and the tasks that
test its result, then run as they would have.

See docs/reference/deployment.md, Unchanged roles.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from b2ct.deploy import ansible_patches
from b2ct.deploy.on_host import UnfinishedStage

#: The modules that write the file named in their arguments; other modules only read it.
FILE_WRITING_MODULES: Final = frozenset(
    {
        *("blockinfile", "copy", "file", "lineinfile", "replace", "template"),
        *("config_file", "network_stage", "node_program", "oned_conf", "openpgp_key"),
        "package_source",
    }
)


def counts_as_changed(
    unfinished_by_host: Mapping[str, UnfinishedStage],
    host: str,
    task: Any,  # noqa: ANN401 - Ansible has no types
) -> bool:
    """Return whether a task may have changed something on a host in a failed or killed run.

    Such a task is reported as changed again, so that the missed service reloads happen. For a file
    in a watched directory, the host's list of written files decides. Without that evidence, only
    tasks that notify a handler count, because a handler is safe to run at any time.
    """
    from ansible.playbook.handler import Handler

    unfinished = unfinished_by_host.get(host)
    role = task._role.get_name().rpartition(".")[2] if task._role else ""
    if unfinished is None or isinstance(task, Handler) or role in unfinished["finished"]:
        return False
    if task.action.rpartition(".")[2] not in FILE_WRITING_MODULES:
        return bool(task.notify)
    path = str(task.args.get("dest") or task.args.get("path") or "")
    # The callback plugin sees a path before templating, so only its literal start is known.
    literal_part, is_template, _ = path.partition("{{")
    prefix = literal_part if is_template else f"{path.rstrip('/')}/"
    is_written = any(file == path or file.startswith(prefix) for file in unfinished["written"])
    if literal_part.startswith(tuple(f"{watched_dir}/" for watched_dir in unfinished["watched"])):
        return is_written
    return bool(task.notify or (is_template and is_written))


def install(unfinished_file: Path) -> None:
    """Patch Ansible in this process to repeat the "changed" results of an unfinished run.

    ``unfinished_file`` is a JSON file with each host's unfinished work, which is usually none. If
    this ansible-core cannot be patched, an environment variable passes the file to a callback
    plugin as the fallback.
    """
    unfinished_by_host = json.loads(unfinished_file.read_bytes())
    if unfinished_by_host and not ansible_patches.mark_changed(
        partial(counts_as_changed, unfinished_by_host)
    ):
        os.environ["B2CT_CATCH_UP"] = str(unfinished_file)  # for the callback b2ct.cloud.catch_up
