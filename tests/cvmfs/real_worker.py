"""From `b2ct new` to workers in QEMU, with the real CVMFS client and DIRAC's user data.

See README.md.
"""

from __future__ import annotations

import base64
import subprocess
import sys
from email.mime.multipart import MIMEMultipart
from email.mime.text import MIMEText
from pathlib import Path

import pytest
import yaml

from b2ct.image.workers.debian import worker_image
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node.programs.trial_hypervisor import run_script
from b2ct.opennebula.workers import software
from tests.boot.qemu import Drive, QemuVm, VmSpec
from tests.containers.vendor import run
from tests.cvmfs import real
from tests.cvmfs.world import CACHE, NAME_SERVER, World, cache_log
from tests.support.installers.worker_boot import MAC, make_context_iso
from tests.support.pages import section
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

HOW_TO = section(
    "optional/run-workers-and-batch-jobs.md", "Provide DIRAC workers to a virtual organisation (VO)"
)
#: Like a job, it goes on running: DIRAC switches a worker off when its pilot has ended.
PILOT = """\
cksum </cvmfs/belle.cern.ch/data/000
/cvmfs/belle.kek.jp/bin/hello
/cvmfs/belle.cern.ch/bin/echo "a job of $(id -un)"
echo ended
sleep infinity"""
_CARD = (
    *("-netdev", "tap,id=site,ifname=worker,script=no,downscript=no"),
    *("-device", f"virtio-net-pci,netdev=site,mac={MAC},romfile="),
)
#: Runs a command as on a workstation that knows the mirror's name, and trusts its certificate.
_WORKSTATION = f"""
for file in /etc/hosts /etc/ssl/certs/ca-certificates.crt; do
    cp $file "$0"; mount --bind "$0/${{file##*/}}" $file
done
echo 127.0.0.1 {real.VENDOR.server} >>/etc/hosts
cat {real.FOLDER}/ca.pem >>/etc/ssl/certs/ca-certificates.crt
exec "$@"
"""
CONTROL = "10.20.0.11"
#: What the control node does for the workers' network of the handbook.
_GATEWAY = f"""
ip tuntap add worker mode tap; ip link set worker up master site
for one in 10.213.0.1/22 {CONTROL}; do ip address add $one dev site; done
nft 'add table nat; add chain nat out {{ type nat hook postrouting priority srcnat; }}'
nft add rule nat out ip saddr 10.213.0.0/22 ip daddr != 10.213.0.0/22 snat to {CONTROL}
"""


def site_with_image(folder: Path, mirror: str) -> Path:
    """Write a new site, add a cache and the handbook's workers, and build their image."""
    site = folder / "torino"

    def b2ct(*words: str) -> None:
        program = Path(sys.executable).with_name("b2ct")
        argv = ["unshare", "--mount", "sh", "-ec", _WORKSTATION, folder, program, *words]
        subprocess.run(argv, check=True)

    answers = f"--yes --release debian-13 --domain cloud.example.org --dns {NAME_SERVER}"
    b2ct("new", str(site), *answers.split(), "--admin", "ada", "--ssh-key", SSH_KEY)
    own = {
        "nodes": {"cache1": {"roles": ["cache"], "addresses": {"service": CACHE}}},
        "cvmfs": {
            "package_repository": mirror,
            "gpg_key": f"{mirror}/{real.VENDOR.key_file}",
            "gpg_fingerprint": real.VENDOR.fingerprint,
        },
    }
    text = yaml.compose((site / "site.yml").read_text())
    for lines in (yaml.safe_dump(own), *site_yaml_blocks(HOW_TO)):
        text = merge_yaml_nodes(text, yaml.compose(lines))
    (site / "site.yml").write_text(yaml.serialize(text))
    b2ct("check", str(site))
    b2ct("image", "build", str(site), "--worker", "--release", real.RELEASE)
    return site


def user_data() -> str:
    """As ``_getMetadata`` of DIRAC's CloudComputingElement, and its driver for OpenNebula."""
    template = yaml.safe_load(real.given("DIRAC_TEMPLATE").read_text())
    for file in template["write_files"]:
        if file["content"] == "EXECUTABLE_STR":
            file["content"] = PILOT
    message = MIMEMultipart()
    message.attach(MIMEText(yaml.dump(template), "cloud-config", "utf-8"))
    return base64.b64encode(str(message).encode()).decode()


def machine(folder: Path, system: Path, key: Path, address: str, world: World) -> QemuVm:
    """Return a worker with the context that its virtual network gives."""
    networks = inventory(world.site).site_variables["opennebula_objects_networks"]
    network = next(one for one in networks if one["name"] == "machines")["attributes"]
    values = {f"ETH0_{name}": network[name] for name in ("GATEWAY", "DNS", "SEARCH_DOMAIN")}
    values |= {"ETH0_IP": address, "ETH0_MTU": network["GUEST_MTU"]}
    values |= {"ETH0_MASK": network["NETWORK_MASK"], "ETH0_NETWORK": network["NETWORK_ADDRESS"]}
    values |= {"USER_DATA": "", "USER_DATA_ENCODING": ""}
    values |= {"USERDATA": user_data(), "USERDATA_ENCODING": "base64"}
    folder.mkdir()
    disk = folder / "disk.qcow2"
    run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", str(system), str(disk), "6G")
    drives = (
        Drive(disk, "virtio", boot=True, format="qcow2", keep_writes=True),
        # Debian 12's kernel for virtual machines has no driver for AHCI.
        Drive(make_context_iso(folder, key, **values), "scsi-cd"),
    )
    return QemuVm(VmSpec("worker", drives=drives, memory_mib=1024, extra=_CARD), folder)


def work(world: World, worker: QemuVm, address: str, key: Path) -> tuple[str, list[str]]:
    """Return what the pilot has printed, and what ``b2ct workers check`` finds after it."""

    def as_root(script: str) -> str:
        return run_script(address, 22, "root", str(key), script)

    worker.wait_for(r"worker-7 login:", limit_s=1200)
    waiting = "until grep -qsx ended /mnt/dirac/startup.log; do sleep 5; done; echo ended"
    until("the pilot has run", lambda: as_root(waiting) == "ended\n", 1800, pause_s=5)
    said = as_root("findmnt -n -o FSTYPE /cvmfs; cat /etc/cvmfs/default.local")
    assert said == f"autofs\n{software.DIRAC_SETTINGS}"
    output = as_root(software.worker_script(world.site, world.site.workers["belle"]))
    return as_root("cat /mnt/dirac/startup.log"), software.worker_problems(output)


def test_diracs_workers_run_a_program_through_the_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("B2CT_BASE_DIR", str(real.FOLDER / "base"))
    monkeypatch.setenv("no_proxy", real.VENDOR.server)
    with real.VENDOR.serving(real.package_repository()) as mirror:
        site = site_with_image(tmp_path, mirror)
    image = worker_image(load_site(site))
    key = tmp_path / "id"
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key))
    with World(tmp_path, site).entered() as world, world.cache() as cache:
        run("sh", "-ec", _GATEWAY)
        costs = []
        for address in ("10.213.0.10", "10.213.0.11"):
            world.sent.clear()
            with machine(tmp_path / address, image.system, key, address, world) as worker:
                printed, problems = work(world, worker, address, key)
            print(f"\n{address}: {world.sent}, {worker.cpu_s:.0f} s of processor time")
            assert printed.splitlines() == [
                real.checksum(1), "hello from belle.kek.jp", "a job of dirac", "ended",
            ]  # fmt: skip
            logs = {"cache1": cache_log(cache, CONTROL)}
            assert [*problems, *software.cache_problems(logs, warm=bool(costs))] == []
            assert set(world.sent) == {"cache"}
            costs.append(world.sent.total())
    assert real.SIZES[0] < costs[0] < 1.05 * real.SIZES[0]
    assert costs[1] < 0.01 * costs[0]
