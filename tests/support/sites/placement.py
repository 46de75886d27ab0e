"""Sites with several OpenNebula clusters."""

from __future__ import annotations

PRODUCTION = "clusters: {production: {}}"
IN_PRODUCTION = "{clusters: [production]}"
NODE1_IN_PRODUCTION = "hosts: {node1: {cluster: production}}"
RESOURCES_IN_PRODUCTION = (
    f"{{datastores: {{default: {IN_PRODUCTION}}}, virtual_networks: {{private: {IN_PRODUCTION}}}}}"
)
CEPH = "{ds_mad: ceph, attributes: {DISK_TYPE: RBD, BRIDGE_LIST: node1}}"


def template_attributes(attributes: str) -> str:
    """Return the ``opennebula`` YAML that adds attributes to the template ``small``."""
    return f"templates: {{small: {{attributes: {attributes}}}}}"


#: Case name -> (parts of the ``opennebula`` section, why a VM cannot be placed or None if it can).
PLACEMENT_CASES: dict[str, tuple[list[str], str | None]] = {
    "nothing_said": ([], None),
    "one_host_elsewhere": ([NODE1_IN_PRODUCTION], None),
    "all_in_one_cluster": (
        [NODE1_IN_PRODUCTION, RESOURCES_IN_PRODUCTION, f"datastores: {{system: {IN_PRODUCTION}}}"],
        None,
    ),
    "network_elsewhere": (
        [NODE1_IN_PRODUCTION, f"datastores: {{default: {IN_PRODUCTION}, system: {IN_PRODUCTION}}}"],
        "no common cluster (datastore 'default' is in 'production', virtual network 'private' is"
        " in 'default')",
    ),
    "network_nowhere": (["virtual_networks: {private: {clusters: []}}"], "'private' is in none"),
    "kernel_elsewhere": (
        [
            f"datastores: {{files: {IN_PRODUCTION}}}",
            "images: {linux: {type: kernel, datastore: files, path: /var/tmp/linux}}",
            template_attributes("{OS: {KERNEL_DS: '$FILE[IMAGE=linux]'}}"),
        ],
        "datastore 'files' is in 'production'",
    ),
    "no_host_there": ([RESOURCES_IN_PRODUCTION], "are in cluster 'production', but no host is"),
    "all_hosts_elsewhere": (
        [NODE1_IN_PRODUCTION, "hosts: {node2: {cluster: production}}"],
        "are in cluster 'default', but no host is",
    ),
    "no_system_datastore": (
        [NODE1_IN_PRODUCTION, RESOURCES_IN_PRODUCTION],
        "cluster 'production' has no system datastore",
    ),
    "hosts_out_of_service": (
        ["hosts: {node1: {status: disabled}, node2: {status: offline}}"],
        "it needs a disabled or offline host: node1 and node2",
    ),
    "one_host_disabled": (["hosts: {node1: {status: disabled}}"], None),
    "shared_images_on_local": (
        ["datastores: {default: {tm_mad: shared}}"],
        "needs a system datastore with tm_mad shared or ssh",
    ),
    "shared_images_on_ssh": (
        ["datastores: {default: {tm_mad: shared}, system: {tm_mad: ssh}}"],
        None,
    ),
    "shared_images_with_6_10": (
        ["version: '6.10'", "datastores: {default: {tm_mad: qcow2}}"],
        None,
    ),
    "local_images_on_ssh": (["datastores: {system: {tm_mad: ssh}}"], "and 'system' has ssh"),
    "ceph_on_shared": (
        [f"datastores: {{default: {CEPH}, system: {{tm_mad: shared}}}}"],
        "and 'system' has shared",
    ),
    "ceph_on_shared_with_7_0": (
        ["version: '7.0'", f"datastores: {{default: {CEPH}, system: {{tm_mad: shared}}}}"],
        None,
    ),
    "images_of_two_drivers": (
        [
            "datastores: {other: {ds_mad: fs, tm_mad: qcow2}}",
            "images: {data: {size: 1GiB, datastore: other}}",
            template_attributes("{DISK: [{IMAGE: os}, {IMAGE: data}]}"),
        ],
        "no system datastore can take images of both 'default' and 'other'",
    ),
    "asks_for_another_driver": (
        [template_attributes("{TM_MAD_SYSTEM: ssh}")],
        "with tm_mad ssh, and",
    ),
    "pinned_machine": (
        [template_attributes("{TOPOLOGY: {PIN_POLICY: CORE}}")],
        "it is pinned to processors",
    ),
    "pinning_hosts": (
        ["clusters: {default: {attributes: {PIN_POLICY: PINNED}}}"],
        "it is not pinned to processors",
    ),
    "objects_made_by_hand": (
        [NODE1_IN_PRODUCTION, template_attributes("{DISK: {IMAGE: old}, NIC: {NETWORK: old}}")],
        None,
    ),
}
