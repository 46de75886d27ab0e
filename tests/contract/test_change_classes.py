"""Each setting has exactly one change class: what changing it on a deployed site involves."""

import re
import runpy
from pathlib import Path

import pytest

from b2ct.check.opennebula import frontend, readers
from b2ct.model.changes import CHANGE_POLICIES, ChangeClass, on_change
from b2ct.schema import model_schema
from b2ct.shared.node.programs.deployed.rules import PROCEDURES
from b2ct.shared.opennebula import datastore_changes

ROOT = Path(__file__).parents[2]
PATTERNS = [pattern for patterns in CHANGE_POLICIES.values() for pattern in patterns]
LOCATION_LIKE_KEY = re.compile(
    r"(^|_)(DIRS?|PATH|LOCATION|SOURCE|MAD|DRIVER|TYPE|PHYDEV|IDS?|HOST|SERVER|NAME|LIST|CONF"
    r"|BRIDGE|TARGET|PREFIX|IQN|SECRET|KEY|PASSWORD)$"
)
SAFE_KEYS_BY_REASON = {
    "existing disks and NICs keep their own copy, and the old value can be set again": """
        CEPH_CONF CEPH_HOST CEPH_KEY CEPH_SECRET GLUSTER_HOST ISCSI_HOST ISCSI_IQN LUKS_SECRET
        DISK_TYPE DRIVER DEV_PREFIX TARGET PERSISTENT_TYPE BRIDGE_TYPE
        TM_MAD_CONF DS_MAD_CONF VN_MAD_CONF MARKET_MAD_CONF""",
    "it applies only to what is created later": """
        EC_POOL_NAME CONTEXT_DISK_TYPE PATH SOURCE DEFAULT_CDROM_DEVICE_PREFIX DEFAULT_DEVICE_PREFIX
        DEFAULT_IMAGE_TYPE MAC_PREFIX VLAN_IDS VXLAN_IDS AUTOMATIC_OUTER_VLAN_ID
        RESTRICTED_DIRS SAFE_DIRS CONTEXT_RESTRICTED_DIRS CONTEXT_SAFE_DIRS""",
    "it names a place for temporary work or for copies": """
        STAGING_DIR CACHE_PATH REPLICA_HOST RESTIC_TMP_DIR RSYNC_TMP_DIR""",
    "it is an option of a VM's port or bridge, and moves no interface of the host": """
        CONF BRIDGE_CONF OVS_BRIDGE_CONF IP_LINK_CONF QINQ_TYPE VLAN_TAGGED_ID OUTER_VLAN_ID""",
    "it configures a process of the front-end": """
        AUTH_MAD AUTH_MAD_CONF DATASTORE_MAD HM_MAD IM_MAD IPAM_MAD MARKET_MAD SCHED_MAD TM_MAD
        VM_MAD HOOK_LOG_CONF MAX_ACTIONS_PER_HOST MAX_BACKUPS_HOST""",
    "it can be undone, and b2ct check warns of it": "ONE_KEY SCRIPTS_REMOTE_DIR",
}


@pytest.fixture(scope="module")
def setting_paths():
    """Return the dotted paths of all settings that are not sections."""
    schema = model_schema()
    references = runpy.run_path(str(ROOT / "tools/site-reference"))["references"]

    def leaf_paths(section, prefix):
        for key, value in section["properties"].items():
            targets = [(schema["$defs"][name], suffix) for name, suffix in references(value)]
            sections = [target for target in targets if "properties" in target[0]]
            if not sections:
                yield prefix + key
            for inner, suffix in sections:
                yield from leaf_paths(inner, f"{prefix}{key}{suffix}.")

    return list(leaf_paths(schema, ""))


def test_every_setting_has_a_change_class(setting_paths):
    """Each setting declares if changing it on a deployed site is safe, disruptive or refused.

    The last two assertions show that a new setting gets no class by default.
    """
    assert [path for path in setting_paths if not on_change(path.split("."))] == [], (
        "model/changes.py"
    )
    assert on_change(["ha", "new_setting"]) is None
    assert on_change(["new_section", "size"]) is None


def test_declared_patterns_are_unique_and_match_a_setting(setting_paths):
    """Check the setting patterns of ``CHANGE_POLICIES``.

    If a pattern ends in ``*`` or in an upper-case OpenNebula attribute, only its section must
    exist.
    """
    assert len(PATTERNS) == len(set(PATTERNS))
    for pattern in PATTERNS:
        section, _, key = pattern.rpartition(".")
        path = section if key == "*" or key.isupper() else pattern
        assert any(f"{setting}.".startswith(f"{path}.") for setting in setting_paths), pattern


def test_each_unsafe_change_has_a_documented_procedure():
    page = (ROOT / PROCEDURES).read_text()
    for declared in CHANGE_POLICIES:
        assert declared.change_class is ChangeClass.SAFE or f"\n## {declared.procedure}\n" in page


def test_datastore_location_attributes_have_change_class_fixed():
    """An attribute that says where a datastore's data lies cannot change while it is in use."""
    for key in datastore_changes.LOCATION_DEFAULTS:
        declared = on_change(["opennebula", "datastores", "a.b", "attributes", key])
        assert declared.change_class is ChangeClass.FIXED, key


def test_location_like_attribute_is_safe_only_with_listed_reason():
    """Changing an OpenNebula attribute that names a path, device, driver or ID is suspect.

    Such an attribute may have the change class SAFE only if ``SAFE_KEYS_BY_REASON`` says why.
    """
    sections = {"datastore": "datastores", "network": "virtual_networks", "image": "images"}
    paths = [("opennebula", "settings", key) for key in frontend.oned_attributes()]
    for place, keys in readers.attribute_specs().items():
        if section := sections.get(place.partition(":")[0]):
            paths += [("opennebula", section, "name", "attributes", key) for key in keys]
    safe_keys = {path[-1] for path in paths if on_change(path).change_class is ChangeClass.SAFE}
    assert set(filter(LOCATION_LIKE_KEY.search, safe_keys)) == set(
        " ".join(SAFE_KEYS_BY_REASON.values()).split()
    )
