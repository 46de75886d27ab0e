"""Describe a planned change in plain English, based on the Ansible module that would make it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from b2ct.deploy.events import Item, Task

SERVICE_MODULES = ("service", "systemd", "systemd_service")
#: The modules that apply a list of objects, and return one diff per changed object, with a header.
MULTI_OBJECT_MODULES = tuple(
    f"opennebula_{kind}" for kind in ("user", "group", "quota", "acl", "template")
)
_VERB_FOR_STATE = {
    "started": "start",
    "stopped": "stop",
    "restarted": "restart",
    "reloaded": "reload",
}


def describe(task: Task, item: Item, *, hidden: bool = False, certain: bool = True) -> str:
    """Return a phrase that describes what a task would do to one item.

    ``hidden`` is true for a no_log task, whose details must not be shown. ``certain`` is false for
    a task that check mode skips: it may find nothing to do.
    """
    if hidden:
        return f"{_task_phrase(task)} (its contents are secret)"
    if not certain:
        return f"may run: {_task_phrase(task)}"
    if task.module in MULTI_OBJECT_MODULES and item.diffs and item.diffs[0].after_header:
        return f"{_task_phrase(task)}: {item.diffs[0].after_header}"
    describe_item = _DESCRIBER_BY_MODULE.get(task.module)
    description = describe_item(item.arguments, item) if describe_item else ""
    return description or _task_phrase(task)


def _task_phrase(task: Task) -> str:
    """Return a task's name without its ``file | `` prefix, and with a lower-case initial."""
    name = task.name.rpartition(" | ")[2]
    if name[1:2].islower():  # an acronym such as SSH keeps its capitals
        return name[0].lower() + name[1:]
    return name


def _describe_file_content(arguments: Mapping[str, Any], item: Item) -> str:
    """Return a phrase for the plan about a file that a task would write, based on its diffs.

    If no line differs, only the owner or mode changes. The phrase is empty if the task has no path.
    """
    path = arguments.get("dest") or arguments.get("path")
    if not path:
        return ""
    added = removed = 0
    is_new = False
    for diff in item.diffs:
        before = Counter(diff.before.splitlines())
        after = Counter(diff.after.splitlines())
        is_new = is_new or (not before and bool(after))
        added = added + len(after - before)
        removed = removed + len(before - after)
    if is_new:
        return f"write the new file {path}"
    if not added and not removed:
        return f"set owner or mode of {path}"
    return f"change {path} (+{added} −{removed} lines)"


def _describe_file_state(arguments: Mapping[str, Any], item: Item) -> str:
    """Return a phrase for the plan about what the ``file`` module would do to a path.

    A directory is new if the diff gives its earlier state as "absent". The phrase is empty if the
    task has no path.
    """
    path = arguments.get("path") or arguments.get("dest")
    state = str(arguments.get("state", ""))
    if not path:
        return ""
    if state == "absent":
        return f"remove {path}"
    if state == "link":
        return f"link {path} to {arguments.get('src', '?')}"
    before = "".join(diff.before for diff in item.diffs)
    if state == "directory" and '"absent"' in before:
        return f"create the folder {path}"
    return f"set owner or mode of {path}"


def _describe_packages(arguments: Mapping[str, Any], item: Item) -> str:
    """Return a phrase for the plan about a package task, such as "install the packages x"."""
    names = arguments.get("name")
    package_list = ", ".join(map(str, names)) if isinstance(names, list) else str(names or "")
    if arguments.get("state") in {"absent", "removed"}:
        return f"remove the packages {package_list}" if package_list else ""
    return (
        f"install the packages {package_list}" if package_list else "refresh the list of packages"
    )


def _describe_service(arguments: Mapping[str, Any], item: Item) -> str:
    """Return a phrase for the plan about a service task, such as "enable and start sshd"."""
    name = arguments.get("name") or arguments.get("unit")
    if not name:
        return "reload systemd"
    verbs = []
    if arguments.get("enabled") is not None:
        is_enabled = arguments["enabled"] in {True, "True", "yes", "true"}
        verbs.append("enable" if is_enabled else "disable")
    state = str(arguments.get("state") or "")
    if state in _VERB_FOR_STATE:
        verbs.append(_VERB_FOR_STATE[state])
    return f"{' and '.join(verbs) or 'change'} {name}"


def _describe_account(arguments: Mapping[str, Any], item: Item) -> str:
    """Return a phrase for the plan about a user or group task, or "" if it has no name."""
    verb = "remove" if arguments.get("state") == "absent" else "create or change"
    return f"{verb} the account {arguments['name']}" if arguments.get("name") else ""


def _describe_withdrawal(arguments: Mapping[str, Any], item: Item) -> str:
    """Describe the access that the ``withdraw`` module would revoke; empty if there is none."""
    names = ", ".join(line for diff in item.diffs for line in diff.before.splitlines())
    return f"withdraw access: {names}" if names else ""


_DESCRIBER_BY_MODULE: dict[str, Callable[[Mapping[str, Any], Item], str]] = {
    **dict.fromkeys(("template", "config_file", "copy", "node_program"), _describe_file_content),
    **dict.fromkeys(("lineinfile", "blockinfile", "replace", "ini_file"), _describe_file_content),
    **dict.fromkeys(("package", "apt", "dnf", "yum", "dnf5", "pip"), _describe_packages),
    **dict.fromkeys(SERVICE_MODULES, _describe_service),
    **dict.fromkeys(("user", "group"), _describe_account),
    "file": _describe_file_state,
    "withdraw": _describe_withdrawal,
}
