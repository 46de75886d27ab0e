"""The site and the QEMU VM for a full installation, and the checks of the installed system."""

from __future__ import annotations

import dataclasses
import json
import time
from pathlib import Path

from passlib.hash import sha512_crypt

from tests.boot.installer import GATEWAY, NAME_SERVER, RELEASE, SUBNET
from tests.boot.qemu import Drive, Firmware, Network, QemuVm, VmSpec, free_port
from tests.boot.ssh import Ssh

#: The guest address to which QEMU's user-mode network forwards ports.
ADDRESS = "10.0.2.15"
FIRST_MAC = "52:54:00:b2:c7:21"
SECOND_MAC = "52:54:00:b2:c7:22"
TARGET_SERIAL = "TARGET01"
ROOT_HASH = sha512_crypt.using(rounds=5000, salt="b2ctinstalltest").hash("a password of the test")
SITE = f"""\
plugin: b2ct.cloud.site
site:
  name: lab
  domain: lab.example.org
  label: B2CT-LAB
  timezone: Europe/Rome
  keyboard: it
  language: en_US.UTF-8
  admins:
    - name: ada
      full_name: Ada Example
      ssh_keys: ["{{ssh_key}}"]
  dns: {{servers: [{NAME_SERVER}]}}
  time_servers: [{GATEWAY}]
networks:
  service:
    purpose: service
    ipv4: {{subnet: {SUBNET}, gateway: {GATEWAY}}}
  private:
    purpose: private
    vlan: 30
    ipv4: {{subnet: 10.30.0.0/16}}
install:
  release: {RELEASE}
  mirrors: {{{RELEASE}: {{url: "{{mirror}}", security: "{{mirror}}-security"}}}}
  menu_timeout: 1
  serial_console: ttyS0,115200n8
opennebula: {{version: "7.4"}}
nodes:
  server1:
    roles: [control]
    macs: {{lan1: "{FIRST_MAC}", lan2: "{SECOND_MAC}"}}
    bonds:
      bond0: {{members: [lan1, lan2], mode: active-backup}}
    attach:
      service: {{device: bond0}}
      private: {{device: bond0, bridge: br-private}}
    addresses: {{service: {ADDRESS}, private: 10.30.0.15}}
    disk: {{serial: {TARGET_SERIAL}, size: 16GiB}}
    volumes:
      root: {{size: 10GiB, mount: /}}
      swap: {{purpose: swap, size: 256MiB}}
      database: {{purpose: drbd, size: 200MiB}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one, filesystem: xfs}}
"""


class RootHash:
    """Fake password hashes: root has a password, and the admin has none."""

    def hashed(self, account):
        return ROOT_HASH if account == "root" else None


def server_spec(name: str, drives: tuple[Drive, ...], ssh_port: int | None) -> VmSpec:
    """Return a QEMU server with two NICs; ``ssh_port`` on loopback is forwarded to its SSH."""
    forwards = ((ssh_port, 22),) if ssh_port else ()
    return VmSpec(
        name,
        drives=drives,
        networks=(
            Network(restrict=False, mac=FIRST_MAC, forwards=forwards),
            Network(restrict=False, mac=SECOND_MAC),
        ),
        memory_mib=2048,
        # A kernel that patches itself while another emulated processor runs can panic ("int3").
        cpus=1,
    )


def read_public_key(key: Path) -> str:
    """Return the public key that belongs to a private SSH key file."""
    return key.with_suffix(".pub").read_text().strip()


def check_first_boot(
    folder: Path,
    ssh_key: Path,
    preseed_sha256: str,
    firmware: Firmware = "bios",
    release: str = RELEASE,
) -> None:
    """Boot the installed system, check it over SSH, and power it off.

    The system is on ``right.img`` in ``folder``, and must have recorded ``preseed_sha256``. The
    second NIC's link is set down, because only the first leads to the host.
    """
    port = free_port()
    ssh = Ssh(ssh_key, port)
    drives = (Drive(folder / "right.img", "virtio", serial=TARGET_SERIAL, keep_writes=True),)
    spec = dataclasses.replace(server_spec("installed", drives, port), firmware=firmware)
    with QemuVm(spec, folder) as vm:
        vm.qmp("set_link", name="net1", up=False)
        ssh.wait(vm, 1800)
        print(f"ssh after {time.monotonic() - vm._started:.0f} s of the first start")
        assert check_installed(ssh, read_public_key(ssh_key), release) == preseed_sha256
        ssh.run("sudo systemctl poweroff", check=False)
        vm.wait_exit(limit_s=600)


def check_installed(ssh: Ssh, public_keys: str, release: str, root_hash: str = ROOT_HASH) -> str:
    """Check the installed system over SSH; return the SHA256 of the preseed that it recorded.

    The expected values are those of server1 in ``SITE``. The checks cover the installation record,
    the removal of the preseed, accounts, volumes, sshd, services, network, time and apt sources.
    """
    installed = json.loads(ssh.run("cat /etc/b2ct/installed.json"))
    sha256 = installed.pop("kickstart_sha256")
    tags = ssh.run("sudo vgs --noheadings -o vg_tags b2ct").split(",")
    assert set(tags) == {"b2ct-site-lab", f"b2ct-kickstart-{sha256[:16]}"}
    assert installed.pop("installed_at").endswith("Z")
    assert installed.pop("b2ct_version")
    assert installed == {
        "site": "lab",
        "node": "server1",
        "kind": "control",
        "roles": ["control"],
        "release": release,
        "scrubbed": True,
    }
    assert f'VERSION_ID="{release[-2:]}"' in ssh.run("cat /etc/os-release")
    assert ssh.run("sudo /usr/libexec/b2ct/check-scrub") == "No copy of the preseed is left."
    # Check the same without b2ct's script: find the files that contain root's password hash. The
    # search text goes to standard input, because sudo logs its command line.
    find_text = "sudo grep -rlF -f - /boot /etc /home /root /tmp /var 2>/dev/null || true"
    files_with_hash = ssh.run(find_text, stdin=f"{root_hash}\n").split()
    assert set(files_with_hash) <= {"/etc/shadow", "/etc/shadow-"}, files_with_hash
    assert ssh.run(find_text, stdin="b2ct preseed: site\n") == ""
    assert ssh.run("sudo getent shadow root").split(":")[1] == root_hash
    assert ssh.run("sudo getent shadow ada").split(":")[1] == "!"
    assert ssh.run("getent passwd ada").split(":")[4] == "Ada Example"
    assert ssh.run("cat .ssh/authorized_keys") == public_keys

    volumes = dict(
        line.split()
        for line in ssh.run(
            "sudo lvs --noheadings --units m --nosuffix -o lv_name,lv_size b2ct"
        ).splitlines()
    )
    images_mib = float(volumes.pop("images"))
    assert {name: float(size) for name, size in volumes.items()} == {
        "root": 10240,
        "swap": 256,
        "database": 200,
    }
    assert images_mib > 3000
    assert ssh.run("findmnt -n -o SOURCE,FSTYPE /").split() == ["/dev/mapper/b2ct-root", "ext4"]
    assert ssh.run("findmnt -n -o FSTYPE /var/lib/one") == "xfs"
    assert ssh.run("sudo swapon --show=NAME --noheadings | xargs readlink -f") == ssh.run(
        "readlink -f /dev/b2ct/swap"
    )
    # The DRBD volume is created but has no file system signature.
    assert ssh.run("sudo blkid -p /dev/b2ct/database; echo $?") == "2"

    sshd_settings = ssh.run("sudo sshd -T").splitlines()
    assert {"passwordauthentication no", "kbdinteractiveauthentication no"} <= set(sshd_settings)
    assert {"permitrootlogin without-password"} <= set(sshd_settings)
    login_error = ssh.run("true", "-o", "PubkeyAuthentication=no", check=False)
    assert "Permission denied (publickey)" in login_error

    for service in ("systemd-networkd", "nftables", "chrony", "ssh"):
        assert ssh.run(f"systemctl is-active {service}") == "active", service
    assert "policy drop" in ssh.run("sudo nft list chain inet b2ct input")
    addresses = {
        link["ifname"]: [
            address["local"] for address in link["addr_info"] if address["family"] == "inet"
        ]
        for link in json.loads(ssh.run("ip -json address"))
    }
    assert addresses["bond0"] == [ADDRESS]
    assert addresses["br-private"] == ["10.30.0.15"]
    assert ssh.run("cat /sys/class/net/bond0/bonding/slaves").split() == ["enp0s6", "enp0s7"] or (
        len(ssh.run("cat /sys/class/net/bond0/bonding/slaves").split()) == 2
    )
    assert "bond0.30" in ssh.run("ls /sys/class/net/br-private/brif")
    assert ssh.run("ip -4 route show default").startswith(f"default via {GATEWAY} dev bond0")
    assert ssh.run("hostname -f") == "server1.lab.example.org"
    assert "uuid:00000000-" not in ssh.run("cat /etc/nvme/hostnqn")
    assert ssh.run("getent hosts server1").split()[0] == ADDRESS
    assert ssh.run("timedatectl show -p Timezone --value") == "Europe/Rome"
    assert 'XKBLAYOUT="it"' in ssh.run("cat /etc/default/keyboard")
    assert GATEWAY in ssh.run("sudo chronyc -n sources")
    assert ".pool.ntp.org" not in ssh.run("sudo chronyc sources")
    failed_units = ssh.run("systemctl --failed --plain --no-legend")
    assert failed_units == "", failed_units
    # apt-get update reads every package source, so it reports any that is unsigned or incomplete.
    apt_output = ssh.run("sudo apt-get update 2>&1")
    assert "W:" not in apt_output and "E:" not in apt_output, apt_output
    return str(sha256)
