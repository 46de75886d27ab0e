"""The tests' package of a KVM node: Debian's real libvirt, and a stand-in for that of EL 9."""

from __future__ import annotations

from pathlib import Path

from tests.containers.vendor import File, Package

STAND_IN = Path(__file__).parent / "files" / "libvirt.py"
_UNITS = "/usr/lib/systemd/system"


def _daemon(name: str, socket: str, unit: str = "") -> dict[str, File]:
    """Return a daemon with the units that libvirt's src/remote/libvirtd*.in describe."""
    sockets = f"{name}.socket {name}-ro.socket"
    variable = f"{name.upper()}_ARGS"
    files = {
        f"/usr/sbin/{name}": File(STAND_IN.read_text(), 0o755),
        f"{_UNITS}/{name}.service": File(
            f"[Unit]\nDescription={name} (a stand-in of the tests)\n{unit}"
            f"Wants={sockets}\nAfter={sockets}\n\n"
            f'[Service]\nEnvironment={variable}="--timeout 120"\n'
            f"EnvironmentFile=-/etc/sysconfig/{name}\nExecStart=/usr/sbin/{name} ${variable}\n"
            f"KillMode=process\n\n[Install]\nWantedBy=multi-user.target\nAlso={sockets}\n"
        ),
    }
    for suffix in ("", "-ro"):
        files[f"{_UNITS}/{name}{suffix}.socket"] = File(
            f"[Unit]\nDescription=A socket of {name} (a stand-in of the tests)\n\n[Socket]\n"
            f"ListenStream=/run/libvirt/{socket}{suffix}\nService={name}.service\n"
            "SocketMode=0666\nRemoveOnStop=yes\n\n[Install]\nWantedBy=sockets.target\n"
        )
    return files


def node() -> Package:
    """Return the package."""
    return Package(
        "opennebula-node-kvm",
        requires=("opennebula-common",),
        # Without QEMU, `virsh version` fails. The images of the lab and the installer have both.
        requires_debian=("libvirt-daemon-system", "qemu-system-x86"),
        files_el={
            "/etc/libvirt/qemu.conf": File('#user = "root"\n#migration_port_min = 49152\n', 0o600),
            "/usr/bin/virsh": File(STAND_IN.read_text(), 0o755),
            **_daemon("libvirtd", "libvirt-sock"),
            # As EL 9 has it: enabled by the distribution, and neither runs beside the other.
            **_daemon("virtqemud", "virtqemud-sock", "Conflicts=libvirtd.service\n"),
        },
        pre="for group in libvirt kvm; do getent group $group >/dev/null"
        " || groupadd --system $group; done\n",
        post="usermod -a -G libvirt,kvm oneadmin\n"
        f"[ ! -e {_UNITS}/virtqemud.service ] || systemctl enable --now virtqemud.service\n",
    )
