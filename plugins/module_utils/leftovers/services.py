"""Services that have left a node, from one table of what each of them leaves."""

from __future__ import annotations

import re
import shutil
import subprocess
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from .node import Item, RefusedError, at, delete, edit, empty, has_files, matching, read, run

#: A file for each removed service, whose data are still there.
FORMER = "/var/lib/b2ct/former"
_UNITS = "/etc/systemd/system"
_NGINX = ("systemctl", "try-reload-or-restart", "nginx")
_KEYS = "/var/lib/one/.ssh/authorized_keys"
_HOOKS = "/var/lib/one/remotes/hooks/b2ct"
_RESOURCES = "/etc/ha.d/haresources"
_PROCESSES = "/proc/[0-9]*/comm"
_HEARTBEAT = (_PROCESSES, "^heartbeat$", "the other node may count on Heartbeat; stop it on both")
_DRBD = ("/sys/block/drbd*/dev", ":", "DRBD is up; move its data, and run drbdadm down all")


class Service(NamedTuple):
    """What a service leaves on a node."""

    #: The service belongs on the nodes of these groups, if all ``switches`` are set. A role that
    #: runs on them stops a service that is switched off, unless ``by_base`` says otherwise.
    groups: str
    #: A file that only b2ct writes; with ``text``, a file in which only b2ct writes that.
    mark: str
    text: str = ""
    switches: tuple[str, ...] = ()
    by_base: bool = False
    #: b2ct's drop-ins of these go with the service, and so do units whose name starts with b2ct.
    units: tuple[str, ...] = ()
    #: Files by which another program serves it, and the command that makes it read them again.
    doors: tuple[str, ...] = ()
    reload: tuple[str, ...] = ()
    #: The marker of its block in oneadmin's authorized keys.
    block: str = ""
    files: tuple[str, ...] = ()
    #: The folder of its data.
    data: str = ""
    #: Folders that are only named: they may be shared with other nodes, or hold the last copy.
    stays: tuple[str, ...] = ()
    #: No deployment stops it: the admin chooses the time, with `b2ct prune`.
    by_prune: bool = False
    #: Signs that something counts on it: files, what grep finds in them, and reason and remedy.
    busy: tuple[tuple[str, str, str], ...] = ()
    #: Of ``groups``, it belongs only on the nodes that are in this one, too.
    within: str = "all"
    #: One of the ``switches`` is enough.
    any_switch: bool = False
    #: A command that makes oned forget ``data``, if it runs on this node.
    unregister: tuple[str, ...] = ()

    def has_member(self, group_names: list[str]) -> bool:
        """Return whether it belongs on a node of these groups, if it is switched on."""
        groups = {"all", *group_names}
        return self.within in groups and not groups.isdisjoint(self.groups.split())

    def is_switched_on(self, variables: dict[str, Any]) -> bool:
        """Return whether a node's variables ask for it. A missing one counts as set."""
        combine = any if self.any_switch else all
        return combine(variables.get(switch, True) for switch in self.switches)


class Named(NamedTuple):
    """Something of which a node has one for each name in a variable."""

    kind: str
    variable: str
    detail: str
    #: With ``*`` for the name, in the order of removal. The last one matches ``text`` if b2ct's.
    files: tuple[str, ...]
    text: str = ""
    blocked: str = ""


def _holds(name: str) -> tuple[str, str]:
    """Return the files of a list of the role package_hold."""
    return f"/etc/apt/preferences.d/b2ct-hold-{name}", f"/etc/dnf/plugins/b2ct-hold-{name}"


# fmt: off
SERVICES = {
    # The settings of sshd stay: without them, keys in the homes would count.
    "batch": Service(
        "batch", "/usr/local/sbin/b2ct-batch", units=("b2ct-batch.timer", "slurmctld.service"),
        files=("/etc/b2ct/batch", "/etc/slurm/slurm.conf", "/etc/slurm/cgroup.conf")),
    "batch-accounting": Service(
        "batch", f"{_UNITS}/b2ct-batch-database.service", switches=("batch_shares",),
        units=("slurmdbd.service", "b2ct-batch-database.service"),
        files=("/etc/slurm/slurmdbd.conf", "/usr/local/sbin/b2ct-batch-shares"),
        data="/var/lib/b2ct-batch-database"),
    "batch-export": Service(
        "batch", "/etc/exports.d/b2ct-batch.exports",
        doors=("/etc/exports.d/b2ct-batch.exports",), reload=("exportfs", "-r")),
    "grid": Service(
        "grid", f"{_UNITS}/arc-arex-ws.service.d/b2ct.conf",
        units=("b2ct-grid-gate.service", "b2ct-grid-relay.socket", "arc-arex-ws.service"),
        doors=("/etc/nginx/conf.d/b2ct-grid.conf",), reload=_NGINX,
        files=("/etc/arc.conf", "/etc/b2ct/grid", "/usr/local/sbin/b2ct-grid-gate"),
        data="/var/spool/arc/jobstatus"),
    "grid-jobs": Service(
        "grid", f"{_UNITS}/arc-arex.service.d/b2ct.conf", units=("arc-arex.service",),
        data="/srv/batch/.grid"),
    "grid-bans": Service(
        "grid", "/usr/local/sbin/b2ct-grid-bans", within="ban_list",
        units=("b2ct-grid-bans.service",), doors=("/etc/b2ct/grid-bans.json",),
        data="/var/lib/b2ct-grid-bans"),
    "overflow": Service(
        "overflow", f"{_UNITS}/b2ct-overflow.service", units=("b2ct-overflow.service",),
        doors=("/etc/b2ct/overflow.json",), data="/var/lib/b2ct-overflow",
        reload=("sh", "-c", "/usr/local/sbin/b2ct-overflow clear || :"),
        files=("/usr/local/sbin/b2ct-overflow", "/var/lib/b2ct-batch")),
    "tunnel-workers": Service(
        "overflow", f"{_UNITS}/b2ct-tunnel-workers.service", units=("b2ct-tunnel-workers.service",),
        doors=("/etc/wireguard/b2ct-workers.key", "/etc/b2ct/tunnel-workers.nft"),
        reload=("nft", "add table inet b2ct_workers; delete table inet b2ct_workers"),
        files=("/etc/wireguard/b2ct-workers.conf", f"{_UNITS}/b2ct-tunnel-cache-*")),
    "tunnel-sites": Service(
        "vpn", f"{_UNITS}/b2ct-tunnel-sites.service",
        units=("b2ct-tunnel-sites.service", "b2ct-vpn.service", "b2ct-tunnel-echo.socket"),
        doors=("/etc/wireguard/b2ct-sites.key", "/etc/b2ct/vpn.json"),
        reload=("nft", "add table inet b2ct_tunnel; delete table inet b2ct_tunnel"),
        files=("/etc/wireguard/b2ct-sites.conf", "/etc/b2ct/tunnel-sites.nft",
               "/usr/local/sbin/b2ct-vpn", "/usr/libexec/b2ct/tunnel-echo",
               f"{_UNITS}/b2ct-tunnel-echo@.service")),
    "squid": Service(
        "cache", f"{_UNITS}/squid.service.d/b2ct.conf", units=("squid.service",),
        data="/var/spool/squid"),
    "frontier-squid": Service(
        "cache", f"{_UNITS}/frontier-squid.service.d/b2ct.conf", units=("frontier-squid.service",),
        data="/var/cache/squid"),
    "wpad": Service(
        "control", "/etc/nginx/conf.d/b2ct-wpad.conf",
        doors=("/etc/nginx/conf.d/b2ct-wpad.conf",), reload=_NGINX),
    "rocci": Service(
        "control", "/opt/b2ct/rocci", switches=("rocci_enabled",),
        units=("rocci.service", "b2ct-rocci-gate.service", "b2ct-rocci-firewall.service"),
        doors=("/etc/nginx/conf.d/b2ct-rocci.conf",), reload=_NGINX,
        files=(f"{_UNITS}/rocci.service", "/etc/b2ct/rocci.nft",
               "/usr/local/sbin/b2ct-rocci-gate")),
    "lvs-director": Service(
        "lvs", f"{_UNITS}/keepalived.service.d/b2ct.conf", units=("keepalived.service",),
        files=("/etc/keepalived/keepalived.conf", "/etc/modules-load.d/b2ct-lvs.conf",
               "/usr/libexec/keepalived/b2ct-lvs-mark", *_holds("lvs"))),
    "lvs": Service(
        "lvs", "/etc/sysctl.d/65-b2ct-lvs.conf", units=("b2ct-lvs-held.service",),
        files=("/etc/b2ct/lvs",)),
    "vm-gateway": Service(
        "vm_network", f"{_UNITS}/b2ct-vm-gateway.service", switches=("vm_network_gateway",),
        by_base=True, units=("b2ct-vm-gateway.service",), files=("/etc/b2ct/vm-gateway.nft",)),
    "vm-network": Service(
        "vm_network", f"{_UNITS}/b2ct-vm-network.service",
        units=("b2ct-vm-gateway.service", "b2ct-vm-network.service"),
        files=("/usr/libexec/b2ct/vm-network",)),
    "metrics": Service(
        "all", "/usr/local/sbin/b2ct-metrics", switches=("monitoring_enabled",),
        units=("b2ct-metrics.timer", "prometheus-node-exporter.service"),
        files=("/etc/b2ct/metrics.json", f"{_UNITS}/prometheus-node-exporter.service")),
    "prometheus": Service(
        "all", "/etc/b2ct/prometheus", switches=("monitoring_enabled", "monitoring_server"),
        units=("b2ct-status.timer", "prometheus.service", "prometheus-alertmanager.service"),
        doors=("/etc/nginx/conf.d/b2ct-status.conf",), reload=_NGINX,
        files=("/usr/local/sbin/b2ct-status", f"{_UNITS}/prometheus.service",
               f"{_UNITS}/prometheus-alertmanager.service", "/etc/nagios/b2ct-prometheus.password",
               "/etc/sysctl.d/65-b2ct-status.conf"),
        data="/var/lib/b2ct-prometheus"),
    "nrpe": Service(
        "all", "/etc/nagios/b2ct-nrpe.cfg",
        switches=("monitoring_enabled", "monitoring_nrpe_hosts"),
        units=("nrpe.service", "nagios-nrpe-server.service")),
    "cvmfs": Service(
        "cvmfs", "/etc/cvmfs/default.local", "# In MiB.\nCVMFS_QUOTA_LIMIT=", by_prune=True,
        doors=("/etc/auto.master.d/cvmfs.autofs",), reload=(*_NGINX[:2], "autofs"),
        files=("/etc/profile.d/b2ct-belle2.sh", "/etc/apt/sources.list.d/cernvm.sources",
               "/etc/yum.repos.d/cernvm.repo"), data="/var/lib/cvmfs",
        busy=(("/proc/mounts", "^cvmfs2 ", "a repository is mounted; run cvmfs_config umount"),)),
    "front-end": Service(
        "control", "/etc/nginx/conf.d/b2ct-opennebula.conf", block="b2ct: this front-end",
        units=("opennebula.service", *(f"opennebula-{name}.service" for name in (
            "scheduler", "hem", "flow", "gate", "fireedge", "sunstone", "guacd", "ssh-agent")),
            "b2ct-guard.socket", "b2ct-guard.service", "b2ct-local-ports.service",
            "b2ct-uploads.timer", "b2ct-uploads.service"),
        files=("/usr/local/sbin/b2ct-guard", "/var/lib/one/remotes/auth/server_b2ct",
               "/etc/b2ct/no-login", "/etc/b2ct/fireedge.nft", "/etc/b2ct/local-ports.nft",
               "/etc/systemd/system/opennebula.service.d/b2ct-storage.conf",
               "/usr/local/sbin/b2ct-uploads", f"{_UNITS}/opennebula-*.service.d/b2ct-uploads.conf",
               *(f"/usr/libexec/b2ct/{name}" for name in (
                   "storage_step", "route_steps.rb", "lvm_fixes.rb", "lvm_staging.rb",
                   "storage_files.sh"))),
        doors=("/etc/nginx/conf.d/b2ct-opennebula.conf",), reload=_NGINX, data="/etc/b2ct/ca",
        busy=(("/proc/[0-9]*/comm", "^oned$", "oned runs; when no VM or image is being copied,"
               " run systemctl disable --now opennebula"),),
        stays=("/etc/one", "/var/lib/one/.one")),
    "identity": Service(
        "identity", "/etc/b2ct/identity", units=("b2ct-x509.timer",),
        doors=("/var/lib/one/b2ct-ldap-groups.yaml", "/etc/b2ct/identity/x509.json"),
        files=("/usr/local/sbin/b2ct-directory", "/usr/local/sbin/b2ct-x509", "/var/lib/b2ct-x509",
               "/var/lib/one/remotes/auth/b2ct_x509", "/var/lib/one/remotes/auth/b2ct_ldap")),
    "fence-hook": Service(
        "control", f"{_HOOKS}/host_failure", any_switch=True,
        switches=("opennebula_frontend_fenced_hosts", "opennebula_frontend_cluster_hosts",
                  "opennebula_frontend_lvm_hosts"),
        units=("b2ct-host-recovery.timer",),
        files=("/usr/local/sbin/b2ct-host-recovery", "/etc/sysctl.d/40-b2ct-ping.conf"),
        doors=("/etc/sudoers.d/b2ct_fence", "/etc/b2ct/host-failure.json")),
    "fence-history": Service(
        "hypervisor", "/etc/sudoers.d/b2ct_fence_history", by_base=True,
        switches=("opennebula_node_fence_history",), doors=("/etc/sudoers.d/b2ct_fence_history",)),
    "hold-volumes": Service(
        "hypervisor", "/usr/local/sbin/b2ct-volumes", by_base=True,
        switches=("opennebula_node_hold_volumes",), units=("b2ct-hold-volumes.service",)),
    "workers-hook": Service(
        "control", f"{_HOOKS}/finished_workers", switches=("opennebula_frontend_workers",),
        units=("b2ct-finished-workers.timer",), files=("/usr/local/sbin/b2ct-finished-workers",)),
    "dispatcher": Service(
        "control", "/usr/local/sbin/b2ct-dispatcher", units=("b2ct-dispatcher.service",),
        switches=("opennebula_frontend_paced_workers",)),
    "image-cache": Service(
        "control", "/etc/b2ct/image-cache.json",
        switches=("opennebula_frontend_image_cache_percent",),
        files=("/var/lib/one/remotes/tm/local/clone.b2ct",)),
    "usage": Service(
        "usage", "/usr/local/sbin/b2ct-usage", units=("b2ct-usage.timer",),
        files=tuple(f"/var/lib/one/remotes/im/{driver}-probes.d/vm/monitor/b2ct-cpu-probe"
                    for driver in ("kvm", "qemu")), stays=("/var/lib/one/b2ct",)),
    "usage-purge": Service(
        "usage", f"{_UNITS}/b2ct-usage-purge.timer", switches=("usage_purge_after_days",),
        units=("b2ct-usage-purge.timer",)),
    "apel": Service(
        "usage", "/usr/local/sbin/b2ct-apel", switches=("usage_apel",),
        units=("b2ct-apel.timer",), files=("/etc/b2ct/apel.json",)),
    "idle": Service(
        "idle", "/usr/local/sbin/b2ct-idle", units=("b2ct-idle.timer",),
        files=("/etc/b2ct/idle.json",)),
    **{name: Service(name.replace("-", "_"), f"{_UNITS}/b2ct-{name}.service",
                     units=(f"b2ct-{name}.service",), doors=(f"/etc/b2ct/{name}.json",),
                     files=(f"/usr/local/sbin/b2ct-{name}",) * (name != "jail"), within="control")
       for name in ("ec2", "machine-secrets", "jail", "ban-list")},
    "marketplace": Service(
        "marketplace", f"{_UNITS}/b2ct-marketplace.service", units=("b2ct-marketplace.service",),
        doors=("/etc/b2ct/marketplace.json",), files=("/usr/local/sbin/b2ct-marketplace",),
        data="/var/lib/one/marketplace",
        # Its entry point is gone by then, but the archive of the node programs stays.
        unregister=("env", "--chdir=/", "PYTHONPATH=/usr/lib/b2ct/b2ct_node.zip", "python3", "-c",
                    "from b2ct_node.programs.marketplace import unregister; unregister()")),
    "jail-gate": Service(
        "jail", "/etc/sudoers.d/b2ct_jail", doors=("/etc/b2ct/jail-gate.json",),
        reload=("nft", "add table bridge b2ct_jail; delete table bridge b2ct_jail")),
    # A former front-end that stays a hypervisor needs it, or no machine starts there.
    "jail-program": Service("jail", "/usr/local/sbin/b2ct-jail"),
    "fence": Service(
        "control ha", "/usr/local/sbin/b2ct-fence", files=("/etc/b2ct/fence",),
        busy=(_HEARTBEAT, _DRBD)),
    # The standby of a pair gets a copy of the active node's file.
    "hypervisor": Service(
        "hypervisor control", _KEYS, "b2ct: the front-ends of", block="b2ct: the front-ends of",
        stays=("/var/lib/one/datastores",),
        busy=((_PROCESSES, "^qemu-(system|kvm)", "a virtual machine runs here; move or end it"),
              ("/proc/mounts", " /var/lib/one (nfs|gfs2|ceph|fuse)",
               "other nodes may have the same /var/lib/one; unmount it"))),
    **{name: Service("hypervisor", f"{_UNITS}/b2ct-{name}.service", by_prune=True,
                     units=(f"b2ct-{name}.service",))
       for name in ("hugepages", "virtual-functions")},
    "database": Service(
        "database", "/usr/local/sbin/b2ct-database-backup", by_prune=True,
        units=("b2ct-database-backup.timer", "mariadb.service"), data="/var/lib/mysql",
        files=("/etc/mysql/mariadb.conf.d/60-b2ct.cnf", "/etc/my.cnf.d/z-b2ct.cnf",
               *_holds("mariadb")),
        stays=("/var/backups/b2ct/database",),
        busy=(_DRBD, ("/var/lib/mysql/gvwstate.dat", ".",
                      "it has not left Galera; stop mariadb when the other members are synced"),
              ("/proc/net/*", r":0CEA \S+ 01 | 03 +[0-9]+ \S*/mysqld?\.sock",
               "a client is connected; move the data, and deploy first"))),
    "arbitrator": Service(
        "database", f"{_UNITS}/garb*.service.d/b2ct-galera.conf", by_prune=True,
        units=("garb.service", "garbd.service"),
        busy=((_PROCESSES, "^garbd$", "Galera counts its vote; stop it when all servers run"),)),
    "heartbeat": Service(
        "pair_heartbeat", f"{_UNITS}/b2ct-ha-alone.service", by_prune=True, busy=(_HEARTBEAT,),
        units=("heartbeat.service", "b2ct-ha-vip.service"),
        files=(_RESOURCES, "/etc/ha.d/ha.cf", "/etc/ha.d/authkeys", *_holds("heartbeat"))),
    "cluster": Service(
        "cluster pair_pacemaker", "/etc/corosync/corosync.conf", "no\n    timestamp: off\n}",
        by_prune=True, units=("pacemaker.service", "corosync.service"),
        files=("/etc/corosync/authkey", *_holds("cluster")), data="/var/lib/pacemaker/cib",
        busy=((_PROCESSES, "^corosync$", "the other members count on it; move what runs here,"
               " then run systemctl stop pacemaker corosync"),)),
    "qdevice": Service(
        "qdevice", "/etc/corosync/qdevice/net/nssdb/b2ct-enrolled", within="cluster",
        units=("corosync-qdevice.service",), files=("/etc/corosync/qdevice/net/nssdb",),
        doors=(f"{_UNITS}/pacemaker.service.d/b2ct-qdevice.conf",),
        reload=("systemctl", "daemon-reload"),
        busy=((_PROCESSES, "^corosync-qdevic", "Corosync counts its vote; stop the cluster"),)),
    "qnetd": Service(
        "qdevice", f"{_UNITS}/corosync-qnetd.service.d/b2ct.conf",
        units=("corosync-qnetd.service",), files=("/etc/corosync/qnetd/nssdb",),
        busy=(("/proc/net/tcp*", r":151B \S+ 01 ", "a cluster counts its vote; stop that first"),)),
    "failover-pair": Service(
        "ha", "/etc/sysctl.d/65-b2ct-drbd.conf", by_prune=True, busy=(_DRBD,),
        units=("b2ct-drbd-verify.timer",), files=("/etc/modules-load.d/b2ct-drbd.conf",)),
    "san": Service(
        "san", f"{_UNITS}/pacemaker.service.d/b2ct-san.conf",
        files=(f"{_UNITS}/pacemaker.service.d/b2ct-mount-point.conf",),
        busy=(("/proc/mounts", " gfs2 ", "GFS2 is mounted; let Pacemaker unmount it here"),)),
    "nfs": Service("nfs_client", "/usr/libexec/b2ct/nfs-probe", by_prune=True),
    "ceph": Service(
        "ceph_client", "/etc/ceph/b2ct.conf", by_prune=True, files=("/etc/ceph/b2ct.key",),
        busy=(("/run/libvirt/qemu/*.xml", "protocol='rbd'",
               "a virtual machine here has a disk in Ceph; move or end it"),)),
}
NAMED = (
    Named("fence-device", "nodes", "the BMC credentials of a former node",
          ("/etc/b2ct/fence/*.json",)),
    Named("renewal", "nodes", "the site CA still renews this former node's certificates",
          ("/var/lib/b2ct/tls/*", "/etc/b2ct/ca/requests/*")),
    Named("certificate", "tls_certificates", "a certificate and its key",
          ("/etc/b2ct/tls/*/key.pem", "/etc/b2ct/tls/*", "/etc/b2ct/tls/*/service.json")),
    Named("repository", "base_repositories", "a source of packages, and its login",
          ("/etc/apt/auth.conf.d/b2ct-*.conf", "/etc/apt/sources.list.d/*.sources"),
          r"\A# Ansible managed\n# Key: "),
    Named("repository", "base_repositories", "a source of packages, and its login",
          ("/etc/yum.repos.d/*.repo",),
          r"(?s)\A# Ansible managed\n\[(\S+)\]\nname=\1\n.*\nrepo_gpgcheck=.\nsslverify=1\n"),
    Named("package", "base_packages", "a package that site.yml had asked for",
          ("/etc/b2ct/packages/*",), "",
          "other software may need it; if not, remove it with apt or dnf. Then remove its file in"
          " /etc/b2ct/packages"),
    Named("volume", "drbd_resources", "a volume of the failover pair", ("/etc/drbd.d/*.res",),
          r"Ansible managed[#\s]*resource \S+ \{\n    device /dev/drbd",
          "it has data; on both nodes, take it down and remove its file in /etc/drbd.d"),
)
# fmt: on


def former_services(site: dict[str, Any]) -> Iterator[Item]:
    """Iterate over what former services and other nodes have left."""
    started = _started()
    units = site.get("pair_units")
    # To stop one of these would cause a failover, or the pair would start it again.
    held = {unit for unit, own in started.items() if not own or units is None or unit in units}
    held |= set(units or ())
    for unit in sorted(started.keys() - held):
        stop = partial(_stop_unit, unit)
        yield Item("resource", unit, "the failover pair still starts it", stop, access=True)
    names = SERVICES if site.get("group_names") is not None else ()
    found = [item for name in names for item in _service(name, site, held)]
    yield from found
    # Folders that stay for ever are no sign of use.
    users = (item.name for item in found if item.blocked and item.kind != "folders")
    user = next((f"{name} may still use it" for name in users), "")
    for one in NAMED:
        for file in matching(one.files[-1]) if one.variable in site else ():
            name = str(file).removesuffix(one.files[-1].partition("*")[2]).rpartition("/")[2]
            if name not in site[one.variable] and re.search(one.text, read(file)):
                remove = partial(delete, [at(path.replace("*", name)) for path in one.files])
                blocked = user if one.kind == "certificate" else one.blocked
                yield Item(one.kind, name, one.detail, remove, blocked=blocked)


def _service(name: str, site: dict[str, Any], held: set[str]) -> Iterator[Item]:
    one = SERVICES[name]
    member = one.has_member(site["group_names"])
    if member and one.is_switched_on(site):
        return
    there = any(one.text in read(mark) for mark in matching(one.mark))
    if not there and not at(f"{FORMER}/{name}").exists():
        return
    item = partial(Item, name=name, blocked=_why_not(one, held))
    if there and not one.by_prune and (one.by_base or not member):
        on = any(_is("enabled", unit) or unit in _started() for unit in one.units)
        if on or one.block or matching(*one.doors):
            stop = partial(_stop, name)
            yield item("service", detail="it is still switched on", remove=stop, access=True)
    if there and one.mark not in (*one.doors, _KEYS):
        detail = "its units and settings; its packages stay"
        yield item("files", detail=detail, remove=partial(_remove_service, name))
    if one.data and has_files(one.data):
        detail = f"the files in {one.data}"
        remove = partial(_remove_data, name, is_front_end="control" in site["group_names"])
        yield item("data", detail=detail, remove=remove, data=True)
    if kept := ", ".join(filter(has_files, one.stays)):
        how = "other nodes may use them, or they are the last copy; delete them by hand"
        yield Item("folders", name, f"the files in {kept}", lambda: None, data=True, blocked=how)


def _why_not(one: Service, held: set[str]) -> str:
    if units := ", ".join(sorted(held.intersection(one.units))):
        return f"a cluster starts {units}; remove that from ha.units, or stop the cluster here"
    for files, sign, reason in one.busy:
        argv = ["grep", "-qsE", "-e", sign, "/dev/null", *map(str, matching(files))]
        if subprocess.run(argv, check=False).returncode == 0:
            return reason
    return ""


def _started() -> dict[str, str]:
    """Return the units that a cluster starts here, and the resource of those that b2ct gave it."""
    found = {}
    if (text := read(at(_RESOURCES))) and _is_on("heartbeat.service"):
        found = dict.fromkeys(re.findall(r"b2ct-unit::(\S+)", text), _RESOURCES)
    if (text := read(at("/var/lib/pacemaker/cib/cib.xml"))) and _is_on("pacemaker.service"):
        for one in ET.fromstring(text).iter("primitive"):  # noqa: S314 - Pacemaker's own
            unit = one.get("type", "")
            name = one.get("id", "")
            unit += "" if unit.endswith((".socket", ".timer")) else ".service"
            found[unit] = name if name.startswith("b2ct-unit-") else ""
    return found


def _stop_unit(unit: str) -> None:
    """Stop a unit without a failover: Pacemaker must not see it end, Heartbeat does not look."""
    resource = _started().get(unit)
    if resource and resource != _RESOURCES and _is("active", "pacemaker.service"):
        run("cibadmin", "--delete", "--xml-text", f'<primitive id="{resource}"/>')
    if _is_on(unit):
        run("systemctl", "stop", unit)
        run("systemctl", "disable", unit)
    if resource == _RESOURCES:
        edit(at(_RESOURCES), partial(re.sub, rf"[\s\\]+b2ct-unit::{re.escape(unit)}(?!\S)", ""))


def _stop(name: str) -> None:
    """Stop a service. What shows that it is switched on is undone last."""
    one = SERVICES[name]
    if one.data or one.stays:
        at(FORMER).mkdir(parents=True, exist_ok=True)
        at(f"{FORMER}/{name}").touch()
    for unit in one.units:
        _stop_unit(unit)
        # systemd keeps a failure even without the unit's file, and b2ct verify would report it.
        service = f"{unit.rpartition('.')[0]}.service"
        if _is("failed", service):
            run("systemctl", "reset-failed", service)
    if one.block and one.block in read(at(_KEYS)):
        edit(at(_KEYS), partial(re.sub, rf"(?s)# BEGIN {one.block}.*?# END {one.block}[^\n]*.", ""))
    for door in matching(*one.doors):
        door.write_text("")
        if one.reload and shutil.which(one.reload[0]):
            run(*one.reload)
        door.unlink()


def _remove_service(name: str) -> None:
    one = SERVICES[name]
    _stop(name)
    own = [f"{_UNITS}/{unit.rpartition('.')[0]}.*" for unit in one.units if unit[:5] == "b2ct-"]
    paths = matching(*one.files, *own, *(f"{_UNITS}/{unit}.d/b2ct*.conf" for unit in one.units))
    marks = matching(one.mark)
    delete([*(path for path in paths if path not in marks), *marks])
    run("systemctl", "daemon-reload")


def _remove_data(name: str, *, is_front_end: bool) -> None:
    one = SERVICES[name]
    for unit in one.units:
        if _is("active", unit):
            raise RefusedError(f"{unit} is running, and uses these files")
    if one.unregister and _is("active", "opennebula.service"):
        run(*one.unregister)
    elif one.unregister and is_front_end:
        raise RefusedError(
            "oned does not run here, and would keep its records of these files; start it first."
            " On a standby, delete the files by hand once the active front-end is pruned"
        )
    empty(one.data)
    if not one.stays:
        at(f"{FORMER}/{name}").unlink(missing_ok=True)


def _is_on(unit: str) -> bool:
    return _is("active", unit) or _is("enabled", unit)


def _is(state: str, unit: str) -> bool:
    # `is-enabled` also succeeds for static units and aliases, so its word counts.
    done = subprocess.run(["systemctl", f"is-{state}", unit], capture_output=True, check=False)
    return done.stdout.decode().strip() == state
