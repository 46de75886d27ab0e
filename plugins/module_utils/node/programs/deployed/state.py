"""Reads what is deployed on a node from the services' own files, which every release writes."""

import hashlib
import os
import re
import subprocess
from pathlib import Path
from xml.etree.ElementTree import Element

from ...commands import capture
from ...lists import numbered
from ...user_text import UnreadableError, printable, read_xml

DATASTORES = "/var/lib/one/datastores"
KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"
#: The end of b2ct's corosync.conf. Debian's package starts Corosync with a file of its own.
_COROSYNC_MARKER = "no\n    timestamp: off\n}"
#: find exits with 1 for a missing folder. Any other failure, such as a timeout, proves nothing.
_FIND_ANSWERED = (0, 1)
_UNLISTED_VMS = "possible VMs in a datastore that does not answer"


def node_path(path: str) -> Path:
    """Return an absolute path of the node, relocated below ``B2CT_NODE_ROOT`` in tests."""
    return Path(os.environ.get("B2CT_NODE_ROOT", "/"), path.lstrip("/"))


def read_files(pattern: str) -> str:
    """Return the concatenated text of all files that match a glob pattern."""
    return "".join(
        _read_or_empty(file) for file in sorted(node_path("/").glob(pattern.lstrip("/")))
    )


def _read_or_empty(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def first_match(pattern: str, text: str) -> str:
    """Return group 1 of a regex's first match, or an empty string."""
    match = re.search(pattern, text, re.MULTILINE)
    return match.group(1) if match else ""


def is_running(program: str) -> bool:
    """Return whether a process with this name is running."""
    processes = node_path("/proc").glob("[0-9]*")
    return any(_read_or_empty(process / "comm").strip() == program for process in processes)


def run_command(*argv: str) -> "tuple[int, str]":
    """Run a command for at most 20 seconds, and return its exit code and output."""
    timed_argv = ["timeout", "--signal=KILL", "20", *argv]  # shared storage may hang
    result = capture(timed_argv, stderr=subprocess.DEVNULL, cwd="/")
    return result.returncode, result.stdout


def _find(folder: str, *expression: str) -> "tuple[int, str]":
    """Run find in a folder, as oneadmin if that user exists; return exit code and output."""
    # An NFS server may refuse root.
    as_oneadmin = (
        ["runuser", "-u", "oneadmin", "--"] if "\noneadmin:" in read_files("/etc/passwd") else []
    )
    return run_command(*as_oneadmin, "find", "-L", str(node_path(folder)), *expression)


def _first_file(folder: str) -> "tuple[int, str]":
    """Return find's exit code and the first file that it finds below a folder.

    lost+found is ignored, and so is ``.monitor``, a file of OpenNebula's monitoring probes.
    """
    skipped = ("-name", "lost+found", "-prune", "-o", "!", "-name", ".monitor")
    return _find(folder, *skipped, "!", "-type", "d", "-print", "-quit")


def hidden_by_mount(folder: str) -> str:
    """Return a file that a mount on the folder would hide; ``""`` if none, or if it is mounted."""
    if f" {folder} " in read_files("/proc/mounts"):
        return ""
    code, file = _first_file(folder)
    return printable(file.strip()) if code in _FIND_ANSWERED else "those that cannot be listed"


def is_empty(folder: str) -> bool:
    """Return whether a folder is known to have no files but those of OpenNebula's probes.

    A missing folder, for which find exits with 1, is empty. After any other failure of find, such
    as a timeout, the folder does not count as empty.
    """
    code, file = _first_file(folder)
    return not file and (code == 0 or (code == 1 and not node_path(folder).exists()))


def vms(folder: str = DATASTORES) -> str:
    """Name the VMs that run on this node, as a phrase such as ``VMs 3 and 4``.

    If none runs, name those that have files in the datastores below ``folder``.
    """
    names = "\n".join(file.name for file in node_path("/run/libvirt/qemu").glob("one-*.xml"))
    ids = re.findall(r"one-(\d+)\.xml", names)
    if not ids:
        code, files = _find(folder, "-mindepth", "3", "-maxdepth", "3")
        if code not in _FIND_ANSWERED:
            return _UNLISTED_VMS
        ids = re.findall(r"/\d+/(\d+)/(?:disk|deployment)\.\d+$", files, re.MULTILINE)
    return numbered("VM", ids)


def _vm_ids_in(port_names: str) -> "list[str]":
    """Return the VM's ID of each port in a text, such as 7 for ``one-7-0``."""
    return re.findall(r"one-(\d+)-\d+", port_names)


def bridged_vms(bridge: str) -> str:
    """Name the running VMs that have a NIC on a bridge, such as ``VMs 3 and 4``."""
    ports = " ".join(port.name for port in node_path(f"/sys/class/net/{bridge}/brif").glob("one-*"))
    return numbered("VM", _vm_ids_in(ports))


def vms_on_bridges(without: str = "") -> str:
    """Name the VMs with a NIC on any bridge but ``without``; if none runs, those that are off."""
    ports = node_path("/sys/class/net").glob("*/brif/one-*")
    names = " ".join(port.name for port in ports if port.parents[1].name != without)
    ids = _vm_ids_in(names)
    # A new host sees the other hosts' VMs on a shared datastore, but lacks OpenNebula's scripts.
    if not ids and node_path("/var/tmp/one").exists():  # noqa: S108 - SCRIPTS_REMOTE_DIR
        files = ("-mindepth", "3", "-maxdepth", "3", "-name", "deployment.*")
        code, lines = _find(DATASTORES, *files, "-exec", "grep", "-H", "<source bridge=", "{}", "+")
        if code not in _FIND_ANSWERED:
            return _UNLISTED_VMS
        nics = re.findall(r"/(\d+)/deployment\.\d+:.*bridge=['\"]([^'\"]+)", lines)
        ids = [vm_id for vm_id, bridge in nics if bridge != without]
    return numbered("VM", ids)


def open_vswitch_vms() -> str:
    """Name the running VMs that have a port on Open vSwitch."""
    links = node_path("/sys/class/net").glob("one-*/upper_ovs-system")
    ports = " ".join(link.parent.name for link in links)
    return numbered("VM", _vm_ids_in(ports))


def bridges() -> "list[str]":
    """Return the bridges in b2ct's network configuration."""
    netdevs = read_files("/etc/systemd/network/[23]0-b2ct-*.netdev")
    keyfiles = read_files("/etc/NetworkManager/system-connections/b2ct-*.nmconnection")
    return [
        *re.findall(r"(?m)^Name=(\S+)\nKind=bridge$", netdevs),
        *re.findall(r"(?m)^id=(\S+)\nuuid=\S+\ntype=bridge$", keyfiles),
    ]


def has_nat() -> bool:
    """Whether this node is connected to the NAT network of VMs."""
    return node_path("/etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service").exists()


def nat_gateway() -> str:
    """Return the address that this node has as the gateway of the NAT network, if any."""
    unit = read_files("/etc/systemd/system/b2ct-vm-gateway.service")
    return first_match(r"^ExecStart=\S+ address \w+ ([\d.]+)/", unit)


def hostname() -> str:
    """Return the kernel's host name."""
    return read_files("/proc/sys/kernel/hostname").strip()


def etc_hosts() -> "dict[str, str]":
    """Return the first address of each name in /etc/hosts."""
    rows = [line.partition("#")[0].split() for line in read_files("/etc/hosts").splitlines()]
    return {name: row[0] for row in reversed(rows) for name in row[1:]}


def mounts(*types: str) -> "dict[str, str]":
    """Return the sources of the mounted file systems of some types, by mount point."""
    rows = [line.split() for line in read_files("/proc/mounts").splitlines()]
    return {row[1]: printable(row[0]) for row in rows if row[2] in types}


def ca_key() -> str:
    """Return a digest of the CA's key, if this node has one."""
    key = read_files("/etc/b2ct/ca/key.pem")
    return key and hashlib.sha256(key.encode()).hexdigest()


def is_site_ca() -> bool:
    """Return whether this is a control node that holds the site's certificate authority.

    It must have the CA's key and OpenNebula's TLS folder, and must trust that same CA.
    """
    is_trusted = (
        read_files("/etc/b2ct/ca/ca.pem").strip() == read_files("/etc/b2ct/tls/ca.pem").strip()
    )
    return bool(ca_key()) and is_trusted and node_path("/etc/b2ct/tls/opennebula").exists()


def has_cloud() -> bool:
    """Return whether oned has been initialized here: its first start creates this file."""
    return os.path.exists(node_path("/var/lib/one/.one/oneflow_auth"))  # noqa: PTH110 - Path may raise


def runs_oned() -> bool:
    """Whether oned runs here, or will after the next boot."""
    enabled = node_path(
        "/etc/systemd/system/multi-user.target.wants/opennebula.service"
    ).is_symlink()
    return has_cloud() and (enabled or is_running("oned"))


def database() -> str:
    """Return ``single`` or ``galera`` if MariaDB has tables of OpenNebula here."""
    if not any(node_path("/").glob("var/lib/mysql/opennebula/*.frm")):
        return ""
    return "galera" if node_path("/var/lib/mysql/galera.cache").exists() else "single"


def exports_homes() -> bool:
    """Whether this node exports the home directories of the batch queue."""
    return bool(read_files("/etc/exports.d/b2ct-batch.exports"))


def used_homes() -> "list[str]":
    """Return the batch users whose home directories on this node contain visible files."""
    return [home.name for home in node_path("/srv/batch").glob("[!.]*") if any(home.glob("[!.]*"))]


def database_server() -> str:
    """Return the MariaDB server in oned.conf, if any."""
    return first_match(
        r'^\s*DB\s*=[^\]]*?SERVER\s*=\s*"?([^"\s,]+)', read_files("/etc/one/oned.conf")
    )


def heartbeat_conf() -> str:
    """Return ha.cf, if it is b2ct's and Heartbeat runs."""
    text = read_files("/etc/ha.d/ha.cf")
    return text if "external/b2ct" in text and is_running("heartbeat") else ""


def is_heartbeat_alone() -> bool:
    """Return whether Heartbeat reports the other node of the HA pair as dead."""
    nodes = re.findall(r"(?m)^node (\S+)", heartbeat_conf())
    return any(run_command("cl_status", "nodestatus", node)[1].strip() == "dead" for node in nodes)


def corosync_conf() -> str:
    """Return corosync.conf, if it is b2ct's and Corosync runs."""
    text = read_files("/etc/corosync/corosync.conf")
    return text if _COROSYNC_MARKER in text and is_running("corosync") else ""


def corosync_members() -> "dict[str, tuple[int, list[str]]]":
    """Return ID and addresses of each member in corosync.conf, also while Corosync is stopped."""
    text = read_files("/etc/corosync/corosync.conf")
    blocks = re.findall(r"node \{\s+name: (\S+)\s+nodeid: (\d+)([^}]*)", text)
    return {
        name: (int(node_id), re.findall(r"_addr: (\S+)", body)) for name, node_id, body in blocks
    }


def pacemaker_resources() -> "dict[str, dict[str, str]]":
    """Return the parameters of each Pacemaker resource, by resource ID.

    The result is empty if Corosync is stopped, because the local CIB may then be stale.
    """
    try:
        cib = read_xml(corosync_conf() and read_files("/var/lib/pacemaker/cib/cib.xml"))
    except UnreadableError:
        return {}
    return {resource.get("id", ""): _parameters(resource) for resource in cib.iter("primitive")}


def _parameters(resource: Element) -> "dict[str, str]":
    pairs = resource.findall("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def pair_engine() -> str:
    """Return ``heartbeat`` or ``pacemaker`` if an HA pair is running here; else ``""``.

    A Pacemaker cluster is an HA pair if it has the pair's virtual IP, ``b2ct-address``.
    """
    if heartbeat_conf():
        return "heartbeat"
    return "pacemaker" if "b2ct-address" in pacemaker_resources() else ""


def pair_mounts() -> "dict[str, tuple[str, str]]":
    """Return mount point and file system of each volume of a running HA pair."""
    if heartbeat_conf():
        pattern = r"drbddisk::(\S+) \S*Filesystem::[^:]+::(\S+)::(\w+)"
        volumes = re.findall(pattern, read_files("/etc/ha.d/haresources"))
        return {name: (mount, filesystem) for name, mount, filesystem in volumes}
    return {
        name[len("b2ct-fs-") :]: (parameters.get("directory", ""), parameters.get("fstype", ""))
        for name, parameters in pacemaker_resources().items()
        if name.startswith("b2ct-fs-")
    }


def pair_services() -> "set[str]":
    """Return the units of a running HA pair, without their suffix."""
    resources = (
        read_files("/etc/ha.d/haresources") if heartbeat_conf() else " ".join(pacemaker_resources())
    )
    return set(re.findall(r"b2ct-unit(?:::|-)([^\s.]+)", resources))


def drbd_minors() -> "dict[str, int]":
    """Return the minor of each configured DRBD resource."""
    pattern = r"^resource (\S+) \{\s+device /dev/drbd(\d+);"
    resources = re.findall(pattern, read_files("/etc/drbd.d/*.res"), re.MULTILINE)
    return {name: int(minor) for name, minor in resources}


def drbd_node_ids() -> "dict[str, int]":
    """Return each host's DRBD 9 node ID, which is also stored in the volumes' metadata."""
    hosts = re.findall(r"on (\S+) \{[^}]*node-id (\d+);", read_files("/etc/drbd.d/*.res"))
    return {name: int(node_id) for name, node_id in hosts}


def lvs_marks(keepalived_conf: str) -> "dict[str, int]":
    """Return the firewall mark of each balanced service."""
    pattern = r"^# (\S+): .*\nvirtual_server fwmark (\d+)"
    services = re.findall(pattern, keepalived_conf, re.MULTILINE)
    return {name: int(mark) for name, mark in services}


def relay_ports() -> "dict[str, int]":
    """Return the relay port of each cache in the workers' VPN, by cache address.

    If a cache has several ports, the first one counts: the higher ones are leftovers.
    """
    units = read_files("/etc/systemd/system/b2ct-tunnel-cache-*.socket")
    relays = re.findall(r"to the cache (\S+).*?ListenStream=\S+:(\d+)", units, re.DOTALL)
    return {address: int(port) for address, port in reversed(relays)}


def update_window() -> str:
    """Return the start of the window for automatic updates, such as ``03:00``."""
    timers = ("apt-daily-upgrade", "dnf-automatic")
    text = "".join(read_files(f"/etc/systemd/system/{timer}.timer.d/b2ct.conf") for timer in timers)
    return first_match(r"^OnCalendar=.* (\d\d:\d\d)$", text)


def has_drbd_data(resources: "list[dict[str, str]]") -> bool:
    """Whether DRBD is set up, or its volumes have survived a reinstallation."""
    if drbd_minors():
        return True
    disks = [str(node_path(resource["disk"])) for resource in resources]
    listing = ("wipefs", "--no-act", "--noheadings", "--output", "TYPE")
    return any("drbd" in run_command(*listing, disk)[1].split() for disk in disks)


def vlans() -> "list[str] | None":
    """Return the VLAN IDs in the network's configuration; None if it has no such files yet."""
    text = read_files("/etc/systemd/network/*b2ct*")
    text += read_files("/etc/NetworkManager/system-connections/*")
    text += read_files("/etc/sysconfig/network-scripts/ifcfg-*")
    pattern = r'(?im)^(?:\[vlan\][^[]*?^id=|VLAN_ID="?)(\d+)'
    return re.findall(pattern, text) if text else None
