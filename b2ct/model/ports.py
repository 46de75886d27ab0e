"""The ports of the services that b2ct sets up. Each is also in its role's defaults."""

from __future__ import annotations

from typing import Final

HTTP_PORT: Final = 80
HTTPS_PORT: Final = 443

SQUID_PORT: Final = 3128
#: Squid's ICP between sibling caches, and its SNMP for monitoring (both UDP).
SQUID_ICP_PORT: Final = 3130
SQUID_SNMP_PORT: Final = 3401
#: The ports of the servers that Squid fetches from: the default of ``squid_destination_ports``.
SQUID_DESTINATION_PORTS: Final = (80, 8000, 8080)

MARIADB_PORT: Final = 3306
#: Galera's replication traffic, incremental state transfers (IST) and full ones (SST).
GALERA_PORTS: Final = (4567, 4568, 4444)

#: oned's XML-RPC and gRPC; only nginx and services on the same node may reach these.
ONED_PORT: Final = 2633
ONED_GRPC_PORT: Final = 2634
#: b2ct-guard's sockets, for users and for the web services; and the EC2 gateway.
FILTER_PORT: Final = 262
GUARD_PORT: Final = 263
EC2_PORT: Final = 264
#: b2ct-guard's socket for the drivers that restore backups; only root and oneadmin may reach it.
RESTORE_PORT: Final = 265
ONEFLOW_PORT: Final = 2474
ONEGATE_PORT: Final = 5030
FIREEDGE_PORT: Final = 2616
#: guacd, which connects FireEdge to the consoles of VMs.
GUACD_PORT: Final = 4822
SUNSTONE_PORT: Final = 9869
#: The monitoring data that hypervisors send to the front-ends (TCP and UDP).
ONE_MONITOR_PORT: Final = 4124
#: Live migration, as the role opennebula_node configures it in libvirt.
MIGRATION_PORTS: Final = "49152-49215"
#: VXLAN between the bridges of a network with ``nat`` (UDP).
VXLAN_PORT: Final = 4789
#: OpenNebula's network driver vxlan (UDP), which uses Linux's default port.
ONE_VXLAN_PORT: Final = 8472
#: oned gives a VM's console the port 5900 plus the VM's ID, below the ports that it reserves.
CONSOLE_PORTS: Final = "5900-32767"

#: DRBD's first port; each further volume uses the next one.
DRBD_PORT: Final = 7788
#: Heartbeat's keepalive messages (UDP).
HEARTBEAT_PORT: Final = 694
#: Corosync's first link (UDP); each further one has the next port.
COROSYNC_PORT: Final = 5405
#: The cluster's arbitrator, corosync-qnetd.
QNETD_PORT: Final = 5403
#: The kernel's distributed lock manager (DLM); SCTP if it was started with several links.
DLM_PORT: Final = 21064
#: LVS connection sync from the active director to the standby (UDP, multicast).
LVS_SYNC_PORT: Final = 8848

#: The site's CA serves renewed certificates on this port.
CERTIFICATE_PORT: Final = 4481
#: Slurm's controller, and the Slurm daemon on each worker.
SLURMCTLD_PORT: Final = 6817
SLURMD_PORT: Final = 6818
#: srun and salloc listen on these ports for the output of their jobs.
SRUN_PORTS: Final = "60001-61000"
NFS_PORT: Final = 2049
#: ARC's REST interface; its default, 443, is taken by nginx.
GRID_PORT: Final = 9443

NODE_EXPORTER_PORT: Final = 9100
STATUS_PAGE_PORT: Final = 8443
NRPE_PORT: Final = 5666

#: WireGuard (UDP): between the gateways of sites, and from workers in remote clouds.
SITES_TUNNEL_PORT: Final = 51820
WORKERS_TUNNEL_PORT: Final = 51821
#: Inside the VPNs: the keepalive by which workers ask whether they may keep running, the echo for
#: `b2ct verify`, and the controller's relay to the first cache. Each further cache has the next
#: port.
KEEPALIVE_PORT: Final = 4482
TUNNEL_ECHO_PORT: Final = 4483
FIRST_CACHE_RELAY_PORT: Final = 4490
