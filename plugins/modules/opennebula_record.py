#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_record``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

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
author:
  - The b2ct maintainers
options:
  objects:
    description:
      - All objects of the site, in lists as the role C(opennebula_objects) takes them, under the
        keys C(users), C(networks), C(acls) and so on. Their attributes are not needed.
    type: dict
    required: true
  vlan_ids:
    description: The VLAN ID of each network in O(objects), or an empty text.
    type: list
    elements: str
    default: []
  network_attributes:
    description:
      - The attributes C(VLAN_ID), C(PHYDEV) and C(BRIDGE) of each network in O(objects), as far as
        it has them. Replaces O(vlan_ids).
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
    CONNECTION,
    Step,
    connect,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import permissions
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import LISTS, Comparison


def _before(compared: Comparison, warn: Callable[[str], None]) -> Iterator[Step]:
    """Yield the steps; access goes first, so that no refusal keeps it open."""
    withdrawn = [step for one in lost.access(compared) for step in one.steps]
    locked = {step.arguments[0] for step in withdrawn if step.method == "one.user.enable"}
    yield from _store(compared, compared.record.locked | locked)
    yield from withdrawn
    for words in compared.pools.left_out.values():
        warn(words)
    refusals = network_changes.refusals(compared.pools, compared.objects("network"))
    problems = [
        *conflicts.used_ranges(compared),
        *conflicts.overlaps(compared, new=True),
        *conflicts.other_origins(compared),
        *conflicts.foreign_rules(compared),
        *(f"{refusal.message}: {refusal.hint}" for refusal in refusals),
    ]
    if problems:
        raise OneError("\n".join(problems))
    for words in conflicts.other_builds(compared):
        warn(words)
    yield from (step for one in lost.address_ranges(compared, named=True) for step in one.steps)


def _renew_bans(client: Client, pools: Pools, done: list[str], *, checking: bool) -> list[str]:
    """Ban the accounts again that somebody has enabled or made anew; return what has failed."""
    bans = Bans.of_pools(pools.root)
    keeper = BanManager(client, OneError, str)
    problems = []
    for user in filter(bans.documents, bans.undone(pools.every("user").values())):
        number = number_of(user, "ID")
        label = f"the banned user {pools.name('user', number)!r}"
        done.append(f"disable {label}")
        if checking:
            continue
        try:
            failures = keeper.close(client.info("one.user.info", number), bans.note(user))
        except OneError as error:
            failures = [str(error)]
        problems += [f"{label}: {failure}" for failure in failures]
    return problems


def _after(compared: Comparison) -> Iterator[Step]:
    """Yield the steps; a user who is back has the site's password and groups by now."""
    locked = set(compared.record.locked)
    bans = Bans.of_pools(compared.pools.root)
    for one in compared.objects("user"):
        there = compared.pools.find("user", one["name"])
        if there is None or number_of(there, "ID") not in locked:
            continue
        locked.remove(number_of(there, "ID"))
        is_welcome = one.get("enabled") is not False and not bans.note(there)
        if is_welcome and number_of(there, "ENABLED") == 0:
            arguments = (number_of(there, "ID"), True)
            yield Step(f"enable user {one['name']!r}", "one.user.enable", arguments)
    yield from _store(compared, locked)


def _store(compared: Comparison, locked: set[int]) -> Iterator[Step]:
    record = replace(compared.record, locked=locked)
    if record != compared.stored or record.number is None:
        yield record.write()
    for one in compared.pools.root.findall("DOCUMENT"):
        if permissions(one) != "600":  # by the umask of the user who logs in
            arguments = (number_of(one, "ID"), 1, 1, *[0] * 7)
            yield Step("close the record to other users", "one.document.chmod", arguments)


def main() -> None:
    """Run the module."""
    options = {
        "objects": {"type": "dict", "required": True},
        "vlan_ids": {"type": "list", "elements": "str", "default": []},
        "network_attributes": {"type": "list", "elements": "dict", "default": []},
        "moment": {"type": "str", "choices": ["before", "after"], "required": True},
        **{key: option for key, option in CONNECTION.items() if key != "state"},
    }
    module = AnsibleModule(options, supports_check_mode=True)
    params = module.params
    lists = module.params["objects"]
    done: list[str] = []
    try:
        unknown = sorted(set(lists) - set(LISTS))
        if unknown:
            raise OneError(f"objects has the key {unknown[0]!r}", f"known are {', '.join(LISTS)}")
        vlans = [{"VLAN_ID": vlan} if vlan else {} for vlan in params["vlan_ids"]]
        given = params["network_attributes"] or vlans
        for network, attributes in zip(lists.get("networks", ()), given):
            network.setdefault("attributes", {}).update(attributes)
        client = connect(
            params["endpoint"], params["auth_file"], params["ca_file"], params["timeout"]
        )
        compared = Comparison(Pools(read_pools(client.info, client.user, RECORD_TYPE)), lists)
        is_before = params["moment"] == "before"
        problems = _renew_bans(client, compared.pools, done, checking=module.check_mode)
        for step in _before(compared, module.warn) if is_before else _after(compared):
            if not module.check_mode:
                client.call(step.method, *step.arguments)
            done.append(step.words)
        if problems and not is_before:  # or one account could keep all others from being deployed
            raise OneError("\n".join(problems))
    except OneError as error:
        module.fail_json(msg=str(error), changed=bool(done), changes=done)
    else:
        diff = {"prepared": "".join(f"{words}\n" for words in done)}
        module.exit_json(changed=bool(done), changes=done, diff=diff)


if __name__ == "__main__":
    main()
