"""What a node runs, read from the services' own files, which every release has written."""

import hashlib
import os
import re
import subprocess
from pathlib import Path
from xml.etree.ElementTree import Element

from ...lists import numbered
from ...user_text import UnreadableError, printable, read_xml

DATASTORES = "/var/lib/one/datastores"
KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"
#: The end of b2ct's corosync.conf. Debian's package starts Corosync with a file of its own.
_OUR_COROSYNC = "no\n    timestamp: off\n}"


def at(path: str) -> Path:
    """Return a path of the node, which in tests is a folder."""
    return Path(os.environ.get("B2CT_NODE_ROOT", "/"), path.lstrip("/"))


def read(pattern: str) -> str:
    """Return the text of all files that match a pattern."""
    return "".join(_text(file) for file in sorted(at("/").glob(pattern.lstrip("/"))))


def _text(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def first_match(pattern: str, text: str) -> str:
    """Return the group of a pattern's first match, or an empty text."""
    match = re.search(pattern, text, re.MULTILINE)
    return match.group(1) if match else ""


def runs(program: str) -> bool:
    """Whether a process has this name."""
    processes = at("/proc").glob("[0-9]*")
    return any(_text(process / "comm").strip() == program for process in processes)


def output(*argv: str) -> "tuple[int, str]":
    """Return the exit code and the output of a command."""
    limited = ["timeout", "--signal=KILL", "20", *argv]  # shared storage may hang
    done = subprocess.run(
        limited, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, cwd="/", check=False
    )
    return done.returncode, done.stdout.decode(errors="replace")


def _find(folder: str, *tests: str) -> "tuple[int, str]":
    # An NFS server may refuse root.
    as_owner = ["runuser", "-u", "oneadmin", "--"] if "\noneadmin:" in read("/etc/passwd") else []
    return output(*as_owner, "find", "-L", str(at(folder)), *tests)


def _first_file(folder: str) -> "tuple[int, str]":
    skipped = ("-name", "lost+found", "-prune", "-o", "!", "-name", ".monitor")
    return _find(folder, *skipped, "!", "-type", "d", "-print", "-quit")


def hidden_by_mount(folder: str) -> str:
    """Return a file that a new mount would hide; none if the folder is a mount point."""
    if f" {folder} " in read("/proc/mounts"):
        return ""
    _, file = _first_file(folder)
    return printable(file.strip())


def is_empty(folder: str) -> bool:
    """Whether a datastore folder is known to have no files but those of OpenNebula's probes."""
    code, file = _first_file(folder)
    return not file and (code == 0 or (code == 1 and not at(folder).exists()))


def vms(folder: str = DATASTORES) -> str:
    """Return the VMs that run here, or else those with files here, such as ``VMs 3 and 4``."""
    names = "\n".join(file.name for file in at("/run/libvirt/qemu").glob("one-*.xml"))
    ids = re.findall(r"one-(\d+)\.xml", names)
    if not ids:
        _, files = _find(folder, "-mindepth", "3", "-maxdepth", "3")
        ids = re.findall(r"/\d+/(\d+)/(?:disk|deployment)\.\d+$", files, re.MULTILINE)
    return numbered("VM", ids)


def bridged_vms(bridge: str) -> str:
    """Return the running VMs that have a NIC in a bridge."""
    ports = " ".join(port.name for port in at(f"/sys/class/net/{bridge}/brif").glob("one-*"))
    return numbered("VM", re.findall(r"one-(\d+)-\d+", ports))


def bridges() -> "list[str]":
    """Return the bridges in b2ct's network configuration."""
    netdevs = read("/etc/systemd/network/[23]0-b2ct-*.netdev")
    keyfiles = read("/etc/NetworkManager/system-connections/b2ct-*.nmconnection")
    return [
        *re.findall(r"(?m)^Name=(\S+)\nKind=bridge$", netdevs),
        *re.findall(r"(?m)^id=(\S+)\nuuid=\S+\ntype=bridge$", keyfiles),
    ]


def has_nat() -> bool:
    """Whether this node is connected to the NAT network of VMs."""
    return at("/etc/systemd/system/multi-user.target.wants/b2ct-vm-network.service").exists()


def nat_gateway() -> str:
    """Return the address that this node has as the gateway of the NAT network, if any."""
    unit = read("/etc/systemd/system/b2ct-vm-gateway.service")
    return first_match(r"^ExecStart=\S+ address \w+ ([\d.]+)/", unit)


def hostname() -> str:
    """Return the kernel's host name."""
    return read("/proc/sys/kernel/hostname").strip()


def etc_hosts() -> "dict[str, str]":
    """Return the first address of each name in /etc/hosts."""
    rows = [line.partition("#")[0].split() for line in read("/etc/hosts").splitlines()]
    return {name: row[0] for row in reversed(rows) for name in row[1:]}


def mounts(*types: str) -> "dict[str, str]":
    """Return the sources of the mounted file systems of some types, by mount point."""
    rows = [line.split() for line in read("/proc/mounts").splitlines()]
    return {row[1]: printable(row[0]) for row in rows if row[2] in types}


def ca_key() -> str:
    """Return a digest of the CA's key, if this node has one."""
    key = read("/etc/b2ct/ca/key.pem")
    return key and hashlib.sha256(key.encode()).hexdigest()


def is_site_ca() -> bool:
    """Whether this is a control node whose CA is the trusted one."""
    is_trusted = read("/etc/b2ct/ca/ca.pem").strip() == read("/etc/b2ct/tls/ca.pem").strip()
    return bool(ca_key()) and is_trusted and at("/etc/b2ct/tls/opennebula").exists()


def has_cloud() -> bool:
    """Whether the files of oned's first start are here."""
    return os.path.exists(at("/var/lib/one/.one/oneflow_auth"))  # noqa: PTH110 - Path may raise


def runs_oned() -> bool:
    """Whether oned runs here, or will after the next boot."""
    enabled = at("/etc/systemd/system/multi-user.target.wants/opennebula.service").is_symlink()
    return has_cloud() and (enabled or runs("oned"))


def database() -> str:
    """Return ``single`` or ``galera`` if MariaDB has tables of OpenNebula here."""
    if not any(at("/").glob("var/lib/mysql/opennebula/*.frm")):
        return ""
    return "galera" if at("/var/lib/mysql/galera.cache").exists() else "single"


def exports_homes() -> bool:
    """Whether this node exports the home directories of the batch queue."""
    return bool(read("/etc/exports.d/b2ct-batch.exports"))


def used_homes() -> "list[str]":
    """Return the users of the batch queue who have stored something in their homes here."""
    return [home.name for home in at("/srv/batch").glob("[!.]*") if any(home.glob("[!.]*"))]


def database_server() -> str:
    """Return the MariaDB server in oned.conf, if any."""
    return first_match(r'^\s*DB\s*=[^\]]*?SERVER\s*=\s*"?([^"\s,]+)', read("/etc/one/oned.conf"))


def heartbeat_conf() -> str:
    """Return ha.cf, if it is b2ct's and Heartbeat runs."""
    text = read("/etc/ha.d/ha.cf")
    return text if "external/b2ct" in text and runs("heartbeat") else ""


def is_heartbeat_alone() -> bool:
    """Whether Heartbeat knows that the other node has stopped."""
    nodes = re.findall(r"(?m)^node (\S+)", heartbeat_conf())
    return any(output("cl_status", "nodestatus", node)[1].strip() == "dead" for node in nodes)


def corosync_conf() -> str:
    """Return corosync.conf, if it is b2ct's and Corosync runs."""
    text = read("/etc/corosync/corosync.conf")
    return text if _OUR_COROSYNC in text and runs("corosync") else ""


def corosync_members() -> "dict[str, tuple[int, list[str]]]":
    """Return ID and addresses of each member in corosync.conf, also while Corosync is stopped."""
    text = read("/etc/corosync/corosync.conf")
    blocks = re.findall(r"node \{\s+name: (\S+)\s+nodeid: (\d+)([^}]*)", text)
    return {name: (int(number), re.findall(r"_addr: (\S+)", rest)) for name, number, rest in blocks}


def pacemaker_resources() -> "dict[str, dict[str, str]]":
    """Return the parameters of each resource. A stopped member's copy may be old: it has none."""
    try:
        cib = read_xml(corosync_conf() and read("/var/lib/pacemaker/cib/cib.xml"))
    except UnreadableError:
        return {}
    return {resource.get("id", ""): _parameters(resource) for resource in cib.iter("primitive")}


def _parameters(resource: Element) -> "dict[str, str]":
    pairs = resource.findall("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def pair_engine() -> str:
    """Return the engine that runs the HA pair, if any."""
    if heartbeat_conf():
        return "heartbeat"
    return "pacemaker" if "b2ct-address" in pacemaker_resources() else ""


def pair_mounts() -> "dict[str, tuple[str, str]]":
    """Return mount point and file system of each volume of a running HA pair."""
    if heartbeat_conf():
        pattern = r"drbddisk::(\S+) \S*Filesystem::[^:]+::(\S+)::(\w+)"
        volumes = re.findall(pattern, read("/etc/ha.d/haresources"))
        return {name: (mount, filesystem) for name, mount, filesystem in volumes}
    return {
        name[len("b2ct-fs-") :]: (parameters.get("directory", ""), parameters.get("fstype", ""))
        for name, parameters in pacemaker_resources().items()
        if name.startswith("b2ct-fs-")
    }


def pair_services() -> "set[str]":
    """Return the units of a running HA pair, without their suffix."""
    resources = (
        read("/etc/ha.d/haresources") if heartbeat_conf() else " ".join(pacemaker_resources())
    )
    return set(re.findall(r"b2ct-unit(?:::|-)([^\s.]+)", resources))


def drbd_minors() -> "dict[str, int]":
    """Return the minor of each configured DRBD resource."""
    pattern = r"^resource (\S+) \{\s+device /dev/drbd(\d+);"
    resources = re.findall(pattern, read("/etc/drbd.d/*.res"), re.MULTILINE)
    return {name: int(minor) for name, minor in resources}


def drbd_node_ids() -> "dict[str, int]":
    """Return DRBD 9's ID of each host, which the volumes' metadata record."""
    hosts = re.findall(r"on (\S+) \{[^}]*node-id (\d+);", read("/etc/drbd.d/*.res"))
    return {name: int(number) for name, number in hosts}


def lvs_marks(keepalived_conf: str) -> "dict[str, int]":
    """Return the firewall mark of each balanced service."""
    pattern = r"^# (\S+): .*\nvirtual_server fwmark (\d+)"
    services = re.findall(pattern, keepalived_conf, re.MULTILINE)
    return {name: int(mark) for name, mark in services}


def relay_ports() -> "dict[str, int]":
    """Return each cache's port in the workers' tunnel, by address. Higher ones are leftovers."""
    units = read("/etc/systemd/system/b2ct-tunnel-cache-*.socket")
    relays = re.findall(r"to the cache (\S+).*?ListenStream=\S+:(\d+)", units, re.DOTALL)
    return {address: int(port) for address, port in reversed(relays)}


def update_window() -> str:
    """Return the start of the window for automatic updates, such as ``03:00``."""
    timers = ("apt-daily-upgrade", "dnf-automatic")
    text = "".join(read(f"/etc/systemd/system/{timer}.timer.d/b2ct.conf") for timer in timers)
    return first_match(r"^OnCalendar=.* (\d\d:\d\d)$", text)


def has_drbd_data(resources: "list[dict[str, str]]") -> bool:
    """Whether DRBD is set up, or its volumes have survived a reinstallation."""
    if drbd_minors():
        return True
    disks = [str(at(resource["disk"])) for resource in resources]
    listing = ("wipefs", "--no-act", "--noheadings", "--output", "TYPE")
    return any("drbd" in output(*listing, disk)[1].split() for disk in disks)


def vlans() -> "list[str] | None":
    """Return the VLAN IDs in the network's configuration; None if it has no such files yet."""
    text = read("/etc/systemd/network/*b2ct*")
    text += read("/etc/NetworkManager/system-connections/*")
    text += read("/etc/sysconfig/network-scripts/ifcfg-*")
    pattern = r'(?im)^(?:\[vlan\][^[]*?^id=|VLAN_ID="?)(\d+)'
    return re.findall(pattern, text) if text else None
