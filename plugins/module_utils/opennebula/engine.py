"""Creates and changes OpenNebula objects of every kind.

The engine reads the object, plans the steps that are missing, makes them unless it runs in check
mode, and reads the object again: it fails if oned has not kept a value. A new object is created
first and then changed by the same steps as an existing one, so that the next run continues an
interrupted one.
"""

from __future__ import annotations

import ipaddress
import stat
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.common.warnings import warn

from .. import no_log
from ..node.client import (
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    MERGE,
    NO_EXISTS,
    Client,
    OneError,
    RefusedError,
)
from ..node.user_text import (
    number_of,
    printable,
    text_of,
)
from . import template as texts
from .directory import NameLookup
from .merge import (
    differing_attributes,
)
from .pools import KINDS
from .xml import attributes_of

CONNECTION_OPTIONS: dict[str, Any] = {
    "endpoint": {"type": "str", "default": DEFAULT_ENDPOINT},
    "auth_file": {"type": "path", "default": DEFAULT_AUTH_FILE},
    "ca_file": {"type": "path"},
    "timeout": {"type": "int", "default": 60},
    "state": {"type": "str", "default": "present", "choices": ["present", "absent"]},
}
WAIT_OPTIONS: dict[str, Any] = {
    "wait": {"type": "bool", "default": True},
    "wait_timeout": {"type": "int", "default": 120},
}
#: The option of the modules that refer to other objects by name.
OWNERS_OPTION: dict[str, Any] = {"owners": {"type": "dict", "default": {}}}
_MAX_ROUNDS = 4
_MAX_PAUSE_S = 0.25
_DELETE_TIMEOUT_S = 30


@dataclass(frozen=True)
class Step:
    """One XML-RPC call that changes an object, with a description for the user."""

    words: str
    method: str
    arguments: tuple[Any, ...] = ()


@dataclass
class ChangePlan:
    """The steps that an object still needs, and its values before and after them."""

    steps: list[Step]
    before: dict[str, Any] = field(default_factory=dict)
    after: dict[str, Any] = field(default_factory=dict)


class Kind:
    """Base class of an object type. Subclasses define how to find, create and change it."""

    #: Options that the modules of all subclasses have.
    options: ClassVar[Mapping[str, Any]] = {
        "name": {"type": "str", "required": True},
        "template": {"type": "raw"},
        "secret_attributes": {"type": "list", "elements": "str", "default": [], "no_log": False},
    }
    #: The object type's key in ``KINDS``.
    noun: ClassVar[str]
    #: Extra arguments of the ``info`` call that make oned decrypt encrypted attributes.
    decrypt_arguments: ClassVar[tuple[bool, ...]] = (True,)
    #: Template keys whose lists have no order.
    unordered_keys: ClassVar[frozenset[str]] = frozenset()
    #: Template keys whose values oned converts to upper or lower case.
    any_case_keys: ClassVar[frozenset[str]] = frozenset()
    #: Template keys that oned returns as top-level elements, outside ``TEMPLATE``.
    top_level_keys: ClassVar[tuple[str, ...]] = ()
    #: Whether oned itself tries again after a failure.
    recovers: ClassVar[bool] = False
    #: Whether ``state: absent`` is an ordinary change, and deletes nothing.
    absent_is_change: ClassVar[bool] = False
    #: The object's ``STATE`` after a failure.
    error_state: ClassVar[int | None] = None
    #: What to do about a failed object.
    failure_hint: ClassVar[str] = ""
    #: What to do about a value that oned accepts and does not keep.
    dropped_hint: ClassVar[str] = (
        "oned derives or replaces this value; remove it, or write it as oned shows it"
    )

    def __init__(self, client: Client, params: Mapping[str, Any], lookup: NameLookup) -> None:
        self.client = client
        self.params = params
        self.lookup = lookup
        #: Keys whose values the diff hides: those that the task names or that oned encrypts.
        self.secret_keys = {key.upper() for key in params.get("secret_attributes") or ()}

    # -- methods that subclasses may override --------------------------------------------------

    def find(self) -> Element | None:
        """Return the object's XML from its ``info`` call, or None if it does not exist."""
        # An object of the logged-in user also matches: an interrupted run may not have changed its
        # owner.
        listed = self.lookup.find(self.noun, self.params["name"], self.params.get("owner") or "")
        return None if listed is None else self.read_listed(listed)

    def find_again(self, element: Element | None, response: Any) -> Element | None:  # noqa: ANN401
        """Read the object again after some steps; ``response`` is the result of the last call."""
        self.lookup.clear_cache()
        return self.find()

    def settings(self, element: Element) -> dict[str, Any]:
        """Return the object's current settings that are not part of its template."""
        return {}

    def requested_settings(self) -> dict[str, Any]:
        """Return the task's settings that are not part of the template."""
        return {}

    def requested_template(self) -> dict[str, Any]:
        """Return the template attributes that the task requests."""
        return texts.normalised(self.params.get("template"))

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return the requested template attributes that also apply to an existing object."""
        return self.requested_template()

    def allocate_arguments(self) -> tuple[Any, ...]:
        """Return the arguments of the call that creates the object."""
        return (texts.compose({**self.requested_template(), "NAME": self.params["name"]}),)

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        """Return the calls that change one setting."""
        raise NotImplementedError

    def validate_change(self, element: Element) -> None:
        """Raise an error if the object cannot be changed as the task requests."""

    def plan_extras(self, element: Element) -> ChangePlan:
        """Return the plan for parts other than the settings and the template.

        Subclasses override this hook. By default there are no such parts.
        """
        return ChangePlan([])

    def before_step(self, step: Step) -> None:
        """Wait until a step can run. The default does nothing."""

    def pending_reason(self, element: Element) -> str | None:
        """Return what the object is still waiting for, or None if it is ready."""
        return None

    def failed(self, element: Element) -> str | None:
        """Return oned's message about the object's failure; None if it has not failed."""
        if number_of(element, "STATE") != self.error_state:
            return None
        error = " ".join(text_of(element, "TEMPLATE/ERROR").split())
        return printable(error) or "oned gives no reason"

    def check_deletion(self, element: Element) -> None:
        """Raise an error if the object's state shows that its deletion has failed.

        ``wait_until_gone`` calls this hook while the object still exists. The default does nothing.
        """

    # -- methods of all kinds --------------------------------------------------------------------

    @property
    def label(self) -> str:
        """The object's type and name for messages, such as ``host 'kvm1'``."""
        return f"{self.noun} {self.params['name']!r}"

    @property
    def prefix(self) -> str:
        """The prefix of the type's XML-RPC methods, such as ``one.host``."""
        return KINDS[self.noun][1]

    @cached_property
    def is_before_7(self) -> bool:
        """Whether oned is older than OpenNebula 7."""
        return str(self.client.call("one.system.version")).startswith("6.")

    def read(self, object_id: int) -> Element:
        """Return the XML of the object with this ID, with its attributes decrypted."""
        return self.client.info(f"{self.prefix}.info", object_id, *self.decrypt_arguments)

    def read_listed(self, listed: Element) -> Element | None:
        """Return the full XML of a pool entry, or None if the object has been removed since.

        A key whose value differs between the pool entry and the decrypted XML is one that oned
        encrypts. It is added to ``secret_keys``, so that the diff hides it.
        """
        try:
            element = self.read(number_of(listed, "ID"))
        except RefusedError as refusal:
            if refusal.code != NO_EXISTS:
                raise
            return None
        self.secret_keys |= texts.encrypted_keys(
            attributes_of(listed.find("TEMPLATE")), attributes_of(element.find("TEMPLATE"))
        )
        return element

    def wait_until_ready(
        self, element: Element, started_at: float, *, just_changed: bool
    ) -> Element:
        """Poll until the object is ready, and return its XML.

        A failure is an error, unless oned retries this type by itself (``recovers``). Then it is
        only a warning. After a change (``just_changed``) it may be outdated, so polling continues.

        :param started_at: the monotonic time from which ``wait_timeout`` counts.
        """
        timeout_s = self.params["wait_timeout"]
        pause = 0.1
        while True:
            waits_for = self.pending_reason(element)
            failure = self.failed(element)
            if failure is not None and not self.recovers:
                raise OneError(f"{self.label} has failed: {failure}", self.failure_hint)
            if failure is not None and not just_changed:
                self.lookup.warn(f"{self.label} has failed: {failure}; {self.failure_hint}")
                return element
            if waits_for is None and failure is None:
                return element
            if time.monotonic() > started_at + timeout_s:
                raise OneError(
                    f"{self.label} is not ready after {timeout_s} seconds: {failure or waits_for}",
                    self.failure_hint or "read the front-end's /var/log/one/oned.log",
                )
            time.sleep(pause)
            pause = min(pause * 1.5, _MAX_PAUSE_S)
            element = self.read(number_of(element, "ID"))

    def wait_until_gone(self, element: Element) -> None:
        """Wait until the deleted object no longer exists."""
        timeout_s = self.params.get("wait_timeout") or _DELETE_TIMEOUT_S
        deadline = time.monotonic() + timeout_s
        pause = 0.05
        while True:
            remaining = self.find_again(element, None)
            if remaining is None:
                return
            self.check_deletion(remaining)
            if time.monotonic() > deadline:
                raise OneError(
                    f"{self.label} still exists {timeout_s} seconds after oned accepted"
                    " its deletion",
                    "read the front-end's /var/log/one/oned.log",
                )
            time.sleep(pause)
            pause = min(pause * 2, _MAX_PAUSE_S)

    def delete(self, element: Element) -> Step:
        """Return the step that deletes the object."""
        object_id = number_of(element, "ID")
        return Step(f"delete {self.label}", f"{self.prefix}.delete", (object_id,))

    def template(self, element: Element) -> dict[str, Any]:
        """Return the template's attributes, including those that oned returns outside of it."""
        attributes = attributes_of(element.find("TEMPLATE"))
        for key in self.top_level_keys:
            if element.find(key) is not None:
                attributes[key] = text_of(element, key)
        return attributes

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan that creates the object, or changes it to match the task."""
        if element is None:
            after = {**self.requested_settings(), "template": self.requested_template()}
            create = Step(
                f"create {self.label}", f"{self.prefix}.allocate", self.allocate_arguments()
            )
            return ChangePlan([create], {}, {**after, **self.requested_extras()})
        self.validate_change(element)
        object_id = number_of(element, "ID")
        plan = ChangePlan([])
        current = self.settings(element)
        requested = self.requested_settings()
        for key, value in requested.items():
            if current.get(key) != value:
                plan.steps += self.steps_for_setting(key, current.get(key), value, object_id)
                plan.before[key] = current.get(key)
                plan.after[key] = value
        self._plan_template(element, plan)
        extras = self.plan_extras(element)
        plan.steps += extras.steps
        plan.before.update(extras.before)
        plan.after.update(extras.after)
        return plan

    def requested_extras(self) -> dict[str, Any]:
        """Return the values that a new object's diff shows besides its settings and template."""
        return {}

    def _plan_template(self, element: Element, plan: ChangePlan) -> None:
        """Extend the plan by a step that sets the template attributes that differ."""
        template = self.template(element)
        differing = differing_attributes(
            self.requested_changes(element), template, self.unordered_keys, self.any_case_keys
        )
        if not differing:
            return
        plan.steps.append(self.update(differing, number_of(element, "ID")))
        plan.before["template"] = {key: template[key] for key in differing if key in template}
        plan.after["template"] = differing

    def update(self, differing: Mapping[str, Any], object_id: int) -> Step:
        """Return the step that merges attributes into the object's template."""
        sent = {key: {} if value == [] else value for key, value in differing.items()}
        return Step(
            f"set {', '.join(sorted(differing))} of {self.label}",
            f"{self.prefix}.update",
            (object_id, texts.compose(sent), MERGE),
        )


class BulkKind(Kind):
    """A type that a task manages in bulk, so its pool is not reread after each change."""

    def find_again(self, element: Element | None, response: Any) -> Element | None:  # noqa: ANN401
        """Read the object again by its ID, without reading the whole pool."""
        # An ``allocate`` call returns the new object's ID.
        object_id = response if element is None else number_of(element, "ID")
        try:
            encrypted = self.client.info(f"{self.prefix}.info", object_id)
        except RefusedError as refusal:
            if refusal.code != NO_EXISTS:
                raise
            return None
        return self.read_listed(encrypted)


class _Module(AnsibleModule):
    """An AnsibleModule that does not echo its ``entries`` parameter.

    The secrets of an invalid or untried entry are not known, so they could not be masked.
    """

    def exit_json(self, **result: object) -> None:
        self.params.pop("entries", None)
        super().exit_json(**result)

    def fail_json(self, msg: str, **result: object) -> None:
        self.params.pop("entries", None)
        super().fail_json(msg, **result)

    def log(self, *_arguments: object, **_options: object) -> None:
        """Write nothing: Ansible would put the whole template, with its secrets, in the journal."""


class ModuleClient(Client):
    """Reports its calls to ``b2ct --debug`` as warnings, which ``no_log`` does not hide."""

    def _log(self, line: str) -> None:
        warn(f"{line} at {time.time()}")  # Ansible drops repeated warnings


def connect(endpoint: str, auth_file: str, ca_file: str | None = None, timeout: int = 60) -> Client:
    """Return a module's client of oned.

    Refuse plain HTTP to another host, and an auth file that other users can access.
    """
    client = ModuleClient(endpoint, auth_file, ca_file, timeout)
    url = urlsplit(endpoint)
    try:
        is_local = ipaddress.ip_address(url.hostname or "").is_loopback
    except ValueError:
        is_local = url.hostname == "localhost"
    if url.scheme == "http" and not is_local:
        raise OneError(
            f"endpoint {endpoint!r} would send the password unencrypted",
            f"use https://, or run this on the front-end against {DEFAULT_ENDPOINT}",
        )
    if Path(auth_file).stat().st_mode & (stat.S_IRWXO | stat.S_IWGRP):
        raise OneError(
            f"other users can read the login in {auth_file}", f"run: chmod go= {auth_file}"
        )
    return client


def manage(module: AnsibleModule, resource: Kind, changes: list[str]) -> dict[str, Any]:
    """Bring an object to the task's ``state``, and return the module's result.

    A description of each change is appended to ``changes``, so that it can be reported even after
    an error.
    """
    if resource.params["state"] == "absent" and not resource.absent_is_change:
        return _ensure_absent(module, resource, changes)
    return _ensure_present(module, resource, changes)


def run(
    kind: type[Kind],
    options: Mapping[str, Any],
    handler: Callable[[AnsibleModule, Kind, list[str]], dict[str, Any]] = manage,
    **module_kwargs: object,
) -> None:
    """Run an Ansible module for an object type. ``options`` are the module's own options."""
    argument_spec = {**CONNECTION_OPTIONS, **kind.options, **options}
    module = _Module(argument_spec, supports_check_mode=True, **module_kwargs)
    params = module.params
    changes: list[str] = []
    try:
        hide_secrets(module, params.get("template"), params)
        for host in params.get("hosts") or ():
            hide_secrets(module, host["attributes"], host)
        client = connect(
            params["endpoint"], params["auth_file"], params["ca_file"], params["timeout"]
        )
        lookup = NameLookup(client, module.warn, module.check_mode, params.get("owners"))
        result = handler(module, kind(client, params, lookup), changes)
    except OneError as error:
        module.fail_json(msg=str(error), changed=bool(changes), changes=changes)
    else:
        module.exit_json(**result)


def hide_secrets(module: AnsibleModule, template: object, params: Mapping[str, Any]) -> None:
    """Hide secrets of a template in Ansible's output."""
    if template is not None:
        keys = {key.upper() for key in params["secret_attributes"]}
        no_log.hide(module, texts.secret_values(texts.normalised(template), keys))


def _module_result(
    resource: Kind, element: Element | None, plan: ChangePlan, changes: list[str]
) -> dict[str, Any]:
    """Return the module's result: ``changed``, ``changes``, the object's ID and the diff."""
    object_id = -1 if element is None else number_of(element, "ID")
    return {
        "changed": bool(changes),
        "changes": changes,
        "id": object_id if object_id >= 0 else None,
        "diff": {
            "before": diff_text(plan.before, resource.secret_keys),
            "after": diff_text(plan.after, resource.secret_keys),
        },
    }


def diff_text(state: Mapping[str, Any], secret_keys: Collection[str] = ()) -> str:
    """Return settings and template as text for the diff, without secrets."""
    lines = []
    for key, value in state.items():
        if key == "template":
            continue
        text = ", ".join(str(item) for item in value) if isinstance(value, list) else value
        lines.append(f"{key}: {texts.mask_secrets(key.upper(), text)}")
    template = state.get("template")
    if template:
        lines.append(texts.format_for_diff(template, secret_keys))
    return "\n".join(lines) + "\n" if lines else ""


def _ensure_present(module: AnsibleModule, resource: Kind, changes: list[str]) -> dict[str, Any]:
    """Create or change an object until it matches the task, and return the module's result.

    Plan and apply in rounds. Fail if steps remain because oned has not stored a value.
    """
    element = resource.find()
    initial_plan = resource.plan(element)
    if module.check_mode:
        return _module_result(
            resource, element, initial_plan, [step.words for step in initial_plan.steps]
        )
    plan = initial_plan
    earlier_count = len(changes)
    is_new = element is None
    should_wait = resource.params.get("wait")
    for _ in range(_MAX_ROUNDS):
        if not plan.steps:
            break
        applied = [step.words for step in plan.steps]
        for step in plan.steps:
            resource.before_step(step)
            if step.method.startswith("one.acl."):
                resource.lookup.clear_rule_cache()
            response = resource.client.call(step.method, *step.arguments)
            changes.append(step.words)
        element = resource.find_again(element, response)
        if element is None:
            raise OneError(
                f"{resource.label} does not exist although oned created it", "run it again"
            )
        if is_new and should_wait:
            element = resource.wait_until_ready(element, time.monotonic(), just_changed=True)
        plan = resource.plan(element)
        if [step.words for step in plan.steps] == applied:
            break
    if plan.steps:
        missing = "; ".join(step.words for step in plan.steps)
        raise OneError(f"oned accepted this but did not store it: {missing}", resource.dropped_hint)
    if element is not None and should_wait:
        element = resource.wait_until_ready(
            element, time.monotonic(), just_changed=len(changes) > earlier_count
        )
    return _module_result(resource, element, initial_plan, changes[earlier_count:])


def _ensure_absent(module: AnsibleModule, resource: Kind, changes: list[str]) -> dict[str, Any]:
    """Delete an object if it exists, wait until it is gone, and return the module's result."""
    element = resource.find()
    if element is None:
        return _module_result(resource, None, ChangePlan([]), [])
    step = resource.delete(element)
    plan = ChangePlan([step], {"name": resource.params.get("name", resource.label)}, {})
    if module.check_mode:
        return _module_result(resource, element, plan, [step.words])
    resource.client.call(step.method, *step.arguments)
    changes.append(step.words)
    resource.wait_until_gone(element)
    return _module_result(resource, element, plan, [step.words])
