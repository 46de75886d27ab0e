"""Make up for the reloads that a failed or killed run has left out.

Ansible reloads a service only in the run that changes its file. So in the next run a task counts
as changed once more if the unfinished run has written its file: its handlers and the tasks that
look at its result then do what they would have done.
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
from b2ct.deploy.on_host import Unfinished

#: The modules that write the files that they name; others only look at them.
WRITING: Final = frozenset(
    {
        *("blockinfile", "copy", "file", "lineinfile", "replace", "template"),
        *("config_file", "network_stage", "node_program", "oned_conf", "openpgp_key"),
        "package_source",
    }
)


def counts_as_changed(hosts: Mapping[str, Unfinished], host: str, task: Any) -> bool:  # noqa: ANN401 - Ansible has no types
    """Whether a task may have changed something on a host in the unfinished run.

    Without evidence only handlers are repeated, because each of them may run at any time.
    """
    from ansible.playbook.handler import Handler

    unfinished = hosts.get(host)
    role = task._role.get_name().rpartition(".")[2] if task._role else ""
    if unfinished is None or isinstance(task, Handler) or role in unfinished["finished"]:
        return False
    if task.action.rpartition(".")[2] not in WRITING:
        return bool(task.notify)
    path = str(task.args.get("dest") or task.args.get("path") or "")
    # The callback plugin sees a path before it is expanded, and so knows only how it starts.
    start, is_template, _ = path.partition("{{")
    prefix = start if is_template else f"{path.rstrip('/')}/"
    is_written = any(file == path or file.startswith(prefix) for file in unfinished["written"])
    if start.startswith(tuple(f"{top}/" for top in unfinished["watched"])):
        return is_written
    return bool(task.notify or (is_template and is_written))


def install(record: Path) -> None:
    """Let the Ansible of this process report such tasks as changed.

    :param record: a JSON file with what is unfinished on each host; usually nothing.
    """
    hosts = json.loads(record.read_bytes())
    if hosts and not ansible_patches.mark_changed(partial(counts_as_changed, hosts)):
        os.environ["B2CT_CATCH_UP"] = str(record)  # for the callback plugin b2ct.cloud.catch_up
