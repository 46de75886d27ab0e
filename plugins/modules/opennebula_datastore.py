#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_datastore``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_datastore
short_description: Manages a datastore in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes datastores. Attributes are merged into the existing ones, so that
    C(RESTRICTED_DIRS), C(SAFE_DIRS) and those that oned derives from the drivers are kept.
  - With C(NFS_AUTO_ENABLE), a datastore without images gets C(NFS_AUTO_OPTS) with C(nosuid,nodev),
    unless it has that attribute.
  - Refuses to change a driver, the type, or an attribute that says where the data is, such as
    C(POOL_NAME), if that would strand VMs or images.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
  - b2ct.cloud.opennebula.clustered
options:
  type:
    description: What the datastore contains. Images by default.
    type: str
    choices: [image, system, file, backup]
  ds_mad:
    description: The datastore driver, such as C(fs). A system datastore has none.
    type: str
  tm_mad:
    description: The transfer driver, such as C(ssh) (6.10), C(local) (7.x), C(shared) or C(qcow2).
    type: str
  update_tm_mad:
    description:
      - Whether to change the transfer driver of an existing datastore, too.
      - With V(while_unused), a datastore with images or VMs keeps its driver, with a warning.
    type: str
    choices: [always, on_create, while_unused]
    default: always
  change_with:
    description:
      - Other datastores that get the same transfer driver. With O(update_tm_mad=while_unused), this
        one keeps its driver as long as one of them does.
    type: list
    elements: str
    default: []
    version_added: "0.5.0"
  driver_template:
    description: Attributes that the datastore gets only together with the driver O(tm_mad).
    type: dict
    default: {}
    version_added: "0.5.0"
  only_registered_bridges:
    description:
      - Leave the names that are not hosts of OpenNebula out of C(BRIDGE_LIST), unless none would
        remain. The drivers would try to use them.
    type: bool
    default: false
    version_added: "0.5.0"
  excluded_system_drivers:
    description:
      - Set C(COMPATIBLE_SYS_DS) to the system datastores that have none of these drivers, and to
        those on which a VM already uses this datastore. A value that someone else set is kept.
    type: list
    elements: str
    default: []
    version_added: "0.5.0"
"""

EXAMPLES = r"""
- name: Create the image datastore of the site
  b2ct.cloud.opennebula_datastore:
    name: images
    type: image
    ds_mad: fs
    tm_mad: shared
    clusters: [production]
    template:
      LIMIT_MB: 500000
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create datastore 'images']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

from functools import cached_property
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.storage_drivers import (
    IMAGES_AS_FILES,
    LVM_DRIVERS,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.node.vms import read_vms
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.clustered import Clustered
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.datastore_changes import (
    DATASTORE_TYPES,
    breaking_changes,
    can_use_images,
    guarded_changes,
    has_disk_from,
    type_of,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import run

_DISK_TYPES = {0: "FILE", 1: "CD_ROM", 2: "BLOCK", 3: "RBD"}
#: Holds a copy of the ``COMPATIBLE_SYS_DS`` that this module has set, to tell it from an admin's.
_DERIVED_SYS_DS_KEY = "B2CT_COMPATIBLE_SYS_DS"
#: The attributes that oned derives once for each driver in TM_MAD_SYSTEM.
_PER_MODE_KEYS = ("LN_TARGET", "CLONE_TARGET", "DISK_TYPE")


class Datastore(Clustered):
    """A datastore."""

    noun = "datastore"
    cluster_method_suffix = "datastore"
    any_case_keys = frozenset(
        {"SHARED", "ALLOW_ORPHANS", "PERSISTENT_SNAPSHOTS", "LN_TARGET", "CLONE_TARGET", "DRIVER"}
        | {"DS_MIGRATE", "DS_LIVE_MIGRATE", "DS_MIGRATE_SNAP"}
        | {f"{key}_{mode}" for key in _PER_MODE_KEYS for mode in ("SSH", "SHARED")}
    )
    top_level_keys = ("DS_MAD", "TM_MAD")

    def template(self, element: Element) -> dict[str, Any]:
        """Return the template's attributes, with ``TYPE`` and ``DISK_TYPE`` as names."""
        attributes = super().template(element)
        attributes["TYPE"] = type_of(element)
        disk_type = number_of(element, "DISK_TYPE", 0)
        attributes["DISK_TYPE"] = _DISK_TYPES.get(disk_type, attributes.get("DISK_TYPE", ""))
        return attributes

    def requested_template(self) -> dict[str, Any]:
        """Return the attributes from ``driver_template``, ``template`` and the other options.

        An automatic NFS mount defaults to ``nosuid,nodev``. With ``only_registered_bridges``,
        ``BRIDGE_LIST`` keeps only OpenNebula's hosts, unless none would remain.
        """
        requested = {**self._driver_attributes(), **super().requested_template()}
        attributes = {
            key.upper(): self.params[key] for key in ("ds_mad", "tm_mad") if self.params[key]
        }
        if self.params["type"]:
            attributes["TYPE"] = f"{self.params['type']}_DS"
        requested.update(texts.normalised(attributes))
        for key in ("TYPE", "DISK_TYPE"):
            if key in requested:
                requested[key] = requested[key].upper()
        if str(requested.get("NFS_AUTO_ENABLE")).upper() == "YES":
            requested.setdefault("NFS_AUTO_OPTS", "nosuid,nodev")
        if requested.get("TYPE") == "SYSTEM_DS" and "DS_MAD" in requested:
            raise OneError(f"{self.label} is a system datastore, which has no ds_mad", "remove it")
        if self.params["only_registered_bridges"] and "BRIDGE_LIST" in requested:
            host_names = {text_of(host, "NAME") for host in self.lookup.all_of("host")}
            registered = [name for name in requested["BRIDGE_LIST"].split() if name in host_names]
            requested["BRIDGE_LIST"] = " ".join(registered) or requested["BRIDGE_LIST"]
        return requested

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return the requested attributes, adjusted to what an existing datastore can take."""
        requested = self.requested_template()
        # A backup datastore has no transfer driver, whatever the task requests.
        if type_of(element) == "BACKUP_DS" or self._keeps_driver(element):
            for key in ("TM_MAD", *self._driver_attributes()):
                requested.pop(key, None)
        # Set DISK_TYPE too: oned keeps the old driver's, and QEMU cannot open a volume as a file.
        was_lvm = text_of(element, "TM_MAD") in LVM_DRIVERS
        driver = requested.get("TM_MAD")
        if driver in (*IMAGES_AS_FILES, *LVM_DRIVERS) and (driver in LVM_DRIVERS) != was_lvm:
            requested.setdefault("DISK_TYPE", "FILE" if was_lvm else "BLOCK")
        # The default NFS options must not replace existing ones, and oned refuses them once there
        # are images.
        keeps_nfs_options = element.find(
            "IMAGES/ID"
        ) is not None or "NFS_AUTO_OPTS" in self.template(element)
        if keeps_nfs_options and "NFS_AUTO_OPTS" not in super().requested_template():
            requested.pop("NFS_AUTO_OPTS", None)
        return {**self._compatible_sys_ds(element), **requested}

    def _compatible_sys_ds(self, element: Element) -> dict[str, str]:
        """Return a ``COMPATIBLE_SYS_DS`` without the system datastores of excluded drivers.

        System datastores that VMs with disks from here already use stay in the list. A value that
        an admin has set is left alone.
        """
        excluded = self.params["excluded_system_drivers"]
        current = text_of(element, "TEMPLATE/COMPATIBLE_SYS_DS")
        if not excluded or current not in ("", text_of(element, f"TEMPLATE/{_DERIVED_SYS_DS_KEY}")):
            return {}
        vms = read_vms(self.client, lambda _, reason: self.lookup.warn(reason), extended=False)
        in_use = {number_of(vm.last, "DS_ID") for vm in vms if has_disk_from(vm, element)}
        system_ids = sorted(
            number_of(datastore, "ID")
            for datastore in self.lookup.all_of("datastore")
            if type_of(datastore) == "SYSTEM_DS"
            and (
                text_of(datastore, "TM_MAD") not in excluded or number_of(datastore, "ID") in in_use
            )
        )
        return dict.fromkeys(
            ("COMPATIBLE_SYS_DS", _DERIVED_SYS_DS_KEY), ",".join(map(str, system_ids))
        )

    def _driver_attributes(self) -> dict[str, Any]:
        return texts.normalised(self.params["driver_template"])

    def _keeps_driver(self, element: Element) -> bool:
        """Return whether ``update_tm_mad`` keeps the datastore on its current transfer driver.

        ``always`` changes the driver, and ``on_create`` never does. ``while_unused`` keeps it, with
        a warning, while this datastore or one in ``change_with`` has images or VMs.
        """
        desired = self.params["tm_mad"]
        current = text_of(element, "TM_MAD")
        if current == desired or self.params["update_tm_mad"] == "always":
            return False
        if self.params["update_tm_mad"] == "on_create":
            return True
        if self._datastores_in_use:
            remedy = f"To consent, set tm_mad: {desired} for it"
            if element.find("IMAGES/ID") is not None and not can_use_images(desired, element):
                remedy = f"Its images cannot follow: set tm_mad: {current} for it, and add another"
            self.lookup.warn(
                f"{self.label} keeps the driver {current} instead of {desired}, because there are"
                f" images or VMs in {', '.join(self._datastores_in_use)}. {remedy}; first see"
                " docs/reference/storage-guard.md, Change a datastore that is in use"
            )
        return bool(self._datastores_in_use)

    @cached_property
    def _datastores_in_use(self) -> list[str]:
        """The names of the datastores that would change driver, but have images or VMs.

        The candidates are this datastore and those in ``change_with``. If any VM cannot be read,
        all that would change count as in use.
        """
        names = {self.params["name"], *self.params["change_with"]}
        changing = [
            datastore
            for datastore in self.client.info("one.datastorepool.info")
            if text_of(datastore, "NAME") in names
            and text_of(datastore, "TM_MAD") != self.params["tm_mad"]
        ]
        unreadable: list[int] = []
        vms = read_vms(self.client, lambda vm_id, _: unreadable.append(vm_id), extended=False)
        ids_with_vms = {text_of(vm.last, "DS_ID") for vm in vms}
        return [
            repr(text_of(datastore, "NAME"))
            for datastore in changing
            if unreadable
            or datastore.find("IMAGES/ID") is not None
            or text_of(datastore, "ID") in ids_with_vms
        ]

    def validate_change(self, element: Element) -> None:
        """Refuse a change of type, restic password or location that would lose access to data."""
        images = element.findall("IMAGES/ID")
        requested = self.requested_template()
        has_fixed_type = number_of(element, "ID") == 0 or type_of(element) == "BACKUP_DS"
        if has_fixed_type and requested.get("TYPE", type_of(element)) != type_of(element):
            raise OneError(
                f"{self.label} is a {type_of(element)}, and oned never changes its type",
                "correct type, or create another datastore",
            )
        if images and requested.get("TYPE", type_of(element)) != type_of(element):
            raise OneError(
                f"{self.label} contains {len(images)} images, so its TYPE cannot be changed",
                "create another datastore, or move the images first",
            )
        password = element.findtext("TEMPLATE/RESTIC_PASSWORD")
        if images and password and requested.get("RESTIC_PASSWORD", password) != password:
            raise OneError(
                f"{self.label} has backups that only its present RESTIC_PASSWORD opens",
                "undo the edit, or see docs/guides/change-settings.md, Datastores",
            )
        self._refuse_breaking_change(element)

    def _refuse_breaking_change(self, element: Element) -> None:
        """Raise OneError if a changed attribute would cut off VMs or images from their data.

        ``TM_MAD`` is not checked if ``update_tm_mad`` already protects it. Nor is a ``BRIDGE_LIST``
        that follows from the driver or the registered hosts.
        """

        def on_unreadable_vm(_: int, reason: str) -> None:
            raise OneError(f"{self.label} may be in use: {reason}", "repair or terminate that VM")

        requested = self.requested_template()
        if self.params["update_tm_mad"] != "always":
            requested.pop("TM_MAD", None)
        if self.params["only_registered_bridges"] or "BRIDGE_LIST" in self._driver_attributes():
            requested.pop("BRIDGE_LIST", None)
        if not guarded_changes(element, requested):
            return
        vms = list(read_vms(self.client, on_unreadable_vm, extended=False))
        refused = breaking_changes(element, requested, vms)
        if refused:
            raise OneError(f"{self.label}: {'; '.join(map(str, refused))}", refused[0].procedure)

    def allocate_arguments(self) -> tuple[Any, ...]:
        return (*super().allocate_arguments(), self.initial_cluster_id())


def main() -> None:
    """Run the module."""
    run(
        Datastore,
        {
            "type": {"type": "str", "choices": list(DATASTORE_TYPES)},
            "ds_mad": {"type": "str"},
            "tm_mad": {"type": "str"},
            "update_tm_mad": {
                "type": "str",
                "choices": ["always", "on_create", "while_unused"],
                "default": "always",
            },
            "change_with": {"type": "list", "elements": "str", "default": []},
            "driver_template": {"type": "dict", "default": {}},
            "only_registered_bridges": {"type": "bool", "default": False},
            "excluded_system_drivers": {"type": "list", "elements": "str", "default": []},
        },
    )


if __name__ == "__main__":
    main()
