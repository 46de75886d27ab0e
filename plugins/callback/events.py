"""The callback plugin ``b2ct.cloud.events``: the progress of a playbook as lines of JSON."""

# Ansible expects the imports below the documentation.
# ruff: noqa: E402

from __future__ import annotations

DOCUMENTATION = r"""
name: events
type: aggregate
short_description: Writes the progress of a playbook as lines of JSON
description:
  - Writes one JSON object per line to the file descriptor in the environment variable
    C(B2CT_EVENTS_FD). C(b2ct deploy) and C(b2ct plan) follow C(ansible-playbook) this way.
  - Does nothing when the variable is not set.
  - Results of tasks with C(no_log) are written without their contents, except for warnings,
    and the error message that Ansible itself prints.
author:
  - The b2ct maintainers
version_added: "0.1.0"
requirements:
  - enabled in the configuration, with C(callbacks_enabled)
"""

import json
import os
import time
from collections.abc import Iterator, Mapping
from typing import Any

from ansible.plugins.callback import CallbackBase

from b2ct.compat.aliases import with_old_keys

#: Arguments of modules that say what is changed; nothing else of them is passed on.
_REPORTED_ARGUMENTS = ("dest", "path", "name", "unit", "state", "enabled", "src", "key", "regexp")
_DIFF_LIMIT = 200_000
#: Ansible warns of these on nodes that are as they should be.
_EXPECTED = (
    "is using the discovered Python interpreter",
    "Module remote_tmp ",
    "Removed restricted key from module data: ansible_facts",  # after a delegated task
    "/ansible/_protomatter' does not have a MANIFEST.json",  # Ansible's own, when Mitogen lists all
)
#: How much of a failed program's output is taken for its cause.
_CAUSE_LINES = 8


class CallbackModule(CallbackBase):
    """Writes an event for each play, task and result."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "b2ct.cloud.events"
    CALLBACK_NEEDS_ENABLED = True

    def __init__(self, display: Any = None, options: Any = None) -> None:  # noqa: ANN401
        super().__init__(display=display, options=options)
        descriptor = os.environ.get("B2CT_EVENTS_FD", "")
        self._descriptor = int(descriptor) if descriptor.isdigit() else None
        self.disabled = self._descriptor is None
        self._begun: dict[tuple[str, str], float] = {}
        self._paths: dict[tuple[str, str], list[str]] = {}
        self._item_messages: dict[tuple[str, str], str] = {}

    # -- methods that Ansible calls

    def v2_playbook_on_play_start(self, play: Any) -> None:  # noqa: ANN401
        """Write the start of a play."""
        self._write(event="play", name=play.get_name().strip())

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:  # noqa: ANN401
        """Write the start of a task."""
        self._write(event="task", **_described(task))

    def v2_playbook_on_handler_task_start(self, task: Any) -> None:  # noqa: ANN401
        """Write the start of a handler."""
        self._write(event="task", **_described(task))

    def v2_runner_on_start(self, host: Any, task: Any) -> None:  # noqa: ANN401
        """Write that a host starts a task, which it may still skip, and record when."""
        self._write(event="start", host=str(host.get_name()), task=_name(task))
        self._begun[str(host.get_name()), task._uuid] = time.monotonic()

    def v2_playbook_on_notify(self, handler: Any, host: Any) -> None:  # noqa: ANN401
        """Write that a change notified a handler."""
        self._write(event="notify", host=str(host), **_described(handler))

    def v2_runner_on_ok(self, result: Any) -> None:  # noqa: ANN401
        """Write the result of a task."""
        self._result(result, "changed" if _field(result, "result").get("changed") else "ok")

    def v2_runner_on_failed(self, result: Any, ignore_errors: bool = False) -> None:  # noqa: ANN401
        """Write the failure of a task."""
        self._result(result, "ignored" if ignore_errors else "failed")

    def v2_runner_on_skipped(self, result: Any) -> None:  # noqa: ANN401
        """Write that a task was skipped."""
        self._result(result, "skipped")

    def v2_runner_on_unreachable(self, result: Any) -> None:  # noqa: ANN401
        """Write that a host is unreachable."""
        self._result(result, "unreachable")

    def v2_runner_item_on_ok(self, result: Any) -> None:  # noqa: ANN401
        """Record the files of an item of a loop: later only the task's templates are known."""
        self._paths.setdefault(_key(result), []).extend(_paths(result))

    def v2_runner_item_on_failed(self, result: Any) -> None:  # noqa: ANN401
        """Record a loop's first failure: ansible-core 2.22 does not mark it in the whole result."""
        found = _field(result, "result")
        message = _error_summary(result) if found.get("censored") else _message(found)
        self._item_messages.setdefault(_key(result), message)

    def v2_playbook_on_stats(self, stats: Any) -> None:  # noqa: ANN401
        """Write the counts of results by host."""
        hosts = {str(host): stats.summarize(host) for host in stats.processed}
        self._write(event="stats", hosts=hosts)

    # -- writing of events

    def _result(self, result: Any, status: str) -> None:  # noqa: ANN401
        host = str(_field(result, "host").get_name())
        task = _field(result, "task")
        found = _field(result, "result")
        hidden = bool(found.get("_ansible_no_log") or found.get("censored"))
        key = _key(result)
        begun = self._begun.pop(key, None)
        item_message = self._item_messages.pop(key, "")
        event: dict[str, Any] = {
            "event": "result",
            "host": host,
            "status": status,
            "seconds": round(time.monotonic() - begun, 3) if begun is not None else 0.0,
            "hidden": hidden,
            "paths": self._paths.pop(key, None) or _paths(result),
            "delegated": bool(task.delegate_to),
            "missed": any(part.get("answers") is False for part in _parts(found)),
            "warnings": _warnings(found),
            **_described(task),
        }
        if hidden and status != "skipped":
            event["message"] = item_message or _error_summary(result)
        if not hidden:
            if status == "skipped":
                item_message = _check_mode_message(found)
            event["message"] = item_message or _message(found)
            event["items"] = [
                {"diff": list(_diffs(part)), **_module_arguments(part)}
                for part in _parts(found)
                if part.get("changed") or status not in {"changed"}
            ]
        self._write(**with_old_keys(self.CALLBACK_NAME, event))

    def _write(self, **event: Any) -> None:  # noqa: ANN401
        if self._descriptor is None:
            return
        line = json.dumps(event, default=str) + "\n"
        rest = memoryview(line.encode("utf-8", "replace"))
        while rest:
            try:
                rest = rest[os.write(self._descriptor, rest) :]
            except OSError:  # the reader has ended; the playbook continues
                self._descriptor = None
                return


def _field(result: Any, name: str) -> Any:  # noqa: ANN401
    """Return the host, task or result. Before ansible-core 2.19, they have no public names."""
    return getattr(result, name if hasattr(result, name) else f"_{name}")


def _key(result: Any) -> tuple[str, str]:  # noqa: ANN401
    """Return what identifies a task on a host."""
    return str(_field(result, "host").get_name()), _field(result, "task")._uuid


def _name(task: Any) -> str:  # noqa: ANN401 - Ansible has no types
    return str(task.name or task.action).strip()


def _described(task: Any) -> dict[str, Any]:  # noqa: ANN401
    from ansible.playbook.handler import Handler

    role = task._role.get_name() if task._role else ""
    return {
        "task": _name(task),
        "role": role.rpartition(".")[2],
        "module": str(task.action),
        "tags": [str(tag) for tag in task.tags],
        "handler": isinstance(task, Handler),
        "notify": _names(task.notify),
        "listen": _names(getattr(task, "listen", None)),
        "arguments": {
            key: str(value)
            for key, value in (task.args or {}).items()
            if key in {"name", "state", "enabled"} and not task.no_log
        },
    }


def _paths(result: Any) -> list[str]:  # noqa: ANN401
    """Return the paths that a task names in its arguments, also those of a task with no_log."""
    given = _field(result, "task").args or {}
    files = given.get("files")
    several = (
        [file.get("path") for file in files if isinstance(file, Mapping)]
        if isinstance(files, list)
        else []
    )
    # The module node_program writes the package of all programs, too.
    package = _field(result, "result").get("package") if given.get("dest") else None
    found = [given.get("dest"), given.get("path"), *several, package]
    return [str(path) for path in found if path and "{{" not in str(path)]


def _names(value: Any) -> list[str]:  # noqa: ANN401
    """Return names as a list; Ansible marks unset values in several ways."""
    if isinstance(value, str):
        return [value]
    return [str(name) for name in value] if isinstance(value, list | tuple) else []


def _parts(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the items of a loop's result, or the result itself."""
    items = result.get("results")
    if isinstance(items, list) and items and all(isinstance(item, Mapping) for item in items):
        return items
    return [result]


def _module_arguments(part: Mapping[str, Any]) -> dict[str, Any]:
    if part.get("_ansible_no_log") or part.get("censored"):
        return {"arguments": {}}
    given = part.get("invocation", {})
    given = given.get("module_args", {}) if isinstance(given, Mapping) else {}
    if not isinstance(given, Mapping):
        given = {}
    arguments = {
        key: value
        for source in (part, given)
        for key, value in source.items()
        if key in _REPORTED_ARGUMENTS and value not in (None, "", [])
    }
    packages = part.get("results")
    return (
        {"arguments": arguments, "results": packages}
        if _texts(packages)
        else {"arguments": arguments}
    )


def _texts(value: Any) -> bool:  # noqa: ANN401
    """Return whether a value is a list of texts, as package modules return it."""
    return isinstance(value, list) and bool(value) and all(isinstance(text, str) for text in value)


def _diffs(part: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    found = part.get("diff")
    for diff in found if isinstance(found, list) else [found]:
        if not isinstance(diff, Mapping):
            continue
        kept = {key: _shown(diff[key]) for key in ("before", "after", "prepared") if key in diff}
        kept |= {
            key: str(diff[key])
            for key in ("before_header", "after_header")
            if diff.get(key) is not None
        }
        if kept:
            yield kept


def _shown(value: object) -> str:
    if not isinstance(value, str):
        value = json.dumps(value, indent=1, default=str, sort_keys=True)
    return value[:_DIFF_LIMIT]


def _warnings(result: Mapping[str, Any]) -> list[str]:
    """Return the warnings of a result; Ansible has gathered those of a loop's items there."""
    texts = _names(result.get("warnings"))
    return [text for text in texts if not any(words in text for words in _EXPECTED)]


def _cause(part: Mapping[str, Any]) -> str:
    """Return the lines of a failed program's output that tell more than its error output."""
    lines = str(part.get("stdout") or "").strip().splitlines() if part.get("rc") else []
    for number, line in enumerate(lines):
        # What a package's script has said comes before this line, and dpkg's reason after it.
        if line.startswith("dpkg: error"):
            return "\n".join(lines[: number + 2][-_CAUSE_LINES:])
    # apt lists unmet dependencies in its output, too.
    is_apt = "E: " in str(part.get("stderr"))
    return "\n".join(lines[-_CAUSE_LINES:]) if is_apt or not part.get("stderr") else ""


def _check_mode_message(result: Mapping[str, Any]) -> str:
    """Return the message of the first item that check mode skipped; the loop's gives no reason."""
    messages = (str(part.get("msg")) for part in _parts(result))
    return next((message for message in messages if "check mode" in message), "")


def _error_summary(result: Any) -> str:  # noqa: ANN401
    """Return the error that ansible-core prints, since 2.19, even for a task with no_log."""
    event = getattr(getattr(result, "exception", None), "event", None)
    messages = []
    while event is not None:
        messages.append(str(event.msg).strip())
        event = event.chain.event if event.chain and event.chain.follow else None
    # The outer ones only say that the task, or its module, has failed.
    return messages[-1] if messages else ""


def _message(result: Mapping[str, Any]) -> str:
    """Return the message of a result, with the output of a failed program."""
    modules = result.get("failed_modules")  # of gathering facts
    parts = modules.values() if isinstance(modules, Mapping) else ()
    failed = [part for part in parts if isinstance(part, Mapping)]
    for part in (*failed, result):
        for key in ("msg", "stderr", "module_stderr", "exception", "skip_reason", "skipped_reason"):
            value = part.get(key)
            if value:
                text = str(value).strip()
                if key != "msg":
                    return text
                failures = part.get("failures")  # of the package modules
                more = [str(part.get("stderr") or "").strip(), _cause(part)]
                more += map(str, failures) if isinstance(failures, list) else []
                return "\n".join([text, *(one for one in more if one not in text)])
    return ""
