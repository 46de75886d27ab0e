"""The example site, adapted to run in QEMU.

tests/el/README.md lists what is changed, and why.
"""

from __future__ import annotations

import json
import secrets
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from b2ct.load import SITE_FILE, VAULT_FILE, Vault, VaultOptions, load_site
from b2ct.model import RELEASES, ReleaseId
from b2ct.new.vault import vault_text
from b2ct.system.ssh_keys import new_key, write_private

EXAMPLE = Path(__file__).parents[2] / "inventories/example" / SITE_FILE
#: The nodes to install. Together they cover each kind of server, disk and firmware.
NODES = ("control1", "node1")
#: The DNS server of QEMU's user-mode network, which replaces the example's service network.
NAME_SERVER = "10.20.0.3"
#: The example identifies these NICs only by name. QEMU's NICs have other names, so they need MAC
#: addresses.
_EXTRA_MACS = {"ens1f0": "52:54:00:20:01:12", "ens1f1": "52:54:00:20:01:13"}
#: Anaconda would merge the repeated argument, replace crashkernel, and add the installer's console.
_KERNEL_SETTINGS = {
    "kernel_arguments": "hugepagesz=2M hugepages=0 hugepagesz=1G hugepages=0 crashkernel=128M",
    "serial_console": "ttyS0,57600n8",
}
#: Memory of an installed VM: enough for the base stage, but less than the precheck requires for all
#: roles.
MEMORY_MIB = 2560
_PRECHECK_VARS = {
    "precheck_memory_mb": MEMORY_MIB * 3 // 4,
    # Nested KVM depends on the test host, and the test starts no nested VM.
    "precheck_virtualization": False,
}


def adapt_example_site(
    example: Mapping[str, Any], release: ReleaseId, ssh_key: str, time_server: str, mirror: str
) -> dict[str, Any]:
    """Return the example's site.yml with the changes that QEMU needs.

    :param mirror: where the packages are; the vendor's own address if empty.
    """
    site: dict[str, Any] = json.loads(json.dumps(example))
    site["site"]["admins"][0]["ssh_keys"] = [ssh_key]
    site["site"]["dns"]["servers"][0] = NAME_SERVER
    site["site"]["time_servers"] = [time_server]
    site["install"] |= {"release": release.value, "menu_timeout": 1}
    if mirror:
        site["install"]["mirrors"] = {release.value: {"url": mirror}}
    # Otherwise the default route would use the public network, a VLAN that QEMU does not forward.
    for ip_version in ("ipv4", "ipv6"):
        del site["networks"]["public"][ip_version]["gateway"]
    site["nodes"]["node1"]["macs"] |= _EXTRA_MACS
    site["nodes"]["node1"] |= _KERNEL_SETTINGS
    if RELEASES[release].major == 8:
        site["opennebula"]["version"] = "6.10"  # the last version published for EL 8
        site["nodes"]["node3"]["release"] = "debian-12"
    if RELEASES[release].major == 10:
        del site["san"]  # EL 10 has no GFS2
    return site


def write_site(
    folder: Path,
    release: ReleaseId,
    ports: Mapping[str, int],
    *,
    time_server: str,
    mirror: str,
    authority: str = "",
    disks: Mapping[str, Mapping[str, str]] | None = None,
    cvmfs: Mapping[str, str] | None = None,
) -> Path:
    """Write the site with new keys, passwords and SSH settings; return its site.yml.

    :param ports: on the loopback, each leading to the ssh of a node.
    :param authority: the mirror's CA in PEM form, if it is not a public one.
    :param disks: for nodes that get another ``disk`` than that of their hardware.
    :param cvmfs: the section ``cvmfs``, for a mirror of its packages.
    """
    folder.mkdir(mode=0o700, parents=True)
    key = new_key("b2ct-el-test")
    write_private(folder / "id", key.private)
    example = yaml.safe_load(EXAMPLE.read_text())
    site_file = folder / SITE_FILE
    site = adapt_example_site(example, release, key.public.strip(), time_server, mirror)
    if authority:
        site["site"]["trust"] = [authority]
    if cvmfs:
        site["cvmfs"] = dict(cvmfs)
    for name, disk in (disks or {}).items():
        site["nodes"][name]["disk"] = dict(disk)
    site_file.write_text(yaml.safe_dump(site, sort_keys=False))
    write_private(password_file(folder), f"{secrets.token_hex()}\n")
    vault_file = folder / VAULT_FILE
    vault = Vault(VaultOptions(password_files=(str(password_file(folder)),)), vault_file)
    vault_file.write_bytes(vault.encrypt(vault_text(load_site(site_file))))
    (folder / "group_vars").mkdir()
    # Set for all hosts, because the installer of an unknown server reads these, too.
    (folder / "group_vars/all.yml").write_text(json.dumps(_PRECHECK_VARS))
    (folder / "host_vars").mkdir()
    for name, port in ports.items():
        # JSON is YAML.
        (folder / "host_vars" / f"{name}.yml").write_text(
            json.dumps(_ssh_host_vars(folder, name, port))
        )
    return site_file


def password_file(folder: Path) -> Path:
    """Return the path of the site's vault password file."""
    return folder / "vault-password"


def _ssh_host_vars(folder: Path, name: str, port: int) -> dict[str, Any]:
    """Return host variables that send SSH to a loopback port, keeping the node's address."""
    options = (
        *("HostName=127.0.0.1", f"Port={port}", f"HostKeyAlias={name}", "IdentitiesOnly=yes"),
        *("StrictHostKeyChecking=accept-new", f'UserKnownHostsFile="{folder}/known_hosts"'),
    )
    return {
        "ansible_user": "ada",
        "ansible_ssh_private_key_file": str(folder / "id"),
        "ansible_ssh_common_args": shlex.join(arg for option in options for arg in ("-o", option)),
    }
