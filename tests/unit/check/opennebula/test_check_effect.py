"""`b2ct check` names what OpenNebula would accept, and then drop or never read."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.check.opennebula.readers import attribute_specs
from b2ct.load import load_site
from tests.support.sites.cloud_sites import WORKERS, check_site, write_site

pytestmark = pytest.mark.integration


def quota(text: str) -> str:
    return f"groups: {{a: {{quota: {{{text}}}}}}}"


def given(section: str, text: str, name: str = "a") -> str:
    return f"{section}: {{{name}: {{attributes: {{{text}}}}}}}"


def template(text: str) -> str:
    return given("templates", f"CPU: 1, MEMORY: 64, {text}")


def site(folder: Path, parts: str) -> Path:
    return write_site(folder, *parts.split(" + "))


def job(text: str) -> str:
    store = "datastores: {s: {ds_mad: rsync, attributes: {RSYNC_HOST: a.org, RSYNC_USER: b}}}"
    return f"{store} + backup_jobs: {{a: {{datastore: s, attributes: {{{text}}}}}}}"


#: Parts of the section opennebula, and words of the only problem. Other commands take the site.
FAULTS = {
    template("NIC_DEFAULT: {NETWORK: private}"): "refuses every VM with this default",
    quota("vm: {VCPU: 80}"):
        "VCPU: limits nothing: OpenNebula 7.4 has no such quota; choose from: VMS",
    quota("clusters: {default: {RAM: 1}}"): "clusters.default.RAM: limits nothing",
    quota("networks: {private: {SIZE: 1}}"): "no such quota; choose from: LEASES",
    quota("vm: {PCI_DEV: 1}") + " + version: '7.0'": "OpenNebula 7.0 has no such quota",
    quota("vm: {CLUSTER_IDS: 100}"): "CLUSTER_IDS is not a limit; write the limits of each cluster",
    "users: {oneadmin: {quota: {vm: {VMS: 1}}}}": "has no limits for oneadmin",
    given("users", "SSH_PUBLIC_KEY: [a, b]"): "oned keeps only the last of these",
    "acls: [{users: '*', resources: [IMAGE], which: '%default', rights: [USE]}]":
        "oned refuses to choose IMAGE by cluster",
    "virtual_networks: {a: {bridge: br9, ranges: [{type: ETHER, ip: 10.9.0.1, size: 4}]}}":
        "a range of type ETHER does not use it",
    "datastores: {default: {attributes: {DRIVER: qcow2}}} + images: {a: {size: 1GiB, format: raw}}":
        "each empty image in 'default' is qcow2",
    job("MODE: INCREMENTAL"): "does not understand 'INCREMENTAL' here",
    job("MODE: ''"): "choose from: FULL, INCREMENT",
    job("PRIORITY: 100"): "write 0 to 99",
    job("NAME: b"): "has no effect",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, attributes: {REMOTE: 'true'}}}":
        "does not understand 'true' here",
    given("datastores", "SHARED: true", "default"): "oned removes it",
    given("datastores", "LN_TARGET: NONE", "system"): "oned removes it",
    given("virtual_networks", "VLAN_ID: 4, AUTOMATIC_VLAN_ID: true", "private"):
        "oned drops it beside VLAN_ID",
}  # fmt: skip
PROBLEMS = {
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
    "settings: {DEFAULT_IMAGE_TYPE: DATA}": "choose from: OS, CDROM, DATABLOCK",
    "settings: {LOG: {DEBUG: 3}}": "LOG.DEBUG: OpenNebula 7.4 does not read it here",
    "settings: {VM_SUBMIT_ON_HOLD: 'on'}": "does not understand 'on' here; write true or false",
    quota("datastores: {system: {SIZE: 1}}"): "OpenNebula counts only images",
    template("GUEST_AGENT: true"): "it counts in FEATURES of templates",
    template("FEATURES: {GUESTAGENT: true}"): "did you mean 'GUEST_AGENT'?",
    template("SCHED_REQUIREMENT: x"): "did you mean 'SCHED_REQUIREMENTS'?",
    template("CPU_MODEL: host-passthrough"): "has no effect as a single value",
    template("TPM: {MODEL: tpm-crb}") + " + version: '6.10'": "it is for 7.0, 7.2, 7.4",
    given("groups", "SUNSTONE: {VIEWS: cloud}"): "write it below FIREEDGE",
    given("clusters", "PIN_POLICY: PINNED"): "it counts in hosts",
    given("hosts", "RESERVED_MEM: 8GB", "node1"): "does not understand '8GB' here",
    given("virtual_networks", "VLAN_ID: 4", "private"): "it counts with the driver 802.1Q",
    given("virtual_networks", "DNS: [192.0.2.1, 192.0.2.2]", "private"):
        "reads only the first of these",
    given("datastores", "CEPH_HOST: a", "default"): "it counts with the driver ceph",
    given("datastores", "NFS_AUTO_HOST: filer", "system"): "or with the driver qcow2, or",
    given("datastores", "SAFE_DIRS: /srv", "system"): "it counts in an image datastore",
    given("datastores", "CACHE_PATH: /srv", "system"): "image datastore with the driver local",
    given("datastores", "CONTEXT_DISK_TYPE: BLOCK", "default"): "it counts in a system datastore",
    given("datastores", "REPLICA_HOST: a", "default"): "in a system datastore with the driver ssh",
    given("datastores", "DS_LIVE_MIGRATE: false", "system"): "oned takes it from TM_MAD_CONF",
    "images: {a: {path: /var/tmp/a, format: raw}}": "oned takes the format of the file",
    "images: {a: {path: /var/tmp/a, attributes: {FS: ext4}}}": "counts only for an empty image",
    "images: {a: {type: datablock, size: 1GiB, attributes: {MD5: a}}}": "counts only for a file",
    "images: {a: {path: /var/tmp/a, attributes: {PERSISTENT_TYPE: shareable}}}":
        "counts only for an image with persistent: true",
    given("datastores", "COMPATIBLE_SYS_DS: 0", "system"): "only for a datastore of images",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, remote: true}}":
        "this hook never runs",
    "hooks: {a: {resource: IMAGE, state: READY, command: a, remote: true}}": "this hook never runs",
    "hooks: {a: {type: api, call: one.vm.allocate, command: a, arguments: -v $TEMPLATE}}":
        "$TEMPLATE is empty with this type of hook; write $API",
    "hooks: {a: {resource: HOST, state: ERROR, command: a, arguments: $API}}": "write $TEMPLATE",
    template("NIC: {NETWORK: private, SECURITY_GROUPS: web}"): "write IDs, not names",
    given("datastores", "COMPATIBLE_SYS_DS: system", "default"): "write IDs, not names",
    given("datastores", "NO_DECOMPRESS: 'true'", "default"): "write true or false",
    template("DISK: {SIZE: 9, DISCARD: true}"): "choose from: ignore, unmap",
    template("OS: {BOOT: hd}"): "such as disk0,nic0",
    template("RAW: {TYPE: qemu, DATA: <a/>}"): "choose from: KVM",
    template("RAW: {DATA: <a/>}"): "DATA: has no effect without TYPE",
    template("NIC: {NETWORK: private, SCHED_RANK: A}"): "has no effect without NETWORK_MODE",
    template("NIC: {NETWORK: private, BRIDGE: br9}"): "BRIDGE: has no effect beside NETWORK",
    template("DISK: [{IMAGE_ID: 0, DRIVER: qcow2}]"): "DRIVER: has no effect beside IMAGE_ID",
    template("CONTEXT: {NETWORK: true, ETH0_DNS: 192.0.2.1}"): "has no effect beside NETWORK",
    given("datastores", "COMPATIBLE_SYS_DS: 0 100", "default"): "with commas between them",
    given("datastores", "COMPATIBLE_SYS_DS: [0, 100]", "default"): "one text, with commas",
}  # fmt: skip


@pytest.mark.parametrize("parts", [*FAULTS, *PROBLEMS])
def test_refused(parts: str, tmp_path: Path) -> None:
    (problem,), _ = check_site(file := site(tmp_path, parts))
    assert (FAULTS | PROBLEMS)[parts] in problem
    assert parts in PROBLEMS or load_site(file)


@pytest.mark.parametrize("parts", NOTES)
def test_note(parts: str, tmp_path: Path) -> None:
    problems, (note,) = check_site(site(tmp_path, parts))
    assert problems == []
    assert NOTES[parts] in note


@pytest.mark.parametrize(
    "parts",
    [
        quota("vm: {VCPU: 8, RUNNING_VCPU: 4}") + " + settings: {QUOTA_VM_ATTRIBUTE: VCPU}",
        quota("clusters: {gpu: {VMS: 2}, default: {PCI_DEV: 0}}") + " + clusters: {gpu: {}}",
        "users: {ada: {auth_driver: own}} + settings: {AUTH_MAD: {AUTHN: 'own,ssh'}}",
        given("hosts", "RACK: 3, MODEL: R650, OS: alma, RESERVED_CPU: '-100%'", "node1"),
        template("PROJECT: belle, CONTEXT: {NETWORK: true, ROLE: db}"),
        template("CONTEXT: {A: '$NETWORK[NTP, NETWORK=private]'}")
        + f" + {given('virtual_networks', 'NTP: a', 'private')}",
        template("CONTEXT: {FILE: a, START_SCRIPT: 'cat $FILE'}"),
        template("MEMORY_MAX: '{{ vault_a }}'"),
        "images: {a: {path: /a, persistent: true, attributes: {PERSISTENT_TYPE: SHAREABLE}}}",
        template("NIC: {NETWORK_MODE: auto, SCHED_RANK: A, SECURITY_GROUPS: '0, 100'}"),
        template("DISK: {TYPE: fs, SIZE: 9, FORMAT: raw, CACHE: none}, OS: {BOOT: 'nic0,disk0'}"),
        template("CONTEXT: {NETWORK: false, ETH0_DNS: 192.0.2.1}, RAW: {TYPE: kvm, DATA: <a/>}"),
    ],
)
def test_nothing_to_say(parts: str, tmp_path: Path) -> None:
    assert check_site(site(tmp_path, parts)) == ([], [])


def test_oned_derives_the_targets_for_other_system_datastores(tmp_path: Path) -> None:
    store = "datastores: {a: {ds_mad: fs, tm_mad: shared, attributes: {CLONE_TARGET_SSH: SELF}}}"
    assert "CLONE_TARGET_SSH: oned takes it from TM_MAD_CONF" in str(
        check_site(site(tmp_path, store))
    )


@pytest.mark.parametrize("context", ["{TOKEN: false}", "{NETWORK: false}", "{NETWORK: 'NO'}"])
def test_workers_need_the_network_in_their_context(context: str, tmp_path: Path) -> None:
    image = "images: {os: {path: /var/tmp/os}}"
    workers = WORKERS.replace("number:", f"attributes: {{CONTEXT: {context}}}, number:")
    assert "the workers get no address" in str(
        check_site(write_site(tmp_path, image, workers=workers))
    )


def test_each_attribute_of_the_table_has_a_release_line() -> None:
    assert all(one.lines for known in attribute_specs().values() for one in known.values())


@pytest.mark.parametrize(("pool", "notes"), [("", 1), ("EC_POOL_NAME: data", 0)])
def test_vm_disks_need_the_erasure_coded_pool_of_their_images(pool, notes, tmp_path):
    stores = (
        "datastores: {images: {ds_mad: ceph, attributes: {EC_POOL_NAME: data}},"
        f" disks: {{type: system, tm_mad: ceph, attributes: {{{pool}}}}}}}"
    )
    ceph = "{monitors: [mon1.example.org], fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001}"
    _, found = check_site(write_site(tmp_path, stores, ceph=ceph))
    assert str(found).count("datastores.disks: its EC_POOL_NAME differs") == notes
