"""Follow the how-to pages on site-to-site VPNs and cloud bursting, on two new sites.

The sites come from `b2ct new`. The tests run in file order, with the real OpenNebula and Slurm, and
emulated workers.
"""

from __future__ import annotations

import base64
import json
import os
import re
import shlex
from xml.etree import ElementTree

import boto3
import yaml

from tests.opennebula import first_site, small_guest
from tests.opennebula.batch_queue import (
    SMALL_WORKER,
    WORKER_START_TIMEOUT_S,
    add_queue,
    serve_homes,
)
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    SITE,
    add_to_vault,
    code_block,
    edit_site,
    oneadmin,
    run,
    run_on,
    run_unchecked,
)
from tests.support.pages import section
from tests.support.waiting import until

HOW_TO = section("optional/connect-to-other-clouds.md", "Set up cloud bursting")
PARTNER_ADDRESS = "10.89.0.31"
PASSWORD = "not-a-real-password"
EC2_SECRET = "not-a-real-key-for-ec2"
ORIGIN = "packages.scenario.example.org"
JOB_SCRIPT = f"""#!/bin/sh
curl -sS --proxy {FRONTEND_IP}:3128 http://{ORIGIN}/software
grep -rlsa '[P]rivateKey =\\|[U]SERDATA=' /etc /run /var/lib /var/log /dev/sr0
test -d /sys/module/wireguard && echo kernel
echo "$SLURM_JOB_PARTITION" >"at-$SLURM_JOB_ID"
until test -e "go-$SLURM_JOB_PARTITION"; do sleep 5; ls >/dev/null; done
"""


def how_to_settings(index: int) -> dict:
    """Return the how-to page's YAML block with this index, parsed."""
    return yaml.safe_load(code_block(HOW_TO, "yaml", index))


def as_batch_user(command: str, feed: str | None = None) -> str:
    """Run a command on control1 as the batch user phys, and return its output."""
    return run_on("control1", f"runuser -l phys -c {shlex.quote(command)}", feed).strip()


def vm_names(node: str) -> list[str]:
    """Return the names of the VMs in the cloud whose front-end is ``node``."""
    pool = ElementTree.fromstring(oneadmin("onevm list --xml", node))
    return [name_element.text for name_element in pool.findall("VM/NAME")]


def status() -> dict:
    return json.loads(run_unchecked("b2ct", "status", "torino", "--json").stdout)


def make_single_node(site: dict, name: str, address: str, *roles: str) -> None:
    """Reduce a site to one node, which is front-end, hypervisor and VPN endpoint."""
    node = {"roles": ["control", "hypervisor", *roles], "addresses": {"service": address}}
    site["nodes"] = {name: node}
    site.setdefault("vpn", {"endpoint": address})
    # the small guest cannot run the test VM's measurements
    site["opennebula"].pop("test_template", None)


def configure_padova(site: dict) -> None:
    """Configure the partner site, with its own VM subnet and a quota for torino's workers."""
    make_single_node(site, "partner1", PARTNER_ADDRESS)
    network = yaml.safe_dump(site["networks"]["machines"]).replace("10.213.", "10.214.")
    allow = [{"to": FRONTEND_IP, "protocol": "udp", "ports": [51821]}]
    site["networks"]["machines"] = yaml.safe_load(network) | {"allow": allow}
    site["workers"] = {
        "torino": how_to_settings(2)["workers"]["torino"] | SMALL_WORKER | {"number": 2}
    }
    site["opennebula"] |= how_to_settings(2)["opennebula"]


def configure_torino(site: dict) -> None:
    """Configure the home site with a batch queue that bursts to padova via XML-RPC and EC2."""
    make_single_node(site, "control1", FRONTEND_IP, "cache")
    add_queue(site)
    site |= {"usage": {}, "backup": {"repository": str(FOLDER / "backups")}}
    site["squid"] = {"destinations": [ORIGIN]}
    partner_access = {
        "authority": (FOLDER / "ca.pem").read_text(),
        "user": "torino",
        "type": "torino",
    }
    partner_access |= {"number": 1, "endpoint": f"https://{PARTNER_ADDRESS}/RPC2"}
    ec2_access = {"endpoint": f"https://{PARTNER_ADDRESS}/ec2/", "parameters": {}}
    site["clouds"] = {
        "padova": how_to_settings(0)["clouds"]["padova"] | partner_access,
        "rented": how_to_settings(1)["clouds"]["rented"] | partner_access | ec2_access,
    }


def test_two_sites_are_created_and_exchange_vpn_handovers(monkeypatch) -> None:
    """Each site gets the VPN settings that `b2ct vpn handover` prints for the other one.

    torino's site.yml must then have padova's VM subnet.
    """
    for name in ("torino", "padova"):
        first_site.create_site("none", name=name)
        add_to_vault({"vault_vpn_key": base64.b64encode(os.urandom(32)).decode()}, name)
    small_guest.build(FOLDER / "guest.qcow2")
    monkeypatch.setenv("B2CT_TEST_OPENNEBULA_IMAGE", str(FOLDER / "guest.qcow2"))
    first_site.add_image()
    edit_site(configure_padova, "padova")
    edit_site(lambda site: site.update(vpn={"endpoint": FRONTEND_IP}))
    for name, other in (("torino", "padova"), ("padova", "torino")):
        peer_settings = yaml.safe_load(run("b2ct", "vpn", "handover", name))["vpn"]
        edit_site(
            lambda site, peer_settings=peer_settings: site["vpn"].update(peer_settings), other
        )
    credentials = {"vault_opennebula_user_passwords": PASSWORD, "vault_ec2_secrets": EC2_SECRET}
    add_to_vault({key: {"torino": value} for key, value in credentials.items()}, "padova")
    assert "10.214.0.0/22" in (SITE / "site.yml").read_text()


def test_partner_site_deploys_and_hands_over_its_ca() -> None:
    run("b2ct", "deploy", "padova")
    handover = run("b2ct", "workers", "handover", "padova")
    (FOLDER / "ca.pem").write_text(re.search(r"(?s)-----BEGIN.*?-----END.*?\n", handover)[0])


def test_worker_image_is_built_and_sent_to_partner_once() -> None:
    """A second send finds the image there. Its EC2 ID is then set for the cloud "rented"."""
    edit_site(configure_torino)
    secrets = {
        "vault_opennebula_user_passwords": {"jobs": PASSWORD},
        "vault_cloud_passwords": {"padova": PASSWORD, "rented": EC2_SECRET},
        "vault_backup_password": PASSWORD,
    }
    add_to_vault(secrets)
    run("b2ct", "image", "build", "torino", "--worker")
    send_argv = ("b2ct", "workers", "send-image", "torino", "padova")
    sent = json.loads(run(*send_argv, "--json"))
    assert "already has" in run(*send_argv)
    ec2 = boto3.client(
        "ec2", endpoint_url=f"https://{PARTNER_ADDRESS}/ec2/", region_name="one",
        verify=str(FOLDER / "ca.pem"), aws_access_key_id="torino", aws_secret_access_key=EC2_SECRET,
    )  # fmt: skip
    (image,) = (
        candidate
        for candidate in ec2.describe_images()["Images"]
        if candidate["Name"] == sent["image"]
    )
    edit_site(lambda site: site["clouds"]["rented"].update(image=image["ImageId"]))


def test_home_site_deploys_and_both_sites_pass_verify() -> None:
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/batch.yml").write_text("batch_serve_homes: false\nbatch_lost_minutes: 4\n")
    run("b2ct", "deploy", "torino")
    serve_homes()
    serve = "systemd-run python3 -m http.server --directory /srv/packages 80"
    run_on("packages", f"echo from-the-cache >/srv/packages/software; {serve}")
    first_site.backup("--init")
    until("the tunnel is up", lambda: status()["tunnels"] == {"padova": True}, pause_s=10)
    for name in ("torino", "padova"):
        run("b2ct", "verify", name)


def test_jobs_fill_local_cloud_then_burst_via_xmlrpc_and_ec2() -> None:
    """Three jobs run in three partitions: local, padova via XML-RPC, and "rented" via EC2.

    Each fetches a file through the site's cache, and must find no readable secret. Remote jobs
    print "kernel" for their WireGuard module. A job runs until its file go-PARTITION exists.
    """
    as_batch_user("rm -f go-* at-*; cat >job", JOB_SCRIPT)
    jobs = [as_batch_user("sbatch --parsable job") for _ in range(3)]
    until(
        "all run", lambda: as_batch_user("ls").count("at-") == 3, WORKER_START_TIMEOUT_S, pause_s=10
    )
    assert [as_batch_user(f"cat at-{job}") for job in jobs] == ["jobs", "padova", "rented"]
    output = [as_batch_user(f"cat slurm-{job}.out").split() for job in jobs]
    assert output == [["from-the-cache"], *[["from-the-cache", "kernel"]] * 2]
    assert (len(vm_names("control1")), len(vm_names("partner1"))) == (1, 2)
    assert [cloud["machines"] for cloud in status()["abroad"].values()] == [1, 1]
    assert "no worker runs" not in run("b2ct", "verify", "torino")


def test_workers_of_finished_jobs_are_removed_and_accounted(monkeypatch) -> None:
    """Let two of the three jobs finish, so that only the EC2 worker remains.

    The usage report must count both remote workers. The backup must have the cloud bursting state,
    but no password.
    """
    as_batch_user("touch go-jobs go-padova")
    until("they go", lambda: len(vm_names("control1") + vm_names("partner1")) == 1, pause_s=10)
    assert len(run_on("control1", "wg show b2ct-workers peers").split()) == 1
    usage_rows = json.loads(run("b2ct", "usage", "torino", "--json"))["abroad"]
    assert {row["cloud"] for row in usage_rows if row["wall_hours"] > 0} == {"padova", "rented"}
    assert sum(row["started"] for row in usage_rows) == 2
    first_site.backup()
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    dump = ("dump", "latest", "--path", "/overflow.tar", "/overflow.tar")
    saved_state = run("restic", "--no-cache", "--repo", FOLDER / "backups", *dump)
    assert '"padova"' in saved_state and PASSWORD not in saved_state


def test_remote_worker_ends_when_vpn_and_controller_are_down() -> None:
    """A worker that has lost its site must end by itself, and the site must notice afterwards."""
    assert len(vm_names("partner1")) == 1
    run_on("control1", "systemctl stop b2ct-overflow b2ct-tunnel-workers")
    print(f"gone after {until('it is gone', lambda: not vm_names('partner1'), pause_s=10):.0f} s")
    run_on("control1", "scancel --user phys; systemctl start b2ct-tunnel-workers b2ct-overflow")
    until("it knows", lambda: status()["abroad"]["rented"]["machines"] == 0, pause_s=10)


def test_vpn_key_rotates_and_removed_settings_leave_nothing_behind() -> None:
    """Rotate the workers' VPN key, then remove ``vpn`` and ``clouds`` from site.yml and prune.

    The rotation needs all workers to be powered down, which Slurm shows as "idle~".
    """
    show_key = "wg show b2ct-workers public-key"
    old_key = run_on("control1", show_key)
    until(
        "Slurm knows", lambda: set(as_batch_user("sinfo -h -o %t").split()) == {"idle~"}, pause_s=10
    )
    run("b2ct", "rotate", "torino", "batch")
    assert run_on("control1", show_key) != old_key
    run("b2ct", "plan", "torino", "--full", "--exit-code")
    edit_site(lambda site: [site.pop(name) for name in ("vpn", "clouds")])
    run("b2ct", "deploy", "torino")
    assert run_on("control1", "wg show interfaces; ls /etc/wireguard | grep key || :").strip() == ""
    run_unchecked("b2ct", "prune", "torino", "--consent")
    remaining = run_on(
        "control1", "ls /usr/local/sbin /etc/systemd/system /etc/b2ct; nft list tables"
    )
    assert not re.search("tunnel|overflow|vpn|b2ct_tunnel|b2ct_workers", remaining)
    assert run_on("control1", "cd /etc/b2ct/batch; ls *.cloud-config") == "jobs.cloud-config\n"
