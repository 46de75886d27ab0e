"""Run a lab node as a container, with the same disk image and identity as a QEMU guest."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from b2ct.lab.image import GuestImage
from b2ct.lab.make import IDENTITY_FILE
from b2ct.lab.plan import Guest
from b2ct.lab.running import RunningGuest
from tests.containers.places import RECIPES, SCENARIOS
from tests.lab.cloud.network import SERVICE_BRIDGE, ip, route_like_qemu

_CAPABILITIES = ("AUDIT_WRITE", "DAC_READ_SEARCH", "NET_ADMIN", "NET_RAW", "SYS_ADMIN", "SYS_NICE")
_SCRIPTS = (
    Path(__file__).with_name("container-init.sh"),
    SCENARIOS / "first_cloud/files/like-a-server",
)


def _mount_root(folder: Path, image: GuestImage) -> Path:
    """Mount the image under an overlay that keeps the node's changes; return the root."""
    for name in ("image", "changes", "work", "root"):
        (folder / name).mkdir(exist_ok=True)
    subprocess.run(["mount", "-o", "loop,ro,noload", image.root, folder / "image"], check=True)
    layers = f"lowerdir={folder}/image,upperdir={folder}/changes,workdir={folder}/work"
    subprocess.run(["mount", "-t", "overlay", "-o", layers, "root", folder / "root"], check=True)
    return folder / "root"


def _apply_identity(root: Path, file: Path) -> None:
    """Write the node's identity files and authorized SSH keys into its root file system."""
    identity = json.loads(file.read_text())
    for entry in identity["files"]:
        path = root / entry["path"].lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(entry["content"])
        path.chmod(entry["mode"])
    (root / "etc/b2ctlab/authorized_keys").write_text("\n".join(identity["accounts"][0]["keys"]))


def start(
    planned: Guest, guest: RunningGuest, image: GuestImage, admin: str, *options: str
) -> None:
    """Start the container of a single-NIC node; ``options`` are passed to podman.

    ``planned`` gives the node's NIC and address, and ``guest`` its folder and SSH port. On the
    first start, the node's identity is written into its root file system.
    """
    (nic,) = planned.nics
    is_new = not (guest.folder / "changes").exists()
    root = _mount_root(guest.folder, image)
    if is_new:
        shape_script = (RECIPES / "debian-shape.sh").read_bytes()
        subprocess.run(["chroot", root, "sh"], input=shape_script, check=True)
        _apply_identity(root, guest.folder / IDENTITY_FILE)
    ip(f"netns add {guest.name}")
    peer = f"{nic.name} address {nic.mac} netns {guest.name}"
    ip(f"link add {guest.name} up master {SERVICE_BRIDGE} type veth peer name {peer}")
    route_like_qemu(str(planned.node.links[0].ipv4.ip), guest.ssh_port)
    argv = ["podman", "run", "--detach", f"--name={guest.name}", f"--hostname={guest.name}"]
    argv += [
        "--systemd=always",
        "--no-hosts",
        "--dns=none",
        f"--network=ns:/run/netns/{guest.name}",
    ]
    argv += [f"--cap-add={name}" for name in _CAPABILITIES]
    argv += [f"--volume={script}:/opt/lab/{script.name}:ro" for script in _SCRIPTS]
    argv += [*options, "--stop-signal=SIGRTMIN+3", "--rootfs", str(root)]
    subprocess.run([*argv, "sh", "/opt/lab/container-init.sh", admin], check=True)


def stop(name: str) -> None:
    subprocess.run(["podman", "stop", "--ignore", "--time=120", name], check=True)
