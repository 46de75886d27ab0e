#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_record``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_record
short_description: Records what a site has in OpenNebula, and withdraws what it no longer grants
version_added: "0.3.0"
description:
  - Runs before and after the modules that create a site's objects, and records these in a document
    in oned's database. Its first run takes up all listed objects that exist.
  - Before, it disables the recorded users that are no longer listed, and removes such ACL rules,
    memberships and address ranges. It fails for a range that is in use, for one that would overlap
    that of another network, for an image that has the data of another cloud image, and for an ACL
    rule that would replace one of somebody else.
  - It fails for the changes that M(b2ct.cloud.opennebula_network) refuses, and for networks that
    would be joined after all changes.
  - Both times, it renews the bans of users whom somebody has enabled or created anew.
  - Afterwards, it enables the users that it has disabled and that are listed again.
options:
  objects:
    description:
      - All objects of the site, in lists as the role C(opennebula_objects) takes them, under the
        keys C(users), C(networks), C(acls) and so on. Their attributes are not needed.
    type: dict
    required: true
  network_attributes:
    description:
      - The attributes C(VLAN_ID), C(PHYDEV) and C(BRIDGE) of each network in O(objects), as far as
        it has them.
    type: list
    elements: dict
    default: []
  moment:
    description: Whether the other modules are still to run, or have run.
    type: str
    choices: [before, after]
    required: true
extends_documentation_fragment: [b2ct.cloud.opennebula.connection, b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Disable all users of earlier runs but one
  b2ct.cloud.opennebula_record:
    moment: before
    objects:
      users: [{name: factory, groups: [belle]}]
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [disable user 'ada']
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.bans import BanManager, Bans
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client, OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import (
    conflicts,
    lost,
    network_changes,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    CONNECTION_OPTIONS,
    Step,
    connect,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import permissions
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import (
    OBJECT_LISTS,
    SiteComparison,
)


def _steps_before_deploy(comparison: SiteComparison, warn: Callable[[str], None]) -> Iterator[Step]:
    """Yield the steps to run before the site's objects are deployed.

    First save b2ct's record and revoke the access that site.yml has dropped, so that no refusal
    leaves it open. Then raise OneError if site.yml conflicts with the cloud. Last, remove dropped
    address ranges.
    """
    revoke_steps = [step for orphan in lost.orphaned_access(comparison) for step in orphan.steps]
    disabled_user_ids = {
        step.arguments[0] for step in revoke_steps if step.method == "one.user.enable"
    }
    yield from _save_record_steps(comparison, comparison.record.locked | disabled_user_ids)
    yield from revoke_steps
    for message in comparison.pools.left_out.values():
        warn(message)
    refusals = network_changes.refusals(comparison.pools, comparison.desired_objects("network"))
    problems = [
        *conflicts.removed_ranges_in_use(comparison),
        *conflicts.overlapping_ranges(comparison, new=True),
        *conflicts.changed_image_sources(comparison),
        *conflicts.foreign_rules(comparison),
        *(f"{refusal.message}: {refusal.hint}" for refusal in refusals),
    ]
    if problems:
        raise OneError("\n".join(problems))
    for message in conflicts.changed_image_files(comparison):
        warn(message)
    yield from (
        step for orphan in lost.orphaned_ranges(comparison, in_site=True) for step in orphan.steps
    )


def _renew_bans(client: Client, pools: Pools, changes: list[str], *, check_mode: bool) -> list[str]:
    """Disable banned users again whom somebody has enabled or recreated.

    Only bans that have a document in oned are renewed. Append each change to ``changes``, and
    return the error messages.
    """
    bans = Bans.of_pools(pools.root)
    ban_manager = BanManager(client, OneError, str)
    problems = []
    for user in filter(bans.documents, bans.undone(pools.all_of("user").values())):
        user_id = number_of(user, "ID")
        label = f"the banned user {pools.name('user', user_id)!r}"
        changes.append(f"disable {label}")
        if check_mode:
            continue
        try:
            failures = ban_manager.close(client.info("one.user.info", user_id), bans.note(user))
        except OneError as error:
            failures = [str(error)]
        problems += [f"{label}: {failure}" for failure in failures]
    return problems


def _steps_after_deploy(comparison: SiteComparison) -> Iterator[Step]:
    """Yield the steps that re-enable users who are back in site.yml, and save the record.

    ``record.locked`` has the users whom b2ct disabled when site.yml dropped them. By now, those who
    are back have the password and groups of site.yml. A banned user stays disabled.
    """
    disabled_user_ids = set(comparison.record.locked)
    bans = Bans.of_pools(comparison.pools.root)
    for desired in comparison.desired_objects("user"):
        account = comparison.pools.find("user", desired["name"])
        if account is None or number_of(account, "ID") not in disabled_user_ids:
            continue
        disabled_user_ids.remove(number_of(account, "ID"))
        may_log_in = desired.get("enabled") is not False and not bans.note(account)
        if may_log_in and number_of(account, "ENABLED") == 0:
            arguments = (number_of(account, "ID"), True)
            yield Step(f"enable user {desired['name']!r}", "one.user.enable", arguments)
    yield from _save_record_steps(comparison, disabled_user_ids)


def _save_record_steps(comparison: SiteComparison, disabled_user_ids: set[int]) -> Iterator[Step]:
    """Yield the steps that save b2ct's record of created objects, if it has changed.

    The record is a document in oned. Its permissions are set to 600 if they differ.
    """
    record = replace(comparison.record, locked=disabled_user_ids)
    if record != comparison.stored or record.number is None:
        yield record.write()
    for document in comparison.pools.root.findall("DOCUMENT"):
        if permissions(document) != "600":  # from the umask of the deploying user
            arguments = (number_of(document, "ID"), 1, 1, *[0] * 7)
            yield Step("close the record to other users", "one.document.chmod", arguments)


def main() -> None:
    """Record the site's objects in oned, before or after the other modules deploy them.

    Before, also revoke dropped access and refuse conflicts. After, re-enable users who are listed
    again. Bans are renewed both times.
    """
    options = {
        "objects": {"type": "dict", "required": True},
        "network_attributes": {"type": "list", "elements": "dict", "default": []},
        "moment": {"type": "str", "choices": ["before", "after"], "required": True},
        **{key: option for key, option in CONNECTION_OPTIONS.items() if key != "state"},
    }
    module = AnsibleModule(options, supports_check_mode=True)
    params = module.params
    lists = module.params["objects"]
    changes: list[str] = []
    try:
        unknown_keys = sorted(set(lists) - set(OBJECT_LISTS))
        if unknown_keys:
            raise OneError(
                f"objects has the key {unknown_keys[0]!r}", f"known are {', '.join(OBJECT_LISTS)}"
            )
        for network, attributes in zip(lists.get("networks", ()), params["network_attributes"]):
            network.setdefault("attributes", {}).update(attributes)
        client = connect(
            params["endpoint"], params["auth_file"], params["ca_file"], params["timeout"]
        )
        comparison = SiteComparison(Pools(read_pools(client.info, client.user, RECORD_TYPE)), lists)
        is_before = params["moment"] == "before"
        problems = _renew_bans(client, comparison.pools, changes, check_mode=module.check_mode)
        for step in (
            _steps_before_deploy(comparison, module.warn)
            if is_before
            else _steps_after_deploy(comparison)
        ):
            if not module.check_mode:
                client.call(step.method, *step.arguments)
            changes.append(step.words)
        if problems and not is_before:  # fail late, or one account could block the whole deployment
            raise OneError("\n".join(problems))
    except OneError as error:
        module.fail_json(msg=str(error), changed=bool(changes), changes=changes)
    else:
        diff = {"prepared": "".join(f"{description}\n" for description in changes)}
        module.exit_json(changed=bool(changes), changes=changes, diff=diff)


if __name__ == "__main__":
    main()
