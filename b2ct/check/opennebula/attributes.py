"""Notes about settings of OpenNebula's objects that b2ct or oned would overwrite or drop."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.check.report import Report
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.workers_resolved import EPHEMERAL, HOOK, with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.opennebula.cloud import CloudObjects, DatastoreType
from b2ct.model.vault_values import vault_variable

_CLOUD: Final = "opennebula"
_OWNED: Final = {"UNAME": "owner", "GNAME": "group", "PERMISSIONS": "mode"}
_CLUSTERS: Final = ("CLUSTER", "CLUSTERS", "CLUSTER_ID")
#: By section: attributes that a key replaces or that oned keeps outside the template, and that key.
_KEYS: Final[Mapping[str, Mapping[str, str]]] = {
    "clusters": {},
    "hosts": {"IM_MAD": "drivers", "VM_MAD": "drivers", "STATE": "status"}
    | dict.fromkeys(_CLUSTERS, "cluster"),
    "datastores": {key: key.lower() for key in ("TYPE", "DS_MAD", "TM_MAD")}
    | dict.fromkeys(_CLUSTERS, "clusters")
    | _OWNED,
    "security_groups": {"RULE": "rules"} | _OWNED,
    "images": {key: key.lower() for key in ("TYPE", "DATASTORE")} | _OWNED,
    "templates": _OWNED,
    "groups": {"ADMINS": "admins"},
    "users": {key: key.lower() for key in ("GROUPS", "AUTH_DRIVER", "ENABLED")},
    "hooks": {key: key.lower() for key in ("TYPE", "COMMAND")} | {"ON": "event"},
    "backup_jobs": {"DATASTORE_ID": "datastore", "KEEP_LAST": "keep", "SCHED_ACTION": "time"}
    | _OWNED,
}
#: By section: attributes that count unless the key of the same name is written.
_UNLESS_WRITTEN: Final = {
    "security_groups": ("DESCRIPTION",),
    "images": ("PATH", "SIZE", "FORMAT", "PERSISTENT"),
    "hooks": ("RESOURCE", "STATE", "LCM_STATE", "CALL", "ARGUMENTS", "ARGUMENTS_STDIN", "REMOTE"),
}
#: What oned copies from TM_MAD_CONF into a datastore at each change (its Datastore::set_tm_mad).
_OF_DRIVER: Final = ("LN_TARGET", "CLONE_TARGET", "SHARED", "ALLOW_ORPHANS", "PERSISTENT_SNAPSHOTS")
_OF_MODE: Final = ("LN_TARGET", "CLONE_TARGET", "DISK_TYPE")
_OF_SYSTEM_DRIVER: Final = ("DS_MIGRATE", "DS_LIVE_MIGRATE", "DS_MIGRATE_SNAP")
#: DRIVER of TM_MAD_CONF, which oned makes the format of each empty image (its Image::insert).
_FORMATS: Final = {"qcow2": "qcow2"} | dict.fromkeys(
    ("lvm", "fs_lvm", "fs_lvm_ssh", "ceph", "iscsi_libvirt", "dev", "netapp", "purefa"), "raw"
)
#: What the probes of a host report (the vendor's im/kvm-probes.d/host/system).
_MONITORED: Final = ("HYPERVISOR", "HOSTNAME", "ARCH", "MODELNAME", "CPUSPEED", "VERSION")
#: Attributes of a worker's template, and the keys that they come from.
_OF_WORKER: Final = {
    "CPU": "size.cpu",
    "VCPU": "size.cpu",
    "MEMORY": "size.memory",
    "DISK": "image and size.disk",
    "NIC": "network",
    "SCHED_ACTION": "lifetime_hours",
}
_MENTION: Final = re.compile(r"\{\{[^}]*\bvault_\w")


def replaced(report: Report) -> None:
    """No attribute says what a key of the object decides."""
    for section, keys in _KEYS.items():
        for name, one in getattr(report.site.opennebula, section).items():
            written = {
                key: key.lower()
                for key in _UNLESS_WRITTEN.get(section, ())
                if getattr(one, key.lower()) is not None
            }
            for attribute in one.attributes:
                path: YamlPath = (_CLOUD, section, name, "attributes", attribute)
                is_dropped = section == "backup_jobs" and attribute in ("NAME", "SCHED_ACTION")
                say = report.fault if is_dropped else report.note
                if key := (written | dict(keys)).get(attribute):
                    say(path, "has no effect", f"write it as {key}: beside attributes")
                elif attribute == "NAME":
                    say(path, f"has no effect: the name is {name!r}", "remove it")
                elif section == "hosts" and attribute in _MONITORED:
                    report.note(path, "the host's monitoring overwrites it", "remove it")


def datastores(report: Report) -> None:
    """No attribute of a datastore is one that oned derives from its settings."""
    site = report.site
    for name, store in all_datastores(site).items():
        derived = {"BASE_PATH": "DATASTORE_LOCATION"}
        if store.type is not DatastoreType.BACKUP:
            derived |= dict.fromkeys(_OF_DRIVER, "TM_MAD_CONF")
        if store.type is DatastoreType.SYSTEM:
            derived |= dict.fromkeys(_OF_SYSTEM_DRIVER, "TM_MAD_CONF")
        if _FORMATS.get(store.tm_mad) not in (None, store.section.attributes.get("DRIVER")):
            derived["DRIVER"] = "TM_MAD_CONF"
        modes = site.opennebula.line.tm_mads.get(store.tm_mad, "").replace(" ", ",")
        if modes and store.section.attributes.get("TM_MAD_SYSTEM") != modes:
            derived["TM_MAD_SYSTEM"] = "TM_MAD_CONF"
        if modes and store.type is DatastoreType.IMAGE:
            for mode in modes.upper().split(","):
                derived |= {f"{key}_{mode}": "TM_MAD_CONF" for key in _OF_MODE}
        removed = (
            ("LN_TARGET", "CLONE_TARGET") if store.type is DatastoreType.SYSTEM else ("SHARED",)
        )
        for attribute in store.section.attributes:
            path = (_CLOUD, "datastores", name, "attributes", attribute)
            if attribute == "COMPATIBLE_SYS_DS" and store.type is not DatastoreType.IMAGE:
                report.note(path, "counts only for a datastore of images", "write it there")
            elif attribute in derived and attribute in removed:
                report.fault(path, "oned removes it from a datastore of this type", "remove it")
            elif attribute in derived:
                report.note(
                    path,
                    f"oned takes it from {derived[attribute]} of oned.conf instead",
                    f"remove it, or change that in {_CLOUD}.settings; a deployment fails if the two"
                    " differ",
                )


def formats(report: Report) -> None:
    """An image gets the format, file system, checksum and kind of persistence that it names."""
    site = report.site
    for name, image in site.opennebula.images.items():
        given = {key: str(value).upper() for key, value in image.attributes.items()}
        has_file = bool(image.path or image.cloud_image or "PATH" in given)
        # The attributes that this image ignores, each with what it would require.
        idle = {"FS": "an empty image"} if has_file else dict.fromkeys(("MD5", "SHA1"), "a file")
        is_persistent = image.persistent or given.get("PERSISTENT") in ("YES", "TRUE")
        if given.get("PERSISTENT_TYPE") == "SHAREABLE" and not is_persistent:
            idle["PERSISTENT_TYPE"] = "an image with persistent: true"
        for key in idle.keys() & given:
            where = (_CLOUD, "images", name, "attributes", key)
            report.note(where, f"counts only for {idle[key]}", "remove it")
        path = (_CLOUD, "images", name, "format")
        if image.format is None:
            continue
        if image.cloud_image is not None:
            report.note(path, "has no effect: a cloud image keeps its own format", "remove it")
        elif image.path is not None:
            report.note(path, "has no effect: oned takes the format of the file", "remove it")
        elif store := all_datastores(site).get(image.datastore):
            forced = _FORMATS.get(store.tm_mad) or store.section.attributes.get("DRIVER")
            if forced and str(forced).lower() != image.format.lower():
                report.fault(
                    path,
                    f"has no effect: each empty image in {image.datastore!r} is {forced}",
                    "remove it",
                    depends_on=[(_CLOUD, "datastores")],
                )


def keys(report: Report) -> None:
    """Each key of a network, a hook and a host has an effect."""
    cloud = report.site.opennebula
    for name, network in cloud.virtual_networks.items():
        if network.says_yes("AUTOMATIC_VLAN_ID") and network.number("VLAN_ID") is not None:
            path: YamlPath = (_CLOUD, "virtual_networks", name, "attributes", "AUTOMATIC_VLAN_ID")
            report.fault(path, "oned drops it beside VLAN_ID", "remove one of the two")
    for name, hook in cloud.hooks.items():
        unused: tuple[str, ...] = ("call", "event", "lcm_state")
        if hook.type == "api":
            unused = ("resource", "event", "state", "lcm_state")
        elif hook.resource == "VM":
            unused = ("call",) if hook.event == "CUSTOM" else ("call", "state", "lcm_state")
        for key in unused:
            if getattr(hook, key) is not None:
                path = (_CLOUD, "hooks", name, key)
                report.note(path, "has no effect with this hook's trigger", "remove it")
        if hook.remote and (hook.type == "api" or hook.resource in ("IMAGE", "NET")):
            path = (_CLOUD, "hooks", name, "remote")
            report.note(path, "its trigger has no host, so this hook never runs", "remove it")
        empty, filled = ("$TEMPLATE", "$API") if hook.type == "api" else ("$API", "$TEMPLATE")
        if empty in (hook.arguments or "").split():
            path = (_CLOUD, "hooks", name, "arguments")
            report.note(path, f"{empty} is empty with this type of hook", f"write {filled}")
    for name, host in cloud.hosts.items():
        if host.drivers == "lxc":
            report.note(
                (_CLOUD, "hosts", name, "drivers"),
                "b2ct sets up hypervisors for KVM only",
                "install opennebula-node-lxc on the node yourself",
            )


def workers(report: Report) -> None:
    """Nothing replaces a part of what b2ct derives for workers unnoticed."""
    site = report.site
    for name, one in site.workers.items():
        for attribute, value in one.attributes.items():
            path: YamlPath = ("workers", name, "attributes", attribute)
            if attribute in _OF_WORKER:
                source = _OF_WORKER[attribute]
                report.note(
                    path,
                    f"replaces what follows from {source}, but not in the quota",
                    "change that setting instead, or repeat its part here",
                )
            elif attribute == "CONTEXT" and not (
                isinstance(value, dict)
                and str(value.get("NETWORK", "NO")).upper() not in ("NO", "FALSE")
            ):
                report.note(
                    path, "replaces b2ct's, so the workers get no address", "add NETWORK: true"
                )
            elif attribute == EPHEMERAL and str(value).upper() not in ("YES", "TRUE"):
                report.note(path, "finished workers are no longer removed", "remove it")
    cloud = site.opennebula
    if site.workers and HOOK in cloud.hooks:
        path = (_CLOUD, "hooks", HOOK)
        report.note(path, "replaces the hook that removes finished workers", "choose another name")
    derived = with_workers(site).acls[len(cloud.acls) :]
    for position, rule in enumerate(cloud.acls):
        for other in derived:
            if rule.scope == other.scope and rule.rights != other.rights:
                report.note(
                    (_CLOUD, "acls", position),
                    f"the workers' own rule overwrites its rights with {other.rights[0]}",
                    "give the rights to their group instead",
                )


def filtered(report: Report) -> None:
    """The API filter accepts the attributes that users' clients read and send back."""
    from b2ct.node.programs.guard.values import ObjectionError, check_attribute

    for path, attributes in _of_users(report.site):
        for inner, text in _texts((), attributes):
            name = "/".join(key.upper() for key in inner if isinstance(key, str))
            try:
                check_attribute(name, text, names_object=False)
            except ObjectionError as objection:
                fault, _, remedy = str(objection).rpartition("; ")
                message = f"users' clients send it back, and the API filter refuses it: {fault}"
                report.fault((*path, "attributes", *inner), message, remedy)


def _of_users(site: Site) -> Iterator[tuple[YamlPath, Mapping[str, Any]]]:
    """Yield the attributes of what users start or edit."""
    yield from ((("workers", name), workers.attributes) for name, workers in site.workers.items())
    for section in (*_KEYS, "virtual_networks"):
        for name, entry in getattr(site.opennebula, section).items():
            if section in ("templates", "users") or getattr(entry, "owner", None):
                yield (_CLOUD, section, name), entry.attributes


def vault(report: Report) -> None:
    """A variable of the vault stands where b2ct puts in its value."""
    site = report.site
    sections = site.opennebula.model_dump(include={*CloudObjects.model_fields, "settings"})
    workers = {name: one.model_dump() for name, one in site.workers.items()}
    for path, text in _texts((), {_CLOUD: sections, "workers": workers}):
        is_attribute = "attributes" in path[2:] or path[1] == "settings"
        if path[1:] == ("settings", "DATASTORE_LOCATION") and vault_variable(text):
            report.problem(path, "b2ct must know this folder without the vault", "write the path")
        elif _MENTION.search(text) and not (is_attribute and vault_variable(text)):
            report.note(
                path,
                "stays as it is written, with its braces",
                'only the whole value of an attribute can come from the vault: "{{ vault_name }}"',
            )


def _texts(path: YamlPath, value: Any) -> Iterator[tuple[YamlPath, str]]:  # noqa: ANN401 - plain data
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list | tuple):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _texts((*path, key), part)
