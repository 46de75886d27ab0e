"""`b2ct check` reports settings that OpenNebula would accept, but then drop or never read."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.check.opennebula.readers import attribute_specs
from b2ct.load import load_site
from tests.support.sites.cloud_sites import WORKERS, check_site, write_site

pytestmark = pytest.mark.integration


def quota(text: str) -> str:
    """Return the YAML of a group with this quota."""
    return f"groups: {{a: {{quota: {{{text}}}}}}}"


def with_attributes(section: str, text: str, name: str = "a") -> str:
    """Return the YAML of one object in ``section`` with these attributes."""
    return f"{section}: {{{name}: {{attributes: {{{text}}}}}}}"


def template(text: str) -> str:
    """Return the YAML of a minimal VM template with these additional attributes."""
    return with_attributes("templates", f"CPU: 1, MEMORY: 64, {text}")


def site_file(folder: Path, settings: str) -> Path:
    """Write a site whose ``opennebula`` section has these settings, separated by " + "."""
    return write_site(folder, *settings.split(" + "))


def backup_job(text: str) -> str:
    """Return the YAML of a backup job with these attributes, and of its datastore."""
    store = "datastores: {s: {ds_mad: rsync, attributes: {RSYNC_HOST: a.org, RSYNC_USER: b}}}"
    return f"{store} + backup_jobs: {{a: {{datastore: s, attributes: {{{text}}}}}}}"


#: Maps settings of the ``opennebula`` section to a part of the only problem that they cause. Other
#: commands still accept such a site.
FAULTS = {
    "settings: {DEFAULT_IMAGE_TYPE: DATA}": "choose from: OS, CDROM, DATABLOCK",
    "settings: {VM_SUBMIT_ON_HOLD: 'on'}": "does not understand 'on' here; write YES or NO",
    template("NIC_DEFAULT: {NETWORK: private}"): "refuses every VM with this default",
    quota("vm: {VCPU: 80}"):
        "VCPU: limits nothing: OpenNebula 7.4 has no such quota; choose from: VMS",
    quota("clusters: {default: {RAM: 1}}"): "clusters.default.RAM: limits nothing",
    quota("networks: {private: {SIZE: 1}}"): "no such quota; choose from: LEASES",
    quota("vm: {PCI_DEV: 1}") + " + version: '7.0'": "OpenNebula 7.0 has no such quota",
    quota("vm: {CLUSTER_IDS: 100}"): "CLUSTER_IDS is not a limit; write the limits of each cluster",
    "users: {oneadmin: {quota: {vm: {VMS: 1}}}}": "has no limits for oneadmin",
    with_attributes("users", "SSH_PUBLIC_KEY: [a, b]"): "oned keeps only the last of these",
    "acls: [{users: '*', resources: [IMAGE], which: '%default', rights: [USE]}]":
        "oned refuses to choose IMAGE by cluster",
    "virtual_networks: {a: {bridge: br9, ranges: [{type: ETHER, ip: 10.9.0.1, size: 4}]}}":
        "a range of type ETHER does not use it",
    "datastores: {default: {attributes: {DRIVER: qcow2}}} + images: {a: {size: 1GiB, format: raw}}":
        "each empty image in 'default' is qcow2",
    backup_job("MODE: INCREMENTAL"): "does not understand 'INCREMENTAL' here",
    backup_job("MODE: ''"): "choose from: FULL, INCREMENT",
    backup_job("PRIORITY: 100"): "write 0 to 99",
    backup_job("NAME: b"): "has no effect",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, attributes: {REMOTE: 'true'}}}":
        "does not understand 'true' here",
    with_attributes("datastores", "SHARED: true", "default"): "oned removes it",
    with_attributes("datastores", "LN_TARGET: NONE", "system"): "oned removes it",
    with_attributes("virtual_networks", "VLAN_ID: 4, AUTOMATIC_VLAN_ID: true", "private"):
        "oned drops it beside VLAN_ID",
}  # fmt: skip
PROBLEMS = {
    "settings: {LOG: {SYSTEM: fiel}}": "does not understand 'fiel' here; choose from: FILE",
    "settings: {MAX_CONN: many}": "write a number",
    "settings: {TM_MAD: {EXECUTABLE: one_tmm}}": "no driver 'one_tmm'; did you mean 'one_tm'?",
    "settings: {VM_MAD: [{NAME: own, EXECUTABLE: ours}]}": "your own with its full path",
    quota("vm: {CLUSTER_IDS: '0,100', VMS: 2}"):
        "CLUSTER_IDS is not a limit; write the limits of each cluster",
    quota("clusters: {gpu: {VMS: 2}}"): "unknown cluster 'gpu'",
    quota("clusters: {default: {VMS: 2}}") + " + version: '6.10'": "has no quotas for a cluster",
}  # fmt: skip
NOTES = {
    "settings: {ONEGATE_ENDPOINT: 'http://169.254.16.9:5030'}":
        "does not set up OpenNebula's transparent proxy",
    "settings: {ONEGATE_ENDPOINT: 'http://gate.example.org:5030'}":
        "opens port 5030 to no other host",
    "users: {ada: {auth_driver: oidc}}":
        "no driver 'oidc', so nobody can log in with it; OpenID Connect is not supported",
    "settings: {DEFAULT_AUTH: ldp}": "did you mean 'ldap'?",
    "settings: {LOG: {DEBUG: 3}}": "LOG.DEBUG: OpenNebula 7.4 does not read it here",
    quota("datastores: {system: {SIZE: 1}}"): "OpenNebula counts only images",
    template("GUEST_AGENT: true"): "it counts in FEATURES of templates",
    template("FEATURES: {GUESTAGENT: true}"): "did you mean 'GUEST_AGENT'?",
    template("SCHED_REQUIREMENT: x"): "did you mean 'SCHED_REQUIREMENTS'?",
    template("CPU_MODEL: host-passthrough"): "has no effect as a single value",
    template("TPM: {MODEL: tpm-crb}") + " + version: '6.10'": "it is for 7.0, 7.2, 7.4",
    with_attributes("groups", "SUNSTONE: {VIEWS: cloud}"): "write it below FIREEDGE",
    with_attributes("clusters", "PIN_POLICY: PINNED"): "it counts in hosts",
    with_attributes("hosts", "RESERVED_MEM: 8GB", "node1"): "does not understand '8GB' here",
    with_attributes("virtual_networks", "VLAN_ID: 4",
                    "private"): "it counts with the driver 802.1Q",
    with_attributes("virtual_networks", "DNS: [192.0.2.1, 192.0.2.2]", "private"):
        "reads only the first of these",
    with_attributes("datastores", "CEPH_HOST: a", "default"): "it counts with the driver ceph",
    with_attributes("datastores", "NFS_AUTO_HOST: filer", "system"): "or with the driver qcow2, or",
    with_attributes("datastores", "SAFE_DIRS: /srv", "system"): "it counts in an image datastore",
    with_attributes("datastores", "CACHE_PATH: /srv",
                    "system"): "image datastore with the driver local",
    with_attributes("datastores", "CONTEXT_DISK_TYPE: BLOCK",
                    "default"): "it counts in a system datastore",
    with_attributes("datastores", "REPLICA_HOST: a",
                    "default"): "in a system datastore with the driver ssh",
    with_attributes("datastores", "DS_LIVE_MIGRATE: false",
                    "system"): "oned takes it from TM_MAD_CONF",
    "images: {a: {path: /var/tmp/a, format: raw}}": "oned takes the format of the file",
    "images: {a: {path: /var/tmp/a, attributes: {FS: ext4}}}": "counts only for an empty image",
    "images: {a: {type: datablock, size: 1GiB, attributes: {MD5: a}}}": "counts only for a file",
    "images: {a: {path: /var/tmp/a, attributes: {PERSISTENT_TYPE: shareable}}}":
        "counts only for an image with persistent: true",
    with_attributes("datastores", "COMPATIBLE_SYS_DS: 0",
                    "system"): "only for a datastore of images",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, remote: true}}":
        "this hook never runs",
    "hooks: {a: {resource: IMAGE, state: READY, command: a, remote: true}}": "this hook never runs",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, arguments: -v $TEMPLATE}}":
        "$TEMPLATE is empty with this type of hook; write $API",
    "hooks: {a: {resource: HOST, state: ERROR, command: a, arguments: $API}}": "write $TEMPLATE",
    template("NIC: {NETWORK: private, SECURITY_GROUPS: web}"): "write IDs, not names",
    with_attributes("datastores", "COMPATIBLE_SYS_DS: system", "default"): "write IDs, not names",
    with_attributes("datastores", "NO_DECOMPRESS: 'true'", "default"): "write true or false",
    template("DISK: {SIZE: 9, DISCARD: true}"): "choose from: ignore, unmap",
    template("OS: {BOOT: hd}"): "such as disk0,nic0",
    template("RAW: {TYPE: qemu, DATA: <a/>}"): "choose from: KVM",
    template("RAW: {DATA: <a/>}"): "DATA: has no effect without TYPE",
    template("NIC: {NETWORK: private, SCHED_RANK: A}"): "has no effect without NETWORK_MODE",
    template("NIC: {NETWORK: private, BRIDGE: br9}"): "BRIDGE: has no effect beside NETWORK",
    template("DISK: [{IMAGE_ID: 0, DRIVER: qcow2}]"): "DRIVER: has no effect beside IMAGE_ID",
    template("CONTEXT: {NETWORK: true, ETH0_DNS: 192.0.2.1}"): "has no effect beside NETWORK",
    with_attributes("datastores", "COMPATIBLE_SYS_DS: 0 100",
                    "default"): "with commas between them",
    with_attributes("datastores", "COMPATIBLE_SYS_DS: [0, 100]",
                    "default"): "one text, with commas",
}  # fmt: skip


@pytest.mark.parametrize("settings", [*FAULTS, *PROBLEMS])
def test_ineffective_setting_is_refused_with_one_problem(settings: str, tmp_path: Path) -> None:
    """`b2ct check` refuses a setting that OpenNebula would drop, ignore or reject.

    Both tables map the setting to a part of the message. With one from ``FAULTS``, the site must
    still load for other commands.
    """
    (problem,), _ = check_site(file := site_file(tmp_path, settings))
    assert (FAULTS | PROBLEMS)[settings] in problem
    assert settings in PROBLEMS or load_site(file)


@pytest.mark.parametrize("settings", NOTES)
def test_probably_ineffective_setting_gets_one_note(settings: str, tmp_path: Path) -> None:
    problems, (note,) = check_site(site_file(tmp_path, settings))
    assert problems == []
    assert NOTES[settings] in note


@pytest.mark.parametrize(
    "settings",
    [
        "settings: {LOG: {SYSTEM: syslog}, VM_MAD: {NAME: own, EXECUTABLE: /opt/ours}}",
        quota("vm: {VCPU: 8, RUNNING_VCPU: 4}") + " + settings: {QUOTA_VM_ATTRIBUTE: VCPU}",
        quota("clusters: {gpu: {VMS: 2}, default: {PCI_DEV: 0}}") + " + clusters: {gpu: {}}",
        "users: {ada: {auth_driver: own}} + settings: {AUTH_MAD: {AUTHN: 'own,ssh'}}",
        with_attributes("hosts", "RACK: 3, MODEL: R650, OS: alma, RESERVED_CPU: '-100%'", "node1"),
        template("PROJECT: belle, CONTEXT: {NETWORK: true, ROLE: db}"),
        template("CONTEXT: {A: '$NETWORK[NTP, NETWORK=private]'}")
        + f" + {with_attributes('virtual_networks', 'NTP: a', 'private')}",
        template("CONTEXT: {FILE: a, START_SCRIPT: 'cat $FILE'}"),
        template("MEMORY_MAX: '{{ vault_a }}'"),
        "images: {a: {path: /a, persistent: true, attributes: {PERSISTENT_TYPE: SHAREABLE}}}",
        template("NIC: {NETWORK_MODE: auto, SCHED_RANK: A, SECURITY_GROUPS: '0, 100'}"),
        template("DISK: {TYPE: fs, SIZE: 9, FORMAT: raw, CACHE: none}, OS: {BOOT: 'nic0,disk0'}"),
        template("CONTEXT: {NETWORK: false, ETH0_DNS: 192.0.2.1}, RAW: {TYPE: kvm, DATA: <a/>}"),
    ],
)
def test_effective_setting_gets_no_problem_or_note(settings: str, tmp_path: Path) -> None:
    assert check_site(site_file(tmp_path, settings)) == ([], [])


def test_clone_target_for_other_system_driver_is_reported_as_derived(tmp_path: Path) -> None:
    """oned takes CLONE_TARGET_SSH from TM_MAD_CONF, so setting it on a datastore is useless."""
    store = "datastores: {a: {ds_mad: fs, tm_mad: shared, attributes: {CLONE_TARGET_SSH: SELF}}}"
    assert "CLONE_TARGET_SSH: oned takes it from TM_MAD_CONF" in str(
        check_site(site_file(tmp_path, store))
    )


@pytest.mark.parametrize("context", ["{TOKEN: false}", "{NETWORK: false}", "{NETWORK: 'NO'}"])
def test_workers_without_network_in_their_context_are_reported(
    context: str, tmp_path: Path
) -> None:
    image = "images: {os: {path: /var/tmp/os}}"
    workers = WORKERS.replace("number:", f"attributes: {{CONTEXT: {context}}}, number:")
    assert "the workers get no address" in str(
        check_site(write_site(tmp_path, image, workers=workers))
    )


def test_every_known_attribute_belongs_to_some_release_line() -> None:
    """Each entry in b2ct's table of OpenNebula attributes names a release that reads it."""
    assert all(
        attribute.lines
        for attributes in attribute_specs().values()
        for attribute in attributes.values()
    )


@pytest.mark.parametrize(("pool", "note_count"), [("", 1), ("EC_POOL_NAME: data", 0)])
def test_ec_pool_mismatch_of_system_and_image_datastore_gets_a_note(pool, note_count, tmp_path):
    datastores = (
        "datastores: {images: {ds_mad: ceph, attributes: {EC_POOL_NAME: data}},"
        f" disks: {{type: system, tm_mad: ceph, attributes: {{{pool}}}}}}}"
    )
    ceph = "{monitors: [mon1.example.org], fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001}"
    _, site_notes = check_site(write_site(tmp_path, datastores, ceph=ceph))
    assert str(site_notes).count("datastores.disks: its EC_POOL_NAME differs") == note_count
