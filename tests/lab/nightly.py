"""Simulate the nightly package updates on a lab node."""

from __future__ import annotations

from pathlib import Path

from b2ct.lab.lab import Lab
from tests.lab.runs import FIREWALL_PLAYBOOK, play_checked

#: Debian packages on core nodes that are not held, and whose maintainer scripts restart a service.
RESTARTING_PACKAGES = (
    *("systemd", "udev", "libc6", "nftables", "openssh-server", "chrony", "cron", "nginx"),
    *("libvirt-daemon", "libvirt-daemon-system", "lvm2", "dmeventd", "multipath-tools"),
    *("open-iscsi", "nfs-common", "rpcbind", "mdadm", "resource-agents", "cluster-glue"),
    *("drbd-utils", "ipvsadm", "wireguard-tools"),
)
APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes --quiet"
SHOW_NETWORK_STATE = (
    "nft --stateless list table inet b2ct; ip -brief address; ls /sys/class/net/*/brif || :"
)
SHOW_JOURNAL = "journalctl --lines=150 --unit=systemd-networkd --unit=pacemaker --unit=heartbeat"


def set_up_firewall(inventory: Path, node: str) -> None:
    """Give a node the site's firewall."""
    play_checked(inventory, FIREWALL_PLAYBOOK, "--extra-vars", f"firewalled={node}")


def reinstall(lab: Lab, node: str, held: str) -> None:
    """Reinstall the packages that restart services, as a nightly update might.

    Assert that the firewall, addresses and bridge ports are unchanged, and that no address was
    dropped meanwhile. ``held`` is a package that b2ct holds, which apt must refuse to reinstall.
    """

    def run(command: str) -> str:
        result = lab.run(node, command, limit_s=3600)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    before = run(SHOW_NETWORK_STATE)
    assert "chain input" in before
    # The lab boots its own initrd, and building one takes minutes in emulation.
    run("echo update_initramfs=no >/etc/initramfs-tools/update-initramfs.conf")
    run(f"{APT} update")
    assert "b2ct holds" in run(f"! {APT} reinstall {held} 2>&1")
    installed = set(run("dpkg-query --show --showformat='${Package} '").split())
    packages = installed.intersection(RESTARTING_PACKAGES) - set(
        run("b2ct-held-packages list").split()
    )
    print("reinstalling", *sorted(packages))
    run("systemd-run --collect --unit=address-changes ip -4 monitor address")
    run(f"{APT} reinstall {' '.join(packages)}")
    changes = run("systemctl stop address-changes; journalctl --unit=address-changes").splitlines()
    deleted = [line for line in changes if "Deleted" in line and "lab0" not in line]
    assert not deleted, run(SHOW_JOURNAL) + "\n".join(deleted)
    assert run(SHOW_NETWORK_STATE) == before
