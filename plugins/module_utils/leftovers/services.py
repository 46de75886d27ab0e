"""Finds and removes leftovers of services that no longer belong on a node, driven by a table."""

from __future__ import annotations

import re
import shutil
import subprocess
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from .node import (
    Item,
    RefusedError,
    delete,
    edit_file,
    empty_folder,
    has_files,
    node_glob,
    node_path,
    read_text,
    run,
)

#: One marker file for each removed service whose data still exist.
FORMER_SERVICES_DIR = "/var/lib/b2ct/former"
_UNITS = "/etc/systemd/system"
_RELOAD_NGINX = ("systemctl", "try-reload-or-restart", "nginx")
_ONEADMIN_KEYS = "/var/lib/one/.ssh/authorized_keys"
_HOOKS = "/var/lib/one/remotes/hooks/b2ct"
_HARESOURCES = "/etc/ha.d/haresources"
_PROCESSES = "/proc/[0-9]*/comm"
_HEARTBEAT_BUSY = (
    _PROCESSES,
    "^heartbeat$",
    "the other node may count on Heartbeat; stop it on both",
)
_DRBD_BUSY = ("/sys/block/drbd*/dev", ":", "DRBD is up; move its data, and run drbdadm down all")


class Service(NamedTuple):
    """Where a service belongs, and which units, files and data it leaves on a node."""

    #: The service belongs on nodes in these inventory groups, if all ``switches`` are set. On these
    #: nodes its own role stops it when it is switched off, unless ``by_base`` is set.
    groups: str
    #: A file that proves that b2ct installed the service; it must contain ``marker_text``.
    marker: str
    marker_text: str = ""
    switches: tuple[str, ...] = ()
    by_base: bool = False
    #: Its systemd units. Removal deletes b2ct's drop-ins, and the units named b2ct-*.
    units: tuple[str, ...] = ()
    #: Files through which another program, such as nginx, provides the service, and the command
    #: that reloads that program.
    live_configs: tuple[str, ...] = ()
    reload: tuple[str, ...] = ()
    #: The marker of the service's block in oneadmin's authorized_keys.
    keys_block: str = ""
    files: tuple[str, ...] = ()
    #: The service's data directory.
    data: str = ""
    #: Folders that are reported but never deleted: they may be shared, or hold the last copy.
    kept_dirs: tuple[str, ...] = ()
    #: A deployment never stops the service: the admin chooses the time, with `b2ct prune`.
    by_prune: bool = False
    #: Checks whether the service is still in use: file glob, grep pattern, and message.
    busy_checks: tuple[tuple[str, str, str], ...] = ()
    #: A further group that a node must also be in.
    within: str = "all"
    #: Any of the ``switches`` is enough, instead of all.
    any_switch: bool = False
    #: A command that deletes oned's records of ``data``, if oned runs on this node.
    unregister: tuple[str, ...] = ()

    def has_member(self, group_names: list[str]) -> bool:
        """Return whether a node in these groups should have the service when it is enabled."""
        groups = {"all", *group_names}
        return self.within in groups and not groups.isdisjoint(self.groups.split())

    def is_switched_on(self, variables: dict[str, Any]) -> bool:
        """Return whether a node's variables enable the service.

        ``switches`` are the names of those variables. One that is missing counts as enabled.
        """
        combine = any if self.any_switch else all
        return combine(variables.get(switch, True) for switch in self.switches)


class PerNameFiles(NamedTuple):
    """Files that a node has for each name in a variable, such as one set per certificate."""

    kind: str
    variable: str
    detail: str
    #: Paths with ``*`` for the name, in order of removal. The last file matches the regex ``text``
    #: if b2ct wrote it.
    files: tuple[str, ...]
    text: str = ""
    blocked: str = ""


def _package_hold_files(name: str) -> tuple[str, str]:
    """Return the apt and dnf files that the role package_hold writes for a package list."""
    return f"/etc/apt/preferences.d/b2ct-hold-{name}", f"/etc/dnf/plugins/b2ct-hold-{name}"


# fmt: off
SERVICES = {
    # The sshd settings stay: without them, sshd would accept keys in the home directories.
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
        live_configs=("/etc/exports.d/b2ct-batch.exports",), reload=("exportfs", "-r")),
    "grid": Service(
        "grid", f"{_UNITS}/arc-arex-ws.service.d/b2ct.conf",
        units=("b2ct-grid-gate.service", "b2ct-grid-relay.socket", "arc-arex-ws.service"),
        live_configs=("/etc/nginx/conf.d/b2ct-grid.conf",), reload=_RELOAD_NGINX,
        files=("/etc/arc.conf", "/etc/b2ct/grid", "/usr/local/sbin/b2ct-grid-gate"),
        data="/var/spool/arc/jobstatus"),
    "grid-jobs": Service(
        "grid", f"{_UNITS}/arc-arex.service.d/b2ct.conf", units=("arc-arex.service",),
        data="/srv/batch/.grid"),
    "grid-bans": Service(
        "grid", "/usr/local/sbin/b2ct-grid-bans", within="ban_list",
        units=("b2ct-grid-bans.service",), live_configs=("/etc/b2ct/grid-bans.json",),
        data="/var/lib/b2ct-grid-bans"),
    "overflow": Service(
        "overflow", f"{_UNITS}/b2ct-overflow.service", units=("b2ct-overflow.service",),
        live_configs=("/etc/b2ct/overflow.json",), data="/var/lib/b2ct-overflow",
        reload=("sh", "-c", "/usr/local/sbin/b2ct-overflow clear || :"),
        files=("/usr/local/sbin/b2ct-overflow", "/var/lib/b2ct-batch")),
    "tunnel-workers": Service(
        "overflow", f"{_UNITS}/b2ct-tunnel-workers.service", units=("b2ct-tunnel-workers.service",),
        live_configs=("/etc/wireguard/b2ct-workers.key", "/etc/b2ct/tunnel-workers.nft"),
        reload=("nft", "add table inet b2ct_workers; delete table inet b2ct_workers"),
        files=("/etc/wireguard/b2ct-workers.conf", f"{_UNITS}/b2ct-tunnel-cache-*")),
    "tunnel-sites": Service(
        "vpn", f"{_UNITS}/b2ct-tunnel-sites.service",
        units=("b2ct-tunnel-sites.service", "b2ct-vpn.service", "b2ct-tunnel-echo.socket"),
        live_configs=("/etc/wireguard/b2ct-sites.key", "/etc/b2ct/vpn.json"),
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
        live_configs=("/etc/nginx/conf.d/b2ct-wpad.conf",), reload=_RELOAD_NGINX),
    "rocci": Service(
        "control", "/opt/b2ct/rocci", switches=("rocci_enabled",),
        units=("rocci.service", "b2ct-rocci-gate.service", "b2ct-rocci-firewall.service"),
        live_configs=("/etc/nginx/conf.d/b2ct-rocci.conf",), reload=_RELOAD_NGINX,
        files=(f"{_UNITS}/rocci.service", "/etc/b2ct/rocci.nft",
               "/usr/local/sbin/b2ct-rocci-gate")),
    "lvs-director": Service(
        "lvs", f"{_UNITS}/keepalived.service.d/b2ct.conf", units=("keepalived.service",),
        files=("/etc/keepalived/keepalived.conf", "/etc/modules-load.d/b2ct-lvs.conf",
               "/usr/libexec/keepalived/b2ct-lvs-mark", *_package_hold_files("lvs"))),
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
        live_configs=("/etc/nginx/conf.d/b2ct-status.conf",), reload=_RELOAD_NGINX,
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
        live_configs=("/etc/auto.master.d/cvmfs.autofs",), reload=(*_RELOAD_NGINX[:2], "autofs"),
        files=("/etc/profile.d/b2ct-belle2.sh", "/etc/apt/sources.list.d/cernvm.sources",
               "/etc/yum.repos.d/cernvm.repo"), data="/var/lib/cvmfs",
        busy_checks=(("/proc/mounts", "^cvmfs2 ",
                      "a repository is mounted; run cvmfs_config umount"),)),
    "front-end": Service(
        "control", "/etc/nginx/conf.d/b2ct-opennebula.conf", keys_block="b2ct: this front-end",
        units=("opennebula.service", *(f"opennebula-{name}.service" for name in (
            "scheduler", "hem", "flow", "gate", "fireedge", "sunstone", "guacd", "ssh-agent")),
            "b2ct-guard.socket", "b2ct-guard.service", "b2ct-local-ports.service",
            "b2ct-uploads.timer", "b2ct-uploads.service"),
        files=("/usr/local/sbin/b2ct-guard", "/var/lib/one/remotes/auth/server_b2ct",
               "/etc/b2ct/no-login", "/etc/b2ct/fireedge.nft", "/etc/b2ct/local-ports.nft",
               "/etc/b2ct/downloads.json",
               "/etc/b2ct/allow-list.txt", "/usr/libexec/b2ct/oneflow_owner.rb",
               "/usr/libexec/b2ct/user_input.rb",
               "/etc/systemd/system/opennebula.service.d/b2ct-storage.conf",
               "/usr/local/sbin/b2ct-uploads", f"{_UNITS}/opennebula-*.service.d/b2ct-uploads.conf",
               *(f"/usr/libexec/b2ct/{name}" for name in (
                   "storage_step", "route_steps.rb", "lvm_fixes.rb", "lvm_staging.rb",
                   "storage_files.sh", "route_ports.rb"))),
        live_configs=("/etc/nginx/conf.d/b2ct-opennebula.conf",), reload=_RELOAD_NGINX,
        data="/etc/b2ct/ca",
        busy_checks=(("/proc/[0-9]*/comm", "^oned$", "oned runs; when no VM or image is being"
                      " copied, run systemctl disable --now opennebula"),),
        kept_dirs=("/etc/one", "/var/lib/one/.one")),
    "identity": Service(
        "identity", "/etc/b2ct/identity", units=("b2ct-x509.timer",),
        live_configs=("/var/lib/one/b2ct-ldap-groups.yaml", "/etc/b2ct/identity/x509.json"),
        files=("/usr/local/sbin/b2ct-directory", "/usr/local/sbin/b2ct-x509", "/var/lib/b2ct-x509",
               "/var/lib/one/remotes/auth/b2ct_x509", "/var/lib/one/remotes/auth/b2ct_ldap")),
    "fence-hook": Service(
        "control", f"{_HOOKS}/host_failure", any_switch=True,
        switches=("opennebula_frontend_fenced_hosts", "opennebula_frontend_cluster_hosts",
                  "opennebula_frontend_lvm_hosts"),
        units=("b2ct-host-recovery.timer",),
        files=("/usr/local/sbin/b2ct-host-recovery", "/etc/sysctl.d/40-b2ct-ping.conf"),
        live_configs=("/etc/sudoers.d/b2ct_fence", "/etc/b2ct/host-failure.json")),
    "fence-history": Service(
        "hypervisor", "/etc/sudoers.d/b2ct_fence_history", by_base=True,
        switches=("opennebula_node_fence_history",),
        live_configs=("/etc/sudoers.d/b2ct_fence_history",)),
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
                    for driver in ("kvm", "qemu")), kept_dirs=("/var/lib/one/b2ct",)),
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
                     units=(f"b2ct-{name}.service",), live_configs=(f"/etc/b2ct/{name}.json",),
                     files=() if name == "jail" else (f"/usr/local/sbin/b2ct-{name}",),
                     within="control")
       for name in ("ec2", "machine-secrets", "jail", "ban-list")},
    "marketplace": Service(
        "marketplace", f"{_UNITS}/b2ct-marketplace.service", units=("b2ct-marketplace.service",),
        live_configs=("/etc/b2ct/marketplace.json",), files=("/usr/local/sbin/b2ct-marketplace",),
        data="/var/lib/one/marketplace",
        # Its entry point is gone by then, but the archive of the node programs stays.
        unregister=("env", "--chdir=/", "PYTHONPATH=/usr/lib/b2ct/b2ct_node.zip", "python3", "-c",
                    "from b2ct_node.programs.marketplace import unregister; unregister()")),
    "jail-gate": Service(
        "jail", "/etc/sudoers.d/b2ct_jail", live_configs=("/etc/b2ct/jail-gate.json",),
        reload=("nft", "add table bridge b2ct_jail; delete table bridge b2ct_jail")),
    # A former front-end that is still a hypervisor needs this program to start VMs.
    "jail-program": Service("jail", "/usr/local/sbin/b2ct-jail"),
    "fence": Service(
        "control ha", "/usr/local/sbin/b2ct-fence", files=("/etc/b2ct/fence",),
        busy_checks=(_HEARTBEAT_BUSY, _DRBD_BUSY)),
    # The standby of an HA pair gets a copy of the active node's file.
    "hypervisor": Service(
        "hypervisor control", _ONEADMIN_KEYS, "b2ct: the front-ends of",
        keys_block="b2ct: the front-ends of",
        files=("/usr/local/bin/qemu-img", "/usr/sbin/b2ct-qemu-img"),
        kept_dirs=("/var/lib/one/datastores",),
        busy_checks=((_PROCESSES, "^qemu-(system|kvm)",
                      "a virtual machine runs here; move or end it"),
                     ("/proc/mounts", " /var/lib/one (nfs|gfs2|ceph|fuse)",
                      "other nodes may have the same /var/lib/one; unmount it"))),
    "port-filter": Service(
        "hypervisor", "/etc/b2ct/port-filter.json", by_prune=True,
        units=("b2ct-port-filter.service",), live_configs=("/etc/sudoers.d/b2ct_port_filter",),
        files=("/usr/local/sbin/b2ct-port-filter", "/etc/b2ct/keep-passwords.sh"),
        busy_checks=((_PROCESSES, "^qemu-(system|kvm)",
                      "a virtual machine runs here; move or end it"),)),
    **{name: Service("hypervisor", f"{_UNITS}/b2ct-{name}.service", by_prune=True,
                     units=(f"b2ct-{name}.service",))
       for name in ("hugepages", "virtual-functions")},
    "database": Service(
        "database", "/usr/local/sbin/b2ct-database-backup", by_prune=True,
        units=("b2ct-database-backup.timer", "mariadb.service"), data="/var/lib/mysql",
        files=("/etc/mysql/mariadb.conf.d/60-b2ct.cnf", "/etc/my.cnf.d/z-b2ct.cnf",
               *_package_hold_files("mariadb")),
        kept_dirs=("/var/backups/b2ct/database",),
        busy_checks=(_DRBD_BUSY,
                     ("/var/lib/mysql/gvwstate.dat", ".",
                      "it has not left Galera; stop mariadb when the other members are synced"),
                     ("/proc/net/*", r":0CEA \S+ 01 | 03 +[0-9]+ \S*/mysqld?\.sock",
                      "a client is connected; move the data, and deploy first"))),
    "arbitrator": Service(
        "database", f"{_UNITS}/garb*.service.d/b2ct-galera.conf", by_prune=True,
        units=("garb.service", "garbd.service"),
        busy_checks=((_PROCESSES, "^garbd$",
                      "Galera counts its vote; stop it when all servers run"),)),
    "heartbeat": Service(
        "pair_heartbeat", f"{_UNITS}/b2ct-ha-alone.service", by_prune=True,
        busy_checks=(_HEARTBEAT_BUSY,),
        units=("heartbeat.service", "b2ct-ha-vip.service"),
        files=(_HARESOURCES, "/etc/ha.d/ha.cf", "/etc/ha.d/authkeys",
               *_package_hold_files("heartbeat"))),
    "cluster": Service(
        "cluster pair_pacemaker", "/etc/corosync/corosync.conf", "no\n    timestamp: off\n}",
        by_prune=True, units=("pacemaker.service", "corosync.service"),
        files=("/etc/corosync/authkey", *_package_hold_files("cluster")),
        data="/var/lib/pacemaker/cib",
        busy_checks=((_PROCESSES, "^corosync$", "the other members count on it; move what runs"
                      " here, then run systemctl stop pacemaker corosync"),)),
    "qdevice": Service(
        "qdevice", "/etc/corosync/qdevice/net/nssdb/b2ct-enrolled", within="cluster",
        units=("corosync-qdevice.service",), files=("/etc/corosync/qdevice/net/nssdb",),
        live_configs=(f"{_UNITS}/pacemaker.service.d/b2ct-qdevice.conf",),
        reload=("systemctl", "daemon-reload"),
        busy_checks=((_PROCESSES, "^corosync-qdevic",
                      "Corosync counts its vote; stop the cluster"),)),
    "qnetd": Service(
        "qdevice", f"{_UNITS}/corosync-qnetd.service.d/b2ct.conf",
        units=("corosync-qnetd.service",), files=("/etc/corosync/qnetd/nssdb",),
        busy_checks=(("/proc/net/tcp*", r":151B \S+ 01 ",
                      "a cluster counts its vote; stop that first"),)),
    "failover-pair": Service(
        "ha", "/etc/sysctl.d/65-b2ct-drbd.conf", by_prune=True, busy_checks=(_DRBD_BUSY,),
        units=("b2ct-drbd-verify.timer",), files=("/etc/modules-load.d/b2ct-drbd.conf",)),
    "san": Service(
        "san", f"{_UNITS}/pacemaker.service.d/b2ct-san.conf",
        files=(f"{_UNITS}/pacemaker.service.d/b2ct-mount-point.conf",),
        busy_checks=(("/proc/mounts", " gfs2 ",
                      "GFS2 is mounted; let Pacemaker unmount it here"),)),
    "nfs": Service("nfs_client", "/usr/libexec/b2ct/nfs-probe", by_prune=True),
    "ceph": Service(
        "ceph_client", "/etc/ceph/b2ct.conf", by_prune=True, files=("/etc/ceph/b2ct.key",),
        busy_checks=(("/run/libvirt/qemu/*.xml", "protocol='rbd'",
                      "a virtual machine here has a disk in Ceph; move or end it"),)),
}
# fmt: on
PER_NAME_FILES = (
    PerNameFiles(
        "fence-device", "nodes", "the BMC credentials of a former node", ("/etc/b2ct/fence/*.json",)
    ),
    PerNameFiles(
        "renewal",
        "nodes",
        "the site CA still renews this former node's certificates",
        ("/var/lib/b2ct/tls/*", "/etc/b2ct/ca/requests/*"),
    ),
    PerNameFiles(
        "certificate",
        "tls_certificates",
        "a certificate and its key",
        ("/etc/b2ct/tls/*/key.pem", "/etc/b2ct/tls/*", "/etc/b2ct/tls/*/service.json"),
    ),
    PerNameFiles(
        "repository",
        "base_repositories",
        "a source of packages, and its login",
        ("/etc/apt/auth.conf.d/b2ct-*.conf", "/etc/apt/sources.list.d/*.sources"),
        r"\A# Ansible managed\n# Key: ",
    ),
    PerNameFiles(
        "repository",
        "base_repositories",
        "a source of packages, and its login",
        ("/etc/yum.repos.d/*.repo",),
        r"(?s)\A# Ansible managed\n\[(\S+)\]\nname=\1\n.*\nrepo_gpgcheck=.\nsslverify=1\n",
    ),
    PerNameFiles(
        "package",
        "base_packages",
        "a package that site.yml had asked for",
        ("/etc/b2ct/packages/*",),
        "",
        "other software may need it; if not, remove it with apt or dnf. Then remove its file in"
        " /etc/b2ct/packages",
    ),
    PerNameFiles(
        "volume",
        "drbd_resources",
        "a volume of the failover pair",
        ("/etc/drbd.d/*.res",),
        r"Ansible managed[#\s]*resource \S+ \{\n    device /dev/drbd",
        "it has data; on both nodes, take it down and remove its file in /etc/drbd.d",
    ),
)


def former_services(site: dict[str, Any]) -> Iterator[Item]:
    """Yield leftovers of former services, HA resources, nodes, certificates and the like.

    ``site`` has the node's variables; ``pair_units`` are the units that the HA pair should start.
    While the removal of any service is blocked, certificates are kept too, because that service may
    still use them.
    """
    cluster_units = _cluster_units()
    pair_units = site.get("pair_units")
    # Stopping one of these units would cause a failover, or the HA pair would restart it.
    protected = {
        unit
        for unit, resource in cluster_units.items()
        if not resource or pair_units is None or unit in pair_units
    }
    protected |= set(pair_units or ())
    for unit in sorted(cluster_units.keys() - protected):
        stop = partial(_stop_unit, unit)
        yield Item("resource", unit, "the failover pair still starts it", stop, access=True)
    names = SERVICES if site.get("group_names") is not None else ()
    leftovers = [item for name in names for item in _service_leftovers(name, site, protected)]
    yield from leftovers
    # Folders that are never deleted are always blocked, so they do not show that a service is in
    # use.
    services_in_use = (item.name for item in leftovers if item.blocked and item.kind != "folders")
    in_use_reason = next((f"{name} may still use it" for name in services_in_use), "")
    for entry in PER_NAME_FILES:
        for file in node_glob(entry.files[-1]) if entry.variable in site else ():
            name = str(file).removesuffix(entry.files[-1].partition("*")[2]).rpartition("/")[2]
            if name not in site[entry.variable] and re.search(entry.text, read_text(file)):
                remove = partial(
                    delete, [node_path(path.replace("*", name)) for path in entry.files]
                )
                blocked = in_use_reason if entry.kind == "certificate" else entry.blocked
                yield Item(entry.kind, name, entry.detail, remove, blocked=blocked)


def _service_leftovers(name: str, site: dict[str, Any], protected: set[str]) -> Iterator[Item]:
    """Yield a service's leftovers (units, files, data), unless it belongs on this node.

    Its marker file shows that b2ct installed it. After the removal, a file in
    ``FORMER_SERVICES_DIR`` shows that its data may remain. ``protected`` are the units that a
    cluster starts, and that must not be stopped.
    """
    service = SERVICES[name]
    is_member = service.has_member(site["group_names"])
    if is_member and service.is_switched_on(site):
        return
    is_installed = any(
        service.marker_text in read_text(marker) for marker in node_glob(service.marker)
    )
    if not is_installed and not node_path(f"{FORMER_SERVICES_DIR}/{name}").exists():
        return
    item = partial(Item, name=name, blocked=_blocking_reason(service, protected))
    if is_installed and not service.by_prune and (service.by_base or not is_member):
        is_enabled = any(
            _unit_is("enabled", unit) or unit in _cluster_units() for unit in service.units
        )
        if is_enabled or service.keys_block or node_glob(*service.live_configs):
            stop = partial(_stop_service, name)
            yield item("service", detail="it is still switched on", remove=stop, access=True)
    if is_installed and service.marker not in (*service.live_configs, _ONEADMIN_KEYS):
        detail = "its units and settings; its packages stay"
        yield item("files", detail=detail, remove=partial(_remove_service, name))
    if service.data and has_files(service.data):
        detail = f"the files in {service.data}"
        remove = partial(_remove_data, name, is_front_end="control" in site["group_names"])
        yield item("data", detail=detail, remove=remove, data=True)
    if kept := ", ".join(filter(has_files, service.kept_dirs)):
        reason = "other nodes may use them, or they are the last copy; delete them by hand"
        yield Item("folders", name, f"the files in {kept}", lambda: None, data=True, blocked=reason)


def _blocking_reason(service: Service, protected: set[str]) -> str:
    """Return why a service must not be removed now, or an empty string.

    Either a cluster starts one of its units (``protected``), or one of its ``busy_checks`` shows
    that it is in use.
    """
    if units := ", ".join(sorted(protected.intersection(service.units))):
        return f"a cluster starts {units}; remove that from ha.units, or stop the cluster here"
    for files, pattern, reason in service.busy_checks:
        argv = ["grep", "-qsE", "-e", pattern, "/dev/null", *map(str, node_glob(files))]
        if subprocess.run(argv, check=False).returncode == 0:
            return reason
    return ""


def _cluster_units() -> dict[str, str]:
    """Map each unit that Heartbeat or Pacemaker starts here to its cluster resource.

    The value is the Pacemaker resource ID or the path of haresources; it is empty if b2ct did not
    add the unit.
    """
    resources = {}
    if (text := read_text(node_path(_HARESOURCES))) and _is_active_or_enabled("heartbeat.service"):
        resources = dict.fromkeys(re.findall(r"b2ct-unit::(\S+)", text), _HARESOURCES)
    if (text := read_text(node_path("/var/lib/pacemaker/cib/cib.xml"))) and _is_active_or_enabled(
        "pacemaker.service"
    ):
        for primitive in ET.fromstring(text).iter("primitive"):  # noqa: S314 - Pacemaker's own
            unit = primitive.get("type", "")
            name = primitive.get("id", "")
            unit += "" if unit.endswith((".socket", ".timer")) else ".service"
            resources[unit] = name if name.startswith("b2ct-unit-") else ""
    return resources


def _stop_unit(unit: str) -> None:
    """Stop and disable a unit without causing a failover.

    Pacemaker would see the stop as a failure, so its resource is deleted first. Heartbeat does not
    monitor units.
    """
    resource = _cluster_units().get(unit)
    if resource and resource != _HARESOURCES and _unit_is("active", "pacemaker.service"):
        run("cibadmin", "--delete", "--xml-text", f'<primitive id="{resource}"/>')
    if _is_active_or_enabled(unit):
        run("systemctl", "stop", unit)
        run("systemctl", "disable", unit)
    if resource == _HARESOURCES:
        edit_file(
            node_path(_HARESOURCES),
            partial(re.sub, rf"[\s\\]+b2ct-unit::{re.escape(unit)}(?!\S)", ""),
        )


def _stop_service(name: str) -> None:
    """Stop and disable a service's units, and remove its SSH keys and live configuration.

    What shows the service as enabled is undone last, so an interrupted run finds it again. For that
    reason a configuration file is first emptied, and deleted only after the reload.
    """
    service = SERVICES[name]
    if service.data or service.kept_dirs:
        node_path(FORMER_SERVICES_DIR).mkdir(parents=True, exist_ok=True)
        node_path(f"{FORMER_SERVICES_DIR}/{name}").touch()
    for unit in service.units:
        _stop_unit(unit)
        # systemd keeps a failure even without the unit's file, and b2ct verify would report it.
        service_unit = f"{unit.rpartition('.')[0]}.service"
        if _unit_is("failed", service_unit):
            run("systemctl", "reset-failed", service_unit)
    if service.keys_block and service.keys_block in read_text(node_path(_ONEADMIN_KEYS)):
        edit_file(
            node_path(_ONEADMIN_KEYS),
            partial(
                re.sub, rf"(?s)# BEGIN {service.keys_block}.*?# END {service.keys_block}[^\n]*.", ""
            ),
        )
    for config in node_glob(*service.live_configs):
        config.write_text("")
        if service.reload and shutil.which(service.reload[0]):
            run(*service.reload)
        config.unlink()


def _remove_service(name: str) -> None:
    """Stop a service, and delete its units and settings.

    The marker file, which shows that b2ct installed the service, is deleted last. So an interrupted
    run finds the service again.
    """
    service = SERVICES[name]
    _stop_service(name)
    unit_files = [
        f"{_UNITS}/{unit.rpartition('.')[0]}.*" for unit in service.units if unit[:5] == "b2ct-"
    ]
    paths = node_glob(
        *service.files, *unit_files, *(f"{_UNITS}/{unit}.d/b2ct*.conf" for unit in service.units)
    )
    markers = node_glob(service.marker)
    delete([*(path for path in paths if path not in markers), *markers])
    run("systemctl", "daemon-reload")


def _remove_data(name: str, *, is_front_end: bool) -> None:
    """Delete a stopped service's data, after unregistering them from oned if necessary."""
    service = SERVICES[name]
    for unit in service.units:
        if _unit_is("active", unit):
            raise RefusedError(f"{unit} is running, and uses these files")
    if service.unregister and _unit_is("active", "opennebula.service"):
        run(*service.unregister)
    elif service.unregister and is_front_end:
        raise RefusedError(
            "oned does not run here, and would keep its records of these files; start it first."
            " On a standby, delete the files by hand once the active front-end is pruned"
        )
    empty_folder(service.data)
    if not service.kept_dirs:
        node_path(f"{FORMER_SERVICES_DIR}/{name}").unlink(missing_ok=True)


def _is_active_or_enabled(unit: str) -> bool:
    return _unit_is("active", unit) or _unit_is("enabled", unit)


def _unit_is(state: str, unit: str) -> bool:
    """Return whether systemd reports a unit as ``active``, ``enabled`` or ``failed``."""
    # Compare the output: `is-enabled` also exits with 0 for static units and aliases.
    result = subprocess.run(["systemctl", f"is-{state}", unit], capture_output=True, check=False)
    return result.stdout.decode().strip() == state
