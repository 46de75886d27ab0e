"""The callback plugin ``b2ct.cloud.events``: the progress of a playbook as lines of JSON."""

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

#: Module arguments that say what is changed; no other argument is included in events.
_REPORTED_ARGUMENTS = ("dest", "path", "name", "unit", "state", "enabled", "src", "key", "regexp")
_MAX_DIFF_CHARS = 200_000
#: Ansible gives these warnings even on correctly configured nodes.
_HARMLESS_WARNINGS = (
    "is using the discovered Python interpreter",
    "Module remote_tmp ",
    "Removed restricted key from module data: ansible_facts",  # after a delegated task
    "/ansible/_protomatter' does not have a MANIFEST.json",  # Ansible's own, when Mitogen lists all
)
#: The number of lines of a failed program's output that are reported as the cause.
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
        self._started_at: dict[tuple[str, str], float] = {}
        self._item_paths: dict[tuple[str, str], list[str]] = {}
        self._item_messages: dict[tuple[str, str], str] = {}

    # -- methods that Ansible calls

    def v2_playbook_on_play_start(self, play: Any) -> None:  # noqa: ANN401
        """Write the start of a play."""
        self._write_event(event="play", name=play.get_name().strip())

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:  # noqa: ANN401
        """Write the start of a task."""
        self._write_event(event="task", **_task_fields(task))

    def v2_playbook_on_handler_task_start(self, task: Any) -> None:  # noqa: ANN401
        """Write the start of a handler."""
        self._write_event(event="task", **_task_fields(task))

    def v2_runner_on_start(self, host: Any, task: Any) -> None:  # noqa: ANN401
        """Write that a host starts a task, which it may still skip, and record the time."""
        self._write_event(event="start", host=str(host.get_name()), task=_task_name(task))
        self._started_at[str(host.get_name()), task._uuid] = time.monotonic()

    def v2_playbook_on_notify(self, handler: Any, host: Any) -> None:  # noqa: ANN401
        """Write that a change notified a handler."""
        self._write_event(event="notify", host=str(host), **_task_fields(handler))

    def v2_runner_on_ok(self, result: Any) -> None:  # noqa: ANN401
        """Write the result of a task."""
        self._write_result(
            result, "changed" if _result_field(result, "result").get("changed") else "ok"
        )

    def v2_runner_on_failed(self, result: Any, ignore_errors: bool = False) -> None:  # noqa: ANN401
        """Write the failure of a task."""
        self._write_result(result, "ignored" if ignore_errors else "failed")

    def v2_runner_on_skipped(self, result: Any) -> None:  # noqa: ANN401
        """Write that a task was skipped."""
        self._write_result(result, "skipped")

    def v2_runner_on_unreachable(self, result: Any) -> None:  # noqa: ANN401
        """Write that a host is unreachable."""
        self._write_result(result, "unreachable")

    def v2_runner_item_on_ok(self, result: Any) -> None:  # noqa: ANN401
        """Record a loop item's paths: the task's final result has only unexpanded templates."""
        self._item_paths.setdefault(_host_task_key(result), []).extend(_target_paths(result))

    def v2_runner_item_on_failed(self, result: Any) -> None:  # noqa: ANN401
        """Remember the message of a loop's first failed item, for the task's result event.

        ansible-core 2.22 does not mark that item in the loop's overall result.
        """
        result_data = _result_field(result, "result")
        message = (
            _error_summary(result) if result_data.get("censored") else _result_message(result_data)
        )
        self._item_messages.setdefault(_host_task_key(result), message)

    def v2_playbook_on_stats(self, stats: Any) -> None:  # noqa: ANN401
        """Write the counts of results by host."""
        hosts = {str(host): stats.summarize(host) for host in stats.processed}
        self._write_event(event="stats", hosts=hosts)

    # -- writing of events

    def _write_result(self, result: Any, status: str) -> None:  # noqa: ANN401
        """Write the ``result`` event of a task on a host; leave out details under no_log.

        ``missed`` says that a ``b2ct.cloud.peer`` task did not reach its node. For a changed task,
        ``items`` has only the loop items that changed.
        """
        host = str(_result_field(result, "host").get_name())
        task = _result_field(result, "task")
        result_data = _result_field(result, "result")
        is_hidden = bool(result_data.get("_ansible_no_log") or result_data.get("censored"))
        key = _host_task_key(result)
        started_at = self._started_at.pop(key, None)
        item_message = self._item_messages.pop(key, "")
        event: dict[str, Any] = {
            "event": "result",
            "host": host,
            "status": status,
            "seconds": round(time.monotonic() - started_at, 3) if started_at is not None else 0.0,
            "hidden": is_hidden,
            "paths": self._item_paths.pop(key, None) or _target_paths(result),
            "delegated": bool(task.delegate_to),
            "missed": any(
                item_result.get("answers") is False for item_result in _loop_items(result_data)
            ),
            "warnings": _warnings(result_data),
            **_task_fields(task),
        }
        if is_hidden and status != "skipped":
            event["message"] = item_message or _error_summary(result)
        if not is_hidden:
            if status == "skipped":
                item_message = _check_mode_message(result_data)
            event["message"] = item_message or _result_message(result_data)
            event["items"] = [
                {"diff": list(_diffs(item_result)), **_module_arguments(item_result)}
                for item_result in _loop_items(result_data)
                if item_result.get("changed") or status not in {"changed"}
            ]
        self._write_event(**event)

    def _write_event(self, **event: Any) -> None:  # noqa: ANN401
        """Write an event as one line of JSON; stop writing once the reader has gone."""
        if self._descriptor is None:
            return
        line = json.dumps(event, default=str) + "\n"
        unwritten = memoryview(line.encode("utf-8", "replace"))
        while unwritten:
            try:
                unwritten = unwritten[os.write(self._descriptor, unwritten) :]
            except OSError:  # the reader has ended; the playbook continues
                self._descriptor = None
                return


def _result_field(result: Any, name: str) -> Any:  # noqa: ANN401
    """Return the ``host``, ``task`` or ``result`` attribute of Ansible's task result.

    Before ansible-core 2.19, these exist only as private attributes, such as ``_host``.
    """
    return getattr(result, name if hasattr(result, name) else f"_{name}")


def _host_task_key(result: Any) -> tuple[str, str]:  # noqa: ANN401
    """Return (host name, task UUID), which identifies a task on a host."""
    return str(_result_field(result, "host").get_name()), _result_field(result, "task")._uuid


def _task_name(task: Any) -> str:  # noqa: ANN401 - Ansible has no types
    return str(task.name or task.action).strip()


def _task_fields(task: Any) -> dict[str, Any]:  # noqa: ANN401
    """Return the event fields that describe a task: name, role, module, tags and handlers."""
    from ansible.playbook.handler import Handler

    role = task._role.get_name() if task._role else ""
    return {
        "task": _task_name(task),
        "role": role.rpartition(".")[2],
        "module": str(task.action),
        "tags": [str(tag) for tag in task.tags],
        "handler": isinstance(task, Handler),
        "notify": _as_string_list(task.notify),
        "listen": _as_string_list(getattr(task, "listen", None)),
        "arguments": {
            key: str(value)
            for key, value in (task.args or {}).items()
            if key in {"name", "state", "enabled"} and not task.no_log
        },
    }


def _target_paths(result: Any) -> list[str]:  # noqa: ANN401
    """Return the paths that a task names in its arguments, also those of a task with no_log."""
    task_args = _result_field(result, "task").args or {}
    files = task_args.get("files")
    file_paths = (
        [file.get("path") for file in files if isinstance(file, Mapping)]
        if isinstance(files, list)
        else []
    )
    # The module node_program writes the package of all programs, too.
    package = _result_field(result, "result").get("package") if task_args.get("dest") else None
    candidates = [task_args.get("dest"), task_args.get("path"), *file_paths, package]
    return [str(path) for path in candidates if path and "{{" not in str(path)]


def _as_string_list(value: Any) -> list[str]:  # noqa: ANN401
    """Return a string or a sequence as a list of strings, and anything else as ``[]``.

    Ansible marks an unset task keyword in several ways, not only with None.
    """
    if isinstance(value, str):
        return [value]
    return [str(name) for name in value] if isinstance(value, list | tuple) else []


def _loop_items(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the items of a loop's result, or the result itself."""
    items = result.get("results")
    if isinstance(items, list) and items and all(isinstance(item, Mapping) for item in items):
        return items
    return [result]


def _module_arguments(item_result: Mapping[str, Any]) -> dict[str, Any]:
    """Return a result's reportable module arguments, and a package module's ``results``."""
    if item_result.get("_ansible_no_log") or item_result.get("censored"):
        return {"arguments": {}}
    module_args = item_result.get("invocation", {})
    module_args = module_args.get("module_args", {}) if isinstance(module_args, Mapping) else {}
    if not isinstance(module_args, Mapping):
        module_args = {}
    arguments = {
        key: value
        for source in (item_result, module_args)
        for key, value in source.items()
        if key in _REPORTED_ARGUMENTS and value not in (None, "", [])
    }
    packages = item_result.get("results")
    return (
        {"arguments": arguments, "results": packages}
        if _is_string_list(packages)
        else {"arguments": arguments}
    )


def _is_string_list(value: Any) -> bool:  # noqa: ANN401
    """Return whether a value is a non-empty list of strings, as package modules return."""
    return isinstance(value, list) and bool(value) and all(isinstance(text, str) for text in value)


def _diffs(item_result: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield a result's diffs, reduced to their headers and size-limited texts."""
    diffs = item_result.get("diff")
    for diff in diffs if isinstance(diffs, list) else [diffs]:
        if not isinstance(diff, Mapping):
            continue
        fields = {
            key: _diff_text(diff[key]) for key in ("before", "after", "prepared") if key in diff
        }
        fields |= {
            key: str(diff[key])
            for key in ("before_header", "after_header")
            if diff.get(key) is not None
        }
        if fields:
            yield fields


def _diff_text(value: object) -> str:
    """Return one side of a diff as text (JSON unless it is a string), cut to the limit."""
    if not isinstance(value, str):
        value = json.dumps(value, indent=1, default=str, sort_keys=True)
    return value[:_MAX_DIFF_CHARS]


def _warnings(result: Mapping[str, Any]) -> list[str]:
    """Return a result's warnings except the harmless ones; they include those of loop items."""
    texts = _as_string_list(result.get("warnings"))
    return [text for text in texts if not any(fragment in text for fragment in _HARMLESS_WARNINGS)]


def _cause_from_stdout(item_result: Mapping[str, Any]) -> str:
    """Return the stdout lines that explain why a program failed, or "".

    dpkg and apt print the cause on stdout. For other programs, stdout is used only if stderr is
    empty.
    """
    lines = (
        str(item_result.get("stdout") or "").strip().splitlines() if item_result.get("rc") else []
    )
    for index, line in enumerate(lines):
        # A package script's output comes before this line, and dpkg's reason follows it.
        if line.startswith("dpkg: error"):
            return "\n".join(lines[: index + 2][-_CAUSE_LINES:])
    # apt lists unmet dependencies in its output, too.
    is_apt = "E: " in str(item_result.get("stderr"))
    return "\n".join(lines[-_CAUSE_LINES:]) if is_apt or not item_result.get("stderr") else ""


def _check_mode_message(result: Mapping[str, Any]) -> str:
    """Return the message of the first loop item that check mode skipped, or "".

    The loop's overall result does not say why it was skipped.
    """
    messages = (str(item_result.get("msg")) for item_result in _loop_items(result))
    return next((message for message in messages if "check mode" in message), "")


def _error_summary(result: Any) -> str:  # noqa: ANN401
    """Return the innermost error message of a result's exception, or "".

    Since 2.19, ansible-core itself prints this message even for a task with no_log, so it can be
    reported for such a task.
    """
    event = getattr(getattr(result, "exception", None), "event", None)
    messages = []
    while event is not None:
        messages.append(str(event.msg).strip())
        event = event.chain.event if event.chain and event.chain.follow else None
    # The outer errors only say that the task, or its module, has failed.
    return messages[-1] if messages else ""


def _result_message(result: Mapping[str, Any]) -> str:
    """Return the message of a result, with the output of a failed program."""
    modules = result.get("failed_modules")  # set when gathering facts fails
    module_results = modules.values() if isinstance(modules, Mapping) else ()
    failed = [item_result for item_result in module_results if isinstance(item_result, Mapping)]
    for item_result in (*failed, result):
        for key in ("msg", "stderr", "module_stderr", "exception", "skip_reason", "skipped_reason"):
            value = item_result.get(key)
            if value:
                text = str(value).strip()
                if key != "msg":
                    return text
                failures = item_result.get("failures")  # set by the package modules
                details = [
                    str(item_result.get("stderr") or "").strip(),
                    _cause_from_stdout(item_result),
                ]
                details += map(str, failures) if isinstance(failures, list) else []
                return "\n".join([text, *(detail for detail in details if detail not in text)])
    return ""
