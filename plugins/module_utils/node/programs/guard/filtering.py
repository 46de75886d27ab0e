"""The API filter: passes only the methods and values that the allow list has."""

from collections.abc import Callable

from ...client import Client
from ...user_text import number_of, text_of
from . import importing, logins, networks, publishing, references, templates
from .attributes import Violation, sections, single_values, violations, without
from .calls import Call
from .forms import form_of
from .questions import Caller
from .restoring import is_from_backup
from .stored import AdminValues, check_router, foreign_values, is_droppable
from .table import ADMIN, INHERITED, ONED, PASSWORD, USER, Table
from .values import RejectionError, check_attribute, check_text

#: The object that a call changes or copies: its kind, the index of its ID among the arguments, and
#: the element with its attributes. For other updates, the method's name says it.
_BASE_OBJECTS = {
    "one.vm.update": ("vm", 0, "USER_TEMPLATE"),
    "one.vm.updateconf": ("vm", 0, "TEMPLATE"),
    "one.vm.updatenic": ("vm", 0, "TEMPLATE"),
    "one.vn.update_ar": ("vn", 0, "AR_POOL"),
    "one.template.instantiate": ("template", 0, "TEMPLATE"),
    "one.vrouter.instantiate": ("template", 2, "TEMPLATE"),
    "one.vntemplate.instantiate": ("vntemplate", 0, "TEMPLATE"),
}
#: The position of the template that overrides a stored one.
_INSTANTIATING = {
    "one.template.instantiate": 4,
    "one.vrouter.instantiate": 6,
    "one.vntemplate.instantiate": 3,
}
_ATTACHING = ("one.vm.attach", "one.vm.attachnic", "one.vrouter.allocate", "one.vrouter.attachnic")
_APPEND = 1
#: A hypervisor loads the rules for each NIC, while its other VMs wait.
_MAX_RULES = 250
#: Clients send extra strings, which oned ignores. A word is safe wherever oned stores it.
_UNLISTED_PARAMETER = "word"
#: The calls for which oned is now copying a template, to start a persistent VM from the copy.
PERSISTENT_STARTS: "set[object]" = set()


class CallFilter:
    """Checks one call of a non-admin against the allow list.

    :param as_oneadmin: returns a client that can read the admins' templates.
    :param is_restore: whether the call comes from the driver behind ``oneimage restore``.
    """

    def __init__(
        self,
        table: Table,
        call: Call,
        caller: Caller,
        as_oneadmin: "Callable[[], Client]",
        *,
        is_restore: bool = False,
    ) -> None:
        self._table = table
        self._call = call
        self._caller = caller
        self._admins = AdminValues(table, as_oneadmin)
        self._is_restore = is_restore

    def filtered(self) -> Call:
        """Return the call as oned should get it.

        Its templates are written anew, so that oned cannot parse them differently.

        :raises RejectionError: only an admin may make this call.
        :raises OneError: oned cannot be queried.
        """
        name = self._call.method
        method = self._table.methods.get(name)
        if method is None:
            raise RejectionError(f"the method {name} is not on this site's allow list")
        if method.kind != USER:
            raise RejectionError(f"on this site, only admins may call {name}")
        if name in _INSTANTIATING:
            self._call = self._with_explicit_arguments()
        arguments = [
            self._checked(position, argument, method.parameters.get(position, _UNLISTED_PARAMETER))
            for position, argument in enumerate(self._call.arguments, 1)
        ]
        call = self._call._replace(arguments=tuple(arguments))
        if name == "one.user.login":
            return logins.with_limited_lifetime(call, self._caller)
        if name == "one.image.rename" and call.arguments[1:]:
            references.check_renamed_image(arguments[0], str(arguments[1]), self._caller)
        return call

    def _with_explicit_arguments(self) -> Call:
        """Return an instantiating call with a template's ID and overrides, which are optional."""
        position = _INSTANTIATING[self._call.method]
        arguments = list(self._call.arguments)
        if self._call.method == "one.template.instantiate" and len(arguments) == 2:
            arguments.append(False)  # not on hold
        if len(arguments) == position - 1:
            arguments.append("")
        if len(arguments) < position or not isinstance(arguments[position - 1], str):
            raise RejectionError(f"parameter {position} must be a template")
        if self._call.method == "one.vrouter.instantiate":
            router = self._caller.read("vrouter", arguments[0])
            if not self._admins.is_admin(number_of(router, "UID")):
                check_router(self._table, router)
            if arguments[2] == -1:
                arguments[2] = number_of(router, "TEMPLATE/TEMPLATE_ID")
        return self._call._replace(arguments=tuple(arguments))

    def _checked(self, position: int, argument: object, rule: str) -> object:
        """Validate a parameter by its form or place, and return what oned should get."""
        if isinstance(argument, list):
            return [self._checked(position, item, _UNLISTED_PARAMETER) for item in argument]
        if not isinstance(argument, str):
            return argument
        if rule in self._table.places:
            template = self._checked_template(rule, templates.read(argument))
            return templates.write(template, as_xml=argument.startswith("<"))
        if rule == PASSWORD:
            logins.check_new_password(self._call, argument, self._caller)
            return argument
        form = form_of(rule)
        if argument and not form.pattern.fullmatch(argument):
            raise RejectionError(f"parameter {position} must be {form.description}")
        check_text(f"parameter {position}", argument)
        return argument

    def _checked_template(self, place: str, template: templates.Template) -> templates.Template:
        """Validate a template, and return it without the values that oned fills in again."""
        for path, value in templates.values(template):
            check_attribute(path, value)
        template = templates.with_upper_case_keys(
            template, lambda section: self._table.is_section(place, section)
        )
        new_violations = self._not_stored(place, violations(self._table, place, template))
        if self._is_restore:
            new_violations = [item for item in new_violations if not self._is_restored(item)]
        for violation in new_violations:
            if not self._may_drop(violation, template):
                raise RejectionError(violation.message)
        if new_violations and not self._is_restore and self._caller.is_admin():
            return template
        template = _with_console_password(without(template, new_violations))
        return self._checked_for_method(place, template)

    @property
    def _appends(self) -> bool:
        """Whether an update is merged into the stored attributes, instead of replacing them."""
        return self._call.arguments[2:3] == (_APPEND,)

    def _base_object(self) -> "tuple[str, object, str] | None":
        """Return the kind, ID and attributes' element of the object that the call changes."""
        _, kind, action = self._call.method.split(".")
        default = (kind, 0, "TEMPLATE") if action == "update" else None
        base = _BASE_OBJECTS.get(self._call.method, default)
        return (base[0], self._call.arguments[base[1]], base[2]) if base else None

    def _not_stored(self, place: str, found: "list[Violation]") -> "list[Violation]":
        """Return the violations that the changed object does not have yet; forms send all back."""
        base = self._base_object() if found else None
        if base is None:
            return found
        kind, object_id, tag = base
        stored = templates.of_element(self._caller.read(kind, object_id).find(tag))
        unused: dict[object, list[Violation]] = {}  # novermin
        for violation in violations(self._table, place, stored):
            unused.setdefault(violation.identity, []).append(violation)
        new_violations = []
        for violation in found:
            candidates = unused.get(violation.identity, [])
            repeated = next(filter(violation.repeats, candidates), None)
            if repeated:
                candidates.remove(repeated)
            else:
                new_violations.append(violation)
        return new_violations

    def _is_restored(self, violation: Violation) -> bool:
        """Return whether a restore keeps a value. An admin's may be that of a user's VM."""
        if is_from_backup(violation):
            return True
        return self._caller.is_admin() and self._admins.has("vm", violation)

    def _may_drop(self, violation: Violation, template: templates.Template) -> bool:
        """Return whether a value came from oned rather than from the user, and can be left out.

        ``onevm save`` and ``oneimage restore`` copy a VM's attributes into a template. FireEdge's
        forms send back what a disk gets from its image and datastore, and OneFlow a router's NICs.
        """
        if self._call.method == "one.vrouter.instantiate" and "/FLOATING_" in violation.path:
            return True
        if self._call.method == "one.vntemplate.instantiate" and violation.path == "VLAN_ID":
            return violation.value.isspace()  # FireEdge's value beside AUTOMATIC_VLAN_ID
        if self._call.method == "one.vm.updateconf" and violation.path.startswith("BACKUP_CONFIG/"):
            return self._is_backup_state(violation)
        if self._is_restore and self._call.method == "one.template.allocate":
            return violation.kind != USER or violation.path.endswith("_DS")
        extends_template = self._call.method == "one.template.update" and self._appends
        if extends_template and single_values(template, "SAVED_TEMPLATE_ID"):
            return violation.kind in (ADMIN, INHERITED, ONED)
        is_of_image_disk = violation.path.startswith("DISK/") and not violation.is_in_volatile_disk
        return violation.kind == ONED and is_of_image_disk

    def _is_backup_state(self, violation: Violation) -> bool:
        """Return whether a form sends back a value that oned keeps outside the VM's template."""
        if violation.kind != ADMIN:
            return violation.kind == ONED
        vm = self._caller.read("vm", self._call.arguments[0])
        return violation.value == text_of(vm, f"BACKUPS/{violation.path}")

    def _checked_for_method(self, place: str, template: templates.Template) -> templates.Template:
        """Apply the checks that depend on what the call does with its template."""
        method = self._call.method
        caller = self._caller
        if method in _INSTANTIATING:
            return self._checked_overrides(place, template)
        if method == "one.vm.allocate":
            references.check_new_vm(template, references.image_ids(template), caller)
        elif method in _ATTACHING:
            references.check_images(references.image_ids(template), caller)
            references.check_nics(template, caller, is_scheduled=False)
        elif method == "one.vm.updateconf":
            references.check_context_files(template, caller)
        elif method in ("one.vm.schedadd", "one.vm.schedupdate"):
            references.check_scheduled_backups(template, caller)
        elif method == "one.template.update":
            self._check_update_of_template(template)
        elif place == "secgroup" and len(list(sections(template, "RULE"))) > _MAX_RULES:
            raise RejectionError(f"a security group may have at most {_MAX_RULES} rules")
        elif method == "one.image.allocate":
            references.check_new_image(template, caller)
            importing.check_import(template)
        elif method == "one.marketapp.allocate":
            publishing.check_origin(template, caller)
            types = single_values(template, "TYPE")
            publishing.check_packed_templates(self._table, template, types)
        elif method == "one.marketapp.update":
            stored_type = text_of(caller.read("marketapp", self._call.arguments[0]), "TYPE")
            publishing.check_packed_templates(self._table, template, [stored_type])
        elif method == "one.vn.update" and not caller.is_admin():
            network = caller.read("vn", self._call.arguments[0])
            template = networks.with_parent_groups(template, network, caller)
            return networks.with_stored_wiring(
                self._table, template, network, appends=self._appends
            )
        elif method == "one.vn.update_ar" and not caller.is_admin():
            network = caller.read("vn", self._call.arguments[0])
            return networks.with_stored_range(self._table, template, network)
        return template

    def _checked_overrides(self, place: str, overrides: templates.Template) -> templates.Template:
        """Check a stored template with the overrides of a call, and return the overrides.

        For a user's template, they also repeat the checked sections, without the values that oned
        fills in again. Its owner could otherwise change it before oned reads it.
        """
        kind, index, tag = _BASE_OBJECTS[self._call.method]
        template_id = self._call.arguments[index]
        element = self._caller.read(kind, template_id)
        stored = templates.of_element(element.find(tag))
        if self._admins.is_admin(number_of(element, "UID")):
            self._check_changes_to_admins_template(overrides, stored)
            return overrides + _repaired_console(stored, overrides)
        for path, value in templates.values(stored):
            check_attribute(path, value)
        foreign = foreign_values(self._table, place, stored, self._admins)
        for violation in foreign:
            if not is_droppable(violation):
                raise RejectionError(f"in the template {template_id}, {violation.message}")
        identities = {violation.identity for violation in foreign}
        sent = violations(self._table, place, overrides)
        overrides = without(overrides, [item for item in sent if item.identity in identities])
        usable = without(stored, foreign)
        repeated = {violation.path.partition("/")[0] for violation in foreign}
        repeated.update(name for name, _ in _repaired_console(usable, overrides))
        repeated.update(references.SECTIONS if place == "vm" else ())
        repeated -= {name.upper() for name, _ in overrides}
        kept = [item for item in _with_console_password(usable) if item[0] in repeated]
        if place == "vm":
            chosen = _not_empty(overrides) + kept
            references.check_new_vm(chosen, references.image_ids(chosen), self._caller)
        return overrides + kept + [(name, {}) for name in sorted(repeated - dict(kept).keys())]

    def _check_changes_to_admins_template(
        self, changes: templates.Template, stored: templates.Template
    ) -> None:
        """Check what a user's attributes name, except for what the admin has chosen."""
        chosen = [attribute for attribute in _not_empty(changes) if attribute not in stored]
        ids = references.image_ids(chosen) - references.image_ids(stored)
        references.check_new_vm(chosen, ids, self._caller)

    def _check_update_of_template(self, changes: templates.Template) -> None:
        """Check a user's changes to a template that may be started without a further check.

        That is an admin's, or the new copy for a persistent VM, which could be any template. It is
        read first, because a copy exists only after its call has entered ``PERSISTENT_STARTS``.
        """
        try:
            references.check_new_vm(changes, references.image_ids(changes), self._caller)
        except RejectionError:
            element = self._caller.read("template", self._call.arguments[0])
            if PERSISTENT_STARTS or self._admins.is_admin(number_of(element, "UID")):
                stored = templates.of_element(element.find("TEMPLATE"))
                self._check_changes_to_admins_template(changes, stored)


def _not_empty(template: templates.Template) -> templates.Template:
    """Return the attributes that have content; an empty override only removes the stored ones."""
    return [attribute for attribute in template if attribute[1]]


def _with_console_password(template: templates.Template) -> templates.Template:
    """Return a template that does not decline a random password; its console would be unusable."""
    checked: templates.Template = []
    for name, content in template:
        if name == "GRAPHICS" and not isinstance(content, str) and "RANDOM_PASSWD" in content:
            checked.append((name, {**content, "RANDOM_PASSWD": "YES"}))
        else:
            checked.append((name, content))
    return checked


def _repaired_console(
    stored: templates.Template, overrides: templates.Template
) -> templates.Template:
    """Return the override for a stored GRAPHICS that declines a password, as FireEdge's do."""
    if any(name.upper() == "GRAPHICS" for name, _ in overrides):
        return []
    return [attribute for attribute in _with_console_password(stored) if attribute not in stored]


def with_empty_sections(call: Call) -> Call:
    """Return a call with an empty section wherever FireEdge marks one as removed.

    Both replace the sections of the instantiated template, but the mark is not safe to store.
    """
    overrides = call.arguments[3] if call.arguments[3:] else None
    if call.method != "one.template.instantiate" or not isinstance(overrides, str):
        return call
    for name in ("DISK", "NIC", "SCHED_ACTION"):
        overrides = overrides.replace(f"<{name}>![CDATA[]]</{name}>", f"<{name}><EMPTY/></{name}>")
    return call._replace(arguments=(*call.arguments[:3], overrides, *call.arguments[4:]))


def check_storable(table: Table, call: Call) -> None:
    """Refuse only what oned cannot store safely, which is all that an admin's browser must keep."""
    method = table.methods.get(call.method)
    for position, rule in method.parameters.items() if method else ():
        argument = call.arguments[position - 1] if position <= len(call.arguments) else None
        if not isinstance(argument, str) or rule == PASSWORD:
            continue
        if rule in table.places:
            for path, value in templates.values(templates.read(argument)):
                check_attribute(path, value)
        else:
            check_text(f"parameter {position}", argument)
