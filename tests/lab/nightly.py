"""What the nightly updates may do to a node of the lab."""

from __future__ import annotations

from pathlib import Path

from b2ct.lab.lab import Lab
from tests.lab.runs import FIREWALL, played

#: Debian's packages on the core's nodes whose scripts restart a service, and that are not held.
RESTARTING = (
    *("systemd", "udev", "libc6", "nftables", "openssh-server", "chrony", "cron", "nginx"),
    *("libvirt-daemon", "libvirt-daemon-system", "lvm2", "dmeventd", "multipath-tools"),
    *("open-iscsi", "nfs-common", "rpcbind", "mdadm", "resource-agents", "cluster-glue"),
    *("drbd-utils", "ipvsadm", "wireguard-tools"),
)
APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes --quiet"
NETWORK = "nft --stateless list table inet b2ct; ip -brief address; ls /sys/class/net/*/brif || :"
CAUSES = "journalctl --lines=150 --unit=systemd-networkd --unit=pacemaker --unit=heartbeat"


def set_up_firewall(inventory: Path, node: str) -> None:
    """Give a node the site's firewall."""
    played(inventory, FIREWALL, "--extra-vars", f"firewalled={node}")


def reinstall(lab: Lab, node: str, held: str) -> None:
    """Run the packages' scripts. Firewall, addresses and bridge ports must stay.

    :param held: a package that apt must refuse.
    """

    def run(command: str) -> str:
        done = lab.run(node, command, limit_s=3600)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    before = run(NETWORK)
    assert "chain input" in before
    # The lab boots its own initrd, and building one takes minutes in emulation.
    run("echo update_initramfs=no >/etc/initramfs-tools/update-initramfs.conf")
    run(f"{APT} update")
    assert "b2ct holds" in run(f"! {APT} reinstall {held} 2>&1")
    installed = set(run("dpkg-query --show --showformat='${Package} '").split())
    packages = installed.intersection(RESTARTING) - set(run("b2ct-held-packages list").split())
    print("reinstalling", *sorted(packages))
    run("systemd-run --collect --unit=address-changes ip -4 monitor address")
    run(f"{APT} reinstall {' '.join(packages)}")
    changes = run("systemctl stop address-changes; journalctl --unit=address-changes").splitlines()
    deleted = [line for line in changes if "Deleted" in line and "lab0" not in line]
    assert not deleted, run(CAUSES) + "\n".join(deleted)
    assert run(NETWORK) == before
