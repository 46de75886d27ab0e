"""Checks of the role ``opennebula_objects``: OpenNebula has the objects that site.yml defines."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Mapping
from typing import Any
from xml.etree.ElementTree import Element

import pytest
from testinfra.host import Host

from b2ct.check.networks.leases import held_addresses
from b2ct.model.opennebula.cloud import DIRECTORY_DRIVERS
from b2ct.opennebula.frontend import is_active
from b2ct.opennebula.objects import parse_pools, pools_script
from b2ct.opennebula.vms.guests import unmanaged_guests
from b2ct.opennebula.vms.state import DRAINED, host_of
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.bans import Bans
from b2ct.shared.node.user_text import number_of
from b2ct.shared.opennebula import conflicts, lost, quotas, ranges
from b2ct.shared.opennebula.owned import permissions
from b2ct.shared.opennebula.record import requested_ranges
from b2ct.shared.opennebula.template import escaped_subject
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job
from b2ct.verify.objects import REDEPLOY_HINT, XML_TAGS, CloudObjects, singular_kind

GROUPS = ("control",)
OF_HYPERVISORS = ("test_hosts_are_on", "test_hosts_offer_their_pci_devices")
UNITS = ("opennebula",)
#: Rerunning the front-end's role also makes the hypervisors' role run again.
ALSO = (
    "test_hosts_are_on opennebula_frontend",
    "test_hosts_offer_their_pci_devices opennebula_frontend",
)
NOT_NEEDED = ("test_bans_hold", "test_machines_are_backed_up")
#: These pass only after oned's next monitoring cycle or backup, a download, or a user's action.
LATER = (
    "test_hosts_are_on",
    "test_hosts_offer_their_pci_devices",
    "test_datastores_have_room",
    "test_images_are_ready",
    "test_names_are_not_taken",
    "test_machines_are_backed_up",
)

HOST_STATE_TEXTS = {
    "0": "is not monitored yet",
    "3": "cannot be monitored",
    "4": "is disabled",
    "8": "is offline",
}
HOST_MONITORED = "2"
HOST_DISABLED = "4"
HOST_OFFLINE = "8"
#: The datastore types, indexed by oned's TYPE number.
DATASTORE_TYPES = ("image", "system", "file", "backup")


@pytest.fixture(scope="module")
def cloud(host: Host, variables: Mapping[str, Any]) -> CloudObjects:
    """Return oned's objects together with their specifications from the inventory."""
    if not variables.get("opennebula_objects_here", True):
        pytest.skip("only the first control node checks this")
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    result = host.run(
        "python3 -c %s %s %s %s",
        pools_script(),
        variables["opennebula_objects_endpoint"],
        variables["opennebula_objects_auth_file"],
        variables["opennebula_objects_ca_file"] or "",
    )
    reason = result.stderr.strip().rpartition("\n")[2]
    assert result.rc == 0, f"oned gives no answer: {reason}"
    return CloudObjects(parse_pools(result.stdout), variables)


def _child_ids(element: Element, path: str) -> list[str | None]:
    """Return the texts of the ID elements below ``path``."""
    return [child.text for child in element.findall(f"{path}/ID")]


def _differences(spec: Mapping[str, Any], element: Element, **actual: object) -> list[str]:
    """Return a message for each value in which oned's object differs from its ``spec``.

    ``actual`` holds oned's values by spec key. Owner, group and mode are added from ``element``.
    """
    actual |= {
        "owner": element.findtext("UNAME"),
        "group": element.findtext("GNAME"),
        "mode": permissions(element),
    }
    expected = {
        key: sorted(set(value)) if isinstance(value, list) else value
        for key, value in spec.items()
        if key in actual
    }
    return [
        f"{spec['name']} has {key} {actual[key]!r} instead of {value!r}"
        for key, value in expected.items()
        if actual[key] != value
    ]


def _state_problems(spec: Mapping[str, Any], element: Element, *good_states: str) -> list[str]:
    """Return a list with the object's state and error; empty if the state is a good one."""
    state = element.findtext("STATE")
    error = element.findtext("TEMPLATE/ERROR")
    return [] if state in good_states else [f"{spec['name']} is in state {state}: {error}"]


def test_hosts_are_on(cloud: CloudObjects, warn: Callable[[str], None]) -> None:
    """Every hypervisor is a host of OpenNebula and monitored"""
    problems = []
    nodes = []
    for spec, element in cloud.site_objects("hosts"):
        found = []
        if element.findtext("STATE") == HOST_DISABLED and element.findtext(f"TEMPLATE/{DRAINED}"):
            warn(f"{spec['name']} is drained; b2ct node resume puts it back into service")
        elif problem := _host_problem(spec, element):
            found.append(f"{spec['name']} {problem}")
        found += _differences(spec, element, drivers=element.findtext("VM_MAD"))
        if found:
            problems += found
            nodes.append(spec["name"])
    if problems:
        raise CheckError("; ".join(problems), nodes=nodes)


def _host_problem(spec: Mapping[str, Any], element: Element) -> str:
    """Return why a host of oned is not in the state that its ``spec`` asks for, or ""."""
    state_by_status = {"disabled": HOST_DISABLED, "offline": HOST_OFFLINE}
    state = element.findtext("STATE", "")
    if state != state_by_status.get(spec.get("status", ""), HOST_MONITORED):
        state_text = HOST_STATE_TEXTS.get(state, f"is in state {state}")
        error = element.findtext("TEMPLATE/ERROR")
        return f"{state_text}: {error}" if error else state_text
    capacities = [int(element.findtext(f"HOST_SHARE/{key}") or 0) for key in ("MAX_CPU", "MAX_MEM")]
    if state == HOST_MONITORED and min(capacities) <= 0:
        return "offers no processors or no memory to virtual machines"
    return ""


@pytest.mark.usefixtures("advice")
def test_guests_are_managed(cloud: CloudObjects, job: Job, warn: Callable[[str], None]) -> None:
    """OpenNebula manages all guests of the hypervisors"""
    oned_hosts = [host_of(element) for _, element in cloud.site_objects("hosts")]
    names = {oned_host.name for oned_host in oned_hosts} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        warnings = [line for lines in unmanaged_guests(hosts, lambda: oned_hosts) for line in lines]
    # Only warn: a restore leaves unmanaged guests behind, and runs these checks at its end.
    if warnings:
        warn("; ".join(warnings))


def test_hosts_offer_their_pci_devices(cloud: CloudObjects, job: Job) -> None:
    """OpenNebula knows the PCI devices that hypervisors pass through"""
    problems = []
    nodes = []
    for spec, element in cloud.site_objects("hosts"):
        node = job.site.resolved.get(spec["name"])
        pci_devices = element.findall("HOST_SHARE/PCI_DEVICES/PCI")
        offered_models = {
            f"{pci.findtext('VENDOR')}:{pci.findtext('DEVICE')}" for pci in pci_devices
        }
        expected_models = node.kernel.passthrough if node else ()
        for model in expected_models:
            if model not in offered_models:
                problems.append(f"{spec['name']} does not offer {model}")
                nodes.append(spec["name"])
    if problems:
        hint = "hosts report every ten minutes, or: onehost forceupdate"
        raise CheckError("; ".join([*problems, hint]), nodes=nodes)


def test_hosts_are_in_their_clusters(cloud: CloudObjects) -> None:
    """The site's clusters are there, and each host is in its own"""
    cloud.site_objects("clusters")
    problems = [
        f"{spec['name']} is in cluster {element.findtext('CLUSTER')!r}"
        for spec, element in cloud.site_objects("hosts")
        if spec.get("cluster") not in (None, element.findtext("CLUSTER"))
    ]
    assert not problems, "; ".join(problems)


def test_datastores_are_there(cloud: CloudObjects) -> None:
    """The site's datastores have their types, drivers and clusters, and are enabled"""
    problems = []
    for spec, element in cloud.site_objects("datastores"):
        keeps_tm_mad = spec.get("update_tm_mad", "always") != "always"
        problems += _differences(
            spec,
            element,
            type=DATASTORE_TYPES[int(element.findtext("TYPE", "0"))],
            ds_mad=element.findtext("DS_MAD"),
            tm_mad=spec.get("tm_mad") if keeps_tm_mad else element.findtext("TM_MAD"),
            clusters=cloud.names("clusters", _child_ids(element, "CLUSTERS")),
        )
        if element.findtext("STATE") != "0":
            problems.append(f"{spec['name']} is disabled")
    assert not problems, "; ".join(problems)


def test_datastores_have_room(cloud: CloudObjects) -> None:
    """OpenNebula reaches the storage of the site's datastores, and finds free space"""
    # A system datastore that is not shared is measured by the hosts, not by oned.
    stores = {
        spec["name"]: element
        for spec, element in cloud.site_objects("datastores")
        if element.findtext("TEMPLATE/SHARED") != "NO"
    }
    unmeasured = [name for name, element in stores.items() if element.findtext("TOTAL_MB") == "0"]
    # oned measures a new datastore at once, and a system datastore with a new driver later.
    failed = [name for name in unmeasured if stores[name].findtext("TYPE") != "1"]
    assert not failed, f"oned cannot measure {', '.join(failed)}: read /var/log/one/oned.log"
    full = [
        name
        for name, element in stores.items()
        if name not in unmeasured and element.findtext("FREE_MB") == "0"
    ]
    assert not full, f"no free space in {', '.join(full)}"
    if unmeasured:
        pytest.skip(
            f"oned has not measured {', '.join(unmeasured)} yet; it tries every five minutes"
        )


def _normalized_rules(rules: list[dict[str, Any]]) -> list[list[str]]:
    """Return security group rules in a form that ignores order and letter case."""
    normalized = []
    for rule in rules:
        attributes = [f"{key}={value}".upper() for key, value in rule.items()]
        normalized.append(sorted(attributes))
    return sorted(normalized)


def test_networks_are_ready(cloud: CloudObjects) -> None:
    """The site's virtual networks are ready, with their drivers and security groups"""
    problems = []
    for spec, element in cloud.site_objects("security_groups"):
        problems += _differences(spec, element)
        actual_rules = [{field.tag: field.text for field in rule} for rule in element.iter("RULE")]
        if _normalized_rules(actual_rules) != _normalized_rules(spec.get("rules", actual_rules)):
            problems.append(f"{spec['name']} has other rules than in site.yml")
    for spec, element in cloud.site_objects("networks"):
        group_ids = filter(None, element.findtext("TEMPLATE/SECURITY_GROUPS", "").split(","))
        problems += _state_problems(spec, element, "1") + _differences(
            spec,
            element,
            vn_mad=element.findtext("VN_MAD"),
            bridge=element.findtext("BRIDGE"),
            clusters=cloud.names("clusters", _child_ids(element, "CLUSTERS")),
            security_groups=cloud.names("security_groups", group_ids),
        )
    assert not problems, "; ".join(problems)


def test_ranges_are_those_of_the_site(cloud: CloudObjects) -> None:
    """The virtual networks have the site's address ranges, no former ones, and share none"""
    problems = []
    for spec, element in cloud.site_objects("networks"):
        actual_ranges = [
            ranges.settable_attributes(pool_range) for pool_range in element.findall("AR_POOL/AR")
        ]
        for requested in requested_ranges(spec):
            exists = any(
                ranges.is_same_range(requested, actual) and requested["SIZE"] == actual["SIZE"]
                for actual in actual_ranges
            )
            if not exists:
                problems.append(
                    f"{spec['name']} lacks its range {ranges.describe_range(requested)};"
                    f" {REDEPLOY_HINT}"
                )
    for orphan in lost.orphaned_ranges(cloud.compared, in_site=True):
        network_name = orphan.name.rpartition("/")[0]
        problems.append(f"{network_name} still has the range {orphan.detail}; {REDEPLOY_HINT}")
    problems += conflicts.overlapping_ranges(cloud.compared, new=False)
    assert not problems, "; ".join(problems)


def test_ranges_spare_the_servers(cloud: CloudObjects, job: Job) -> None:
    """No virtual machine can get the address of a node or another server of the site"""
    bridges = {link.bridge for node in job.site.resolved.values() for link in node.links}
    b2ct_network_keys = cloud.compared.record.keys_of("network")
    problems = []
    for network in cloud.pools.findall("VNET"):
        is_own_untagged = (number_of(network, "ID"),) in b2ct_network_keys and not network.findtext(
            "VLAN_ID"
        )
        if network.findtext("BRIDGE") not in bridges and not is_own_untagged:
            continue
        on_hold = {field.text for field in network.findall("AR_POOL/AR/LEASES/LEASE[VM='-1']/*")}
        for address_range in network.findall("AR_POOL/AR"):
            label = f"{address_range.findtext('AR_ID')} of {network.findtext('NAME')}"
            for address in sorted(map(str, held_addresses(job.site))):
                one_address_range = {"IP6" if ":" in address else "IP": address}
                if address not in on_hold and ranges.overlap(
                    one_address_range, ranges.settable_attributes(address_range)
                ):
                    problems.append(f"{address} is in the range {label}")
    assert not problems, (
        f"{'; '.join(problems)}. These are addresses of the site's servers: remove the range with"
        " onevnet rmar, or keep each address back with onevnet hold"
    )


def test_images_are_from_their_sources(cloud: CloudObjects, warn: Callable[[str], None]) -> None:
    """The site's images were made from the cloud images that it names"""
    problems = list(conflicts.changed_image_sources(cloud.compared))
    assert not problems, "; ".join(problems)
    for warning in conflicts.changed_image_files(cloud.compared):
        warn(warning)


def test_images_are_ready(cloud: CloudObjects) -> None:
    """The site's images have their data, and its templates are there"""
    problems = []
    for spec, element in cloud.site_objects("images"):
        problems += _state_problems(spec, element, "1", "2", "8")  # ready, used, used as persistent
        problems += _differences(
            spec,
            element,
            datastore=element.findtext("DATASTORE"),
            persistent=element.findtext("PERSISTENT") == "1",
        )
    for spec, element in cloud.site_objects("templates"):
        problems += _differences(spec, element)
    assert not problems, "; ".join(problems)


def _placement_problem(cloud: CloudObjects, template: Element) -> str:
    """Return why no VM of a template can be scheduled, or "" if one can.

    One cluster must have the template's datastores and networks, a monitored host, and an enabled
    system datastore (TYPE 1, STATE 0) whose transfer driver fits.
    """
    stores = []
    networks = []
    for section, key, kind in (("DISK", "IMAGE", "images"), ("NIC", "NETWORK", "networks")):
        for reference in template.findall(f"TEMPLATE/{section}[{key}]"):
            element = cloud.find(kind, reference.findtext(key), reference.findtext(f"{key}_UNAME"))
            if element is None:
                return f"OpenNebula has no {key.lower()} {reference.findtext(key)!r}"
            if kind == "networks":
                networks.append(element)
            elif (store := cloud.find("datastores", element.findtext("DATASTORE"))) is not None:
                stores.append(store)
    clusters = {cluster.findtext("ID") for cluster in cloud.pools.findall("CLUSTER")}
    clusters = clusters.intersection(
        *(_child_ids(resource, "CLUSTERS") for resource in stores + networks)
    )
    if not clusters:
        return "its datastores and networks have no common cluster"
    clusters &= {
        oned_host.findtext("CLUSTER_ID")
        for oned_host in cloud.pools.findall(f"HOST[STATE='{HOST_MONITORED}']")
    }
    if not clusters:
        return "no monitored host is in a cluster with its datastores and networks"
    requested_driver = template.findtext("TEMPLATE/TM_MAD_SYSTEM")
    for system_store in cloud.pools.findall("DATASTORE[TYPE='1'][STATE='0']"):
        driver = system_store.findtext("TM_MAD", "")
        supports_images = all(
            store.findtext("TM_MAD") == driver
            or store.findtext(f"TEMPLATE/CLONE_TARGET_{driver.upper()}")
            for store in stores
        )
        is_usable = driver == requested_driver if requested_driver else supports_images
        if is_usable and clusters & set(_child_ids(system_store, "CLUSTERS")):
            return ""
    return "its hosts have no system datastore whose transfer driver takes its images"


def test_templates_can_be_placed(cloud: CloudObjects) -> None:
    """Each template has a host with its images, networks and a fitting system datastore"""
    templates = cloud.site_objects("templates")
    if templates and not cloud.site_objects("hosts"):
        pytest.skip("the site has no hypervisor")
    problems = [
        f"{spec['name']}: {reason}"
        for spec, element in templates
        if (reason := _placement_problem(cloud, element))
    ]
    assert not problems, "; ".join(problems)


def test_people_are_there(cloud: CloudObjects) -> None:
    """The site's users are in their groups and have their drivers, and its hooks are there"""
    problems = []
    for spec, element in cloud.site_objects("groups"):
        problems += _differences(
            spec, element, admins=cloud.names("users", _child_ids(element, "ADMINS"))
        )
    for spec, element in cloud.site_objects("users"):
        driver = element.findtext("AUTH_DRIVER")
        actual: dict[str, object] = {
            "auth_driver": driver,
            "enabled": element.findtext("ENABLED") == "1",
        }
        if Bans.of_pools(cloud.pools).note(element):
            del actual["enabled"]
        if driver not in DIRECTORY_DRIVERS:
            actual["groups"] = cloud.names("groups", _child_ids(element, "GROUPS"))
        problems += _differences(spec, element, **actual)
    for spec, element in cloud.site_objects("hooks"):
        if "consent_hint" in spec:  # a deployment does not change it
            continue
        command = element.findtext("TEMPLATE/COMMAND")
        problems += _differences(spec, element, type=element.findtext("TYPE"), command=command)
    assert not problems, f"{'; '.join(problems)}; {REDEPLOY_HINT}"


def test_bans_hold(cloud: CloudObjects, warn: Callable[[str], None]) -> None:
    """Banned users are still disabled"""
    bans = Bans.of_pools(cloud.pools)
    enabled = {user.findtext("NAME", "") for user in bans.undone(cloud.pools.findall("USER"))}
    # Only warn about an earlier release's ban marker: users can write it into their own account.
    if only_marked := ", ".join(sorted(enabled - bans.names())):
        warn(f"banned, but enabled: {only_marked}; run b2ct user ban again, or b2ct user unban")
    banned = ", ".join(sorted(enabled & bans.names()))
    assert not banned, f"banned, but enabled: {banned}; run b2ct deploy, or b2ct user unban"


def test_names_are_not_taken(cloud: CloudObjects, warn: Callable[[str], None]) -> None:
    """No object of a user has the name of one of the site's, and all objects can be read"""
    # Only warn: what users do to their own objects must not fail the site's verification.
    warnings = []
    for kind in XML_TAGS:
        for spec in cloud.variables.get(f"opennebula_objects_{kind}") or ():
            namesakes = cloud.objects.namesakes(
                singular_kind(kind), spec["name"], spec.get("owner") or ""
            )
            warnings += [f"{namesake}, and is not the site's" for namesake in namesakes]
    if warnings := [*warnings, *cloud.objects.left_out.values()]:
        warn("\n".join(warnings))


def test_machines_are_backed_up(cloud: CloudObjects, warn: Callable[[str], None]) -> None:
    """The site's backup jobs are there, and have saved their VMs"""
    problems = []
    warnings = []
    for spec, element in cloud.site_objects("backup_jobs"):
        (store,) = cloud.names("datastores", [element.findtext("TEMPLATE/DATASTORE_ID")])
        problems += _differences(spec, element, datastore=store)
        last_backup_time = number_of(element, "LAST_BACKUP_TIME")
        days_since_backup = (time.time() - last_backup_time) / 86400
        job_vm_ids = set(element.findtext("TEMPLATE/BACKUP_VMS", "").split(",")) - {""}
        waiting_ids = _child_ids(element, "OUTDATED_VMS") + _child_ids(element, "BACKING_UP_VMS")
        omitted_ids = [vm_id for vm_id in spec.get("machines", ()) if str(vm_id) not in job_vm_ids]
        findings = []
        if failed_ids := _child_ids(element, "ERROR_VMS"):
            findings.append(f"could not back up VM {', '.join(map(str, failed_ids))}")
        if waiting_ids and days_since_backup > 1:
            findings.append(f"after a day has not reached VM {', '.join(map(str, waiting_ids))}")
        if omitted_ids:
            findings.append(f"lacks VM {', '.join(map(str, omitted_ids))}")
        if not job_vm_ids:
            findings.append("has no VMs")
        if last_backup_time and days_since_backup > (8 if "days" in spec else 2):
            findings.append(f"has not run for {days_since_backup:.0f} days")
        if findings:
            hint = f"see onebackupjob show {element.findtext('ID')}"
            warnings.append(f"the backup job {spec['name']} {', '.join(findings)}: {hint}")
    assert not problems, f"{'; '.join(problems)}; {REDEPLOY_HINT}"
    if warnings:
        warn("; ".join(warnings))


def test_passwords_are_those_of_the_vault(cloud: CloudObjects) -> None:
    """The site's users have the passwords of the vault"""
    passwords = cloud.variables.get("opennebula_objects_user_passwords")
    if passwords is None:
        pytest.skip("give the password of the vault to compare them")
    problems = []
    for spec, element in cloud.site_objects("users"):
        driver = element.findtext("AUTH_DRIVER")
        password = passwords.get(spec["name"])
        if password is None or driver not in ("core", "x509"):
            continue
        stored = _sha256(str(password)) if driver == "core" else escaped_subject(password)
        if element.findtext("PROOF") != _sha256(cloud.pools.get("salt", "") + stored):
            problems.append(spec["name"])
    assert not problems, (
        f"another password than in the vault: {', '.join(problems)}; {REDEPLOY_HINT}"
    )


def _sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def test_quotas_and_rules_are_set(cloud: CloudObjects) -> None:
    """The site's quotas and ACL rules are in force"""
    compared = cloud.compared
    problems = []
    for desired_limit in compared.desired_limits():
        _kind, holder_kind, name, _option, limited_object, metric, limit = desired_limit
        if not compared.keys(desired_limit):
            scope = f" in {limited_object}" if limited_object else ""
            description = f"{metric} {quotas.SPECIAL_NAMES.get(limit, limit)}{scope}"
            problems.append(f"{holder_kind} {name or 'quota'} lacks the limit {description}")
    for rule in compared.desired_objects("acl"):
        exact_keys = compared.keys(["rule", rule])
        if not exact_keys or exact_keys != compared.keys(["rule", rule], exact=False):
            description = f"{rule['users']} {'+'.join(rule['resources'])}/{rule.get('which', '*')}"
            problems.append(
                f"the rule {description} does not give exactly {'+'.join(rule['rights'])}"
            )
    assert not problems, f"{'; '.join(problems)}; {REDEPLOY_HINT}"


def test_access_follows_the_site(cloud: CloudObjects) -> None:
    """Access that b2ct gave and site.yml no longer grants is withdrawn, and that alone"""
    if not cloud.variables.get("opennebula_objects_whole_site"):
        pytest.skip("the role keeps no record here")
    compared = cloud.compared
    problems = [
        f"{orphan.kind} {orphan.name}: {orphan.detail}" for orphan in lost.orphaned_access(compared)
    ]
    problems += [
        f"user {compared.pools.name('user', user)} is in site.yml again, and still disabled"
        for user in sorted(compared.record.locked)
        if ("user", user) in compared.desired_keys
    ]
    if compared.stored.number is None:
        problems.append("OpenNebula has no record of what b2ct made")
    assert not problems, f"{'; '.join(problems)}; {REDEPLOY_HINT}"
