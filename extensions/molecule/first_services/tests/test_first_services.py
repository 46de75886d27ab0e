"""Follow the how-to pages on EC2, VM secrets, quarantine, bans and backfill on a new site.

The site comes from `b2ct new`. The tests run in file order, with the real OpenNebula, HTCondor,
nmap and guest agent.
"""

from __future__ import annotations

import base64
import gzip
import io
import json
import os
import re
import shlex
import subprocess
import tarfile
import time
from xml.etree import ElementTree

import pytest
import yaml

from tests.opennebula import cloud_user, first_site, small_guest
from tests.opennebula.cloud_user import EC2_SECRET, URL, as_user, ec2
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    SITE,
    code_block,
    edit_site,
    oneadmin,
    run,
    run_on,
    run_unchecked,
)
from tests.support.pages import DOCS, section
from tests.support.waiting import until

EC2_PAGE = (DOCS / "optional/offer-an-ec2-api.md").read_text()
SERVICE_DOCS = (
    EC2_PAGE,
    section("optional/protect-vms.md", "Deliver secrets to a VM"),
    section("optional/protect-vms.md", "Quarantine new VMs"),
    section("optional/manage-logins-and-bans.md", "Take bans from a list"),
)
MIRROR = "10.89.0.5"
KEYTAB = bytes(range(128, 192))
HOST_KEY = "not-a-real-host-key-" * 3
#: The key in plain text, and in each of the three alignments that it can have within base64.
HOST_KEY_FORMS = [
    HOST_KEY,
    *(base64.b64encode(HOST_KEY[offset : offset + 42].encode()).decode() for offset in range(3)),
]
BACKUP_PASSWORD = "not-a-real-password-of-backups"
USERS = ("ada", "storage", "mallory")
TOFU_TEMPLATE = """
terraform {{
  required_providers {{
    aws = {{ source = "registry.terraform.io/hashicorp/aws" }}
  }}
}}
{provider}
resource "aws_key_pair" "own" {{
  key_name   = "tofu"
  public_key = "{key}"
}}
resource "aws_instance" "one" {{
  ami           = "{image}"
  instance_type = "debian-13"
  key_name      = aws_key_pair.own.key_name
  user_data     = "true"
  tags          = {{ Name = "by tofu" }}
}}
"""


class Guest(cloud_user.Guest):
    def has_secrets(self) -> bool:
        """Return whether the guest has received its host key and its keytab intact."""
        result = self.ssh(
            "cd /run/secrets && test -e .ready && cat hostkey.pem && base64 -w0 *.keytab"
        )
        return result.stdout == HOST_KEY + base64.b64encode(KEYTAB).decode()


def fill_vault(users, ec2_users) -> None:
    """Add the users' passwords, their EC2 secrets and the secrets of se01 to the vault."""
    vault = {
        "vault_opennebula_user_passwords": {name: f"password-of-{name}" for name in users},
        "vault_ec2_secrets": dict.fromkeys(ec2_users, EC2_SECRET),
        "vault_backup_password": BACKUP_PASSWORD,
        "vault_se01_hostkey": HOST_KEY,
        "vault_se01_keytab": base64.encodebytes(KEYTAB).decode(),
    }
    first_site.add_to_vault(vault)


def configure_site(site: dict) -> None:
    """Add the documented service settings, three users and backups to the site."""
    cloud = site["opennebula"]
    for text in SERVICE_DOCS:
        documented = yaml.safe_load(code_block(text, "yaml"))
        documented.pop("opennebula", None)
        site |= documented
    key_attribute = {"SSH_PUBLIC_KEY": first_site.admin_public_key()}
    cloud["users"] |= {name: {"attributes": dict(key_attribute)} for name in USERS}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    template = cloud["templates"]["debian-13"]["attributes"]
    template |= {"MEMORY": 256, "CPU": 0.1, "DISK": [{"IMAGE": "debian-13"}]}
    cloud.pop("test_template")  # the small guest cannot run the test VM's measurements
    site["backup"] = {"repository": str(FOLDER / "backups")}
    site["jail"] |= {"mirrors": ["https://packages.scenario.example.org"]}
    site["jail"]["networks"] = ["service"]
    site["ban_list"]["url"] = "https://packages.scenario.example.org/repo/bans.txt"


def test_site_is_created_with_documented_settings(monkeypatch) -> None:
    """Create the site that all later tests use. The setting ``jail`` enables quarantine."""
    first_site.create_site("10.89.0.200-10.89.0.249", hypervisors=2)
    small_guest.build(FOLDER / "guest.qcow2")
    monkeypatch.setenv("B2CT_TEST_OPENNEBULA_IMAGE", str(FOLDER / "guest.qcow2"))
    first_site.add_image()
    edit_site(configure_site)
    assert "jail:" in (SITE / "site.yml").read_text()


def test_site_deploys_and_passes_verify() -> None:
    fill_vault(USERS, ["ada"])
    run_on("packages", "echo nobody >/srv/packages/repo/bans.txt")
    run("b2ct", "check", "torino")
    run("b2ct", "deploy", "torino")
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", FOLDER / "ca.pem")
    first_site.backup("--init")
    run("b2ct", "verify", "torino")


def test_secret_reaches_owners_vm_but_not_vm_of_same_name() -> None:
    """The users storage and mallory each start a VM se01, but the secrets belong to storage.

    They must stay in RAM, so the owner is refused every action that would save the VM's memory.
    """
    owners_vm, impostor_vm = [Guest.find_or_start(user, "se01") for user in USERS[1:]]
    owners_vm.wait_for_ssh()
    print(f"secrets after {until('it has them', owners_vm.has_secrets, pause_s=1):.0f} s")
    listing = owners_vm.ssh(
        "stat -c '%a' /run/secrets /run/secrets/*; grep secrets /proc/mounts"
    ).stdout
    assert listing.split()[:3] == ["700", "600", "600"] and " ramfs " in listing
    impostor_vm.wait_for_ssh()
    assert impostor_vm.ssh("ls /run/secrets").returncode == 1
    for action in ("suspend", "stop", "snapshot-create", "suspend --schedule +60"):
        refused = as_user("storage", f"onevm {action} {owners_vm.id}")
        assert "Not authorized" in refused.stdout + refused.stderr, action


def test_quarantined_vm_reaches_neighbour_only_after_passing_scan() -> None:
    """The VM fails the scan while it listens on port 23, and its owner cannot release it.

    In quarantine it reaches only the package mirror. The empty file /run/early proves that it could
    not reach its neighbour even during the boot.
    """
    neighbour = Guest.find_or_start("mallory", "se01")
    until("the neighbour is free", neighbour.is_released, pause_s=2)
    image_id = ec2().describe_images()["Images"][0]["ImageId"]
    reservation = ec2().run_instances(
        ImageId=image_id, InstanceType="debian-13", MinCount=1, MaxCount=1,
        UserData=f"nc -ll -p 23 -e true &\nnc -w 3 {neighbour.address} 22 </dev/null >/run/early",
    )  # fmt: skip
    guest = Guest(int(reservation["Instances"][0]["InstanceId"][2:], 16))
    guest.wait_for_ssh()
    until(
        "the owner is told", lambda: "23" in guest.xml_value("USER_TEMPLATE/B2CT_JAIL"), pause_s=2
    )
    self_release = (
        f"echo B2CT_JAIL=free >/tmp/lift; ONE_AUTH=/tmp/ada onevm update -a {guest.id} /tmp/lift"
    )
    assert as_user("ada", f"true; {self_release}").returncode == 0
    assert guest.ssh("cat /run/early").stdout == ""
    assert guest.reaches(MIRROR, 443)
    assert not guest.reaches(MIRROR, 22) and not guest.reaches(FRONTEND_IP, 22)
    assert not guest.reaches(neighbour.address, 22) and not neighbour.reaches(guest.address, 22)
    guest.ssh("killall nc")
    until("it reaches the neighbour", lambda: guest.reaches(neighbour.address, 22), pause_s=2)
    assert neighbour.reaches(guest.address, 22)
    ec2().terminate_instances(InstanceIds=[reservation["Instances"][0]["InstanceId"]])


def test_secret_returns_after_reboot_and_migration_without_leaking() -> None:
    """The secrets are delivered again after a reboot, and also on the VM's new host.

    No file on the nodes or the workstation may contain the key, except root's on the front-end.
    """
    guest = Guest.find_or_start("storage", "se01")
    guest.ssh("touch /run/before")
    assert as_user("storage", f"onevm reboot --hard {guest.id}").returncode == 0
    until("it has restarted", lambda: guest.ssh("test ! -e /run/before").returncode == 0, pause_s=1)
    print(f"secrets after {until('it has them', guest.has_secrets, pause_s=1):.0f} s")
    host = guest.xml_value("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME")
    oneadmin(f"onevm migrate --live {guest.id} {'node1' if host == 'node2' else 'node2'}")
    until("it has moved", lambda: guest.xml_value("LCM_STATE") == "3", pause_s=2)
    assert guest.xml_value("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME") != host
    assert guest.has_secrets() and guest.reaches(Guest.find_or_start("mallory", "se01").address, 22)
    guest.ssh("rm -f /run/secrets/.ready /run/secrets/*")
    until("it gets them on the new host", guest.has_secrets, pause_s=2)
    search = "grep -rlsFf - /etc /var /run /tmp /root /home /srv /usr/local || true"
    files_with_key = {
        node: run_on(node, search, "\n".join(HOST_KEY_FORMS))
        for node in ("control1", "node1", "node2")
    }
    assert files_with_key == {
        "control1": "/etc/b2ct/machine-secrets.json\n",
        "node1": "",
        "node2": "",
    }
    assert run_unchecked("grep", "-rlF", HOST_KEY, FOLDER).stdout == ""
    assert run_on("control1", "stat -c '%U %a' /etc/b2ct/machine-secrets.json") == "root 600\n"


def test_backup_contains_vm_record_but_not_its_secret(monkeypatch) -> None:
    """Search all snapshots, and the unpacked database dump, for the VM se01 and its host key."""
    first_site.backup()
    monkeypatch.setenv("RESTIC_PASSWORD", BACKUP_PASSWORD)
    restic = ("restic", "--no-cache", "--repo", FOLDER / "backups")
    content = b""
    for snapshot in json.loads(run(*restic, "snapshots", "--json")):
        for path in snapshot["paths"]:
            part = subprocess.check_output([*restic, "dump", snapshot["id"], path])
            content += part
            if path == "/database.tar":
                with tarfile.open(fileobj=io.BytesIO(part)) as archive:
                    (dump,) = (name for name in archive.getnames() if name.endswith(".gz"))
                    content += gzip.decompress(archive.extractfile(dump).read())
    assert b"se01" in content
    assert [form for form in HOST_KEY_FORMS if form.encode() in content] == []


def test_htcondor_starts_and_removes_vm_through_ec2() -> None:
    """Submit the job file from `b2ct workers handover`, whose job is an EC2 instance.

    HTCondor runs in the container "packages", and uses the EC2 account of the workers "glide".
    """

    def add_workers(site: dict) -> None:
        size = {"cpu": 1, "memory": "256MiB", "disk": "1GiB"}
        site["workers"] = {"glide": {
            "organisation": "cms", "repositories": [], "image": "debian-13", "size": size,
            "number": 2, "network": "service", "started_by": "ec2",
            "attributes": {"CPU_MODEL": {"MODEL": "qemu64"}},
        }}  # fmt: skip

    edit_site(add_workers)
    fill_vault([*USERS, "glide"], ["ada", "glide"])
    run("b2ct", "deploy", "torino")
    handover = run("b2ct", "workers", "handover", "torino", "--with-password")
    assert EC2_SECRET in handover
    with (FOLDER.parent / "hosts").open("a") as hosts:  # the session's /etc/hosts
        print(FRONTEND_IP, "control1.scenario.example.org", file=hosts)
    assert "capacity for 2 more" in run("b2ct", "workers", "probe", "torino")
    run_on(
        "packages", "apt-get -qq -y --no-install-recommends install condor minicondor >/dev/null"
    )
    run_on(
        "packages",
        f"useradd -m ada2; echo {FRONTEND_IP} control1.scenario.example.org >>/etc/hosts",
    )
    files = {
        "job": re.search(r"universe = .*?\nqueue\n", handover, re.DOTALL)[0],
        "ca.pem": re.search(r"-----BEGIN.*?-----END CERTIFICATE-----\n", handover, re.DOTALL)[0],
        "access-key": "glide",
        "secret-key": EC2_SECRET,
        "user-data": "echo from-htcondor >/run/user-data",
    }

    def as_submitter(command: str, feed: str | None = None) -> str:
        return run_on("packages", f"runuser -l ada2 -c {shlex.quote(command)}", feed)

    for name, content in files.items():
        as_submitter(f"cat >{name}", content)
    setting = "echo GAHP_SSL_CAFILE = /home/ada2/ca.pem >/etc/condor/config.d/ec2.conf"
    run_on("packages", f"{setting}; systemctl restart condor")
    as_submitter("until condor_q >/dev/null; do sleep 2; done; condor_submit job")

    def job_attribute(name: str) -> str:
        assert as_submitter("condor_q -af HoldReason").strip() == "undefined"
        return as_submitter(f"condor_q -af {name}").strip()

    until("it has an instance", lambda: job_attribute("EC2InstanceName")[:2] == "i-", pause_s=3)
    key_file = FOLDER / "job-key"
    key_file.write_text(as_submitter("cat ssh-key.*"))
    key_file.chmod(0o600)
    guest = Guest(int(job_attribute("EC2InstanceName")[2:], 16), str(key_file))
    guest.wait_for_ssh()
    assert guest.ssh("cat /run/user-data").stdout == "from-htcondor\n"
    as_submitter("condor_rm -all")
    until("the machine is gone", lambda: guest.xml_value("STATE") == "6", pause_s=3)
    until("the job is gone", lambda: not as_submitter("condor_q -af JobStatus").strip(), pause_s=3)
    assert "AccessKey" not in run_on("control1", "cat /var/log/nginx/*; journalctl -u b2ct-ec2")


def test_user_vm_preempts_worker_and_workers_backfill_afterwards() -> None:
    """Request more opportunistic workers than fit, then start and remove a user's VM.

    Exactly one worker must be removed for that VM, and a held worker must start once it is gone.
    """

    def worker_ids(xpath_condition: str) -> set[str]:
        pool = ElementTree.fromstring(oneadmin("onevm list --xml"))
        return {
            id_element.text
            for id_element in pool.findall(f"VM[UNAME='glide'][{xpath_condition}]/ID")
        }

    def is_full() -> bool:
        """Return whether no host has a free CPU, and every worker runs or is on hold."""
        hosts = ElementTree.fromstring(oneadmin("onehost list --xml")).findall("HOST/HOST_SHARE")
        free_cpu = [
            int(share.findtext("MAX_CPU")) - int(share.findtext("CPU_USAGE")) for share in hosts
        ]
        return (
            max(free_cpu) < 100 and len(worker_ids(running) | worker_ids(on_hold)) == worker_count
        )

    running, on_hold, worker_count = "LCM_STATE='3'", "STATE='2'", 2 * os.cpu_count() + 1
    edit_site(lambda site: site["workers"]["glide"].update(number=worker_count, opportunistic=True))
    run("b2ct", "deploy", "torino")
    run("b2ct", "image", "stage", "torino", "debian-13")
    image_id = ec2("glide").describe_images()["Images"][0]["ImageId"]
    reservation = ec2("glide").run_instances(
        ImageId=image_id, InstanceType="glide", MinCount=worker_count, MaxCount=worker_count
    )
    until("the workers fill the cloud", is_full, pause_s=3)
    running_before = worker_ids(running)
    user_vm = Guest(as_user("ada", "onetemplate instantiate debian-13 --cpu 1").stdout.split()[-1])
    waited_s = until("it runs", lambda: user_vm.xml_value("LCM_STATE") == "3", pause_s=3)
    print(f"runs after {waited_s:.0f} s")
    (preempted_id,) = running_before - worker_ids(running)
    assert f" {preempted_id} " in run_on("control1", "journalctl -u b2ct-dispatcher")
    worker_count -= 1
    assert as_user("ada", f"onevm terminate --hard {user_vm.id}").returncode == 0
    until("they fill it again", lambda: len(worker_ids(running)) == len(running_before), pause_s=3)
    assert is_full()
    ec2("glide").terminate_instances(
        InstanceIds=[instance["InstanceId"] for instance in reservation["Instances"]]
    )
    until("they are gone", lambda: not worker_ids("STATE"), pause_s=3)


def test_opentofu_plan_is_empty_after_each_apply(monkeypatch) -> None:
    """Create an EC2 instance, change its user data, and destroy it.

    With ``-detailed-exitcode``, `tofu plan` fails if it finds anything to change.
    """
    prefix = os.environ.get("B2CT_TEST_TOFU")
    if not prefix:
        pytest.skip("B2CT_TEST_TOFU is not set")
    provider = code_block(EC2_PAGE, "hcl").replace("https://cloud.example.org/ec2/", URL)
    image = ec2().describe_images()["Images"][0]["ImageId"]
    key = first_site.admin_public_key()
    (FOLDER / "main.tf").write_text(TOFU_TEMPLATE.format(provider=provider, key=key, image=image))
    monkeypatch.setenv("AWS_CA_BUNDLE", str(FOLDER / "ca.pem"))
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", EC2_SECRET)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "ada")
    tofu = f"{prefix}/bin/tofu"
    run(tofu, "init", f"-plugin-dir={prefix}/plugins")
    run(tofu, "apply", "-auto-approve", "-no-color")
    run(tofu, "plan", "-detailed-exitcode", "-no-color")
    (FOLDER / "main.tf").write_text((FOLDER / "main.tf").read_text().replace('"true"', '"date"'))
    assert "0 added, 1 changed" in run(tofu, "apply", "-auto-approve", "-no-color")
    run(tofu, "plan", "-detailed-exitcode", "-no-color")
    run(tofu, "destroy", "-auto-approve", "-no-color")
    assert ec2().describe_key_pairs()["KeyPairs"] == []


def test_ban_list_bans_user_and_only_valid_list_lifts_ban() -> None:
    """oneadmin is never banned. An empty list or an error page does not lift a ban."""

    def banned_after(lines: str) -> str:
        """Publish a ban list, let the service read it, and return the banned users' names."""
        time.sleep(1)  # the list's timestamp has a resolution of one second
        run_on("packages", "cat >/srv/packages/repo/bans.txt", lines)
        wait = "until test -e /run/b2ct-ban-list/state.json; do sleep 1; done"
        run_on("control1", f"systemctl restart b2ct-ban-list; {wait}")
        users = json.loads(run("b2ct", "user", "list", "torino", "--json"))["users"]
        return " ".join(user["name"] for user in users if user["state"] == "banned")

    assert banned_after("mallory\noneadmin\n") == "mallory"
    assert as_user("mallory", "onevm list").returncode
    assert banned_after("") == banned_after("Forbidden\n") == "mallory"
    assert banned_after("/O=Lab/CN=Nobody\n") == ""
    assert as_user("mallory", "onevm list").returncode == 0


def test_redeploy_is_idempotent_and_removed_services_leave_no_files() -> None:
    """After a deployment that changes nothing, remove the services from site.yml and prune.

    Without quarantine, a new VM must reach its neighbour at once.
    """
    events = map(json.loads, run("b2ct", "deploy", "torino", "--full", "--json").splitlines())
    assert [
        event for event in events if event["event"] == "result" and event["status"] == "changed"
    ] == []
    run("b2ct", "plan", "torino", "--full", "--exit-code")
    sections = ("ec2", "machine_secrets", "jail", "ban_list", "workers")
    edit_site(lambda site: [site.pop(name, None) for name in sections])
    run("b2ct", "deploy", "torino")
    assert not re.search("ec2|secrets|jail|ban-list", run_on("control1", "ls /etc/b2ct /run"))
    guest = Guest.find_or_start("ada", "afterwards")
    guest.wait_for_ssh()
    assert guest.reaches(Guest.find_or_start("mallory", "se01").address, 22)
    run("b2ct", "prune", "torino", "--consent")
    for node in ("control1", "node1"):
        remaining_files = run_on(node, "ls /usr/local/sbin /etc/systemd/system /etc/sudoers.d")
        assert not re.search("ec2|secrets|jail|ban-list", remaining_files)
