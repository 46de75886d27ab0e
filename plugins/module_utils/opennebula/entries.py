"""The option ``entries``: many objects of one kind in one module call.

Each entry is validated and applied by itself, so that a bad one does not stop the others. That is
why entries have no suboptions in the argument spec: Ansible would refuse the whole list.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

from .. import no_log
from ..node.client import OneError
from .engine import (
    CONNECTION_OPTIONS,
    OWNERS_OPTION,
    Kind,
    hide_secrets,
    manage,
    run,
)


def run_with_entries(
    kind: type[Kind],
    options: Mapping[str, Any],
    required_one_of: Sequence[Sequence[str]] = (),
    mutually_exclusive: Sequence[Sequence[str]] = (),
) -> None:
    """Run a module that takes one object's options, or a list of them in ``entries``.

    Each entry is validated by itself, so that a bad one does not stop the others. At the top level,
    ``entries`` can replace any required option, and excludes the options of a single object.
    """
    entry_options = {
        key: spec for key, spec in {**kind.options, **options}.items() if key not in OWNERS_OPTION
    }
    validator = ArgumentSpecValidator(
        {**entry_options, "state": CONNECTION_OPTIONS["state"]},
        required_one_of=required_one_of,
        mutually_exclusive=mutually_exclusive,
    )
    required_keys = [(key,) for key, spec in entry_options.items() if spec.get("required")]
    optional_options = {key: {**spec, "required": False} for key, spec in entry_options.items()}
    run(
        kind,
        {**options, **optional_options, "entries": {"type": "list", "elements": "dict"}},
        partial(_manage_entries, validator),
        required_one_of=[(*keys, "entries") for keys in (*required_keys, *required_one_of)],
        mutually_exclusive=[*mutually_exclusive, *(("entries", key) for key in entry_options)],
    )


def _manage_entries(
    validator: ArgumentSpecValidator, module: AnsibleModule, task: Kind, applied_changes: list[str]
) -> dict[str, Any]:
    """Apply each entry, and return the combined result. Without entries, apply the task.

    A failed entry does not stop the others; the module fails at the end with all errors.
    """
    entries = task.params["entries"]
    if entries is None:
        _refuse_null(validator, task.params)
        return manage(module, task, applied_changes)
    changes = []
    diffs = []
    problems = []
    seen_labels = set()
    for position, entry in enumerate(entries, 1):
        label = f"entry {position}" + (f" ({entry['name']})" if "name" in entry else "")
        try:
            resource = _resource_for_entry(validator, module, task, entry)
            label = resource.label
            if label in seen_labels:  # an earlier entry may have created this object
                task.lookup.clear_cache()
            seen_labels.add(label)
            result = manage(module, resource, applied_changes)
        except OneError as error:
            problems.append(str(error) if label in str(error) else f"{label}: {error}")
            _abort_if_oned_is_down(task, problems, len(entries) - position)
            continue
        if result["changed"]:
            changes += result["changes"]
            diffs.append({**result["diff"], "before_header": label, "after_header": label})
    if not module.check_mode:
        changes = applied_changes  # includes changes of entries that failed halfway
    summary = {"changed": bool(changes), "changes": changes, "diff": diffs, "problems": problems}
    if problems:
        module.fail_json(msg="\n".join(problems), **summary)
    return summary


def _resource_for_entry(
    validator: ArgumentSpecValidator, module: AnsibleModule, task: Kind, entry: Mapping[str, Any]
) -> Kind:
    """Validate an entry, mask its secrets in the output, and return its ``Kind`` instance.

    The instance gets the task's parameters, such as ``state`` and the connection, overridden by
    those of the entry.
    """
    set_options = {key: value for key, value in entry.items() if value is not None}
    secrets = [
        set_options.get(key) for key, spec in validator.argument_spec.items() if spec.get("no_log")
    ]
    no_log.hide(module, [str(secret) for secret in secrets if secret])
    validation = validator.validate({"state": task.params["state"], **set_options})
    if validation.unsupported_parameters:
        raise OneError(
            f"unknown options: {', '.join(sorted(validation.unsupported_parameters))}",
            f"an entry takes {', '.join(sorted(validator.argument_spec))}",
        )
    if validation.error_messages:
        raise OneError("; ".join(validation.error_messages))
    params = {**task.params, **validation.validated_parameters}
    hide_secrets(module, params.get("template"), params)
    return type(task)(task.client, params, task.lookup)


def _refuse_null(validator: ArgumentSpecValidator, params: Mapping[str, Any]) -> None:
    """Reject a required option whose value is null, which ``required_one_of`` accepts."""
    for key, spec in validator.argument_spec.items():
        if spec.get("required") and params[key] is None:
            raise OneError(f"{key} has no value", "set it, or list the objects in entries")


def _abort_if_oned_is_down(task: Kind, problems: Sequence[str], remaining: int) -> None:
    """Raise an error if oned no longer answers: each further entry would wait for its timeout."""
    try:
        task.client.call("one.system.version")
    except OneError as error:
        lines = [*problems, f"stopped with {remaining} of the entries left: {error}"]
        raise OneError("\n".join(lines)) from None
