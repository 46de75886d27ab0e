"""Find the VMs whose recorded drivers do not fit their datastores."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from xml.etree.ElementTree import Element

from b2ct.derived.datastores import datastores
from b2ct.derived.storage import placement_of
from b2ct.model import Site
from b2ct.shared.node.storage_drivers import disks_left_behind, live_migration_risk
from b2ct.shared.node.user_text import number_of, numbers_in, text_of
from b2ct.shared.node.vms import RELAUNCH, Vm


def vms_at_risk(site: Site, pool: Iterable[Element], vms: Iterable[Vm]) -> dict[str, list[int]]:
    """Find the VMs that their storage keeps from being migrated, resumed or relaunched.

    The result maps a description of each risk to the IDs of the affected VMs. ``pool`` is oned's
    datastore pool.
    """
    stores = {number_of(store, "ID"): store for store in pool}
    shared_ids = {datastore_id for datastore_id, store in stores.items() if _is_shared(site, store)}
    by_risk: dict[str, list[int]] = {}
    for vm in sorted(vms, key=lambda vm: vm.vm_id):
        system_id = number_of(vm.last, "DS_ID")
        risks = list(_scheduling_risks(vm, system_id, stores)) if system_id in stores else []
        if cause := live_migration_risk(vm, is_shared=system_id in shared_ids):
            risks.append(f"live migration is refused for VMs with {cause}")
        if vm.flag(RELAUNCH) and system_id in stores and disks_left_behind(vm):
            risks.append(f"{RELAUNCH} cannot move VMs that have a disk on their host")
        for risk in risks:
            by_risk.setdefault(risk, []).append(vm.vm_id)
    return by_risk


def _is_shared(site: Site, store: Element) -> bool:
    """Return whether several hosts share a datastore's folder through the site's mounts.

    The folder is the BASE_PATH that oned reports, not the one in site.yml. A datastore that
    site.yml does not define is treated like the ``system`` datastore.
    """
    declared = datastores(site)
    model = declared.get(text_of(store, "NAME"), declared["system"])
    placement = placement_of(site, replace(model, folder=text_of(store, "BASE_PATH")))
    return len(set(placement.sharing) & set(model.hosts)) > 1


def _scheduling_risks(vm: Vm, system_id: int, stores: Mapping[int, Element]) -> Iterator[str]:
    """Yield the reasons why the scheduler could not place a VM on its own system datastore.

    oned's automatic requirements exclude that datastore if its transfer driver differs from the one
    recorded in the VM, or if an image datastore of the VM does not list it as compatible.
    """
    effect = "the scheduler cannot resume or reschedule VMs"
    recorded_driver = text_of(vm.element, "TEMPLATE/TM_MAD_SYSTEM").strip()
    if recorded_driver not in ("", text_of(stores[system_id], "TM_MAD")):
        yield f"{effect} whose system datastore has changed its driver"
    image_store_ids = {
        number_of(disk, "DATASTORE_ID") for disk in vm.element.findall("TEMPLATE/DISK")
    }
    for image_store_id in sorted(image_store_ids & stores.keys()):
        compatible_ids = numbers_in(text_of(stores[image_store_id], "TEMPLATE/COMPATIBLE_SYS_DS"))
        if compatible_ids and system_id not in compatible_ids:
            yield f"{effect} that COMPATIBLE_SYS_DS of datastore {image_store_id} excludes"
