"""Describe a change in words, by the Ansible module that would make it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from b2ct.deploy.events import Item, Task

SERVICES = ("service", "systemd", "systemd_service")
#: The modules that apply a list of objects, and return a diff with a header for each changed one.
WITH_ENTRIES = tuple(f"opennebula_{kind}" for kind in ("user", "group", "quota", "acl", "template"))
_STATES = {"started": "start", "stopped": "stop", "restarted": "restart", "reloaded": "reload"}


def describe(task: Task, item: Item, *, hidden: bool = False, certain: bool = True) -> str:
    """Return in words what a task would do to one item.

    ``certain`` is false for a task that check mode skips: it may find nothing to do.
    """
    if hidden:
        return f"{_plain(task)} (its contents are secret)"
    if not certain:
        return f"may run: {_plain(task)}"
    if task.module in WITH_ENTRIES and item.diffs and item.diffs[0].after_header:
        return f"{_plain(task)}: {item.diffs[0].after_header}"
    describe_item = _DESCRIPTIONS.get(task.module)
    description = describe_item(item.arguments, item) if describe_item else ""
    return description or _plain(task)


def _plain(task: Task) -> str:
    name = task.name.rpartition(" | ")[2]
    if name[1:2].islower():  # an acronym such as SSH keeps its capitals
        return name[0].lower() + name[1:]
    return name


def _file(arguments: Mapping[str, Any], item: Item) -> str:
    path = arguments.get("dest") or arguments.get("path")
    if not path:
        return ""
    added = removed = 0
    new = False
    for diff in item.diffs:
        before = Counter(diff.before.splitlines())
        after = Counter(diff.after.splitlines())
        new = new or (not before and bool(after))
        added = added + len(after - before)
        removed = removed + len(before - after)
    if new:
        return f"write the new file {path}"
    if not added and not removed:
        return f"set owner or mode of {path}"
    return f"change {path} (+{added} −{removed} lines)"


def _path(arguments: Mapping[str, Any], item: Item) -> str:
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


def _packages(arguments: Mapping[str, Any], item: Item) -> str:
    names = arguments.get("name")
    listed = ", ".join(map(str, names)) if isinstance(names, list) else str(names or "")
    if arguments.get("state") in {"absent", "removed"}:
        return f"remove the packages {listed}" if listed else ""
    return f"install the packages {listed}" if listed else "refresh the list of packages"


def _service(arguments: Mapping[str, Any], item: Item) -> str:
    name = arguments.get("name") or arguments.get("unit")
    if not name:
        return "reload systemd"
    verbs = []
    if arguments.get("enabled") is not None:
        is_enabled = arguments["enabled"] in {True, "True", "yes", "true"}
        verbs.append("enable" if is_enabled else "disable")
    state = str(arguments.get("state") or "")
    if state in _STATES:
        verbs.append(_STATES[state])
    return f"{' and '.join(verbs) or 'change'} {name}"


def _account(arguments: Mapping[str, Any], item: Item) -> str:
    verb = "remove" if arguments.get("state") == "absent" else "create or change"
    return f"{verb} the account {arguments['name']}" if arguments.get("name") else ""


def _withdrawal(arguments: Mapping[str, Any], item: Item) -> str:
    names = ", ".join(line for diff in item.diffs for line in diff.before.splitlines())
    return f"withdraw access: {names}" if names else ""


_DESCRIPTIONS: dict[str, Callable[[Mapping[str, Any], Item], str]] = {
    **dict.fromkeys(("template", "config_file", "copy", "node_program"), _file),
    **dict.fromkeys(("lineinfile", "blockinfile", "replace", "ini_file"), _file),
    **dict.fromkeys(("package", "apt", "dnf", "yum", "dnf5", "pip"), _packages),
    **dict.fromkeys(SERVICES, _service),
    **dict.fromkeys(("user", "group"), _account),
    "file": _path,
    "withdraw": _withdrawal,
}
