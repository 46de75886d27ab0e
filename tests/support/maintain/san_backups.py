"""A SAN with stored VMs to back up."""

from __future__ import annotations

from tests.support.doubles.oned import attributes as attrs

MEMBERS = ("node1", "node2", "node3")


def add_san(bench, tm_mad, **settings):
    """Declare a SAN in site.yml, and set TM_MAD and BRIDGE_LIST of oned's datastores.

    ``settings`` go into the ``san`` section. The system datastore (0) always gets a BRIDGE_LIST,
    and the image datastore (1) only with the qcow2 driver.
    """
    bench.data["hardware"]["box"]["fence"] = [{"agent": "fence_b2ctlab"}]
    del bench.data["hardware"]["box"]["volumes"]["images"]
    bench.data["cluster"] = {"name": "test"}
    luns = {"disk1": {"wwid": "3600508b400105e210000900000490000"}}
    bench.data["san"] = {"transport": "attached", "luns": luns, **settings}
    bench.save()
    for datastore_id in (0, 1):
        template = bench.oned.world.get("datastore", datastore_id)["template"]
        attrs.put(template, "TM_MAD", tm_mad)
        if tm_mad == "qcow2" or datastore_id == 0:
            attrs.put(template, "BRIDGE_LIST", " ".join(MEMBERS))
    bench.stage.share_disks()


def add_stored_vm(bench, driver, template="", state="undeployed"):
    """Create a VM whose disks were stored with this transfer driver; return its ID."""
    vm_id = bench.stage.add_vm("node1", 0.1, template, state)
    bench.oned.world.get("vm", vm_id)["history"][-1]["TM_MAD"] = driver
    return vm_id


def start_and_undeploy(bench, vm_id):
    """Add a history record to a VM, as starting and undeploying it again would."""
    history = bench.oned.world.get("vm", vm_id)["history"]
    history.append(history[-1] | {"SEQ": len(history)})
