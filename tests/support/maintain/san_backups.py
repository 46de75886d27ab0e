"""A SAN with stored VMs to back up."""

from __future__ import annotations

from tests.support.doubles.oned import attributes as at

MEMBERS = ("node1", "node2", "node3")


def add_san(bench, tm_mad, **settings):
    """Declare a SAN, and give oned's datastores the driver and the bridges."""
    bench.data["hardware"]["box"]["fence"] = [{"agent": "fence_b2ctlab"}]
    del bench.data["hardware"]["box"]["volumes"]["images"]
    bench.data["cluster"] = {"name": "test"}
    luns = {"disk1": {"wwid": "3600508b400105e210000900000490000"}}
    bench.data["san"] = {"transport": "attached", "luns": luns, **settings}
    bench.save()
    for number in (0, 1):
        template = bench.oned.world.get("datastore", number)["template"]
        at.put(template, "TM_MAD", tm_mad)
        if tm_mad == "qcow2" or number == 0:
            at.put(template, "BRIDGE_LIST", " ".join(MEMBERS))
    bench.stage.share_disks()


def stored_vm(bench, driver, template="", state="undeployed"):
    number = bench.stage.machine("node1", 0.1, template, state)
    bench.oned.world.get("vm", number)["history"][-1]["TM_MAD"] = driver
    return number


def start_and_undeploy(bench, number):
    history = bench.oned.world.get("vm", number)["history"]
    history.append(history[-1] | {"SEQ": len(history)})
