"""Write the inventory of a lab: the site itself, with the ssh settings of the lab's guests.

It is a folder with the lab's site.yml (:mod:`b2ct.lab.site`), links to the files beside the site's
own, and variables for each node. The nodes keep the addresses of the site; only ssh uses a port on
the host's loopback. So ``ansible-playbook -i FOLDER/site.yml`` and ``b2ct deploy FOLDER`` work as
for the real servers.
"""

from __future__ import annotations

import json
import shlex
import shutil
from pathlib import Path
from typing import Final

from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.lab.site import lab_site
from b2ct.load import SITE_FILE, read_site
from b2ct.load.variable_files import VARIABLE_FILE_SUFFIXES

INVENTORY_FOLDER: Final = "inventory"
KEY_FILE: Final = "id_ed25519"
KNOWN_HOSTS: Final = "known_hosts"
_LINKED_FILES: Final = ("vault.yml", "group_vars", "checks", "vault-password.example")
#: Ansible reads the files of a host in the order of their names, and the last one wins.
_LAB_VARS_FILE: Final = "zz_b2ct_lab.yml"


def ssh_options(lab_dir: Path, guest: RunningGuest) -> tuple[str, ...]:
    """Return the ssh options that connect to a guest, whatever its address in the inventory."""
    # ssh splits this value at blanks.
    known_hosts = f'UserKnownHostsFile="{lab_dir / KNOWN_HOSTS}"'
    return (
        *("-o", "HostName=127.0.0.1", "-o", f"Port={guest.ssh_port}"),
        *("-o", f"HostKeyAlias={guest.name}", "-o", known_hosts),
        *("-o", "StrictHostKeyChecking=yes", "-o", "IdentitiesOnly=yes"),
        # The admin's configuration may have a jump host for the real server of that address.
        *("-o", "ProxyJump=none"),
    )


def _link_host_variables(host_vars: Path, name: str, destination: Path) -> None:
    """Link a node's variable files into a folder. Ansible reads only the first name that exists."""
    for suffix in VARIABLE_FILE_SUFFIXES:
        source = host_vars / f"{name}{suffix}"
        if source.is_dir():
            for file in sorted(source.iterdir()):
                (destination / file.name).symlink_to(file.resolve())
            return
        if source.is_file():
            (destination / "site.yml").symlink_to(source.resolve())
            return


def write_inventory(lab_dir: Path, running: LabDescription) -> Path:
    """Recreate the Ansible inventory folder of the lab ``running``, and return the folder.

    It has the lab's version of site.yml, links to the site's vault and variables, and host
    variables that send ssh to the guests instead of the real servers. A lab with a ``gateway`` is a
    rehearsal, whose VMs are installed like real servers.
    """
    folder = lab_dir / INVENTORY_FOLDER
    site_dir = running.site_file.parent
    loaded = read_site(running.site_file)
    guests = {guest.name: guest for guest in running.guests}
    site_text = lab_site(loaded, guests, rehearsal=bool(running.gateway)).text
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(mode=0o700)
    for name in _LINKED_FILES:
        if (site_dir / name).exists():
            (folder / name).symlink_to((site_dir / name).resolve())
    for name in loaded.site.nodes:
        node_vars_dir = folder / "host_vars" / name
        node_vars_dir.mkdir(parents=True)
        _link_host_variables(site_dir / "host_vars", name, node_vars_dir)
        lab_variables: dict[str, object] = {
            "ansible_connection": "ssh",
            # Ansible reuses an open connection by address, and the real server has the same
            # address.
            "ansible_control_path_dir": str(running.sockets),
        }
        if name in guests:
            lab_variables |= _guest_variables(lab_dir, running, guests[name])
        else:
            lab_variables |= _unreachable_variables(name)
        # JSON is YAML.
        (node_vars_dir / _LAB_VARS_FILE).write_text(json.dumps(lab_variables, indent=2) + "\n")
    # Write site.yml last: without the variables above, it would lead to the real servers.
    (folder / SITE_FILE).write_text(site_text, encoding="utf-8")
    return folder


def _guest_variables(
    lab_dir: Path, running: LabDescription, guest: RunningGuest
) -> dict[str, object]:
    """Return the host variables that connect to a guest and adapt the roles to a lab.

    ``running`` describes the lab. It has a ``gateway`` only in a rehearsal, whose VMs are installed
    like real servers.
    """
    return {
        "ansible_user": running.user,
        "ansible_ssh_private_key_file": str(lab_dir / KEY_FILE),
        "ansible_ssh_common_args": shlex.join(ssh_options(lab_dir, guest)),
        # An emulated VM on a busy host needs more than the default 10 seconds.
        "ansible_ssh_timeout": 90,
        # The role base would remove the lab's own key, which site.yml does not have.
        "base_ssh_keys_exclusive": False,
        # The VMs have less memory than the servers that they stand for.
        "precheck_memory_mb": 0,
        # The lab's fence agent already has the power switch's password.
        "fence_passwords": {},
        "cluster_fence_passwords": {},
        # Guests reach no time server, so `b2ct verify` skips a check.
        "b2ct_lab": True,
        # The lab's image has apt's timers masked. A rehearsal's servers do not use that image.
        **({} if running.gateway else {"base_updates": False}),
    }


def _unreachable_variables(name: str) -> dict[str, object]:
    """Return host variables that make ssh fail for a node that has no VM in the lab.

    Otherwise Ansible would run that node's tasks on the real server.
    """
    return {"ansible_ssh_common_args": f"-o HostName={name}.is-not-in-the-lab.invalid"}
