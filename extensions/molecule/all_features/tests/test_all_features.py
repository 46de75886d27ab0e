"""A site from `b2ct new` with all optional features is updated, lost, restored and pruned.

`enter` asserts each command's exit code. In a persistent session, a run resumes at the failed step.
"""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from unittest import mock

from b2ct.shared.node.rounds import FRONTEND_SERVICES
from tests.containers.grid import Submitter, trust
from tests.occi.system import add_rocci
from tests.opennebula import first_site, reader, small_guest
from tests.opennebula.all_features import features, settings
from tests.opennebula.all_features.features import as_anna, list_pool, vm_ids, vm_named
from tests.opennebula.cloud_user import EC2_SECRET, Guest, ec2
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, SITE, edit_site, oneadmin, run, run_on
from tests.opennebula.reader import run_commands
from tests.opennebula.steps import in_order, named_step
from tests.support.waiting import until

NODES = {"control1": FRONTEND_IP, "node1": "10.89.0.21", "node2": "10.89.0.22"}
WITHOUT_FEATURES = FOLDER / "without-features.yml"
#: For each subject of `b2ct rotate`, a node and its files that must change.
KEY_FILES = {
    "oneadmin": ("control1", "/var/lib/one/.ssh/id_rsa"),
    "host-keys": ("node1", "/etc/ssh/ssh_host_ed25519_key"),
    "cluster": ("node2", "/etc/corosync/authkey"),
    "batch": ("control1", "/etc/munge/munge.key /etc/wireguard/b2ct-workers.key"),
    "serveradmin": ("control1", "/var/lib/one/.one/sunstone_auth"),
}
#: Each of these strings is in the output of files/list-traces while the features are deployed, and
#: must be gone after they are pruned.
TRACES = (
    *FRONTEND_SERVICES,
    *("identity", "x509", "usage"),
    *("idle", "batch", "slurm", "dispatcher", "image-cache", "overflow", "tunnel", "grid"),
    *("arc-arex", "squid", "wpad", "prometheus", "metrics", "nrpe", "host-recovery", "corosync"),
    *("qdevice", "qnetd", "pacemaker", "rocci", "apel", "9443", "11443", "51820", "51821"),
)


def checks_after(event: str) -> Iterator[Callable[[], None]]:
    """Return all feature checks as steps whose names start with ``after_<event>_``."""
    return (named_step(f"after_{event}_{check.__name__}", check) for check in features.CHECKS)


def running_vm_of(user: str) -> Guest:
    """Wait until the user has a running VM, and return it. There must be exactly one."""
    condition = f"[UNAME='{user}'][LCM_STATE='3']"
    until(f"a VM of {user} runs", lambda: bool(vm_ids(condition)), pause_s=10)
    (vm_id,) = vm_ids(condition)
    return Guest(vm_id)


def await_no_vm_of(user: str) -> None:
    """Wait until the OpenNebula user owns no VM."""
    until(f"{user} has no VM", lambda: not vm_ids(f"[UNAME='{user}']"), pause_s=10)


def await_ready(kind: str, name: str) -> None:
    """Wait until an image or marketplace appliance is in the state READY."""
    state = f"*[NAME='{name}']/STATE"
    until(f"{name} is ready", lambda: list_pool(kind).findtext(state) == "1", pause_s=5)


def publish_appliance(name: str) -> None:
    """As anna, create a small image and publish it in the community marketplace."""
    as_anna(f"oneimage create --name {name} --datastore default --type DATABLOCK --size 2")
    await_ready("image", name)
    as_anna(f"onemarketapp create --name {name} --image {name} --marketplace community")
    await_ready("marketapp", name)


def cancel_jobs(partition: str) -> None:
    """Cancel the jobs of a Slurm partition, and power down its first worker."""
    run_on("control1", f"scancel --partition {partition}")
    run_on("control1", f"scontrol update nodename={partition}-1 state=power_down_force reason=test")


def feature_traces() -> list[str]:
    """Return what the nodes still show of optional features, as lines that start with the node.

    These are the lines of the script files/list-traces that contain a string of ``TRACES``.
    """
    script = (settings.FILES / "list-traces").read_text()
    lines = [f"{node}: {line}" for node in NODES for line in run_on(node, script).splitlines()]
    return [line for line in lines if re.search("|".join(TRACES), line)]


def leftovers() -> list[dict]:
    """Return what b2ct created but site.yml no longer lists, from `b2ct prune --dry-run`."""
    return json.loads(run("b2ct", "prune", "torino", "--dry-run", "--json"))["leftovers"]


def write_site() -> None:
    """Create the site without optional features, and its secrets, images and signing key."""
    if FOLDER.exists():
        shutil.rmtree(FOLDER)
    first_site.create_site("none", hypervisors=2)
    # The small guest image cannot run the measurements of the test VM.
    edit_site(lambda site: site["opennebula"].pop("test_template"))
    edit_site(lambda site: settings.extend(site, "cloud.yml"))
    shutil.copy(SITE / "site.yml", WITHOUT_FEATURES)
    ec2_secrets = {"anna": EC2_SECRET, "tenant": f"{EC2_SECRET}-tenant"}
    first_site.add_to_vault(settings.VAULT | {"vault_ec2_secrets": ec2_secrets})
    small_guest.build(FOLDER / "guest.qcow2")
    first_site.add_image(FOLDER / "guest.qcow2")
    run("qemu-img", "create", "-f", "qcow2", "blank.qcow2", "16M")
    run("podman", "cp", "blank.qcow2", "organisation:/srv/iam/")
    run("minisign", "-G", "-W", "-s", "torino.key", "-p", "torino.pub")
    reader.configure_ssh()
    for address in NODES.values():
        reader.accept_host_key(address)


def add_features() -> None:
    """Add all optional features to site.yml, and validate it."""
    values = {
        "organisation_certificate": run_on("organisation", "cat /root/iam.pem"),
        "users_ca": run_on("organisation", "cat /srv/institute/ca.pem"),
        "minisign_key": (FOLDER / "torino.pub").read_text().split()[-1],
        "backups": str(FOLDER / "backups"),
    }
    edit_site(lambda site: settings.extend(site, "features.yml", **values))
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/batch.yml").write_text("batch_serve_homes: false\n")
    with mock.patch.dict(os.environ, first_site.ENVIRONMENT):
        add_rocci()
    run_commands("b2ct check torino")


def deploy() -> None:
    """Deploy the site, and make the test's clients trust its CA."""
    run_commands("b2ct deploy torino")
    # Clients receive the CA certificate only now, so the same CA must survive the restore.
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", FOLDER / "ca.pem")
    trust((FOLDER / "ca.pem").read_text())


def start_vms_on_node1() -> None:
    """Start two VMs as anna: se01, which passes the quarantine scan, and one via EC2.

    node2 is disabled, so that both run on node1. The scenario's scan passes only a VM for which the
    file /run/scanned-ID exists.
    """
    oneadmin("onehost disable node2")
    guest = Guest.find_or_start("anna", "se01")
    run_on("control1", f"touch /run/scanned-{guest.id}")
    client = ec2("anna")
    images = {image["Name"]: image["ImageId"] for image in client.describe_images()["Images"]}
    tags = {"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "suspect"}]}
    client.run_instances(
        ImageId=images["blank"], InstanceType="debian-13", MinCount=1, MaxCount=1,
        TagSpecifications=[tags], ClientToken="suspect",
    )  # fmt: skip
    client.import_key_pair(KeyName="laptop", PublicKeyMaterial=first_site.admin_public_key())


def submit_jobs() -> None:
    """Submit one grid job, and one Slurm job to the cloud bursting partition."""
    assert Submitter().submit("true")
    run_on("control1", "runuser -l phys -c 'sbatch --partition rented --wrap true'")


def write_to_home() -> None:
    """Write a file to a batch user's home directory; later steps check that it survives."""
    run_on("control1", "runuser -l phys -c 'echo draft >thesis; chmod 755 . thesis'")


def endorse_appliance() -> None:
    """Sign the appliance "analysis", and copy it to the organisation's web server."""
    appliance_id = list_pool("marketapp").findtext("*[NAME='analysis']/ID")
    run_commands(
        f"b2ct image endorse torino {appliance_id} images --key torino.key --name endorsed"
    )
    run("podman", "cp", "images", "organisation:/srv/iam/")


def mark_guest() -> None:
    """Wait until se01 leaves quarantine, then create a marker file that a reboot would remove."""
    guest = vm_named("se01")
    until("it is released", guest.is_released, pause_s=10)
    run_on("control1", f"rm -f /run/scanned-{guest.id}")
    guest.wait_for_ssh()
    assert guest.ssh("touch /run/first-boot").returncode == 0


def workers_get_the_current_keys() -> None:
    """Check that the workers' user data has the current munge key and WireGuard public key.

    The user "jobs" owns the local worker, and "tenant" the remote one, which alone needs the VPN.
    The two submitted jobs must be in the queue under their accounts.
    """
    user_data = {}
    for user in ("jobs", "tenant"):
        encoded = running_vm_of(user).xml_value("TEMPLATE/CONTEXT/USERDATA")
        user_data[user] = base64.b64decode(encoded).decode()
        assert run_on("control1", "base64 -w0 /etc/munge/munge.key") in user_data[user]
    assert run_on("control1", "wg show b2ct-workers public-key").strip() in user_data["tenant"]
    jobs = run_on("control1", "squeue --noheader --format=%u:%a").split()
    assert sorted(jobs) == ["grid-belle:belle", "phys:theory"]


def end_remote_worker() -> None:
    """Wait until the remote worker's hours are accounted, then cancel its job to remove it.

    The user "tenant" owns that worker. node2, which an earlier step disabled, is enabled again.
    """

    def has_hours() -> bool:
        return any(month["wall_hours"] for month in features.usage_report()["abroad"])

    until("its hours are counted", has_hours, pause_s=20)
    cancel_jobs("rented")
    oneadmin("onehost enable node2")
    await_no_vm_of("tenant")


def verify_blames_the_vpn_partner() -> None:
    """Check that verify attributes the VPN failure to the partner site, which is not up yet."""
    run_commands("b2ct verify torino control1 --only vpn --json report.json", exit_code=1)
    (host,) = json.loads((FOLDER / "report.json").read_text())["hosts"]
    assert {check["cause"] for check in host["checks"]} == {None, "outside"}


def update_while_the_partner_is_down() -> None:
    """Check that `b2ct update` succeeds, and reports that the VPN to the partner site is down.

    A container exits with code 1 when it reboots, so the helper starts it again.
    """
    output = reader.run_watching_containers("b2ct update torino node1 control1", 1, "start")
    assert "the tunnel to padova is down" in output


def update_has_kept_vms_and_jobs() -> None:
    """Check that the update upgraded packages, moved se01 to node2, and kept VMs and jobs.

    The scenario installs the package hello in the outdated version 0.
    """
    running = list_pool("vm").findall("VM[LCM_STATE='3']")
    assert sorted(vm.findtext("UNAME") for vm in running) == ["anna", "anna", "jobs"]
    assert vm_named("se01").xml_value("HISTORY_RECORDS/HISTORY[SEQ='1']/HOSTNAME") == "node2"
    for node in ("node1", "control1"):
        assert run_on(node, "dpkg-query --show hello").split() != ["hello", "0"]
    assert "grid-belle" in run_on("control1", "squeue --noheader --format=%u")


def start_partner() -> None:
    """Start the partner site's end of the site-to-site VPN."""
    run("podman", "cp", settings.FILES / "start-partner", "organisation:/usr/local/sbin/")
    run_on("organisation", f"start-partner {settings.SITE_PUBLIC_KEY}", settings.PARTNER_KEY)


def ban_a_publisher() -> None:
    """Make alan the owner of an appliance, and then ban him.

    He logs in once beforehand, so that OpenNebula has his account.
    """
    run_on("control1", "echo alan:word-of-alan >/tmp/alan; ONE_AUTH=/tmp/alan oneuser show")
    as_anna("onemarketapp create --name miner --image analysis --marketplace community")
    await_ready("marketapp", "miner")
    oneadmin("onemarketapp chown miner alan")
    run_commands("b2ct user ban torino alan")


def back_up() -> None:
    """Back up the site, and save its usage and APEL records for the checks after the restore."""
    running_vm_of("jobs")
    features.SAVED_USAGE.write_text(json.dumps(features.usage_report()))
    features.SAVED_APEL.write_text(json.dumps(features.apel_record()))
    run_commands("b2ct backup torino --init")


def refuse_harmful_commands() -> None:
    """Check that b2ct refuses to restore over live data, or to rotate keys of running workers."""
    assert "control1 still has" in run_commands("b2ct restore torino", exit_code=2)
    assert "workers run" in run_commands("b2ct rotate torino batch", exit_code=2)


def lose_front_end() -> None:
    """Replace control1 with a new container, like a reinstalled server."""
    reader.recreate_control_node("all_features")


def restore() -> None:
    run_commands("b2ct restore torino")


def worker_of_the_lost_queue_is_removed() -> None:
    """Check that the restore leaves no worker, job or grid job file of the lost Slurm queue."""
    await_no_vm_of("jobs")
    assert run_on("control1", "squeue --noheader; ls -A /srv/batch/.grid") == ""


def rotate(subject: str) -> None:
    """Run `b2ct rotate` for one kind of key, and check that all its key files have changed."""
    node, files = KEY_FILES[subject]
    before = set(run_on(node, f"sha256sum {files}").splitlines())
    run_commands(f"b2ct rotate torino {subject}")
    assert before.isdisjoint(run_on(node, f"sha256sum {files}").splitlines())


def verify() -> None:
    run_commands("b2ct verify torino")


def quarantine_releases_scanned_vm() -> None:
    """Let the quarantined EC2 instance pass its scan, and wait until its NIC is released."""
    suspect = features.ec2_instance()
    # Restart the service to reset its back-off after the failed scans.
    run_on("control1", f"touch /run/scanned-{suspect.id}; systemctl restart b2ct-jail")
    until("it is released", lambda: f"one-{suspect.id}-0" in features.released_nic_set(), pause_s=5)


def stop_queue_and_cluster() -> None:
    """Check that every feature is present on the nodes, then stop local jobs and the cluster.

    The first check proves that ``TRACES`` can detect what a later prune misses. The remote worker
    keeps running: the next deployment must remove it.
    """
    all_traces = "\n".join(feature_traces())
    assert [trace for trace in TRACES if trace not in all_traces] == []
    cancel_jobs("jobs")
    await_no_vm_of("jobs")
    for member in ("node1", "node2"):
        run_on(member, "systemctl stop pacemaker corosync")


def remove_features() -> None:
    """Deploy site.yml without the features, and check that nothing left of them grants access."""
    shutil.copy(WITHOUT_FEATURES, SITE / "site.yml")
    (SITE / "group_vars/batch.yml").unlink(missing_ok=True)
    run_commands("b2ct deploy torino")
    assert [leftover["id"] for leftover in leftovers() if leftover["access"]] == []


def prune_keeps_data() -> None:
    """Check that a prune without ``--delete-data`` keeps home directories and appliances."""
    await_no_vm_of("tenant")
    run_commands("b2ct prune torino --consent")
    assert run_on("control1", "cat /srv/batch/phys/thesis") == "draft\n"
    assert run_on("control1", "ls /var/lib/one/marketplace")


def prune_named_data() -> None:
    """Prune with ``--delete-data`` for all data but one item, which must remain."""
    kept = "control1:folders:usage"  # the last copy of the accounting
    names = {leftover["id"] for leftover in leftovers() if leftover["data"]} - {kept}
    options = " ".join(f"--delete-data '{name}'" for name in sorted(names))
    run_commands(f"b2ct prune torino --consent {options}")
    assert [leftover["id"] for leftover in leftovers()] == [kept]


def features_are_gone() -> None:
    """Check that no trace, data file or OpenNebula object of a feature remains."""
    assert not feature_traces(), "\n".join(feature_traces())
    assert run_on("control1", "find /srv/batch /var/lib/one/marketplace -type f") == ""
    kinds = ("market", "marketapp", "user", "template", "vnet", "datastore", "backupjob")
    names = {name.text for kind in kinds for name in list_pool(kind).findall("*/NAME")}
    removed = {"community", "analysis", "emmy", "jobs", "tenant", "batch", "backups", "nightly"}
    assert not names & removed


def plain_cloud_works() -> None:
    """Check that se01 was never rebooted, and that a new VM starts and can reach it."""
    assert vm_named("se01").ssh("test -e /run/first-boot").returncode == 0
    guest = Guest.find_or_start("anna", "afterwards")
    guest.wait_for_ssh()
    assert guest.reaches(vm_named("se01").address, 22)


test_step = in_order(
    write_site,
    add_features,
    deploy,
    start_vms_on_node1,
    submit_jobs,
    write_to_home,
    named_step("publish", publish_appliance, "analysis"),
    endorse_appliance,
    features.ldap_and_x509_users_log_in,
    mark_guest,
    workers_get_the_current_keys,
    end_remote_worker,
    verify_blames_the_vpn_partner,
    update_while_the_partner_is_down,
    update_has_kept_vms_and_jobs,
    start_partner,
    ban_a_publisher,
    features.secrets_reach_the_same_guest,
    features.quarantine_remembers,
    features.appliances_are_served,
    features.bans_hold,
    features.occi_lists_a_template,
    back_up,
    refuse_harmful_commands,
    lose_front_end,
    restore,
    *checks_after("restore"),
    worker_of_the_lost_queue_is_removed,
    *(named_step(f"rotate_{subject}", rotate, subject) for subject in KEY_FILES),
    named_step("after_rotate_submit_jobs", submit_jobs),
    named_step("after_rotate_publish", publish_appliance, "second"),
    *checks_after("rotate"),
    named_step("after_rotate_workers_get_the_current_keys", workers_get_the_current_keys),
    quarantine_releases_scanned_vm,
    named_step("after_rotate_verify", verify),
    stop_queue_and_cluster,
    remove_features,
    prune_keeps_data,
    prune_named_data,
    features_are_gone,
    plain_cloud_works,
    named_step("after_prune_verify", verify),
)
