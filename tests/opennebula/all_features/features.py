"""Checks that use each feature from outside, and find the state that the scenario has given it."""

from __future__ import annotations

import hashlib
import json
from decimal import Decimal
from xml.etree import ElementTree

from tests.containers.grid import Submitter
from tests.opennebula import apel
from tests.opennebula.all_features.settings import HOST_KEY
from tests.opennebula.cloud_user import Guest, as_user, ec2
from tests.opennebula.first_site import FOLDER, FRONT, attempt, on, oneadmin, run
from tests.support.waiting import until

#: The report of `b2ct usage` before the backup.
SAVED_USAGE = FOLDER / "usage.json"
#: What APEL has got of the guest before the backup.
SAVED_APEL = FOLDER / "apel.json"
THROUGH_FILTER = f"ONE_XMLRPC=https://{FRONT}/RPC2"
CURL = ("curl", "--silent", "--noproxy", "*", "--cacert", "ca.pem")


def pool(kind: str) -> ElementTree.Element:
    return ElementTree.fromstring(oneadmin(f"one{kind} list --xml"))


def vm_ids(condition: str) -> list[str]:
    return [vm.findtext("ID", "") for vm in pool("vm").findall(f"VM{condition}")]


def vm_named(name: str) -> Guest:
    (vm_id,) = vm_ids(f"[NAME='{name}']")
    return Guest(vm_id)


def as_anna(command: str) -> str:
    result = as_user("anna", f"{THROUGH_FILTER} {command}")
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def ec2_instance() -> Guest:
    tagged = ec2("anna").describe_instances(Filters=[{"Name": "tag:Name", "Values": ["suspect"]}])
    (reservation,) = tagged["Reservations"]
    (instance,) = reservation["Instances"]
    return Guest(int(instance["InstanceId"].removeprefix("i-"), 16))


def released_nics() -> str:
    return on("node1", "nft list set bridge b2ct_jail free")


def usage() -> dict:
    on("control1", "systemctl start b2ct-usage")
    return json.loads(run("b2ct", "usage", "torino", "--json"))


def apel_record() -> dict[str, str]:
    name = f"one-{vm_named('se01').id}"
    return [record for record in apel.send() if record["MachineName"] == name][-1]


def secrets_reach_the_same_guest() -> None:
    guest = vm_named("se01")
    emptied = guest.ssh("test -e /run/first-boot && rm -f /run/secrets/.ready /run/secrets/*")
    assert emptied.returncode == 0, emptied.stderr
    read = "cat /run/secrets/hostkey.pem"
    until("it has its secret", lambda: guest.ssh(read).stdout == HOST_KEY, pause_s=8)


def quarantine_remembers() -> None:
    """No scan passes any more, so only the stored result keeps the guest released."""
    guest = vm_named("se01")
    suspect = ec2_instance()
    assert guest.is_free()
    assert f"one-{guest.id}-0" in released_nics()
    assert not suspect.is_free()
    assert f"one-{suspect.id}-0" not in released_nics()


def ec2_has_the_key_pair() -> None:
    assert [key["KeyName"] for key in ec2("anna").describe_key_pairs()["KeyPairs"]] == ["laptop"]


def partner_reaches_the_guest() -> None:
    scan = ("podman", "exec", "organisation", "ssh-keyscan", "-T", "20", "-t", "ed25519")
    address = vm_named("se01").address
    until("the tunnel works", lambda: "ssh-ed25519" in attempt(*scan, address).stdout, pause_s=5)


def appliances_are_served() -> None:
    appliances = pool("marketapp").findall("MARKETPLACEAPP[UNAME='anna']")
    assert "analysis" in [appliance.findtext("NAME") for appliance in appliances]
    for appliance in appliances:
        retries = ("--fail", "--retry", "8", "--retry-all-errors")
        run(*CURL, *retries, "--output", "download", appliance.findtext("SOURCE", ""))
        digest = hashlib.md5((FOLDER / "download").read_bytes(), usedforsecurity=False)
        assert digest.hexdigest() == appliance.findtext("MD5")


def endorsed_image_is_the_signed_one() -> None:
    source = pool("image").findtext("IMAGE[NAME='endorsed']/SOURCE")
    digest = on("control1", f"sha256sum {source}").split()[0]
    assert digest in max((FOLDER / "images").glob("SHA256SUMS-*")).read_text()


def ldap_and_x509_users_log_in() -> None:
    login = "echo grace:word-of-grace >/tmp/grace; ONE_AUTH=/tmp/grace"
    assert "physics" in on("control1", f"{login} {THROUGH_FILTER} oneuser show")
    for file in ("emmy.pem", "emmy.key"):
        on("control1", f"cat >/tmp/{file}", on("organisation", f"cat /srv/institute/{file}"))
    login = "oneuser login emmy --force --x509 --cert /tmp/emmy.pem --key /tmp/emmy.key"
    variables = f"export HOME=$(mktemp -d) {THROUGH_FILTER}"
    assert "b2ct_x509" in on("control1", f"{variables}; {login}; oneuser show")


def bans_hold() -> None:
    assert pool("user").findtext("USER[NAME='eve']/ENABLED") == "0"
    statuses = {name: Submitter(sub=name).status() for name in ("pilot", "mallory", "trudy")}
    assert statuses == {"pilot": "200", "mallory": "403", "trudy": "403"}


def banned_publisher_stays_withdrawn() -> None:
    """Only the database has this ban."""
    users = json.loads(run("b2ct", "user", "list", "torino", "--json"))["users"]
    assert [user["state"] for user in users if user["name"] == "alan"] == ["banned"]
    url = pool("marketapp").findtext("*[UNAME='alan']/SOURCE", "")
    assert run(*CURL, "--output", "download", "--write-out", "%{http_code}", url) == "404"


def home_is_closed_to_grid_jobs() -> None:
    read = "cat /srv/batch/phys/thesis"
    assert on("control1", f"runuser -u nobody {read}") == "draft\n"
    assert on("control1", "stat --format=%U /srv/batch/phys/thesis") == "phys\n"
    assert "Permission denied" in on("control1", f"! runuser -u grid-belle {read} 2>&1")


def costs_and_remote_hours_are_kept() -> None:
    saved = json.loads(SAVED_USAGE.read_text())
    current = usage()
    assert Decimal(current["total"]["cost"]) >= Decimal(saved["total"]["cost"]) > 0
    assert current["abroad"][0]["wall_hours"] >= saved["abroad"][0]["wall_hours"] > 0


def apel_gets_the_same_vm() -> None:
    """With another UUID, APEL would count its time twice."""
    saved = json.loads(SAVED_APEL.read_text())
    current = apel_record()
    assert current["VMUUID"] == saved["VMUUID"]
    assert int(current["WallDuration"]) > int(saved["WallDuration"])


def occi_lists_a_template() -> None:
    template_id = pool("template").findtext("*[NAME='tenant']/ID")
    request = ("--user", "tenant:password-of-tenant", "--header", "Accept: text/plain")
    assert f"Category: {template_id};" in run(*CURL, *request, f"https://{FRONT}:11443/-/")


def idle_sees_the_vms() -> None:
    on("control1", "systemctl start b2ct-idle")
    report = json.loads(run("b2ct", "idle", "torino", "--json"))
    assert report["running"] >= len(vm_ids("[UNAME='anna']")) > 0


def cluster_has_three_votes() -> None:
    for member in ("node1", "node2"):
        assert "Total votes: 3" in " ".join(on(member, "corosync-quorumtool -s").split())
    # It would fence node1, and has never restarted.
    fence_calls = on("node2", "cat /run/fence_test.told").split()
    assert "action=monitor" in fence_calls
    assert not {"action=off", "action=reboot"}.intersection(fence_calls)


def cache_and_monitoring_answer() -> None:
    fetch = f"curl -sS --noproxy '' --proxy {FRONT}:3128 http://iam.scenario.example.org/bans.txt"
    assert "trudy" in on("organisation", fetch)
    assert "node2" in run(*CURL, f"https://{FRONT}:8443/")
    assert "NRPE v" in on("organisation", f"/usr/lib/nagios/plugins/check_nrpe -t 60 -H {FRONT}")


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
