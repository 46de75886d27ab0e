"""Time starting VMs from one image with OpenNebula's LVM and ssh transfer drivers.

    .venv/bin/python benchmarks/lvm.py CHECKOUT [--release release-7.4.0] [--machines 20]

CHECKOUT is a clone of https://github.com/OpenNebula/one; the drivers, the sudo rules and the cron
job are taken from it. This starts two hypervisors in the lab, deploys the stage `storage`, and
gives them what the role opennebula_node adds for LVM. oned does not run: the drivers get their
arguments from this program, and the VM descriptions from files. libvirt starts each VM as oneadmin,
under AppArmor; its disk has a boot sector that writes to the serial port. At the end a node is
restarted, and must have its volumes again.
"""

from __future__ import annotations

import argparse
import base64
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.lab.inventory import write_inventory  # noqa: E402
from b2ct.lab.lab import Lab  # noqa: E402
from tests.lab import packages  # noqa: E402
from tests.lab.runs import play_checked, running_lab, until  # noqa: E402
from tests.support.media.boot_sector import GREETING, SECTOR, domain_xml  # noqa: E402

NODES = ("control1", "node1")
DATASTORES = "/var/lib/one/datastores"
IMAGE = f"{DATASTORES}/1/image"
IMAGE_MIB = 64
#: By transfer driver: the ID of the system datastore, and the image's source.
DRIVERS = {"ssh": (0, IMAGE), "fs_lvm_ssh": (100, IMAGE), "lvm": (101, "vg-one-100/img-one-1")}
SOURCES = (
    "src/tm_mad",
    "src/datastore_mad/remotes",
    "src/mad",
    "share/pkgs/sudoers",
    "share/etc/cron.d",
)
INSTALL_SCRIPT = (ROOT / "benchmarks/programs/install_drivers.sh").read_text()
IMPORT_SCRIPT = (ROOT / "benchmarks/programs/import_image.sh").read_text()


def run(lab: Lab, node: str, command: str, stdin: str | None = None, *, user: str = "root") -> str:
    """Return the output of a command that must succeed."""
    script = shlex.quote(f"cd / && export RUBYLIB=/usr/lib/one/ruby && {command}")
    result = lab.run(node, f"runuser -u {user} -- sh -c {script}", stdin=stdin, limit_s=1800)
    if result.returncode:
        raise SystemExit(f"{node}: {command[:200]}\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def install(lab: Lab, checkout: Path, release: str) -> None:
    """Install the transfer drivers of an OpenNebula release and the test image on the nodes."""
    argv = ["git", "-C", str(checkout), "archive", "--format=tar.gz", release, *SOURCES]
    archive = base64.b64encode(
        subprocess.run(argv, capture_output=True, check=True).stdout
    ).decode()
    role_vars = yaml.safe_load((ROOT / "roles/opennebula_node/vars/Debian.yml").read_text())
    ssh_key = run(lab, NODES[0], "ssh-keygen -qt ed25519 -N '' -f /root/key && cat /root/key")

    def install_on(node: str) -> None:
        front_end_packages = ["ruby", "file"] if node == NODES[0] else []
        packages.install(
            lab,
            node,
            "qemu-utils",
            *role_vars["__opennebula_node_lvm_packages"],
            *front_end_packages,
        )
        run(lab, node, f"KEY='{ssh_key}'\n{INSTALL_SCRIPT}", archive)

    with ThreadPoolExecutor() as pool:
        list(pool.map(install_on, NODES))
    import_command = f"IMAGE={IMAGE} IMAGE_MIB={IMAGE_MIB}\n{IMPORT_SCRIPT}"
    run(lab, NODES[0], import_command, base64.b64encode(SECTOR).decode(), user="oneadmin")


def clone(lab: Lab, driver: str, vm_id: int) -> None:
    """Create a VM's disk with the transfer driver, as oned does in the state PROLOG."""
    (datastore_id, source) = DRIVERS[driver]
    node = NODES[vm_id % 2]
    vm_xml = f"""<VM><ID>{vm_id}</ID><STATE>3</STATE><LCM_STATE>1</LCM_STATE>
<TEMPLATE><DISK><DISK_ID>0</DISK_ID><IMAGE_ID>1</IMAGE_ID><DATASTORE_ID>100</DATASTORE_ID>
<SIZE>{IMAGE_MIB}</SIZE><ORIGINAL_SIZE>{IMAGE_MIB}</ORIGINAL_SIZE><TM_MAD>{driver}</TM_MAD></DISK></TEMPLATE>
<HISTORY_RECORDS><HISTORY><HOSTNAME>{node}</HOSTNAME><DS_ID>{datastore_id}</DS_ID><TM_MAD>{driver}</TM_MAD>
</HISTORY></HISTORY_RECORDS></VM>"""
    script = f"/var/lib/one/remotes/tm/{driver}/clone"
    driver_args = f"{NODES[0]}:{source} {node}:{DATASTORES}/{datastore_id}/{vm_id}/disk.0 {vm_id} 1"
    command = (
        f"cat >/var/lib/one/objects/vm-{vm_id} && runuser -u oneadmin -- {script} {driver_args}"
    )
    run(lab, NODES[0], command, vm_xml)


def start(lab: Lab, driver: str, vm_id: int) -> None:
    """Start a VM, and wait until it has run the boot sector of its disk."""
    node = NODES[vm_id % 2]
    folder = f"{DATASTORES}/{DRIVERS[driver][0]}/{vm_id}"
    disk_type, source_attribute = ("file", "file") if driver == "ssh" else ("block", "dev")
    disk = f"""<disk type="{disk_type}"><driver name="qemu" type="raw" cache="none"/>
<source {source_attribute}="{folder}/disk.0"/><target dev="vda"/></disk>"""
    text = domain_xml(f"one-{vm_id}", disk, f"{folder}/serial")
    run(lab, node, "virsh -c qemu:///system create /dev/stdin", text)
    until(
        f"one-{vm_id} has started",
        lambda: GREETING in run(lab, node, f"cat {folder}/serial"),
        limit_s=900,
    )


def timed(step: Callable[[Lab, str, int], None], lab: Lab, driver: str, vm_ids: range) -> float:
    """Return the seconds that ``step`` (``clone`` or ``start``) takes for all VMs.

    VMs start four at a time. Disks are cloned one at a time, because under emulation the driver lvm
    times out on its own lock.
    """
    started_at = time.monotonic()
    with ThreadPoolExecutor(1 if step is clone else 4) as pool:
        list(pool.map(lambda vm_id: step(lab, driver, vm_id), vm_ids))
    return time.monotonic() - started_at


def restart(lab: Lab, node: str) -> int:
    """Reboot a node, wait until its logical volumes are active, and return their number.

    A VM's disk.0 is a symbolic link to its volume, and dangles while the volume is inactive.
    """
    find_links = f"find {DATASTORES} -name disk.0 -type l"
    run(lab, node, "sync")
    lab.power(node, "reboot")
    lab.await_ssh(lab.running.guest(node))
    until(
        "the volumes are active", lambda: not run(lab, node, f"{find_links} -xtype l"), limit_s=900
    )
    return len(run(lab, node, find_links).split())


def main(arguments: Sequence[str] | None = None) -> None:
    """Start the lab, measure, print the results, and remove the lab."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("checkout", type=Path, help="a git repository of OpenNebula's source")
    parser.add_argument("--release", default="release-7.4.0", help="its tag")
    parser.add_argument("--machines", type=int, default=20)
    parser.add_argument("--drivers", nargs="+", choices=DRIVERS, default=list(DRIVERS))
    options = parser.parse_args(arguments)
    with (
        tempfile.TemporaryDirectory(prefix="b2ct-lvm-") as temporary,
        running_lab(ROOT / "tests/lab/sites/lvm2", Path(temporary)) as lab,
    ):
        print("running the stage storage, installing the drivers", file=sys.stderr, flush=True)
        play_checked(write_inventory(lab.folder, lab.running), ROOT / "playbooks" / "storage.yml")
        install(lab, options.checkout, options.release)
        print("| driver | making the disks | starting the machines |\n|---|---|---|", flush=True)
        for index, driver in enumerate(options.drivers):
            vm_ids = range(index * options.machines, (index + 1) * options.machines)
            clone_s, start_s = (timed(step, lab, driver, vm_ids) for step in (clone, start))
            print(f"| `{driver}` | {clone_s:.0f} s | {start_s:.0f} s |", flush=True)
            for node in NODES:
                run(lab, node, "virsh list --name | xargs -rn1 virsh destroy")
        print(f"\nAfter a restart, {NODES[1]} has its {restart(lab, NODES[1])} volumes again.")


if __name__ == "__main__":
    main()
