"""Checks that use each feature as a client, and expect the state that the scenario has set up."""

from __future__ import annotations

import hashlib
import json
from decimal import Decimal
from xml.etree import ElementTree

from tests.containers.grid import Submitter
from tests.opennebula import apel
from tests.opennebula.all_features.settings import HOST_KEY
from tests.opennebula.cloud_user import Guest, as_user, ec2
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, oneadmin, run, run_on, run_unchecked
from tests.support.waiting import until

#: The report of `b2ct usage` before the backup.
SAVED_USAGE = FOLDER / "usage.json"
#: The guest's APEL record before the backup.
SAVED_APEL = FOLDER / "apel.json"
THROUGH_FILTER = f"ONE_XMLRPC=https://{FRONTEND_IP}/RPC2"
CURL = ("curl", "--silent", "--noproxy", "*", "--cacert", "ca.pem")


def list_pool(kind: str) -> ElementTree.Element:
    """Return the XML pool of one kind of OpenNebula object, such as ``vm`` or ``image``."""
    return ElementTree.fromstring(oneadmin(f"one{kind} list --xml"))


def vm_ids(condition: str) -> list[str]:
    """Return the IDs of the VMs that match an XPath predicate."""
    return [vm.findtext("ID", "") for vm in list_pool("vm").findall(f"VM{condition}")]


def vm_named(name: str) -> Guest:
    (vm_id,) = vm_ids(f"[NAME='{name}']")
    return Guest(vm_id)


def as_anna(command: str) -> str:
    """Run an OpenNebula command as the user anna through the API filter; return its output."""
    result = as_user("anna", f"{THROUGH_FILTER} {command}")
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def ec2_instance() -> Guest:
    """Return anna's EC2 instance that is tagged ``suspect``."""
    tagged = ec2("anna").describe_instances(Filters=[{"Name": "tag:Name", "Values": ["suspect"]}])
    (reservation,) = tagged["Reservations"]
    (instance,) = reservation["Instances"]
    return Guest(int(instance["InstanceId"].removeprefix("i-"), 16))


def released_nic_set() -> str:
    """Return node1's nftables set of the NICs that are released from quarantine."""
    return run_on("node1", "nft list set bridge b2ct_jail free")


def usage_report() -> dict:
    """Run the usage collector, and return the JSON report of `b2ct usage`."""
    run_on("control1", "systemctl start b2ct-usage")
    return json.loads(run("b2ct", "usage", "torino", "--json"))


def apel_record() -> dict[str, str]:
    """Send the APEL records, and return the latest record of the VM se01."""
    name = f"one-{vm_named('se01').id}"
    return [record for record in apel.send() if record["MachineName"] == name][-1]


def secrets_reach_the_same_guest() -> None:
    """Assert that the VM se01 has not restarted, and gets a deleted secret again.

    The scenario has created /run/first-boot in the guest, which a restart would remove.
    """
    guest = vm_named("se01")
    result = guest.ssh("test -e /run/first-boot && rm -f /run/secrets/.ready /run/secrets/*")
    assert result.returncode == 0, result.stderr
    read_secret = "cat /run/secrets/hostkey.pem"
    until("it has its secret", lambda: guest.ssh(read_secret).stdout == HOST_KEY, pause_s=8)


def quarantine_remembers() -> None:
    """Assert that se01 is still released from quarantine, and the EC2 instance is not.

    No scan passes any more at this point, so only the stored result keeps se01 released.
    """
    guest = vm_named("se01")
    suspect = ec2_instance()
    assert guest.is_released()
    assert f"one-{guest.id}-0" in released_nic_set()
    assert not suspect.is_released()
    assert f"one-{suspect.id}-0" not in released_nic_set()


def ec2_has_the_key_pair() -> None:
    """Assert that the EC2 gateway still lists the key pair that the scenario gave anna."""
    assert [key["KeyName"] for key in ec2("anna").describe_key_pairs()["KeyPairs"]] == ["laptop"]


def partner_reaches_the_guest() -> None:
    """The partner site reaches the SSH port of the VM se01 over the VPN."""
    scan = ("podman", "exec", "organisation", "ssh-keyscan", "-T", "20", "-t", "ed25519")
    address = vm_named("se01").address
    until(
        "the tunnel works", lambda: "ssh-ed25519" in run_unchecked(*scan, address).stdout, pause_s=5
    )


def appliances_are_served() -> None:
    """The marketplace serves each of anna's appliances with the right checksum."""
    appliances = list_pool("marketapp").findall("MARKETPLACEAPP[UNAME='anna']")
    assert "analysis" in [appliance.findtext("NAME") for appliance in appliances]
    for appliance in appliances:
        retries = ("--fail", "--retry", "8", "--retry-all-errors")
        run(*CURL, *retries, "--output", "download", appliance.findtext("SOURCE", ""))
        digest = hashlib.md5((FOLDER / "download").read_bytes(), usedforsecurity=False)
        assert digest.hexdigest() == appliance.findtext("MD5")


def endorsed_image_is_the_signed_one() -> None:
    """The endorsed image has a checksum from the latest signed list."""
    source = list_pool("image").findtext("IMAGE[NAME='endorsed']/SOURCE")
    digest = run_on("control1", f"sha256sum {source}").split()[0]
    assert digest in max((FOLDER / "images").glob("SHA256SUMS-*")).read_text()


def ldap_and_x509_users_log_in() -> None:
    """Assert that grace logs in with her LDAP password, and emmy with her certificate."""
    login = "echo grace:word-of-grace >/tmp/grace; ONE_AUTH=/tmp/grace"
    assert "physics" in run_on("control1", f"{login} {THROUGH_FILTER} oneuser show")
    for file in ("emmy.pem", "emmy.key"):
        run_on(
            "control1", f"cat >/tmp/{file}", run_on("organisation", f"cat /srv/institute/{file}")
        )
    login = "oneuser login emmy --force --x509 --cert /tmp/emmy.pem --key /tmp/emmy.key"
    variables = f"export HOME=$(mktemp -d) {THROUGH_FILTER}"
    assert "b2ct_x509" in run_on("control1", f"{variables}; {login}; oneuser show")


def bans_hold() -> None:
    """Assert that the banned OpenNebula user eve is disabled, and grid bans still apply.

    Of the grid users, mallory and trudy are banned, and pilot is not.
    """
    assert list_pool("user").findtext("USER[NAME='eve']/ENABLED") == "0"
    statuses = {name: Submitter(sub=name).status() for name in ("pilot", "mallory", "trudy")}
    assert statuses == {"pilot": "200", "mallory": "403", "trudy": "403"}


def banned_publisher_stays_withdrawn() -> None:
    """A banned user's appliance is not served; only the database records this ban."""
    users = json.loads(run("b2ct", "user", "list", "torino", "--json"))["users"]
    assert [user["state"] for user in users if user["name"] == "alan"] == ["banned"]
    url = list_pool("marketapp").findtext("*[UNAME='alan']/SOURCE", "")
    assert run(*CURL, "--output", "download", "--write-out", "%{http_code}", url) == "404"


def home_is_closed_to_grid_jobs() -> None:
    """A user's file keeps its content and owner, and the grid account cannot read it."""
    read_file = "cat /srv/batch/phys/thesis"
    assert run_on("control1", f"runuser -u nobody {read_file}") == "draft\n"
    assert run_on("control1", "stat --format=%U /srv/batch/phys/thesis") == "phys\n"
    assert "Permission denied" in run_on("control1", f"! runuser -u grid-belle {read_file} 2>&1")


def costs_and_remote_hours_are_kept() -> None:
    """Assert that `b2ct usage` reports at least what it reported before the backup.

    This covers the total cost, and the hours of remote workers (``abroad`` in the report).
    """
    saved = json.loads(SAVED_USAGE.read_text())
    current = usage_report()
    assert Decimal(current["total"]["cost"]) >= Decimal(saved["total"]["cost"]) > 0
    assert current["abroad"][0]["wall_hours"] >= saved["abroad"][0]["wall_hours"] > 0


def apel_gets_the_same_vm() -> None:
    """The VM keeps its UUID in APEL records; otherwise APEL would count its time twice."""
    saved = json.loads(SAVED_APEL.read_text())
    current = apel_record()
    assert current["VMUUID"] == saved["VMUUID"]
    assert int(current["WallDuration"]) > int(saved["WallDuration"])


def occi_lists_a_template() -> None:
    """Assert that rOCCI-server offers the user ``tenant`` the VM template of that name."""
    template_id = list_pool("template").findtext("*[NAME='tenant']/ID")
    request = ("--user", "tenant:password-of-tenant", "--header", "Accept: text/plain")
    assert f"Category: {template_id};" in run(*CURL, *request, f"https://{FRONTEND_IP}:11443/-/")


def idle_sees_the_vms() -> None:
    """The report of `b2ct idle` counts at least anna's VMs as running."""
    run_on("control1", "systemctl start b2ct-idle")
    report = json.loads(run("b2ct", "idle", "torino", "--json"))
    assert report["running"] >= len(vm_ids("[UNAME='anna']")) > 0


def cluster_has_three_votes() -> None:
    """Both members see three votes, and node1's fence device was monitored but never fired."""
    for member in ("node1", "node2"):
        assert "Total votes: 3" in " ".join(run_on(member, "corosync-quorumtool -s").split())
    # node2 is the node that would fence node1, and it has never rebooted, so its log is complete.
    fence_calls = run_on("node2", "cat /run/fence_test.told").split()
    assert "action=monitor" in fence_calls
    assert not {"action=off", "action=reboot"}.intersection(fence_calls)


def cache_and_monitoring_answer() -> None:
    """Squid, the status page and NRPE all respond."""
    fetch = (
        f"curl -sS --noproxy '' --proxy {FRONTEND_IP}:3128 http://iam.scenario.example.org/bans.txt"
    )
    assert "trudy" in run_on("organisation", fetch)
    assert "node2" in run(*CURL, f"https://{FRONTEND_IP}:8443/")
    assert "NRPE v" in run_on(
        "organisation", f"/usr/lib/nagios/plugins/check_nrpe -t 60 -H {FRONTEND_IP}"
    )


CHECKS = (
    secrets_reach_the_same_guest,
    quarantine_remembers,
    ec2_has_the_key_pair,
    partner_reaches_the_guest,
    appliances_are_served,
    endorsed_image_is_the_signed_one,
    ldap_and_x509_users_log_in,
    bans_hold,
    banned_publisher_stays_withdrawn,
    home_is_closed_to_grid_jobs,
    costs_and_remote_hours_are_kept,
    apel_gets_the_same_vm,
    occi_lists_a_template,
    idle_sees_the_vms,
    cluster_has_three_votes,
    cache_and_monitoring_answer,
)
