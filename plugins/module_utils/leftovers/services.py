"""The table of services: where each belongs, and what it leaves on a node."""

from __future__ import annotations

from typing import Any, NamedTuple

UNITS = "/etc/systemd/system"
_RELOAD_NGINX = ("systemctl", "try-reload-or-restart", "nginx")
ONEADMIN_KEYS = "/var/lib/one/.ssh/authorized_keys"
_HOOKS = "/var/lib/one/remotes/hooks/b2ct"
HARESOURCES = "/etc/ha.d/haresources"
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
        "batch", f"{UNITS}/b2ct-batch-database.service", switches=("batch_shares",),
        units=("slurmdbd.service", "b2ct-batch-database.service"),
        files=("/etc/slurm/slurmdbd.conf", "/usr/local/sbin/b2ct-batch-shares"),
        data="/var/lib/b2ct-batch-database"),
    "batch-export": Service(
        "batch", "/etc/exports.d/b2ct-batch.exports",
        live_configs=("/etc/exports.d/b2ct-batch.exports",), reload=("exportfs", "-r")),
    "grid": Service(
        "grid", f"{UNITS}/arc-arex-ws.service.d/b2ct.conf",
        units=("b2ct-grid-gate.service", "b2ct-grid-relay.socket", "arc-arex-ws.service"),
        live_configs=("/etc/nginx/conf.d/b2ct-grid.conf",), reload=_RELOAD_NGINX,
        files=("/etc/arc.conf", "/etc/b2ct/grid", "/usr/local/sbin/b2ct-grid-gate"),
        data="/var/spool/arc/jobstatus"),
    "grid-jobs": Service(
        "grid", f"{UNITS}/arc-arex.service.d/b2ct.conf", units=("arc-arex.service",),
        data="/srv/batch/.grid"),
    "grid-bans": Service(
        "grid", "/usr/local/sbin/b2ct-grid-bans", within="ban_list",
        units=("b2ct-grid-bans.service",), live_configs=("/etc/b2ct/grid-bans.json",),
        data="/var/lib/b2ct-grid-bans"),
    "overflow": Service(
        "overflow", f"{UNITS}/b2ct-overflow.service", units=("b2ct-overflow.service",),
        live_configs=("/etc/b2ct/overflow.json",), data="/var/lib/b2ct-overflow",
        reload=("sh", "-c", "/usr/local/sbin/b2ct-overflow clear || :"),
        files=("/usr/local/sbin/b2ct-overflow", "/var/lib/b2ct-batch")),
    "tunnel-workers": Service(
        "overflow", f"{UNITS}/b2ct-tunnel-workers.service", units=("b2ct-tunnel-workers.service",),
        live_configs=("/etc/wireguard/b2ct-workers.key", "/etc/b2ct/tunnel-workers.nft"),
        reload=("nft", "add table inet b2ct_workers; delete table inet b2ct_workers"),
        files=("/etc/wireguard/b2ct-workers.conf", f"{UNITS}/b2ct-tunnel-cache-*")),
    "tunnel-sites": Service(
        "vpn", f"{UNITS}/b2ct-tunnel-sites.service",
        units=("b2ct-tunnel-sites.service", "b2ct-vpn.service", "b2ct-tunnel-echo.socket"),
        live_configs=("/etc/wireguard/b2ct-sites.key", "/etc/b2ct/vpn.json"),
        reload=("nft", "add table inet b2ct_tunnel; delete table inet b2ct_tunnel"),
        files=("/etc/wireguard/b2ct-sites.conf", "/etc/b2ct/tunnel-sites.nft",
               "/usr/local/sbin/b2ct-vpn", "/usr/libexec/b2ct/tunnel-echo",
               f"{UNITS}/b2ct-tunnel-echo@.service")),
    "squid": Service(
        "cache", f"{UNITS}/squid.service.d/b2ct.conf", units=("squid.service",),
        data="/var/spool/squid"),
    "frontier-squid": Service(
        "cache", f"{UNITS}/frontier-squid.service.d/b2ct.conf", units=("frontier-squid.service",),
        data="/var/cache/squid"),
    "wpad": Service(
        "control", "/etc/nginx/conf.d/b2ct-wpad.conf",
        live_configs=("/etc/nginx/conf.d/b2ct-wpad.conf",), reload=_RELOAD_NGINX),
    "rocci": Service(
        "control", "/opt/b2ct/rocci", switches=("rocci_enabled",),
        units=("rocci.service", "b2ct-rocci-gate.service", "b2ct-rocci-firewall.service"),
        live_configs=("/etc/nginx/conf.d/b2ct-rocci.conf",), reload=_RELOAD_NGINX,
        files=(f"{UNITS}/rocci.service", "/etc/b2ct/rocci.nft",
               "/usr/local/sbin/b2ct-rocci-gate")),
    "lvs-director": Service(
        "lvs", f"{UNITS}/keepalived.service.d/b2ct.conf", units=("keepalived.service",),
        files=("/etc/keepalived/keepalived.conf", "/etc/modules-load.d/b2ct-lvs.conf",
               "/usr/libexec/keepalived/b2ct-lvs-mark", *_package_hold_files("lvs"))),
    "lvs": Service(
        "lvs", "/etc/sysctl.d/65-b2ct-lvs.conf", units=("b2ct-lvs-held.service",),
        files=("/etc/b2ct/lvs",)),
    "vm-gateway": Service(
        "vm_network", f"{UNITS}/b2ct-vm-gateway.service", switches=("vm_network_gateway",),
        by_base=True, units=("b2ct-vm-gateway.service",), files=("/etc/b2ct/vm-gateway.nft",)),
    "vm-network": Service(
        "vm_network", f"{UNITS}/b2ct-vm-network.service",
        units=("b2ct-vm-gateway.service", "b2ct-vm-network.service"),
        files=("/usr/libexec/b2ct/vm-network",)),
    "metrics": Service(
        "all", "/usr/local/sbin/b2ct-metrics", switches=("monitoring_enabled",),
        units=("b2ct-metrics.timer", "prometheus-node-exporter.service"),
        files=("/etc/b2ct/metrics.json", f"{UNITS}/prometheus-node-exporter.service")),
    "prometheus": Service(
        "all", "/etc/b2ct/prometheus", switches=("monitoring_enabled", "monitoring_server"),
        units=("b2ct-status.timer", "prometheus.service", "prometheus-alertmanager.service"),
        live_configs=("/etc/nginx/conf.d/b2ct-status.conf",), reload=_RELOAD_NGINX,
        files=("/usr/local/sbin/b2ct-status", f"{UNITS}/prometheus.service",
               f"{UNITS}/prometheus-alertmanager.service", "/etc/nagios/b2ct-prometheus.password",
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
               "/usr/local/sbin/b2ct-uploads", f"{UNITS}/opennebula-*.service.d/b2ct-uploads.conf",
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
        "usage", f"{UNITS}/b2ct-usage-purge.timer", switches=("usage_purge_after_days",),
        units=("b2ct-usage-purge.timer",)),
    "apel": Service(
        "usage", "/usr/local/sbin/b2ct-apel", switches=("usage_apel",),
        units=("b2ct-apel.timer",), files=("/etc/b2ct/apel.json",)),
    "idle": Service(
        "idle", "/usr/local/sbin/b2ct-idle", units=("b2ct-idle.timer",),
        files=("/etc/b2ct/idle.json",)),
    **{name: Service(name.replace("-", "_"), f"{UNITS}/b2ct-{name}.service",
                     units=(f"b2ct-{name}.service",), live_configs=(f"/etc/b2ct/{name}.json",),
                     files=() if name == "jail" else (f"/usr/local/sbin/b2ct-{name}",),
                     within="control")
       for name in ("ec2", "machine-secrets", "jail", "ban-list")},
    "marketplace": Service(
        "marketplace", f"{UNITS}/b2ct-marketplace.service", units=("b2ct-marketplace.service",),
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
        "hypervisor control", ONEADMIN_KEYS, "b2ct: the front-ends of",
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
    **{name: Service("hypervisor", f"{UNITS}/b2ct-{name}.service", by_prune=True,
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
        "database", f"{UNITS}/garb*.service.d/b2ct-galera.conf", by_prune=True,
        units=("garb.service", "garbd.service"),
        busy_checks=((_PROCESSES, "^garbd$",
                      "Galera counts its vote; stop it when all servers run"),)),
    "heartbeat": Service(
        "pair_heartbeat", f"{UNITS}/b2ct-ha-alone.service", by_prune=True,
        busy_checks=(_HEARTBEAT_BUSY,),
        units=("heartbeat.service", "b2ct-ha-vip.service"),
        files=(HARESOURCES, "/etc/ha.d/ha.cf", "/etc/ha.d/authkeys",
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
        live_configs=(f"{UNITS}/pacemaker.service.d/b2ct-qdevice.conf",),
        reload=("systemctl", "daemon-reload"),
        busy_checks=((_PROCESSES, "^corosync-qdevic",
                      "Corosync counts its vote; stop the cluster"),)),
    "qnetd": Service(
        "qdevice", f"{UNITS}/corosync-qnetd.service.d/b2ct.conf",
        units=("corosync-qnetd.service",), files=("/etc/corosync/qnetd/nssdb",),
        busy_checks=(("/proc/net/tcp*", r":151B \S+ 01 ",
                      "a cluster counts its vote; stop that first"),)),
    "failover-pair": Service(
        "ha", "/etc/sysctl.d/65-b2ct-drbd.conf", by_prune=True, busy_checks=(_DRBD_BUSY,),
        units=("b2ct-drbd-verify.timer",), files=("/etc/modules-load.d/b2ct-drbd.conf",)),
    "san": Service(
        "san", f"{UNITS}/pacemaker.service.d/b2ct-san.conf",
        files=(f"{UNITS}/pacemaker.service.d/b2ct-mount-point.conf",),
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
