"""Checks of the role ``opennebula_objects``: what the site says is inside OpenNebula."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Mapping
from typing import Any
from xml.etree.ElementTree import Element

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.node.bans import Bans
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import (
    conflicts,
    lost,
    quotas,
    ranges,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import permissions
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import requested_ranges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.template import escaped_subject
from testinfra.host import Host

from b2ct.check.networks.leases import held_addresses
from b2ct.model.opennebula.cloud import DIRECTORY_DRIVERS
from b2ct.node.user_text import number_of
from b2ct.opennebula.frontend import is_active
from b2ct.opennebula.objects import parse_pools, pools_script
from b2ct.opennebula.vms.guests import unmanaged_guests
from b2ct.opennebula.vms.state import DRAINED, host_of
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import Job
from b2ct.verify.objects import AGAIN, TAGS, Cloud, noun

GROUPS = ("control",)
OF_HYPERVISORS = ("test_hosts_are_on", "test_hosts_offer_their_pci_devices")
UNITS = ("opennebula",)
#: The front-end's role also lets that of the hypervisors run again.
ALSO = (
    "test_hosts_are_on opennebula_frontend",
    "test_hosts_offer_their_pci_devices opennebula_frontend",
)
NOT_NEEDED = ("test_bans_hold", "test_machines_are_backed_up")
#: They need oned's next monitoring or backup, a download, or a user.
LATER = (
    "test_hosts_are_on",
    "test_hosts_offer_their_pci_devices",
    "test_datastores_have_room",
    "test_images_are_ready",
    "test_names_are_not_taken",
    "test_machines_are_backed_up",
)

HOST_STATES = {
    "0": "is not monitored yet",
    "3": "cannot be monitored",
    "4": "is disabled",
    "8": "is offline",
}
ON = "2"
DISABLED = "4"
OFFLINE = "8"
#: The types of datastores, in the order of their numbers.
TYPES = ("image", "system", "file", "backup")


@pytest.fixture(scope="module")
def cloud(host: Host, variables: Mapping[str, Any]) -> Cloud:
    """Return the objects of each kind that oned has."""
    if not variables.get("opennebula_objects_here", True):
        pytest.skip("only the first control node checks this")
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    done = host.run(
        "python3 -c %s %s %s %s",
        pools_script(),
        variables["opennebula_objects_endpoint"],
        variables["opennebula_objects_auth_file"],
        variables["opennebula_objects_ca_file"] or "",
    )
    reason = done.stderr.strip().rpartition("\n")[2]
    assert done.rc == 0, f"oned gives no answer: {reason}"
    return Cloud(parse_pools(done.stdout), variables)


def _ids(there: Element, path: str) -> list[str | None]:
    return [part.text for part in there.findall(f"{path}/ID")]


def _differences(one: Mapping[str, Any], there: Element, **present: object) -> list[str]:
    """Return where oned's values differ from those that the site has, owner and rights included."""
    present |= {
        "owner": there.findtext("UNAME"),
        "group": there.findtext("GNAME"),
        "mode": permissions(there),
    }
    wanted = {
        key: sorted(set(value)) if isinstance(value, list) else value
        for key, value in one.items()
        if key in present
    }
    return [
        f"{one['name']} has {key} {present[key]!r} instead of {value!r}"
        for key, value in wanted.items()
        if present[key] != value
    ]


def _state(one: Mapping[str, Any], there: Element, *good: str) -> list[str]:
    state = there.findtext("STATE")
    error = there.findtext("TEMPLATE/ERROR")
    return [] if state in good else [f"{one['name']} is in state {state}: {error}"]


def test_hosts_are_on(cloud: Cloud, warn: Callable[[str], None]) -> None:
    """Every hypervisor is a host of OpenNebula and monitored"""
    allowed = {None: ON, "enabled": ON, "disabled": DISABLED, "offline": OFFLINE}
    wrong = []
    for one, there in cloud.wanted("hosts"):
        state = there.findtext("STATE", "")
        error = there.findtext("TEMPLATE/ERROR")
        sizes = [int(there.findtext(f"HOST_SHARE/{key}") or 0) for key in ("MAX_CPU", "MAX_MEM")]
        if state == DISABLED and there.findtext(f"TEMPLATE/{DRAINED}"):
            warn(f"{one['name']} is drained; b2ct node resume puts it back into service")
        elif state != allowed[one.get("status")]:
            words = HOST_STATES.get(state, f"is in state {state}")
            wrong.append(f"{one['name']} {words}" + (f": {error}" if error else ""))
        elif state == ON and min(sizes) <= 0:
            wrong.append(f"{one['name']} offers no processors or no memory to virtual machines")
        wrong += _differences(one, there, drivers=there.findtext("VM_MAD"))
    assert not wrong, "; ".join(wrong)


def test_guests_are_managed(cloud: Cloud, job: Job, warn: Callable[[str], None]) -> None:
    """OpenNebula manages all guests of the hypervisors"""
    if not job.advice:
        pytest.skip("a deployment does not ask: this only warns, and logs in to all hypervisors")
    known = [host_of(there) for _, there in cloud.wanted("hosts")]
    names = {one.name for one in known} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        found = [line for lines in unmanaged_guests(hosts, lambda: known) for line in lines]
    # No failure: a restore leaves such guests, and ends with these checks.
    if found:
        warn("; ".join(found))


def test_hosts_offer_their_pci_devices(cloud: Cloud, job: Job) -> None:
    """OpenNebula knows the PCI devices that hypervisors pass through"""
    wrong = []
    for one, there in cloud.wanted("hosts"):
        node = job.site.resolved.get(one["name"])
        listed = there.findall("HOST_SHARE/PCI_DEVICES/PCI")
        models = {f"{pci.findtext('VENDOR')}:{pci.findtext('DEVICE')}" for pci in listed}
        own = node.kernel.passthrough if node else ()
        wrong += [f"{one['name']} does not offer {model}" for model in own if model not in models]
    assert not wrong, f"{'; '.join(wrong)}; hosts report every ten minutes, or: onehost forceupdate"


def test_hosts_are_in_their_clusters(cloud: Cloud) -> None:
    """The site's clusters are there, and each host is in its own"""
    cloud.wanted("clusters")
    wrong = [
        f"{one['name']} is in cluster {there.findtext('CLUSTER')!r}"
        for one, there in cloud.wanted("hosts")
        if one.get("cluster") not in (None, there.findtext("CLUSTER"))
    ]
    assert not wrong, "; ".join(wrong)


def test_datastores_are_there(cloud: Cloud) -> None:
    """The site's datastores have their types, drivers and clusters, and are enabled"""
    wrong = []
    for one, there in cloud.wanted("datastores"):
        kept = one.get("update_tm_mad", "always") != "always"
        wrong += _differences(
            one,
            there,
            type=TYPES[int(there.findtext("TYPE", "0"))],
            ds_mad=there.findtext("DS_MAD"),
            tm_mad=one.get("tm_mad") if kept else there.findtext("TM_MAD"),
            clusters=cloud.names("clusters", _ids(there, "CLUSTERS")),
        )
        if there.findtext("STATE") != "0":
            wrong.append(f"{one['name']} is disabled")
    assert not wrong, "; ".join(wrong)


def test_datastores_have_room(cloud: Cloud) -> None:
    """OpenNebula reaches the storage of the site's datastores, and finds free space"""
    # The hosts, not oned, measure a system datastore that they do not share.
    stores = {
        one["name"]: there
        for one, there in cloud.wanted("datastores")
        if there.findtext("TEMPLATE/SHARED") != "NO"
    }
    unknown = [name for name, there in stores.items() if there.findtext("TOTAL_MB") == "0"]
    # oned measures a new datastore at once, and a system datastore with a new driver later.
    failed = [name for name in unknown if stores[name].findtext("TYPE") != "1"]
    assert not failed, f"oned cannot measure {', '.join(failed)}: read /var/log/one/oned.log"
    full = [
        name
        for name, there in stores.items()
        if name not in unknown and there.findtext("FREE_MB") == "0"
    ]
    assert not full, f"no free space in {', '.join(full)}"
    if unknown:
        pytest.skip(f"oned has not measured {', '.join(unknown)} yet; it tries every five minutes")


def _rules(rules: list[dict[str, Any]]) -> list[list[str]]:
    normalized = []
    for rule in rules:
        attributes = [f"{key}={value}".upper() for key, value in rule.items()]
        normalized.append(sorted(attributes))
    return sorted(normalized)


def test_networks_are_ready(cloud: Cloud) -> None:
    """The site's virtual networks are ready, with their drivers and security groups"""
    wrong = []
    for one, there in cloud.wanted("security_groups"):
        wrong += _differences(one, there)
        present = [{part.tag: part.text for part in rule} for rule in there.iter("RULE")]
        if _rules(present) != _rules(one.get("rules", present)):
            wrong.append(f"{one['name']} has other rules than in site.yml")
    for one, there in cloud.wanted("networks"):
        groups = filter(None, there.findtext("TEMPLATE/SECURITY_GROUPS", "").split(","))
        wrong += _state(one, there, "1") + _differences(
            one,
            there,
            vn_mad=there.findtext("VN_MAD"),
            bridge=there.findtext("BRIDGE"),
            clusters=cloud.names("clusters", _ids(there, "CLUSTERS")),
            security_groups=cloud.names("security_groups", groups),
        )
    assert not wrong, "; ".join(wrong)


def test_ranges_are_those_of_the_site(cloud: Cloud) -> None:
    """The virtual networks have the site's address ranges, no former ones, and share none"""
    wrong = []
    for one, there in cloud.wanted("networks"):
        actual_ranges = [ranges.visible(pool_range) for pool_range in there.findall("AR_POOL/AR")]
        for requested in requested_ranges(one):
            exists = any(
                ranges.is_same(requested, actual) and requested["SIZE"] == actual["SIZE"]
                for actual in actual_ranges
            )
            if not exists:
                wrong.append(f"{one['name']} lacks its range {ranges.shown(requested)}; {AGAIN}")
    for orphan in lost.address_ranges(cloud.compared, named=True):
        network_name = orphan.name.rpartition("/")[0]
        wrong.append(f"{network_name} still has the range {orphan.detail}; {AGAIN}")
    wrong += conflicts.overlaps(cloud.compared, new=False)
    assert not wrong, "; ".join(wrong)


def test_ranges_spare_the_servers(cloud: Cloud, job: Job) -> None:
    """No virtual machine can get the address of a node or another server of the site"""
    bridges = {link.bridge for node in job.site.resolved.values() for link in node.links}
    made = cloud.compared.record.of("network")
    wrong = []
    for network in cloud.pools.findall("VNET"):
        untagged = (number_of(network, "ID"),) in made and not network.findtext("VLAN_ID")
        if network.findtext("BRIDGE") not in bridges and not untagged:
            continue
        on_hold = {field.text for field in network.findall("AR_POOL/AR/LEASES/LEASE[VM='-1']/*")}
        for address_range in network.findall("AR_POOL/AR"):
            label = f"{address_range.findtext('AR_ID')} of {network.findtext('NAME')}"
            for address in sorted(map(str, held_addresses(job.site))):
                single = {"IP6" if ":" in address else "IP": address}
                if address not in on_hold and ranges.overlap(single, ranges.visible(address_range)):
                    wrong.append(f"{address} is in the range {label}")
    assert not wrong, (
        f"{'; '.join(wrong)}. These are addresses of the site's servers: remove the range with"
        " onevnet rmar, or keep each address back with onevnet hold"
    )


def test_images_are_from_their_sources(cloud: Cloud, warn: Callable[[str], None]) -> None:
    """The site's images were made from the cloud images that it names"""
    wrong = list(conflicts.other_origins(cloud.compared))
    assert not wrong, "; ".join(wrong)
    for words in conflicts.other_builds(cloud.compared):
        warn(words)


def test_images_are_ready(cloud: Cloud) -> None:
    """The site's images have their data, and its templates are there"""
    wrong = []
    for one, there in cloud.wanted("images"):
        wrong += _state(one, there, "1", "2", "8")  # ready, used, used as persistent
        wrong += _differences(
            one,
            there,
            datastore=there.findtext("DATASTORE"),
            persistent=there.findtext("PERSISTENT") == "1",
        )
    for one, there in cloud.wanted("templates"):
        wrong += _differences(one, there)
    assert not wrong, "; ".join(wrong)


def _unplaced(cloud: Cloud, template: Element) -> str:
    """Return why oned and its scheduler would place no machine of a template; empty if they do."""
    stores = []
    networks = []
    for part, key, kind in (("DISK", "IMAGE", "images"), ("NIC", "NETWORK", "networks")):
        for one in template.findall(f"TEMPLATE/{part}[{key}]"):
            there = cloud.find(kind, one.findtext(key), one.findtext(f"{key}_UNAME"))
            if there is None:
                return f"OpenNebula has no {key.lower()} {one.findtext(key)!r}"
            if kind == "networks":
                networks.append(there)
            elif (store := cloud.find("datastores", there.findtext("DATASTORE"))) is not None:
                stores.append(store)
    clusters = {one.findtext("ID") for one in cloud.pools.findall("CLUSTER")}
    clusters = clusters.intersection(*(_ids(one, "CLUSTERS") for one in stores + networks))
    if not clusters:
        return "its datastores and networks have no common cluster"
    clusters &= {one.findtext("CLUSTER_ID") for one in cloud.pools.findall(f"HOST[STATE='{ON}']")}
    if not clusters:
        return "no monitored host is in a cluster with its datastores and networks"
    asked = template.findtext("TEMPLATE/TM_MAD_SYSTEM")
    for system in cloud.pools.findall("DATASTORE[TYPE='1'][STATE='0']"):
        driver = system.findtext("TM_MAD", "")
        fits = all(
            store.findtext("TM_MAD") == driver
            or store.findtext(f"TEMPLATE/CLONE_TARGET_{driver.upper()}")
            for store in stores
        )
        is_usable = driver == asked if asked else fits
        if is_usable and clusters & set(_ids(system, "CLUSTERS")):
            return ""
    return "its hosts have no system datastore whose transfer driver takes its images"


def test_templates_can_be_placed(cloud: Cloud) -> None:
    """Each template has a host with its images, networks and a fitting system datastore"""
    templates = cloud.wanted("templates")
    if templates and not cloud.wanted("hosts"):
        pytest.skip("the site has no hypervisor")
    wrong = [
        f"{one['name']}: {why}" for one, there in templates if (why := _unplaced(cloud, there))
    ]
    assert not wrong, "; ".join(wrong)


def test_people_are_there(cloud: Cloud) -> None:
    """The site's users are in their groups and have their drivers, and its hooks are there"""
    wrong = []
    for one, there in cloud.wanted("groups"):
        wrong += _differences(one, there, admins=cloud.names("users", _ids(there, "ADMINS")))
    for one, there in cloud.wanted("users"):
        driver = there.findtext("AUTH_DRIVER")
        present: dict[str, object] = {
            "auth_driver": driver,
            "enabled": there.findtext("ENABLED") == "1",
        }
        if Bans.of_pools(cloud.pools).note(there):
            del present["enabled"]
        if driver not in DIRECTORY_DRIVERS:
            present["groups"] = cloud.names("groups", _ids(there, "GROUPS"))
        wrong += _differences(one, there, **present)
    for one, there in cloud.wanted("hooks"):
        if "consent_hint" in one:  # a deployment does not change it
            continue
        command = there.findtext("TEMPLATE/COMMAND")
        wrong += _differences(one, there, type=there.findtext("TYPE"), command=command)
    assert not wrong, f"{'; '.join(wrong)}; {AGAIN}"


def test_bans_hold(cloud: Cloud, warn: Callable[[str], None]) -> None:
    """Banned users are still disabled"""
    bans = Bans.of_pools(cloud.pools)
    enabled = {user.findtext("NAME", "") for user in bans.undone(cloud.pools.findall("USER"))}
    # Users can write the mark of an earlier release into their own account.
    if marked := ", ".join(sorted(enabled - bans.names())):
        warn(f"banned, but enabled: {marked}; run b2ct user ban again, or b2ct user unban")
    banned = ", ".join(sorted(enabled & bans.names()))
    assert not banned, f"banned, but enabled: {banned}; run b2ct deploy, or b2ct user unban"


def test_names_are_not_taken(cloud: Cloud, warn: Callable[[str], None]) -> None:
    """No object of a user has the name of one of the site's, and all objects can be read"""
    # Only warnings: what users do to their own objects must not reject the site.
    notes = []
    for kind in TAGS:
        for spec in cloud.variables.get(f"opennebula_objects_{kind}") or ():
            namesakes = cloud.objects.namesakes(noun(kind), spec["name"], spec.get("owner") or "")
            notes += [f"{namesake}, and is not the site's" for namesake in namesakes]
    if notes := [*notes, *cloud.objects.left_out.values()]:
        warn("\n".join(notes))


def test_machines_are_backed_up(cloud: Cloud, warn: Callable[[str], None]) -> None:
    """The site's backup jobs are there, and have saved their VMs"""
    wrong = []
    notes = []
    for one, there in cloud.wanted("backup_jobs"):
        (store,) = cloud.names("datastores", [there.findtext("TEMPLATE/DATASTORE_ID")])
        wrong += _differences(one, there, datastore=store)
        last = number_of(there, "LAST_BACKUP_TIME")
        days = (time.time() - last) / 86400
        has = set(there.findtext("TEMPLATE/BACKUP_VMS", "").split(",")) - {""}
        waiting = _ids(there, "OUTDATED_VMS") + _ids(there, "BACKING_UP_VMS")
        omitted_ids = [vm_id for vm_id in one.get("machines", ()) if str(vm_id) not in has]
        found = []
        if failed_ids := _ids(there, "ERROR_VMS"):
            found.append(f"could not back up VM {', '.join(map(str, failed_ids))}")
        if waiting and days > 1:
            found.append(f"after a day has not reached VM {', '.join(map(str, waiting))}")
        if omitted_ids:
            found.append(f"lacks VM {', '.join(map(str, omitted_ids))}")
        if not has:
            found.append("has no VMs")
        if last and days > (8 if "days" in one else 2):
            found.append(f"has not run for {days:.0f} days")
        if found:
            see = f"see onebackupjob show {there.findtext('ID')}"
            notes.append(f"the backup job {one['name']} {', '.join(found)}: {see}")
    assert not wrong, f"{'; '.join(wrong)}; {AGAIN}"
    if notes:
        warn("; ".join(notes))


def test_passwords_are_those_of_the_vault(cloud: Cloud) -> None:
    """The site's users have the passwords of the vault"""
    passwords = cloud.variables.get("opennebula_objects_user_passwords")
    if passwords is None:
        pytest.skip("give the password of the vault to compare them")
    wrong = []
    for one, there in cloud.wanted("users"):
        driver = there.findtext("AUTH_DRIVER")
        password = passwords.get(one["name"])
        if password is None or driver not in ("core", "x509"):
            continue
        stored = _sha256(str(password)) if driver == "core" else escaped_subject(password)
        if there.findtext("PROOF") != _sha256(cloud.pools.get("salt", "") + stored):
            wrong.append(one["name"])
    assert not wrong, f"another password than in the vault: {', '.join(wrong)}; {AGAIN}"


def _sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def test_quotas_and_rules_are_set(cloud: Cloud) -> None:
    """The site's quotas and ACL rules are in force"""
    compared = cloud.compared
    wrong = []
    for wish in compared.limits():
        _kind, whose, name, _option, limited, metric, limit = wish
        if not compared.keys(wish):
            scope = f" in {limited}" if limited else ""
            what = f"{metric} {quotas.NAMES.get(limit, limit)}{scope}"
            wrong.append(f"{whose} {name or 'quota'} lacks the limit {what}")
    for rule in compared.objects("acl"):
        exact = compared.keys(["rule", rule])
        if not exact or exact != compared.keys(["rule", rule], exact=False):
            what = f"{rule['users']} {'+'.join(rule['resources'])}/{rule.get('which', '*')}"
            wrong.append(f"the rule {what} does not give exactly {'+'.join(rule['rights'])}")
    assert not wrong, f"{'; '.join(wrong)}; {AGAIN}"


def test_access_follows_the_site(cloud: Cloud) -> None:
    """Access that b2ct gave and site.yml no longer grants is withdrawn, and that alone"""
    if not cloud.variables.get("opennebula_objects_whole_site"):
        pytest.skip("the role keeps no record here")
    compared = cloud.compared
    wrong = [f"{one.kind} {one.name}: {one.detail}" for one in lost.access(compared)]
    wrong += [
        f"user {compared.pools.name('user', user)} is in site.yml again, and still disabled"
        for user in sorted(compared.record.locked)
        if ("user", user) in compared.named
    ]
    if compared.stored.number is None:
        wrong.append("OpenNebula has no record of what b2ct made")
    assert not wrong, f"{'; '.join(wrong)}; {AGAIN}"
