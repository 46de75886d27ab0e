"""The configuration files of node programs, as the roles' own tasks render them.

The installed ansible-core does the rendering, because the types of values depend on its release.
"""

from __future__ import annotations

import json
import re
from functools import cache
from pathlib import Path
from typing import Any

from tests.support.ansible.templates import evaluate, load

ROLES = Path(__file__).parents[3] / "roles"
#: A task writes /etc/b2ct/NAME.json itself, or sets up the helper service NAME.
_WRITES_SETTINGS = re.compile(r"^ +(?:dest: /etc/b2ct/(.+)\.json|companion_name: (\S+))$", re.M)


def _find_writers() -> dict[str, tuple[str, str]]:
    """Return the role and the task file that write each JSON file in /etc/b2ct."""
    writers = {}
    for task_file in sorted(ROLES.glob("*/tasks/*.yml")):
        role = task_file.parents[1].name
        for own_name, helper_name in _WRITES_SETTINGS.findall(task_file.read_text()):
            if role != "companion":
                writers[own_name or helper_name] = (role, task_file.stem)
    return writers


WRITERS = _find_writers()


@cache
def source(name: str) -> tuple[str, dict[str, Any]]:
    """Return (template of /etc/b2ct/NAME.json, variables of the role and task that write it).

    The task either sets up the helper service NAME through the role companion, or has the file as
    its ``dest``. The role's variables come from its defaults and vars.
    """
    role, task_file = WRITERS[name]
    variables = {}
    for file in sorted((ROLES / role).glob("[dv]*s/main.yml")):
        variables |= load(file)
    tasks = []
    for task in load(ROLES / role / f"tasks/{task_file}.yml"):
        tasks += task.get("block", [task])
    for task in tasks:
        task_variables = variables | task.get("vars", {})
        if task_variables.get("companion_name") == name:
            return (
                ROLES / "companion/templates/etc/b2ct/companion.json.j2"
            ).read_text(), task_variables
        for arguments in task.values():
            if isinstance(arguments, dict) and arguments.get("dest") == f"/etc/b2ct/{name}.json":
                if "content" in arguments:
                    return arguments["content"], task_variables
                return (ROLES / role / "templates" / arguments["src"]).read_text(), task_variables
    raise LookupError(f"roles/{role}/tasks/{task_file}.yml does not write {name}.json")


def settings_text(name: str, /, **variables: Any) -> str:
    """Return the text of /etc/b2ct/NAME.json for some variables of the inventory."""
    template, role_variables = source(name)
    rendered = evaluate(template, role_variables | variables)
    # Before Ansible 2.19, evaluate() may parse the JSON, which the template module does not do.
    return rendered if isinstance(rendered, str) else json.dumps(rendered)


def settings(name: str, /, **variables: Any) -> Any:
    """Return the parsed content of /etc/b2ct/NAME.json for some inventory variables."""
    return json.loads(settings_text(name, **variables))
