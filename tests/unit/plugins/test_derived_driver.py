"""A transfer driver that b2ct derives from the SAN is applied only to unused datastores."""

import pytest

from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

BRIDGES = {"BRIDGE_LIST": "node1 node2"}


def apply_derived_driver(cloud, name, **options):
    """Run the module with ``qcow2`` as a driver that applies only while both stores are unused."""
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
        assert apply_derived_driver(cloud, name)["warnings"] == []
        assert cloud.attributes("datastore", name).items() >= {"TM_MAD": "qcow2", **BRIDGES}.items()
    add_image(cloud)
    second_result = apply_derived_driver(cloud, "default")
    assert not second_result["changed"]
    assert second_result["warnings"] == []


@pytest.mark.parametrize(
    ("add_content", "used_datastore"), [(add_image, "'default'"), (add_vm, "'system'")]
)
def test_one_datastore_in_use_keeps_the_old_driver_on_both(cloud, add_content, used_datastore):
    add_content(cloud)
    for name in ("system", "default"):
        (warning,) = apply_derived_driver(cloud, name, check=True)["warnings"]
        assert "keeps the driver local instead of qcow2" in warning
        assert f"there are images or VMs in {used_datastore}." in warning
        apply_derived_driver(cloud, name)
        attributes = cloud.attributes("datastore", name)
        assert attributes["TM_MAD"] == "local"
        assert "BRIDGE_LIST" not in attributes
        assert attributes["LIMIT_MB"] == "5000"


def test_explicit_driver_on_the_used_datastore_lets_the_other_follow(cloud):
    """The admin sets qcow2 on the used datastore, so the derived qcow2 applies to both."""
    add_image(cloud)
    cloud.run_ok("datastore", name="default", tm_mad="qcow2")
    apply_derived_driver(cloud, "system")
    assert cloud.attributes("datastore", "system")["TM_MAD"] == "qcow2"


def test_warning_suggests_the_old_driver_if_the_new_one_would_be_refused(cloud):
    """An LVM driver would strand the file image. Setting ``local`` ends the warning."""
    add_image(cloud)
    options = {"tm_mad": "fs_lvm_ssh", "update_tm_mad": "while_unused"}
    (warning,) = cloud.run_ok("datastore", name="default", **options)["warnings"]
    assert "set tm_mad: local" in warning
    assert cloud.run_ok("datastore", name="default", tm_mad="local")["warnings"] == []
