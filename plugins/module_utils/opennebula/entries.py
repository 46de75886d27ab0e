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
from ansible_collections.b2ct.cloud.plugins.module_utils import no_log
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    CONNECTION,
    OWNERS,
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
    """Run a module that takes the options of one object, or a list of them."""
    single = {key: spec for key, spec in {**kind.options, **options}.items() if key not in OWNERS}
    validator = ArgumentSpecValidator(
        {**single, "state": CONNECTION["state"]},
        required_one_of=required_one_of,
        mutually_exclusive=mutually_exclusive,
    )
    required = [(key,) for key, spec in single.items() if spec.get("required")]
    optional = {key: {**spec, "required": False} for key, spec in single.items()}
    run(
        kind,
        {**options, **optional, "entries": {"type": "list", "elements": "dict"}},
        partial(_manage_entries, validator),
        required_one_of=[(*keys, "entries") for keys in (*required, *required_one_of)],
        mutually_exclusive=[*mutually_exclusive, *(("entries", key) for key in single)],
    )


def _manage_entries(
    validator: ArgumentSpecValidator, module: AnsibleModule, task: Kind, done: list[str]
) -> dict[str, Any]:
    entries = task.params["entries"]
    if entries is None:
        _refuse_null(validator, task.params)
        return manage(module, task, done)
    changes = []
    diffs = []
    problems = []
    labels = set()
    for position, entry in enumerate(entries, 1):
        label = f"entry {position}" + (f" ({entry['name']})" if "name" in entry else "")
        try:
            subject = _subject(validator, module, task, entry)
            label = subject.label
            if label in labels:  # an earlier entry may have created it
                task.directory.forget()
            labels.add(label)
            result = manage(module, subject, done)
        except OneError as error:
            problems.append(str(error) if label in str(error) else f"{label}: {error}")
            _stop_without_oned(task, problems, len(entries) - position)
            continue
        if result["changed"]:
            changes += result["changes"]
            diffs.append({**result["diff"], "before_header": label, "after_header": label})
    if not module.check_mode:
        changes = done  # with those of entries that failed halfway
    summary = {"changed": bool(changes), "changes": changes, "diff": diffs, "problems": problems}
    if problems:
        module.fail_json(msg="\n".join(problems), **summary)
    return summary


def _subject(
    validator: ArgumentSpecValidator, module: AnsibleModule, task: Kind, entry: Mapping[str, Any]
) -> Kind:
    """Return the object of a valid entry, and hide its secrets in the module's output."""
    given = {key: value for key, value in entry.items() if value is not None}
    secrets = [
        given.get(key) for key, spec in validator.argument_spec.items() if spec.get("no_log")
    ]
    no_log.hide(module, [str(secret) for secret in secrets if secret])
    validation = validator.validate({"state": task.params["state"], **given})
    if validation.unsupported_parameters:
        raise OneError(
            f"unknown options: {', '.join(sorted(validation.unsupported_parameters))}",
            f"an entry takes {', '.join(sorted(validator.argument_spec))}",
        )
    if validation.error_messages:
        raise OneError("; ".join(validation.error_messages))
    params = {**task.params, **validation.validated_parameters}
    hide_secrets(module, params.get("template"), params)
    return type(task)(task.client, params, task.directory)


def _refuse_null(validator: ArgumentSpecValidator, params: Mapping[str, Any]) -> None:
    """Ansible's ``required_one_of`` accepts an option whose value is null."""
    for key, spec in validator.argument_spec.items():
        if spec.get("required") and params[key] is None:
            raise OneError(f"{key} has no value", "set it, or list the objects in entries")


def _stop_without_oned(task: Kind, problems: Sequence[str], remaining: int) -> None:
    """Raise an error if oned no longer answers: each further entry would wait for its timeout."""
    try:
        task.client.call("one.system.version")
    except OneError as error:
        lines = [*problems, f"stopped with {remaining} of the entries left: {error}"]
        raise OneError("\n".join(lines)) from None
