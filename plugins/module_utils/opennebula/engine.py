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
from ansible_collections.b2ct.cloud.plugins.module_utils import no_log
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    NO_EXISTS,
    Client,
    OneError,
    RefusedError,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import (
    number_of,
    printable,
    text_of,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.directory import Directory
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.merge import lacking
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import KINDS
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import attributes_of

CONNECTION: dict[str, Any] = {
    "endpoint": {"type": "str", "default": DEFAULT_ENDPOINT},
    "auth_file": {"type": "path", "default": DEFAULT_AUTH_FILE},
    "ca_file": {"type": "path"},
    "timeout": {"type": "int", "default": 60},
    "state": {"type": "str", "default": "present", "choices": ["present", "absent"]},
}
WAITING: dict[str, Any] = {
    "wait": {"type": "bool", "default": True},
    "wait_timeout": {"type": "int", "default": 120},
}
#: The option of the modules that name other objects.
OWNERS: dict[str, Any] = {"owners": {"type": "dict", "default": {}}}
APPEND = 1
_ROUNDS = 4
_LONGEST_PAUSE_S = 1.0
_DELETION_S = 30


@dataclass(frozen=True)
class Step:
    """One call that changes something, and a description of the change."""

    words: str
    method: str
    arguments: tuple[Any, ...] = ()


@dataclass
class Plan:
    """The missing steps, and the values before and after them."""

    steps: list[Step]
    before: dict[str, Any] = field(default_factory=dict)
    after: dict[str, Any] = field(default_factory=dict)


class Kind:
    """A kind of object. Subclasses define how it is found, created, compared and changed."""

    #: Options that the modules of all its subclasses have.
    options: ClassVar[Mapping[str, Any]] = {
        "name": {"type": "str", "required": True},
        "template": {"type": "raw"},
        "secret_attributes": {"type": "list", "elements": "str", "default": [], "no_log": False},
    }
    #: Its key in ``KINDS``.
    noun: ClassVar[str]
    #: Arguments of its method ``info`` with which oned decrypts the encrypted attributes.
    decrypt: ClassVar[tuple[bool, ...]] = (True,)
    #: Keys of its template whose lists have no order.
    unordered: ClassVar[frozenset[str]] = frozenset()
    #: Keys of its template whose values oned turns into capital or small letters.
    any_case: ClassVar[frozenset[str]] = frozenset()
    #: Keys of the template that oned returns as elements beside it.
    top_level: ClassVar[tuple[str, ...]] = ()
    #: Whether oned itself tries again after a failure.
    recovers: ClassVar[bool] = False
    #: Whether ``state: absent`` is an ordinary change, and deletes nothing.
    absent_is_change: ClassVar[bool] = False
    #: Its ``STATE`` after a failure.
    error_state: ClassVar[int | None] = None
    #: What to do about a failed object.
    failure_hint: ClassVar[str] = ""
    #: What to do about a value that oned accepts and does not keep.
    dropped_hint: ClassVar[str] = (
        "oned derives or replaces this value; remove it, or write it as oned shows it"
    )

    def __init__(self, client: Client, params: Mapping[str, Any], directory: Directory) -> None:
        self.client = client
        self.params = params
        self.directory = directory
        #: Keys whose values the diff hides: those that the task names or that oned encrypts.
        self.secret = {key.upper() for key in params.get("secret_attributes") or ()}

    # -- methods that subclasses may override --------------------------------------------------

    def find(self) -> Element | None:
        """Return the object as its method ``info`` returns it; None if it does not exist."""
        # That of the user who logs in may be one whose owner an interrupted run has not changed.
        found = self.directory.find(self.noun, self.params["name"], self.params.get("owner") or "")
        return None if found is None else self.read_listed(found)

    def find_again(self, element: Element | None, answer: Any) -> Element | None:  # noqa: ANN401
        """Return the object after some steps, the last of which had this answer."""
        self.directory.forget()
        return self.find()

    def settings(self, element: Element) -> dict[str, Any]:
        """Return the present settings outside of the template."""
        return {}

    def requested(self) -> dict[str, Any]:
        """Return the task's settings outside of the template."""
        return {}

    def requested_template(self) -> dict[str, Any]:
        """Return the task's keys of the template."""
        return texts.normalised(self.params.get("template"))

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return those keys of the template that an existing object must have, too."""
        return self.requested_template()

    def allocation(self) -> tuple[Any, ...]:
        """Return the arguments of the call that creates the object."""
        return (texts.compose({**self.requested_template(), "NAME": self.params["name"]}),)

    def change(self, key: str, before: Any, after: Any, number: int) -> list[Step]:  # noqa: ANN401
        """Return the calls that change one setting."""
        raise NotImplementedError

    def refuse(self, element: Element) -> None:
        """Raise an error if the object cannot be changed as the task requests."""

    def more(self, element: Element) -> Plan:
        """Return the plan for everything but settings and template."""
        return Plan([])

    def before(self, step: Step) -> None:
        """Wait until a step is possible."""

    def pending(self, element: Element) -> str | None:
        """Return what the object still waits for; None if it is ready."""
        return None

    def failed(self, element: Element) -> str | None:
        """Return oned's message about the object's failure; None if it has not failed."""
        if number_of(element, "STATE") != self.error_state:
            return None
        error = " ".join(text_of(element, "TEMPLATE/ERROR").split())
        return printable(error) or "oned gives no reason"

    def still_there(self, element: Element) -> None:
        """Raise an error if the deletion has failed."""

    # -- methods of all kinds --------------------------------------------------------------------

    @property
    def label(self) -> str:
        return f"{self.noun} {self.params['name']!r}"

    @property
    def prefix(self) -> str:
        """The beginning of its methods' names, such as ``one.host``."""
        return KINDS[self.noun][1]

    @cached_property
    def is_before_7(self) -> bool:
        """Whether oned is older than OpenNebula 7."""
        return str(self.client.call("one.system.version")).startswith("6.")

    def read(self, number: int) -> Element:
        return self.client.info(f"{self.prefix}.info", number, *self.decrypt)

    def read_listed(self, listed: Element) -> Element | None:
        """Read an object of a pool; None if it has been removed since."""
        try:
            element = self.read(number_of(listed, "ID"))
        except RefusedError as refusal:
            if refusal.code != NO_EXISTS:
                raise
            return None
        self.secret |= texts.encrypted_keys(
            attributes_of(listed.find("TEMPLATE")), attributes_of(element.find("TEMPLATE"))
        )
        return element

    def settled(self, element: Element, since: float, *, fresh: bool) -> Element:
        """Wait until the object is ready, at most ``wait_timeout`` from a monotonic time on.

        :param fresh: whether something was just changed; a failure may then be an old one.
        """
        limit = self.params["wait_timeout"]
        pause = 0.1
        while True:
            waits_for = self.pending(element)
            failure = self.failed(element)
            if failure is not None and not self.recovers:
                raise OneError(f"{self.label} has failed: {failure}", self.failure_hint)
            if failure is not None and not fresh:
                self.directory.warn(f"{self.label} has failed: {failure}; {self.failure_hint}")
                return element
            if waits_for is None and failure is None:
                return element
            if time.monotonic() > since + limit:
                raise OneError(
                    f"{self.label} is not ready after {limit} seconds: {failure or waits_for}",
                    self.failure_hint or "read the front-end's /var/log/one/oned.log",
                )
            time.sleep(pause)
            pause = min(pause * 1.5, _LONGEST_PAUSE_S)
            element = self.read(number_of(element, "ID"))

    def wait_until_gone(self, element: Element) -> None:
        """Wait until the deleted object no longer exists."""
        limit = self.params.get("wait_timeout") or _DELETION_S
        deadline = time.monotonic() + limit
        pause = 0.05
        while True:
            left = self.find_again(element, None)
            if left is None:
                return
            self.still_there(left)
            if time.monotonic() > deadline:
                raise OneError(
                    f"{self.label} still exists {limit} seconds after oned accepted its deletion",
                    "read the front-end's /var/log/one/oned.log",
                )
            time.sleep(pause)
            pause = min(pause * 2, _LONGEST_PAUSE_S)

    def delete(self, element: Element) -> Step:
        number = number_of(element, "ID")
        return Step(f"delete {self.label}", f"{self.prefix}.delete", (number,))

    def template(self, element: Element) -> dict[str, Any]:
        """Return the template, including the keys that oned returns beside it."""
        attributes = attributes_of(element.find("TEMPLATE"))
        for key in self.top_level:
            if element.find(key) is not None:
                attributes[key] = text_of(element, key)
        return attributes

    def plan(self, element: Element | None) -> Plan:
        """Return the steps that are missing."""
        if element is None:
            after = {**self.requested(), "template": self.requested_template()}
            create = Step(f"create {self.label}", f"{self.prefix}.allocate", self.allocation())
            return Plan([create], {}, {**after, **self.requested_extras()})
        self.refuse(element)
        number = number_of(element, "ID")
        plan = Plan([])
        present = self.settings(element)
        requested = self.requested()
        for key, value in requested.items():
            if present.get(key) != value:
                plan.steps += self.change(key, present.get(key), value, number)
                plan.before[key] = present.get(key)
                plan.after[key] = value
        self._plan_template(element, plan)
        further = self.more(element)
        plan.steps += further.steps
        plan.before.update(further.before)
        plan.after.update(further.after)
        return plan

    def requested_extras(self) -> dict[str, Any]:
        """Return a new object's values for the diff, without settings and template."""
        return {}

    def _plan_template(self, element: Element, plan: Plan) -> None:
        template = self.template(element)
        differing = lacking(
            self.requested_changes(element), template, self.unordered, self.any_case
        )
        if not differing:
            return
        plan.steps.append(self.update(differing, number_of(element, "ID")))
        plan.before["template"] = {key: template[key] for key in differing if key in template}
        plan.after["template"] = differing

    def update(self, differing: Mapping[str, Any], number: int) -> Step:
        """Return the call that merges attributes into the existing ones."""
        sent = {key: {} if value == [] else value for key, value in differing.items()}
        return Step(
            f"set {', '.join(sorted(differing))} of {self.label}",
            f"{self.prefix}.update",
            (number, texts.compose(sent), APPEND),
        )


class Numerous(Kind):
    """A kind of which one call changes many objects, so its pool is not read after each change."""

    def find_again(self, element: Element | None, answer: Any) -> Element | None:  # noqa: ANN401
        # The answer to a creation is the ID.
        number = answer if element is None else number_of(element, "ID")
        try:
            encrypted = self.client.info(f"{self.prefix}.info", number)
        except RefusedError as refusal:
            if refusal.code != NO_EXISTS:
                raise
            return None
        return self.read_listed(encrypted)


class _Module(AnsibleModule):
    """Does not echo ``entries``: the secrets of an invalid or untried entry are not known."""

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
    """Return the client of a module, unless others can read its login on the way or in the file."""
    client = ModuleClient(endpoint, auth_file, ca_file, timeout)
    address = urlsplit(endpoint)
    try:
        is_own = ipaddress.ip_address(address.hostname or "").is_loopback
    except ValueError:
        is_own = address.hostname == "localhost"
    if address.scheme == "http" and not is_own:
        raise OneError(
            f"endpoint {endpoint!r} would send the password unencrypted",
            f"use https://, or run this on the front-end against {DEFAULT_ENDPOINT}",
        )
    if Path(auth_file).stat().st_mode & (stat.S_IRWXO | stat.S_IWGRP):
        raise OneError(
            f"other users can read the login in {auth_file}", f"run: chmod go= {auth_file}"
        )
    return client


def manage(module: AnsibleModule, subject: Kind, done: list[str]) -> dict[str, Any]:
    """Make an object as its parameters say, add the changes to ``done``, and return the result."""
    if subject.params["state"] == "absent" and not subject.absent_is_change:
        return _absent(module, subject, done)
    return _present(module, subject, done)


def run(
    kind: type[Kind],
    options: Mapping[str, Any],
    work: Callable[[AnsibleModule, Kind, list[str]], dict[str, Any]] = manage,
    **further: object,
) -> None:
    """Run a module for a kind of object. ``options`` are the module's own."""
    argument_spec = {**CONNECTION, **kind.options, **options}
    module = _Module(argument_spec, supports_check_mode=True, **further)
    params = module.params
    done: list[str] = []
    try:
        hide_secrets(module, params.get("template"), params)
        for host in params.get("hosts") or ():
            hide_secrets(module, host["attributes"], host)
        client = connect(
            params["endpoint"], params["auth_file"], params["ca_file"], params["timeout"]
        )
        directory = Directory(client, module.warn, module.check_mode, params.get("owners"))
        result = work(module, kind(client, params, directory), done)
    except OneError as error:
        module.fail_json(msg=str(error), changed=bool(done), changes=done)
    else:
        module.exit_json(**result)


def hide_secrets(module: AnsibleModule, template: object, params: Mapping[str, Any]) -> None:
    """Hide secrets of a template in Ansible's output."""
    if template is not None:
        keys = {key.upper() for key in params["secret_attributes"]}
        no_log.hide(module, texts.secrets(texts.normalised(template), keys))


def _result(
    subject: Kind, element: Element | None, plan: Plan, changes: list[str]
) -> dict[str, Any]:
    number = -1 if element is None else number_of(element, "ID")
    return {
        "changed": bool(changes),
        "changes": changes,
        "id": number if number >= 0 else None,
        "diff": {
            "before": shown(plan.before, subject.secret),
            "after": shown(plan.after, subject.secret),
        },
    }


def shown(state: Mapping[str, Any], secret: Collection[str] = ()) -> str:
    """Return settings and template as text for the diff, without secrets."""
    lines = []
    for key, value in state.items():
        if key == "template":
            continue
        text = ", ".join(str(part) for part in value) if isinstance(value, list) else value
        lines.append(f"{key}: {texts.hidden(key.upper(), text)}")
    template = state.get("template")
    if template:
        lines.append(texts.shown(template, secret))
    return "\n".join(lines) + "\n" if lines else ""


def _present(module: AnsibleModule, subject: Kind, done: list[str]) -> dict[str, Any]:
    element = subject.find()
    first = subject.plan(element)
    if module.check_mode:
        return _result(subject, element, first, [step.words for step in first.steps])
    plan = first
    earlier = len(done)
    made = element is None
    waits = subject.params.get("wait")
    for _ in range(_ROUNDS):
        if not plan.steps:
            break
        before = [step.words for step in plan.steps]
        for step in plan.steps:
            subject.before(step)
            answer = subject.client.call(step.method, *step.arguments)
            done.append(step.words)
        element = subject.find_again(element, answer)
        if element is None:
            raise OneError(
                f"{subject.label} does not exist although oned created it", "run it again"
            )
        if made and waits:
            element = subject.settled(element, time.monotonic(), fresh=True)
        plan = subject.plan(element)
        if [step.words for step in plan.steps] == before:
            break
    if plan.steps:
        missing = "; ".join(step.words for step in plan.steps)
        raise OneError(f"oned accepted this but did not store it: {missing}", subject.dropped_hint)
    if element is not None and waits:
        element = subject.settled(element, time.monotonic(), fresh=len(done) > earlier)
    return _result(subject, element, first, done[earlier:])


def _absent(module: AnsibleModule, subject: Kind, done: list[str]) -> dict[str, Any]:
    element = subject.find()
    if element is None:
        return _result(subject, None, Plan([]), [])
    step = subject.delete(element)
    plan = Plan([step], {"name": subject.params.get("name", subject.label)}, {})
    if module.check_mode:
        return _result(subject, element, plan, [step.words])
    subject.client.call(step.method, *step.arguments)
    done.append(step.words)
    subject.wait_until_gone(element)
    return _result(subject, element, plan, [step.words])
