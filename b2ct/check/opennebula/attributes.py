"""Notes about settings of OpenNebula's objects that b2ct or oned would overwrite or drop."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.check.report import Report
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.workers_resolved import EPHEMERAL_ATTRIBUTE, HOOK_NAME, with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import CloudObjects, DatastoreType
from b2ct.model.vault_values import vault_variable

_OPENNEBULA_SECTION: Final = "opennebula"
_OWNERSHIP_SETTINGS: Final = {"UNAME": "owner", "GNAME": "group", "PERMISSIONS": "mode"}
_CLUSTER_ATTRIBUTES: Final = ("CLUSTER", "CLUSTERS", "CLUSTER_ID")
#: By section: attributes that a setting overrides or that oned keeps outside the template, each
#: with the setting to use instead.
_SETTING_BY_ATTRIBUTE: Final[Mapping[str, Mapping[str, str]]] = {
    "clusters": {},
    "hosts": {"IM_MAD": "drivers", "VM_MAD": "drivers", "STATE": "status"}
    | dict.fromkeys(_CLUSTER_ATTRIBUTES, "cluster"),
    "datastores": {key: key.lower() for key in ("TYPE", "DS_MAD", "TM_MAD")}
    | dict.fromkeys(_CLUSTER_ATTRIBUTES, "clusters")
    | _OWNERSHIP_SETTINGS,
    "security_groups": {"RULE": "rules"} | _OWNERSHIP_SETTINGS,
    "images": {key: key.lower() for key in ("TYPE", "DATASTORE")} | _OWNERSHIP_SETTINGS,
    "templates": _OWNERSHIP_SETTINGS,
    "groups": {"ADMINS": "admins"},
    "users": {key: key.lower() for key in ("GROUPS", "AUTH_DRIVER", "ENABLED")},
    "hooks": {key: key.lower() for key in ("TYPE", "COMMAND")} | {"ON": "event"},
    "backup_jobs": {"DATASTORE_ID": "datastore", "KEEP_LAST": "keep", "SCHED_ACTION": "time"}
    | _OWNERSHIP_SETTINGS,
}
#: By section: attributes that take effect unless the setting of the same name is given.
_OVERRIDDEN_IF_SET: Final = {
    "security_groups": ("DESCRIPTION",),
    "images": ("PATH", "SIZE", "FORMAT", "PERSISTENT"),
    "hooks": ("RESOURCE", "STATE", "LCM_STATE", "CALL", "ARGUMENTS", "ARGUMENTS_STDIN", "REMOTE"),
}
#: What oned copies from TM_MAD_CONF into a datastore at each change (its Datastore::set_tm_mad).
_TM_MAD_ATTRIBUTES: Final = (
    "LN_TARGET",
    "CLONE_TARGET",
    "SHARED",
    "ALLOW_ORPHANS",
    "PERSISTENT_SNAPSHOTS",
)
_TM_MODE_ATTRIBUTES: Final = ("LN_TARGET", "CLONE_TARGET", "DISK_TYPE")
_SYSTEM_TM_ATTRIBUTES: Final = ("DS_MIGRATE", "DS_LIVE_MIGRATE", "DS_MIGRATE_SNAP")
#: DRIVER of TM_MAD_CONF, which oned uses as the format of each empty image (its Image::insert).
_FORMAT_BY_TM_MAD: Final = {"qcow2": "qcow2"} | dict.fromkeys(
    ("lvm", "fs_lvm", "fs_lvm_ssh", "ceph", "iscsi_libvirt", "dev", "netapp", "purefa"), "raw"
)
#: The attributes that a host's probes report (OpenNebula's im/kvm-probes.d/host/system).
_PROBED_ATTRIBUTES: Final = ("HYPERVISOR", "HOSTNAME", "ARCH", "MODELNAME", "CPUSPEED", "VERSION")
#: Attributes of a worker's template, and the settings that they are derived from.
_WORKER_ATTRIBUTES: Final = {
    "CPU": "size.cpu",
    "VCPU": "size.cpu",
    "MEMORY": "size.memory",
    "DISK": "image and size.disk",
    "NIC": "network",
    "SCHED_ACTION": "lifetime_hours",
}
_VAULT_REFERENCE: Final = re.compile(r"\{\{[^}]*\bvault_\w")


def check_overridden(report: Report) -> None:
    """Report entries under an OpenNebula object's ``attributes`` that have no effect.

    They are overridden by a setting of the same object in site.yml, by the object's name, or by the
    monitoring of a host.
    """
    for section, setting_by_attribute in _SETTING_BY_ATTRIBUTE.items():
        for name, entry in getattr(report.site.opennebula, section).items():
            overridden = {
                key: key.lower()
                for key in _OVERRIDDEN_IF_SET.get(section, ())
                if getattr(entry, key.lower()) is not None
            }
            for attribute in entry.attributes:
                path: YamlPath = (_OPENNEBULA_SECTION, section, name, "attributes", attribute)
                is_dropped = section == "backup_jobs" and attribute in ("NAME", "SCHED_ACTION")
                report_finding = report.fault if is_dropped else report.note
                if key := (overridden | dict(setting_by_attribute)).get(attribute):
                    report_finding(path, "has no effect", f"write it as {key}: beside attributes")
                elif attribute == "NAME":
                    report_finding(path, f"has no effect: the name is {name!r}", "remove it")
                elif section == "hosts" and attribute in _PROBED_ATTRIBUTES:
                    report.note(path, "the host's monitoring overwrites it", "remove it")


def check_datastores(report: Report) -> None:
    """Report datastore attributes that oned derives from oned.conf, removes or ignores."""
    site = report.site
    for name, store in all_datastores(site).items():
        source_by_attribute = {"BASE_PATH": "DATASTORE_LOCATION"}
        if store.type is not DatastoreType.BACKUP:
            source_by_attribute |= dict.fromkeys(_TM_MAD_ATTRIBUTES, "TM_MAD_CONF")
        if store.type is DatastoreType.SYSTEM:
            source_by_attribute |= dict.fromkeys(_SYSTEM_TM_ATTRIBUTES, "TM_MAD_CONF")
        if _FORMAT_BY_TM_MAD.get(store.tm_mad) not in (
            None,
            store.section.attributes.get("DRIVER"),
        ):
            source_by_attribute["DRIVER"] = "TM_MAD_CONF"
        modes = site.opennebula.line.tm_mads.get(store.tm_mad, "").replace(" ", ",")
        if modes and store.section.attributes.get("TM_MAD_SYSTEM") != modes:
            source_by_attribute["TM_MAD_SYSTEM"] = "TM_MAD_CONF"
        if modes and store.type is DatastoreType.IMAGE:
            for mode in modes.upper().split(","):
                source_by_attribute |= {
                    f"{key}_{mode}": "TM_MAD_CONF" for key in _TM_MODE_ATTRIBUTES
                }
        removed_by_oned = (
            ("LN_TARGET", "CLONE_TARGET") if store.type is DatastoreType.SYSTEM else ("SHARED",)
        )
        for attribute in store.section.attributes:
            path = (_OPENNEBULA_SECTION, "datastores", name, "attributes", attribute)
            if attribute == "COMPATIBLE_SYS_DS" and store.type is not DatastoreType.IMAGE:
                report.note(path, "counts only for a datastore of images", "write it there")
            elif attribute in source_by_attribute and attribute in removed_by_oned:
                report.fault(path, "oned removes it from a datastore of this type", "remove it")
            elif attribute in source_by_attribute:
                report.note(
                    path,
                    f"oned takes it from {source_by_attribute[attribute]} of oned.conf instead",
                    f"remove it, or change that in {_OPENNEBULA_SECTION}.settings; a deployment"
                    " fails if the two differ",
                )


def check_images(report: Report) -> None:
    """Report an image's format, file system, checksum or persistence type if it is ignored."""
    site = report.site
    for name, image in site.opennebula.images.items():
        attributes = {key: str(value).upper() for key, value in image.attributes.items()}
        has_file = bool(image.path or image.cloud_image or "PATH" in attributes)
        # The attributes that this image ignores, each with what it would require.
        ignored = {"FS": "an empty image"} if has_file else dict.fromkeys(("MD5", "SHA1"), "a file")
        is_persistent = image.persistent or attributes.get("PERSISTENT") in ("YES", "TRUE")
        if attributes.get("PERSISTENT_TYPE") == "SHAREABLE" and not is_persistent:
            ignored["PERSISTENT_TYPE"] = "an image with persistent: true"
        for key in ignored.keys() & attributes:
            attribute_path = (_OPENNEBULA_SECTION, "images", name, "attributes", key)
            report.note(attribute_path, f"counts only for {ignored[key]}", "remove it")
        path = (_OPENNEBULA_SECTION, "images", name, "format")
        if image.format is None:
            continue
        if image.cloud_image is not None:
            report.note(path, "has no effect: a cloud image keeps its own format", "remove it")
        elif image.path is not None:
            report.note(path, "has no effect: oned takes the format of the file", "remove it")
        elif store := all_datastores(site).get(image.datastore):
            forced_format = _FORMAT_BY_TM_MAD.get(store.tm_mad) or store.section.attributes.get(
                "DRIVER"
            )
            if forced_format and str(forced_format).lower() != image.format.lower():
                report.fault(
                    path,
                    f"has no effect: each empty image in {image.datastore!r} is {forced_format}",
                    "remove it",
                    depends_on=[(_OPENNEBULA_SECTION, "datastores")],
                )


def check_ineffective_settings(report: Report) -> None:
    """Report settings of virtual networks, hooks and hosts that have no effect."""
    cloud = report.site.opennebula
    for name, network in cloud.virtual_networks.items():
        if network.is_enabled("AUTOMATIC_VLAN_ID") and network.number("VLAN_ID") is not None:
            path: YamlPath = (
                _OPENNEBULA_SECTION,
                "virtual_networks",
                name,
                "attributes",
                "AUTOMATIC_VLAN_ID",
            )
            report.fault(path, "oned drops it beside VLAN_ID", "remove one of the two")
    for name, hook in cloud.hooks.items():
        unused_settings: tuple[str, ...] = ("call", "event", "lcm_state")
        if hook.type == "api":
            unused_settings = ("resource", "event", "state", "lcm_state")
        elif hook.resource == "VM":
            unused_settings = (
                ("call",) if hook.event == "CUSTOM" else ("call", "state", "lcm_state")
            )
        for key in unused_settings:
            if getattr(hook, key) is not None:
                path = (_OPENNEBULA_SECTION, "hooks", name, key)
                report.note(path, "has no effect with this hook's trigger", "remove it")
        if hook.remote and (hook.type == "api" or hook.resource in ("IMAGE", "NET")):
            path = (_OPENNEBULA_SECTION, "hooks", name, "remote")
            report.note(path, "its trigger has no host, so this hook never runs", "remove it")
        empty_argument, valid_argument = (
            ("$TEMPLATE", "$API") if hook.type == "api" else ("$API", "$TEMPLATE")
        )
        if empty_argument in (hook.arguments or "").split():
            path = (_OPENNEBULA_SECTION, "hooks", name, "arguments")
            report.note(
                path, f"{empty_argument} is empty with this type of hook", f"write {valid_argument}"
            )
    for name, host in cloud.hosts.items():
        if host.drivers == "lxc":
            report.note(
                (_OPENNEBULA_SECTION, "hosts", name, "drivers"),
                "b2ct sets up hypervisors for KVM only",
                "install opennebula-node-lxc on the node yourself",
            )


def check_workers(report: Report) -> None:
    """Note attributes, hooks and ACLs that conflict with those b2ct derives for workers.

    Workers are VMs that run jobs. b2ct derives their template, their ACL rules, and a hook that
    removes finished ones.
    """
    site = report.site
    for name, worker_group in site.workers.items():
        for attribute, value in worker_group.attributes.items():
            path: YamlPath = ("workers", name, "attributes", attribute)
            if attribute in _WORKER_ATTRIBUTES:
                source = _WORKER_ATTRIBUTES[attribute]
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
            elif attribute == EPHEMERAL_ATTRIBUTE and str(value).upper() not in ("YES", "TRUE"):
                report.note(path, "finished workers are no longer removed", "remove it")
    cloud = site.opennebula
    if site.workers and HOOK_NAME in cloud.hooks:
        path = (_OPENNEBULA_SECTION, "hooks", HOOK_NAME)
        report.note(path, "replaces the hook that removes finished workers", "choose another name")
    worker_acls = with_workers(site).acls[len(cloud.acls) :]
    for position, rule in enumerate(cloud.acls):
        for worker_rule in worker_acls:
            if rule.scope == worker_rule.scope and rule.rights != worker_rule.rights:
                report.note(
                    (_OPENNEBULA_SECTION, "acls", position),
                    f"the workers' own rule overwrites its rights with {worker_rule.rights[0]}",
                    "give the rights to their group instead",
                )


def check_api_filter(report: Report) -> None:
    """Check that the API filter accepts the attributes that users' clients read and send back.

    The API filter is b2ct's proxy in front of oned. A client that instantiates or edits an object
    sends its attributes back, and would be refused if one of them is forbidden.
    """
    from b2ct.shared.node.programs.guard.values import RejectionError, check_attribute

    for path, attributes in _user_facing_attributes(report.site):
        for subpath, text in _nested_strings((), attributes):
            name = "/".join(key.upper() for key in subpath if isinstance(key, str))
            try:
                check_attribute(name, text)
            except RejectionError as rejection:
                reason, _, remedy = str(rejection).rpartition("; ")
                message = f"users' clients send it back, and the API filter refuses it: {reason}"
                report.fault((*path, "attributes", *subpath), message, remedy)


def _user_facing_attributes(site: Site) -> Iterator[tuple[YamlPath, Mapping[str, Any]]]:
    """Yield the path and the attributes of each object that users instantiate or edit."""
    yield from ((("workers", name), workers.attributes) for name, workers in site.workers.items())
    for section in (*_SETTING_BY_ATTRIBUTE, "virtual_networks"):
        for name, entry in getattr(site.opennebula, section).items():
            if section in ("templates", "users") or getattr(entry, "owner", None):
                yield (_OPENNEBULA_SECTION, section, name), entry.attributes


def check_vault_references(report: Report) -> None:
    """Check that vault variables appear only where b2ct substitutes their values.

    That is only where ``{{ vault_name }}`` is the whole value of an attribute or an oned setting.
    DATASTORE_LOCATION is an exception, because b2ct must know it without the vault.
    """
    site = report.site
    sections = site.opennebula.model_dump(include={*CloudObjects.model_fields, "settings"})
    workers = {name: worker_group.model_dump() for name, worker_group in site.workers.items()}
    for path, text in _nested_strings((), {_OPENNEBULA_SECTION: sections, "workers": workers}):
        is_attribute = "attributes" in path[2:] or path[1] == "settings"
        if path[1:] == ("settings", "DATASTORE_LOCATION") and vault_variable(text):
            report.problem(path, "b2ct must know this folder without the vault", "write the path")
        elif _VAULT_REFERENCE.search(text) and not (is_attribute and vault_variable(text)):
            report.risk(
                Risk.LITERAL_BRACES,
                path,
                "stays as it is written, with its braces",
                'only the whole value of an attribute can come from the vault: "{{ vault_name }}"',
            )


def _nested_strings(path: YamlPath, value: Any) -> Iterator[tuple[YamlPath, str]]:  # noqa: ANN401 - plain data
    """Yield each string in nested dicts and lists, with its path."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list | tuple):
        for key, child in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _nested_strings((*path, key), child)
