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
from b2ct.opennebula.workers import software
from b2ct.shared.node.programs.trial_hypervisor import run_script
from tests.boot.qemu import Drive, QemuVm, VmSpec
from tests.containers.vendor import run
from tests.cvmfs import real
from tests.cvmfs.world import CACHE_ADDRESS, NAME_SERVER, CvmfsRig, cache_log
from tests.support.installers.worker_boot import MAC, make_context_iso
from tests.support.pages import section
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

HOW_TO = section(
    "optional/run-workers-and-batch-jobs.md", "Provide DIRAC workers to a virtual organisation (VO)"
)
#: The pilot keeps running like a real job, because DIRAC powers a worker off when its pilot exits.
PILOT_SCRIPT = """\
cksum </cvmfs/belle.cern.ch/data/000
/cvmfs/belle.kek.jp/bin/hello
/cvmfs/belle.cern.ch/bin/echo "a job of $(id -un)"
echo ended
sleep infinity"""
_NIC_ARGS = (
    *("-netdev", "tap,id=site,ifname=worker,script=no,downscript=no"),
    *("-device", f"virtio-net-pci,netdev=site,mac={MAC},romfile="),
)
#: Runs a command as on a workstation that knows the mirror's name, and trusts its certificate.
_WORKSTATION_SCRIPT = f"""
for file in /etc/hosts /etc/ssl/certs/ca-certificates.crt; do
    cp $file "$0"; mount --bind "$0/${{file##*/}}" $file
done
echo 127.0.0.1 {real.VENDOR.server} >>/etc/hosts
cat {real.FOLDER}/ca.pem >>/etc/ssl/certs/ca-certificates.crt
exec "$@"
"""
CONTROL_ADDRESS = "10.20.0.11"
#: Sets up the gateway and NAT that the control node provides for the handbook's worker network.
_GATEWAY_SCRIPT = f"""
ip tuntap add worker mode tap; ip link set worker up master site
for one in 10.213.0.1/22 {CONTROL_ADDRESS}; do ip address add $one dev site; done
nft 'add table nat; add chain nat out {{ type nat hook postrouting priority srcnat; }}'
nft add rule nat out ip saddr 10.213.0.0/22 ip daddr != 10.213.0.0/22 snat to {CONTROL_ADDRESS}
"""


def site_with_image(folder: Path, mirror: str) -> Path:
    """Write a new site, add a cache and the handbook's workers, and build their image."""
    site = folder / "torino"

    def run_b2ct(*arguments: str) -> None:
        program = Path(sys.executable).with_name("b2ct")
        argv = ["unshare", "--mount", "sh", "-ec", _WORKSTATION_SCRIPT, folder, program, *arguments]
        subprocess.run(argv, check=True)

    answers = f"--yes --release debian-13 --domain cloud.example.org --dns {NAME_SERVER}"
    answers += " --vm-range 10.20.0.200-10.20.0.249"
    run_b2ct("new", str(site), *answers.split(), "--admin", "ada", "--ssh-key", SSH_KEY)
    extra_settings = {
        "nodes": {"cache1": {"roles": ["cache"], "addresses": {"service": CACHE_ADDRESS}}},
        "cvmfs": {
            "package_repository": mirror,
            "gpg_key": f"{mirror}/{real.VENDOR.key_file}",
            "gpg_fingerprint": real.VENDOR.fingerprint,
        },
    }
    site_yaml = yaml.compose((site / "site.yml").read_text())
    for block in (yaml.safe_dump(extra_settings), *site_yaml_blocks(HOW_TO)):
        site_yaml = merge_yaml_nodes(site_yaml, yaml.compose(block))
    (site / "site.yml").write_text(yaml.serialize(site_yaml))
    run_b2ct("check", str(site))
    run_b2ct("image", "build", str(site), "--worker", "--release", real.RELEASE)
    return site


def user_data() -> str:
    """Return user data like DIRAC's ``CloudComputingElement._getMetadata`` for OpenNebula."""
    template = yaml.safe_load(real.path_from_env("DIRAC_TEMPLATE").read_text())
    for file in template["write_files"]:
        if file["content"] == "EXECUTABLE_STR":
            file["content"] = PILOT_SCRIPT
    message = MIMEMultipart()
    message.attach(MIMEText(yaml.dump(template), "cloud-config", "utf-8"))
    return base64.b64encode(str(message).encode()).decode()


def worker_vm(
    folder: Path, system_image: Path, ssh_key: Path, address: str, rig: CvmfsRig
) -> QemuVm:
    """Return a worker VM with the context that its virtual network would provide."""
    networks = inventory(rig.site).site_variables["opennebula_objects_networks"]
    network = next(candidate for candidate in networks if candidate["name"] == "machines")[
        "attributes"
    ]
    context_values = {f"ETH0_{name}": network[name] for name in ("GATEWAY", "DNS", "SEARCH_DOMAIN")}
    context_values |= {"ETH0_IP": address, "ETH0_MTU": network["GUEST_MTU"]}
    context_values |= {
        "ETH0_MASK": network["NETWORK_MASK"],
        "ETH0_NETWORK": network["NETWORK_ADDRESS"],
    }
    context_values |= {"USER_DATA": "", "USER_DATA_ENCODING": ""}
    context_values |= {"USERDATA": user_data(), "USERDATA_ENCODING": "base64"}
    folder.mkdir()
    disk = folder / "disk.qcow2"
    run(
        "qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", str(system_image), str(disk), "6G"
    )
    drives = (
        Drive(disk, "virtio", boot=True, format="qcow2", keep_writes=True),
        # Debian 12's cloud kernel has no AHCI driver.
        Drive(make_context_iso(folder, ssh_key, **context_values), "scsi-cd"),
    )
    return QemuVm(VmSpec("worker", drives=drives, memory_mib=1024, extra=_NIC_ARGS), folder)


def wait_for_pilot(
    rig: CvmfsRig, worker: QemuVm, address: str, ssh_key: Path
) -> tuple[str, list[str]]:
    """Wait for the pilot; return its output and the problems of ``b2ct workers check``."""

    def as_root(script: str) -> str:
        return run_script(address, 22, "root", str(ssh_key), script)

    worker.wait_for(r"worker-7 login:", limit_s=1200)
    wait_script = "until grep -qsx ended /mnt/dirac/startup.log; do sleep 5; done; echo ended"
    until("the pilot has run", lambda: as_root(wait_script) == "ended\n", 1800, pause_s=5)
    cvmfs_state = as_root("findmnt -n -o FSTYPE /cvmfs; cat /etc/cvmfs/default.local")
    assert cvmfs_state == f"autofs\n{software.DIRAC_SETTINGS}"
    output = as_root(software.worker_script(rig.site, rig.site.workers["belle"]))
    return as_root("cat /mnt/dirac/startup.log"), software.worker_problems(output)


def test_dirac_worker_vms_run_cvmfs_software_through_the_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Build the worker image, and boot two VMs in turn whose DIRAC pilot reads from CVMFS.

    The first VM makes the cache download a data file once, and the second gets nearly all from the
    cache. ``rig.sent`` counts the origin server's bytes by route.
    """
    monkeypatch.setenv("B2CT_BASE_DIR", str(real.FOLDER / "base"))
    monkeypatch.setenv("no_proxy", real.VENDOR.server)
    with real.VENDOR.serving(real.package_repository()) as mirror:
        site = site_with_image(tmp_path, mirror)
    image = worker_image(load_site(site))
    ssh_key = tmp_path / "id"
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(ssh_key))
    with CvmfsRig(tmp_path, site).entered() as rig, rig.cache() as cache:
        run("sh", "-ec", _GATEWAY_SCRIPT)
        origin_bytes = []
        for address in ("10.213.0.10", "10.213.0.11"):
            rig.sent.clear()
            with worker_vm(tmp_path / address, image.system, ssh_key, address, rig) as worker:
                pilot_output, problems = wait_for_pilot(rig, worker, address, ssh_key)
            print(f"\n{address}: {rig.sent}, {worker.cpu_s:.0f} s of processor time")
            assert pilot_output.splitlines() == [
                real.data_checksum(1), "hello from belle.kek.jp", "a job of dirac", "ended",
            ]  # fmt: skip
            logs = {"cache1": cache_log(cache, CONTROL_ADDRESS)}
            assert [*problems, *software.cache_problems(logs, warm=bool(origin_bytes))] == []
            assert set(rig.sent) == {"cache"}
            origin_bytes.append(rig.sent.total())
    assert real.DATA_FILE_SIZES[0] < origin_bytes[0] < 1.05 * real.DATA_FILE_SIZES[0]
    assert origin_bytes[1] < 0.01 * origin_bytes[0]
