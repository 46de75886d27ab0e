"""The tests' KVM node package: real libvirt on Debian, and a mock libvirt on EL 9."""

from __future__ import annotations

from pathlib import Path

from tests.containers.vendor import File, Package

MOCK_LIBVIRT = Path(__file__).parent / "files" / "libvirt.py"
_UNIT_DIR = "/usr/lib/systemd/system"


def _daemon_files(name: str, socket: str, extra_unit_lines: str = "") -> dict[str, File]:
    """Return a mock daemon and its units, modelled on libvirt's src/remote/libvirtd*.in."""
    sockets = f"{name}.socket {name}-ro.socket"
    args_variable = f"{name.upper()}_ARGS"
    files = {
        f"/usr/sbin/{name}": File(MOCK_LIBVIRT.read_text(), 0o755),
        f"{_UNIT_DIR}/{name}.service": File(
            f"[Unit]\nDescription={name} (a stand-in of the tests)\n{extra_unit_lines}"
            f"Wants={sockets}\nAfter={sockets}\n\n"
            f'[Service]\nEnvironment={args_variable}="--timeout 120"\n'
            f"EnvironmentFile=-/etc/sysconfig/{name}\nExecStart=/usr/sbin/{name} ${args_variable}\n"
            f"KillMode=process\n\n[Install]\nWantedBy=multi-user.target\nAlso={sockets}\n"
        ),
    }
    for suffix in ("", "-ro"):
        files[f"{_UNIT_DIR}/{name}{suffix}.socket"] = File(
            f"[Unit]\nDescription=A socket of {name} (a stand-in of the tests)\n\n[Socket]\n"
            f"ListenStream=/run/libvirt/{socket}{suffix}\nService={name}.service\n"
            "SocketMode=0666\nRemoveOnStop=yes\n\n[Install]\nWantedBy=sockets.target\n"
        )
    return files


def node() -> Package:
    """Return the mock ``opennebula-node-kvm`` package."""
    return Package(
        "opennebula-node-kvm",
        requires=("opennebula-common",),
        # Without QEMU, `virsh version` fails. The images of the lab and the installer have both.
        requires_debian=("libvirt-daemon-system", "qemu-system-x86"),
        files_el={
            "/etc/libvirt/qemu.conf": File('#user = "root"\n#migration_port_min = 49152\n', 0o600),
            "/usr/bin/virsh": File(MOCK_LIBVIRT.read_text(), 0o755),
            **_daemon_files("libvirtd", "libvirt-sock"),
            # As on EL 9: the distribution enables virtqemud, which conflicts with libvirtd.
            **_daemon_files("virtqemud", "virtqemud-sock", "Conflicts=libvirtd.service\n"),
        },
        pre="for group in libvirt kvm; do getent group $group >/dev/null"
        " || groupadd --system $group; done\n",
        post="usermod -a -G libvirt,kvm oneadmin\n"
        f"[ ! -e {_UNIT_DIR}/virtqemud.service ] || systemctl enable --now virtqemud.service\n",
    )
