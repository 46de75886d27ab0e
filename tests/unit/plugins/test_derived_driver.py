"""A driver that b2ct derives from the SAN reaches only datastores that nothing uses."""

import pytest

from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

BRIDGES = {"BRIDGE_LIST": "node1 node2"}


def derive(cloud, name, **options):
    return cloud.run_ok(
        "datastore",
        name=name,
        tm_mad="qcow2",
        update_tm_mad="while_unused",
        change_with=["system", "default"],
        driver_template=BRIDGES,
        template={"LIMIT_MB": 5000},
        **options,
    )


def add_image(cloud):
    cloud.run_ok("image", name="disk", datastore="default", type="datablock", size=1)


def add_vm(cloud):
    OnedStage(cloud.oned, "node1").add_vm("node1")


def test_unused_datastores_get_the_driver_and_its_attributes(cloud):
    for name in ("system", "default"):
        assert derive(cloud, name)["warnings"] == []
        assert cloud.attributes("datastore", name).items() >= {"TM_MAD": "qcow2", **BRIDGES}.items()
    add_image(cloud)
    again = derive(cloud, "default")
    assert not again["changed"]
    assert again["warnings"] == []


@pytest.mark.parametrize(("use", "used"), [(add_image, "'default'"), (add_vm, "'system'")])
def test_one_datastore_in_use_keeps_the_driver_of_all(cloud, use, used):
    use(cloud)
    for name in ("system", "default"):
        (planned,) = derive(cloud, name, check=True)["warnings"]
        assert "keeps the driver local instead of qcow2" in planned
        assert f"there are images or VMs in {used}." in planned
        derive(cloud, name)
        attributes = cloud.attributes("datastore", name)
        assert attributes["TM_MAD"] == "local"
        assert "BRIDGE_LIST" not in attributes
        assert attributes["LIMIT_MB"] == "5000"


def test_an_explicit_driver_is_the_consent(cloud):
    add_image(cloud)
    cloud.run_ok("datastore", name="default", tm_mad="qcow2")
    derive(cloud, "system")
    assert cloud.attributes("datastore", "system")["TM_MAD"] == "qcow2"


def test_no_consent_is_suggested_that_would_be_refused(cloud):
    add_image(cloud)
    options = {"tm_mad": "fs_lvm_ssh", "update_tm_mad": "while_unused"}
    (warning,) = cloud.run_ok("datastore", name="default", **options)["warnings"]
    assert "set tm_mad: local" in warning
    assert cloud.run_ok("datastore", name="default", tm_mad="local")["warnings"] == []
