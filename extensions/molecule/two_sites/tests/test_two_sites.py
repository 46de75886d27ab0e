"""The how-to pages on joining sites and on other clouds, on two sites from `b2ct new`.

The tests run in their order, with the real OpenNebula and Slurm, and emulated workers.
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
from tests.opennebula.batch_queue import SLOW_S, SMALL, add_queue, serve_homes
from tests.opennebula.first_site import (
    FOLDER,
    FRONT,
    SITE,
    add_to_vault,
    attempt,
    block,
    edit_site,
    on,
    oneadmin,
    run,
)
from tests.support.pages import section
from tests.support.waiting import until

HOW_TO = section("optional/connect-to-other-clouds.md", "Set up cloud bursting")
PARTNER = "10.89.0.31"
PASSWORD = "not-a-real-password"
SECRET = "not-a-real-key-for-ec2"
ORIGIN = "packages.scenario.example.org"
JOB = f"""#!/bin/sh
curl -sS --proxy {FRONT}:3128 http://{ORIGIN}/software
grep -rlsa '[P]rivateKey =\\|[U]SERDATA=' /etc /run /var/lib /var/log /dev/sr0
test -d /sys/module/wireguard && echo kernel
echo "$SLURM_JOB_PARTITION" >"at-$SLURM_JOB_ID"
until test -e "go-$SLURM_JOB_PARTITION"; do sleep 5; ls >/dev/null; done
"""


def page(number: int) -> dict:
    return yaml.safe_load(block(HOW_TO, "yaml", number))


def user(command: str, feed: str | None = None) -> str:
    return on("control1", f"runuser -l phys -c {shlex.quote(command)}", feed).strip()


def machines(node: str) -> list[str]:
    pool = ElementTree.fromstring(oneadmin("onevm list --xml", node))
    return [one.text for one in pool.findall("VM/NAME")]


def status() -> dict:
    return json.loads(attempt("b2ct", "status", "torino", "--json").stdout)


def one_server(site: dict, name: str, address: str, *roles: str) -> None:
    node = {"roles": ["control", "hypervisor", *roles], "addresses": {"service": address}}
    site["nodes"] = {name: node}
    site.setdefault("vpn", {"endpoint": address})
    site["opennebula"].pop("test_template", None)  # the small guest cannot be measured


def describe_padova(site: dict) -> None:
    one_server(site, "partner1", PARTNER)
    network = yaml.safe_dump(site["networks"]["machines"]).replace("10.213.", "10.214.")
    allow = [{"to": FRONT, "protocol": "udp", "ports": [51821]}]
    site["networks"]["machines"] = yaml.safe_load(network) | {"allow": allow}
    site["workers"] = {"torino": page(2)["workers"]["torino"] | SMALL | {"number": 2}}
    site["opennebula"] |= page(2)["opennebula"]


def describe_torino(site: dict) -> None:
    one_server(site, "control1", FRONT, "cache")
    add_queue(site)
    site |= {"usage": {}, "backup": {"repository": str(FOLDER / "backups")}}
    site["squid"] = {"destinations": [ORIGIN]}
    there = {"authority": (FOLDER / "ca.pem").read_text(), "user": "torino", "type": "torino"}
    there |= {"number": 1, "endpoint": f"https://{PARTNER}/RPC2"}
    ec2 = {"endpoint": f"https://{PARTNER}/ec2/", "parameters": {}}
    site["clouds"] = {
        "padova": page(0)["clouds"]["padova"] | there,
        "rented": page(1)["clouds"]["rented"] | there | ec2,
    }


def test_the_sites_are_written(monkeypatch) -> None:
    for name in ("torino", "padova"):
        first_site.new("none", name=name)
        add_to_vault({"vault_vpn_key": base64.b64encode(os.urandom(32)).decode()}, name)
    small_guest.build(FOLDER / "guest.qcow2")
    monkeypatch.setenv("B2CT_TEST_OPENNEBULA_IMAGE", str(FOLDER / "guest.qcow2"))
    first_site.add_image()
    edit_site(describe_padova, "padova")
    edit_site(lambda site: site.update(vpn={"endpoint": FRONT}))
    for name, other in (("torino", "padova"), ("padova", "torino")):
        given = yaml.safe_load(run("b2ct", "vpn", "handover", name))["vpn"]
        edit_site(lambda site, given=given: site["vpn"].update(given), other)
    logins = {"vault_opennebula_user_passwords": PASSWORD, "vault_ec2_secrets": SECRET}
    add_to_vault({key: {"torino": value} for key, value in logins.items()}, "padova")
    assert "10.214.0.0/22" in (SITE / "site.yml").read_text()


def test_the_partner_is_deployed() -> None:
    run("b2ct", "deploy", "padova")
    text = run("b2ct", "workers", "handover", "padova")
    (FOLDER / "ca.pem").write_text(re.search(r"(?s)-----BEGIN.*?-----END.*?\n", text)[0])


def test_the_image_is_built_and_sent() -> None:
    edit_site(describe_torino)
    secrets = {
        "vault_opennebula_user_passwords": {"jobs": PASSWORD},
        "vault_cloud_passwords": {"padova": PASSWORD, "rented": SECRET},
        "vault_backup_password": PASSWORD,
    }
    add_to_vault(secrets)
    run("b2ct", "image", "build", "torino", "--worker")
    send = ("b2ct", "workers", "send-image", "torino", "padova")
    sent = json.loads(run(*send, "--json"))
    assert "already has" in run(*send)
    ec2 = boto3.client(
        "ec2", endpoint_url=f"https://{PARTNER}/ec2/", region_name="one",
        verify=str(FOLDER / "ca.pem"), aws_access_key_id="torino", aws_secret_access_key=SECRET,
    )  # fmt: skip
    (image,) = (one for one in ec2.describe_images()["Images"] if one["Name"] == sent["image"])
    edit_site(lambda site: site["clouds"]["rented"].update(image=image["ImageId"]))


def test_the_site_is_deployed_and_both_are_accepted() -> None:
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/batch.yml").write_text("batch_serve_homes: false\nbatch_lost_minutes: 4\n")
    run("b2ct", "deploy", "torino")
    serve_homes()
    serve = "systemd-run python3 -m http.server --directory /srv/packages 80"
    on("packages", f"echo from-the-cache >/srv/packages/software; {serve}")
    first_site.backup("--init")
    until("the tunnel is up", lambda: status()["tunnels"] == {"padova": True}, pause_s=10)
    for name in ("torino", "padova"):
        run("b2ct", "verify", name)


def test_jobs_fill_home_and_overflow_by_both_interfaces() -> None:
    user("rm -f go-* at-*; cat >job", JOB)
    jobs = [user("sbatch --parsable job") for _ in range(3)]
    until("all run", lambda: user("ls").count("at-") == 3, SLOW_S, pause_s=10)
    assert [user(f"cat at-{job}") for job in jobs] == ["jobs", "padova", "rented"]
    output = [user(f"cat slurm-{job}.out").split() for job in jobs]
    assert output == [["from-the-cache"], *[["from-the-cache", "kernel"]] * 2]
    assert (len(machines("control1")), len(machines("partner1"))) == (1, 2)
    assert [one["machines"] for one in status()["abroad"].values()] == [1, 1]
    assert "no worker runs" not in run("b2ct", "verify", "torino")


def test_afterwards_their_machines_are_gone(monkeypatch) -> None:
    user("touch go-jobs go-padova")
    until("they go", lambda: len(machines("control1") + machines("partner1")) == 1, pause_s=10)
    assert len(on("control1", "wg show b2ct-workers peers").split()) == 1
    hours = json.loads(run("b2ct", "usage", "torino", "--json"))["abroad"]
    assert {one["cloud"] for one in hours if one["wall_hours"] > 0} == {"padova", "rented"}
    assert sum(one["started"] for one in hours) == 2
    first_site.backup()
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    dump = ("dump", "latest", "--path", "/overflow.tar", "/overflow.tar")
    saved = run("restic", "--no-cache", "--repo", FOLDER / "backups", *dump)
    assert '"padova"' in saved and PASSWORD not in saved


def test_also_when_the_tunnel_is_cut_and_the_controller_is_dead() -> None:
    assert len(machines("partner1")) == 1
    on("control1", "systemctl stop b2ct-overflow b2ct-tunnel-workers")
    print(f"gone after {until('it is gone', lambda: not machines('partner1'), pause_s=10):.0f} s")
    on("control1", "scancel --user phys; systemctl start b2ct-tunnel-workers b2ct-overflow")
    until("it knows", lambda: status()["abroad"]["rented"]["machines"] == 0, pause_s=10)


def test_keys_are_replaced_and_removed_sections_leave_nothing() -> None:
    key = "wg show b2ct-workers public-key"
    before = on("control1", key)
    until("Slurm knows", lambda: set(user("sinfo -h -o %t").split()) == {"idle~"}, pause_s=10)
    run("b2ct", "rotate", "torino", "batch")
    assert on("control1", key) != before
    run("b2ct", "plan", "torino", "--full", "--exit-code")
    edit_site(lambda site: [site.pop(name) for name in ("vpn", "clouds")])
    run("b2ct", "deploy", "torino")
    assert on("control1", "wg show interfaces; ls /etc/wireguard | grep key || :").strip() == ""
    attempt("b2ct", "prune", "torino", "--consent")
    left = on("control1", "ls /usr/local/sbin /etc/systemd/system /etc/b2ct; nft list tables")
    assert not re.search("tunnel|overflow|vpn|b2ct_tunnel|b2ct_workers", left)
    assert on("control1", "cd /etc/b2ct/batch; ls *.cloud-config") == "jobs.cloud-config\n"
