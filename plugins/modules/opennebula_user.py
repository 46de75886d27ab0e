#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_user``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_user
short_description: Manages a user in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes users.
  - The user whose login the module itself uses is never removed, and the password is not changed.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.entries
  - b2ct.cloud.opennebula.template
options:
  name:
    description: Name of the user. Either this or O(entries) is required.
    type: str
    required: false
  password:
    description:
      - Password of the user. With another driver than C(core), whatever identifies the user to that
        driver. With C(x509) that is the subject of the certificate, such as C(/O=Lab/CN=Ada King),
        or several with C(|) between them; the module escapes blanks as OpenNebula needs it.
      - Required for a new user, except with C(ldap) and C(saml). C(b2ct_x509) ignores it.
    type: str
  update_password:
    description: Whether to change the password of an existing user, too.
    type: str
    choices: [always, on_create]
    default: always
  auth_driver:
    description: Authentication driver. C(core) by default for a new user.
    type: str
  groups:
    description:
      - Names of all groups of the user, beginning with the primary one. Not changed when omitted.
      - Drivers such as C(ldap) set the groups at each login, and oned lets nobody else change them.
        The groups of such a user are set only at the creation.
    type: list
    elements: str
  enabled:
    description:
      - Whether the user may log in. Not changed when omitted.
      - A user whom C(b2ct user ban) has shut out is always disabled, even a new one.
    type: bool
  service:
    description:
      - The account is for a service. If an existing one has neither this password nor the primary
        group among its groups, it is somebody else's, and the task fails.
    type: bool
    version_added: "0.7.0"
"""

EXAMPLES = r"""
- name: Create the account of the experiment's job factory
  b2ct.cloud.opennebula_user:
    name: factory
    password: "{{ vault_one_factory_password }}"
    groups: [belle]

- name: Create several users in one call
  b2ct.cloud.opennebula_user:
    entries:
      - {name: ada, password: "{{ vault_one_ada_password }}", groups: [belle]}
      - {name: grace, auth_driver: ldap}
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create user 'factory']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success, without O(entries)
  type: int
  sample: 100
problems:
  description: The error of each failed entry.
  returned: when all O(entries) were tried
  type: list
  elements: str
  version_added: "0.5.0"
"""

import hashlib
from dataclasses import replace
from secrets import token_hex
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.bans import Bans, is_enabled
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    BulkKind,
    ChangePlan,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.template import escaped_subject
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of

_CREDENTIAL_MATCHES = "as given"
_CREDENTIAL_DIFFERS = "another"


class User(BulkKind):
    """A user."""

    noun = "user"

    def read_listed(self, listed: Element) -> Element | None:
        """Return the pool entry itself if it is enough, which saves a call for each user."""
        # The pool has all that is compared, except the values of encrypted attributes.
        if self.params["state"] == "present" and not self.params["template"]:
            return listed
        return super().read_listed(listed)

    def _password_for_oned(self, driver: str) -> str | None:
        """Return the task's password in the form that oned expects for the auth driver.

        The task's ``auth_driver`` overrides ``driver``. For ``x509``, the password is the
        certificate's subject DN.
        """
        password: str | None = self.params["password"]
        if (self.params["auth_driver"] or driver) == "b2ct_x509":
            return "unused"  # oned requires a password, and would store a former one in clear text
        if password is None or (self.params["auth_driver"] or driver) != "x509":
            return password
        return escaped_subject(password)

    def _driver_manages_groups(self, driver: str) -> bool:
        """Return whether oned.conf lets an auth driver manage its users' groups."""
        return driver != "core" and any(
            text_of(driver_conf, "NAME").lower() == driver.lower()
            and text_of(driver_conf, "DRIVER_MANAGED_GROUPS").upper() == "YES"
            for driver_conf in self.client.info("one.system.config").findall("AUTH_MAD_CONF")
        )

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan, after overriding the options that must not be applied.

        A banned user stays disabled, and groups that the auth driver manages stay unchanged. Both
        cause a warning.
        """
        if self.params["enabled"] is not False and self._must_be_disabled(element):
            self.params = {**self.params, "enabled": False}
            self.lookup.warn(f"{self.label} is banned, and stays so until b2ct user unban")
        if element is not None and self.params["groups"]:
            driver = self.params["auth_driver"] or text_of(element, "AUTH_DRIVER")
            current_groups = self.settings(element)["groups"]
            if current_groups != self.requested_settings()[
                "groups"
            ] and self._driver_manages_groups(driver):
                self.params = {**self.params, "groups": None}
                self.lookup.warn(
                    f"the driver {driver} sets the groups of {self.label}, which stay"
                    f" {', '.join(current_groups)}; remove groups, and map them in the"
                    " driver's settings"
                )
        if element is None and self.params["name"] in self.lookup.banned:
            return self._plan_banned()
        return super().plan(element)

    def _must_be_disabled(self, element: Element | None) -> bool:
        """Return whether the account would be enabled after this task in spite of a ban.

        A new or enabled account only needs a ban on its name. A disabled one matters only if the
        task would enable it.
        """
        if element is None or is_enabled(element):
            return self.params["name"] in self.lookup.banned
        return bool(self.params["enabled"] and Bans.read(self.client.info).note(element))

    def _plan_banned(self) -> ChangePlan:
        """Return the plan that creates a banned user with a random password.

        oned enables each new account, so the real credentials are set only after it is disabled.
        """
        driver = self.params["auth_driver"] or "core"
        self.params = {**self.params, "auth_driver": driver, "update_password": "always"}
        plan = super().plan(None)
        name, _password, _driver, *groups = plan.steps[0].arguments
        plan.steps[0] = replace(plan.steps[0], arguments=(name, token_hex(32), "core", *groups))
        return plan

    def settings(self, element: Element) -> dict[str, Any]:
        """Return the user's auth driver, password state, groups and ``enabled`` flag.

        ``password`` only says whether the task's password matches, so that the diff shows no
        secret. The primary group comes first.
        """
        primary_group_id = number_of(element, "GID")
        names_by_id = {
            group_id: self.lookup.name("group", group_id)
            for group_id in ids_of(element, "GROUPS/ID")
        }
        secondary_groups = sorted(
            name for group_id, name in names_by_id.items() if group_id != primary_group_id
        )
        driver = text_of(element, "AUTH_DRIVER")
        password = self._password_for_oned(driver)
        if password is not None and driver == "core":
            password = hashlib.sha256(password.encode("utf-8")).hexdigest()
        return {
            "auth_driver": driver,
            "password": _CREDENTIAL_MATCHES
            if password == text_of(element, "PASSWORD")
            else _CREDENTIAL_DIFFERS,
            "groups": [names_by_id.get(primary_group_id, str(primary_group_id)), *secondary_groups],
            "enabled": number_of(element, "ENABLED") == 1,
        }

    def requested_settings(self) -> dict[str, Any]:
        """Return the task's settings in the form of ``settings``, ordered as they are applied."""
        # The steps follow the order of these keys: disable first, and enable last.
        requested: dict[str, Any] = {"enabled": False} if self.params["enabled"] is False else {}
        if self.params["auth_driver"]:
            requested["auth_driver"] = self.params["auth_driver"]
        update = self.params["update_password"]
        if self.params["password"] is not None and update == "always":
            requested["password"] = _CREDENTIAL_MATCHES
        groups = self.params["groups"]
        if groups:
            requested["groups"] = [groups[0], *sorted(set(groups[1:]) - {groups[0]})]
        elif groups is not None:
            raise OneError(f"{self.label} must be in a group", "list at least one in groups")
        if self.params["enabled"] is not None:
            requested["enabled"] = self.params["enabled"]
        return requested

    def allocate_arguments(self) -> tuple[Any, ...]:
        """Return the name, password, auth driver and any group IDs for a new user."""
        driver = self.params["auth_driver"] or "core"
        password = self._password_for_oned(driver)
        if not password and driver in ("core", "x509"):
            needed = (
                "one" if driver == "core" else "the subject of the certificate as the password,"
            )
            raise OneError(
                f"{self.label} is new and has no password", f"give {needed} from the vault"
            )
        arguments: tuple[Any, ...] = (self.params["name"], password or "", driver)
        if self.params["groups"]:
            group_ids = [
                self.lookup.id_of("group", name) for name in self.requested_settings()["groups"]
            ]
            arguments = (*arguments, group_ids)
        return arguments

    def validate_change(self, element: Element) -> None:
        """Refuse to give a person's account to a service, or to change the module's own login."""
        requested = self.requested_settings()
        if self.params["service"] and "groups" in requested:
            current = self.settings(element)
            group = requested["groups"][0]
            if current["password"] == _CREDENTIAL_DIFFERS and group not in current["groups"]:
                raise OneError(
                    f"{self.label} exists with another password and group, so it is not taken over",
                    f"choose another name, or give it up: oneuser addgroup {element.findtext('ID')}"
                    f" {group}",
                )
        if self.params["name"] != self.client.user:
            return
        for key in ("password", "auth_driver"):
            if key in requested and requested[key] != self.settings(element)[key]:
                raise OneError(
                    f"this module logs in as {self.label}, and cannot change its {key}",
                    "change it with oneuser passwd, and then in the file auth_file",
                )

    def delete(self, element: Element) -> Step:
        if self.params["name"] == self.client.user:
            raise OneError(f"this module logs in as {self.label}, and cannot remove it")
        return super().delete(element)

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        """Return the steps that change the auth driver, password, enabled flag or groups."""
        if key == "auth_driver":
            description = f"change the authentication of {self.label} from {before} to {after}"
            arguments = (object_id, after, self._password_for_oned(after) or "")
            return [Step(description, "one.user.chauth", arguments)]
        if key == "password":
            driver = text_of(self.read(object_id), "AUTH_DRIVER")
            if self.params["auth_driver"] not in (None, driver):
                return []  # the password is set together with the driver
            description = f"set the password of {self.label}"
            return [
                Step(description, "one.user.passwd", (object_id, self._password_for_oned(driver)))
            ]
        if key == "enabled":
            description = f"{'enable' if after else 'disable'} {self.label}"
            return [Step(description, "one.user.enable", (object_id, after))]
        return self._group_change_steps(before, after, object_id)

    def _group_change_steps(self, before: list[str], after: list[str], user_id: int) -> list[Step]:
        """Return the steps that change a user's groups. The first of each list is the primary."""
        # First join all groups: the new primary group must be one of the user's, and oned would
        # otherwise remove the user from the former one.
        steps = []
        for name in after:
            if name not in before:
                group_id = self.lookup.id_of("group", name)
                description = f"put {self.label} into group {name!r}"
                steps.append(Step(description, "one.user.addgroup", (user_id, group_id)))
        if before[0] != after[0]:
            group_id = self.lookup.id_of("group", after[0])
            description = f"make {after[0]!r} the primary group of {self.label}"
            steps.append(Step(description, "one.user.chgrp", (user_id, group_id)))
        for name in before:
            if name not in after:
                group_id = self.lookup.id_of("group", name)
                description = f"take {self.label} out of group {name!r}"
                steps.append(Step(description, "one.user.delgroup", (user_id, group_id)))
        return steps


def main() -> None:
    """Run the module."""
    run_with_entries(
        User,
        {
            "password": {"type": "str", "no_log": True},
            "update_password": {
                "type": "str",
                "choices": ["always", "on_create"],
                "default": "always",
                "no_log": False,
            },
            "auth_driver": {"type": "str"},
            "groups": {"type": "list", "elements": "str"},
            "enabled": {"type": "bool"},
            "service": {"type": "bool"},
        },
    )


if __name__ == "__main__":
    main()
