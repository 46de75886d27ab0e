"""Follow docs/guides/use-plain-ansible.md, Use a plain inventory. The tests run in their order."""

from __future__ import annotations

import os
import re
from collections import Counter
from xml.etree import ElementTree

import pytest
import yaml

from tests.containers.session import admin_public_key
from tests.opennebula import small_guest, which
from tests.opennebula.first_site import FOLDER, oneadmin, run, run_on, run_unchecked
from tests.support.ansible import plain
from tests.support.ansible.plain import Workstation
from tests.support.waiting import until

INVENTORY = FOLDER / "mycloud"
PACKAGE_SERVER = "packages.scenario.example.org"
IMAGE = "/var/tmp/guest.qcow2"
#: What a run on the unchanged site may cost. Raise a limit only for a task that every site needs.
MAX_MODULES = 100
MAX_RESULTS = {"control1": 310, "node1": 180, "cache1": 110}


def edit_inventory() -> None:
    """Replace the example's values, as the how-to says."""
    replacements = {
        r".*\bnode2\b.*\n": "",
        r"192\.0\.2\.": "10.89.0.",
        r"https://downloads\.opennebula\.io/repo": which.repository_setting("address"),
        r"https://cloud\.debian\.org/\S+": IMAGE,
        r"deb\.debian\.org": PACKAGE_SERVER,
        "ssh-ed25519 YOUR-PUBLIC-KEY": admin_public_key(),
        "MEMORY: 1024": "MEMORY: 256",
    }
    for file in INVENTORY.rglob("*.*"):
        text = file.read_text()
        for pattern, value in replacements.items():
            text = re.sub(pattern, value, text)
        file.write_text(text)
    file = INVENTORY / "group_vars/all.yml"
    variables = yaml.safe_load(file.read_text())
    variables["base_hosts_extra"] = [{"address": "10.89.0.5", "names": [PACKAGE_SERVER]}]
    for role in ("opennebula_frontend", "opennebula_node"):
        variables[f"{role}_gpg_key"] = which.repository_setting("key")
        variables[f"{role}_gpg_fingerprint"] = which.fingerprint()
    file.write_text(yaml.safe_dump(variables))


def keep_only_the_package_servers_name() -> None:
    """Remove the other names of the scenario from /etc/hosts, which base would refuse to drop."""
    for node in ("control1", "node1"):
        before_block = run_on(node, "cat /etc/hosts").partition("# BEGIN scenario")[0]
        run_on(node, "cat >/etc/hosts", stdin=f"{before_block}10.89.0.5 {PACKAGE_SERVER}\n")


def provide_image() -> None:
    """Put a VM image on control1: a bootable guest for the real OpenNebula, else a dummy file."""
    if which.is_real():
        small_guest.build(FOLDER / "guest.qcow2")
        run("podman", "cp", FOLDER / "guest.qcow2", f"control1:{IMAGE}")
    else:
        run_on("control1", f"truncate --size=1M {IMAGE}")


def test_workstation_has_the_collection_but_not_the_b2ct_package(workstation: Workstation) -> None:
    assert "No module named 'b2ct'" in workstation.attempt("python -c 'import b2ct'").stdout
    collections = workstation.run("ansible-galaxy collection list b2ct.cloud")
    assert re.findall(r"(?m)^# (.*)", collections) == [
        f"{FOLDER}/.ansible/collections/ansible_collections"
    ]
    assert list(INVENTORY.rglob("site.yml")) == []
    assert "squid_client_networks" in workstation.run(plain.ROLE_DOC)


def test_the_inventory_deploys_without_missing_groups(workstation: Workstation) -> None:
    """Ansible warns "Could not match" if a play names a group that the inventory lacks."""
    edit_inventory()
    if not (FOLDER / "vault-password").exists():
        keep_only_the_package_servers_name()
        provide_image()
        workstation.run(plain.PASSWORD)
    assert "Could not match" not in workstation.run(plain.DEPLOY)


def test_oneadmin_logs_in_to_the_kvm_host() -> None:
    assert oneadmin("ssh -o StrictHostKeyChecking=yes node1 hostname").strip() == "node1"
    run_on("node1", "ssh-keygen -F control1.cloud.example.org -f /etc/ssh/ssh_known_hosts")


def test_squid_serves_client_and_converts_cache_size_unit() -> None:
    """The inventory's ``squid_cache_size: 2GB`` must become 2048 MB in squid.conf."""
    fetch = f"/usr/lib/apt/apt-helper download-file http://{PACKAGE_SERVER}/hello $(mktemp -u)"
    run_on("node1", f"{fetch} -o Acquire::http::Proxy=http://cache1:3128")
    until(
        "Squid logs it", lambda: "/hello" in run_on("cache1", "cat /var/log/squid/access.log"), 60
    )
    assert run_on("cache1", "grep ^cache_dir /etc/squid/squid.conf").split()[3] == "2048"


def test_the_testinfra_checks_pass(workstation: Workstation) -> None:
    report = workstation.attempt(plain.VERIFY).stdout
    findings = "\n".join(line for line in report.splitlines() if "  ok  " not in line)
    print(findings)
    assert "mycloud: accepted" in report, findings
    passed_areas = set(re.findall(r"(?m)^ +ok +(\w+):", report))
    assert passed_areas >= {"base", "tls", "squid", "security_groups"}
    assert passed_areas >= {"opennebula_frontend", "opennebula_node", "opennebula_objects"}


def test_the_testinfra_checks_find_a_stopped_service(workstation: Workstation) -> None:
    run_on("cache1", "systemctl stop squid")
    result = workstation.attempt(f"{plain.VERIFY.strip()} --only squid")
    run_on("cache1", "systemctl start squid")
    assert result.returncode == 1
    assert "systemctl start squid" in result.stdout


@pytest.mark.skipif(not which.is_real(), reason="the test double of oned starts no VM")
def test_a_vm_starts_and_accepts_the_ssh_key() -> None:
    vm_id = oneadmin(plain.START_VM).split()[-1]

    def vm_field(path: str) -> str:
        document = ElementTree.fromstring(oneadmin(f"onevm show --xml {vm_id}"))
        assert not document.findtext("USER_TEMPLATE/ERROR")
        return document.findtext(path, "")

    until("the VM runs", lambda: vm_field("LCM_STATE") == "3", pause_s=5)
    options = ("-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oBatchMode=yes")
    key = os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
    ssh = ("ssh", "-i", key, *options, f"root@{vm_field('TEMPLATE/NIC/IP')}", "true")
    until("the VM accepts the key", lambda: run_unchecked(*ssh).returncode == 0, pause_s=3)
    oneadmin(f"onevm terminate --hard {vm_id}")


@pytest.fixture(scope="module")
def second_run(workstation: Workstation) -> str:
    """Return the output of a run with all stages, in which Ansible names each module."""
    all_stages = "b2ct.cloud.site --skip-tags network,monitoring -vvv"
    return workstation.run(plain.DEPLOY.replace("mycloud/cloud.yml", all_stages))


def test_a_second_run_with_all_stages_changes_nothing(second_run: str) -> None:
    changed_tasks = [task for task in second_run.split("TASK ") if "\nchanged: " in task]
    assert changed_tasks == []
    assert second_run.count("changed=0") == 3


def test_a_second_run_stays_within_its_modules_and_results(second_run: str) -> None:
    """Modules cost the hosts' time, and results the controller's."""
    modules = Counter(re.findall(r"(?m)^Using module file .*/(\w+)\.py$", second_run))
    recap = re.findall(r"(?m)^(\w+) +: ok=(\d+) .* skipped=(\d+)", second_run)
    results = {host: int(ok) + int(skipped) for host, ok, skipped in recap}
    assert 0 < modules.total() <= MAX_MODULES, modules
    for host, limit in MAX_RESULTS.items():
        assert results[host] <= limit, host
