"""`b2ct check` on datastores, and on object settings that would have no effect."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.sites.cloud_sites import WORKERS, check_site, write_site

NFS_ATTRIBUTES = "{NFS_AUTO_ENABLE: true, NFS_AUTO_HOST: nas, NFS_AUTO_PATH: /one}"
HOOK_SETTINGS = "command: a, resource: HOST, state: ERROR"
#: Maps a setting of the ``opennebula`` section to the beginning of the only note that it causes.
NOTES = {
    "datastores: {a: {ds_mad: fs, tm_mad: shared}}":
    "datastores.a.tm_mad: 'shared' needs one shared"
    " file system on all of its hosts, and the site gives node1 and node2 none",
    "datastores: {system: {tm_mad: fs_lvm_ssh}}": "datastores.system.tm_mad: 'fs_lvm_ssh' needs one"
    " shared volume group",
    "datastores: {a: {type: system, tm_mad: ceph}}":
    "datastores.a: b2ct creates this datastore, but"
    " does not set up Ceph's client",
    "datastores: {a: {ds_mad: fs, tm_mad: shard}}": "datastores.a.tm_mad: OpenNebula 7.4 has no"
    " driver 'shard', unless you added it; did you mean 'shared'?",
    "datastores: {system: {ds_mad: fs}}": "datastores.system.ds_mad: a system datastore has no",
    "datastores: {files: {type: image}}": "datastores.files.type: OpenNebula's own file datastore",
    "datastores: {default: {attributes: {TM_MAD: ssh}}}":
    "datastores.default.attributes.TM_MAD: has"
    " no effect; write it as tm_mad: beside attributes",
    "datastores: {default: {attributes: {LN_TARGET: NONE}}}": "datastores.default.attributes"
    ".LN_TARGET: oned takes it from TM_MAD_CONF",
    "datastores: {default: {attributes: {BASE_PATH: /srv}}}": "datastores.default.attributes"
    ".BASE_PATH: oned takes it from DATASTORE_LOCATION",
    "clusters: {a: {attributes: {NAME: b}}}": "clusters.a.attributes.NAME: has no effect",
    "hosts: {node1: {attributes: {VM_MAD: qemu}}}": "hosts.node1.attributes.VM_MAD: has no effect",
    "hosts: {node1: {attributes: {ARCH: arm}}}":
    "hosts.node1.attributes.ARCH: the host's monitoring",
    "hosts: {node1: {drivers: lxc}}": "hosts.node1.drivers: b2ct sets up hypervisors for KVM only",
    "images: {a: {size: 1GiB, attributes: {SIZE: 5}}}": "images.a.attributes.SIZE: has no effect",
    "images: {a: {cloud_image: debian-13-cloud, format: raw}}": "images.a.format: has no effect",
    "templates: {a: {attributes: {UNAME: ada}}}": "templates.a.attributes.UNAME: has no effect",
    "groups: {a: {attributes: {ADMINS: ada}}}": "groups.a.attributes.ADMINS: has no effect",
    "users: {a: {attributes: {GROUPS: users}}}": "users.a.attributes.GROUPS: has no effect",
    f"hooks: {{a: {{{HOOK_SETTINGS}, attributes: {{STATE: INIT}}}}}}": (
        "hooks.a.attributes.STATE: has no"
    ),
    f"hooks: {{a: {{{HOOK_SETTINGS}, call: one.vm.deploy}}}}": "hooks.a.call: has no effect",
}  # fmt: skip
PROBLEMS = {
    "templates: {a: {attributes: {URL: 'x/{{ vault_a }}'}}}": "templates.a.attributes.URL: stays as"
    " it is written",
    "images: {a: {path: '{{ vault_a }}'}}": "images.a.path: stays as it is written",
    "datastores: {a: {ds_mad: ceph, tm_mad: local}}": "datastores.a.tm_mad: 'local' cannot use",
    "datastores: {a: {ds_mad: fs, tm_mad: ceph}}": "datastores.a.tm_mad: 'ceph' cannot use",
    "datastores: {a: {type: backup, ds_mad: fs}}": "datastores.a.ds_mad: 'fs' is not a driver for",
    "images: {a: {size: 1GiB, datastore: system}}":
    "images.a.datastore: 'system' is of type system",
    "images: {a: {path: /a, type: kernel}}": "images.a.datastore: 'default' is of type image",
}  # fmt: skip


@pytest.mark.parametrize("setting", NOTES)
def test_ineffective_object_setting_gets_exactly_one_note(setting: str, tmp_path: Path) -> None:
    problems, notes = check_site(write_site(tmp_path, setting))
    assert problems == []
    assert len(notes) == 1, notes
    assert notes[0].startswith(f"opennebula.{NOTES[setting]}")


@pytest.mark.parametrize("setting", PROBLEMS)
def test_incompatible_driver_or_datastore_type_is_refused(setting: str, tmp_path: Path) -> None:
    (problem,), _ = check_site(write_site(tmp_path, setting))
    assert problem.startswith(f"opennebula.{PROBLEMS[setting]}")


@pytest.mark.parametrize(
    "setting",
    [
        "datastores: {system: {tm_mad: ssh}, default: {tm_mad: ssh}, files: {mode: '644'}}",
        f"datastores: {{a: {{ds_mad: fs, tm_mad: shared, attributes: {NFS_ATTRIBUTES}}}}}",
        "templates: {a: {attributes: {MEMORY: '{{ vault_a }}', TEXT: '{{ other }} {a}'}}}",
        "images: {a: {size: 1GiB, attributes: {FORMAT: qcow2}}}",
    ],
)
def test_valid_object_setting_gets_no_problem_or_note(setting: str, tmp_path: Path) -> None:
    assert check_site(write_site(tmp_path, setting)) == ([], [])


def test_missing_ceph_attributes_and_groups_of_ldap_user_get_notes(tmp_path: Path) -> None:
    settings = (
        "datastores: {a: {ds_mad: ceph}}",
        "users: {a: {auth_driver: ldap, groups: [users]}}",
    )
    notes = "\n".join(check_site(write_site(tmp_path, *settings))[1])
    assert "oned refuses 'a' without DISK_TYPE, BRIDGE_LIST" in notes
    assert "users.a.groups: counts only until the first login" in notes


def test_settings_that_collide_with_worker_objects_get_notes(tmp_path: Path) -> None:
    """The site sets a hook, an ACL rule and attributes that b2ct itself derives for workers.

    The attribute OTHER is not one of them, so it gets no note.
    """
    worker_attributes = (
        ", attributes: {MEMORY: 512, CONTEXT: {A: b}, B2CT_EPHEMERAL: false, OTHER: 1}}"
    )
    file = write_site(
        tmp_path,
        "images: {os: {path: /var/tmp/os}}",
        f"hooks: {{finished_workers: {{{HOOK_SETTINGS}}}}}",
        "acls: [{users: '#jobs', resources: [TEMPLATE], rights: [USE]}]",
        workers=WORKERS.removesuffix("}") + worker_attributes,
    )
    problems, notes = check_site(file)
    assert problems == []
    assert sorted(note.partition(":")[0] for note in notes) == [
        "opennebula.acls[0]",
        "opennebula.hooks.finished_workers",
        *(f"workers.jobs.attributes.{key}" for key in ("B2CT_EPHEMERAL", "CONTEXT", "MEMORY")),
    ]


@pytest.mark.parametrize(
    ("user", "host", "is_manual"),
    [("oneadmin", "node1", False), ("backup", "node1", True), ("oneadmin", "nas", True)],
)
def test_rsync_backup_needs_manual_ssh_setup_unless_oneadmin_on_node(
    user, host, is_manual, tmp_path
):
    attributes = f"{{RSYNC_HOST: {host}, RSYNC_USER: {user}}}"
    setting = f"datastores: {{a: {{ds_mad: rsync, attributes: {attributes}}}}}"
    _, notes = check_site(write_site(tmp_path, setting))
    assert any("ssh logins" in note for note in notes) is is_manual
