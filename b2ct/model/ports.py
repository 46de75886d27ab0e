"""Ports of the services that b2ct sets up: each number stands here, and in its role's defaults."""

from __future__ import annotations

from typing import Final

HTTP_PORT: Final = 80
HTTPS_PORT: Final = 443

SQUID_PORT: Final = 3128
#: Between sibling caches (ICP, UDP), and for programs that watch a cache (SNMP, UDP).
SQUID_ICP_PORT: Final = 3130
SQUID_SNMP_PORT: Final = 3401
#: The ports of servers that squid fetches from: the default of ``squid_destination_ports``.
SQUID_DESTINATION_PORTS: Final = (80, 8000, 8080)

MARIADB_PORT: Final = 3306
#: Galera's traffic, incremental and whole transfers of state.
GALERA_PORTS: Final = (4567, 4568, 4444)

#: XML-RPC and gRPC of oned; only nginx and services of the same machine may reach these.
ONED_PORT: Final = 2633
ONED_GRPC_PORT: Final = 2634
#: The guard's sockets, for users and for the web services, and the EC2 gateway.
FILTER_PORT: Final = 262
GUARD_PORT: Final = 263
EC2_PORT: Final = 264
ONEFLOW_PORT: Final = 2474
ONEGATE_PORT: Final = 5030
FIREEDGE_PORT: Final = 2616
#: Of guacd, which connects to the consoles of virtual machines for FireEdge.
GUACD_PORT: Final = 4822
SUNSTONE_PORT: Final = 9869
#: What hypervisors report to the front-ends (TCP and UDP).
ONE_MONITOR_PORT: Final = 4124
#: Live migration, as the role opennebula_node tells libvirt.
MIGRATION_PORTS: Final = "49152-49215"
#: Between the bridges of a network with ``nat`` (VXLAN, UDP).
VXLAN_PORT: Final = 4789
#: Of OpenNebula's network driver vxlan (UDP): it takes the default of Linux.
ONE_VXLAN_PORT: Final = 8472
#: oned gives a virtual machine's console port 5900 plus its id, below what it reserves.
CONSOLE_PORTS: Final = "5900-32767"

#: DRBD's first port; one more for each volume.
DRBD_PORT: Final = 7788
#: Heartbeat's signs of life (UDP).
HEARTBEAT_PORT: Final = 694
#: Corosync's first link (UDP); each further one has the next port.
COROSYNC_PORT: Final = 5405
#: The cluster's arbitrator, corosync-qnetd.
QNETD_PORT: Final = 5403
#: The lock manager of the kernel; SCTP if it began with several links.
DLM_PORT: Final = 21064
#: The active LVS director sends its connections to the other one (UDP, multicast).
LVS_SYNC_PORT: Final = 8848

#: On which the site's authority hands out renewed certificates.
CERTIFICATE_PORT: Final = 4481
#: Of the controller, and of the daemon on each worker.
SLURMCTLD_PORT: Final = 6817
SLURMD_PORT: Final = 6818
#: On which srun and salloc wait for what their jobs print.
SRUN_PORTS: Final = "60001-61000"
NFS_PORT: Final = 2049
#: ARC's REST interface; nginx has its default, 443.
GRID_PORT: Final = 9443

NODE_EXPORTER_PORT: Final = 9100
STATUS_PAGE_PORT: Final = 8443
NRPE_PORT: Final = 5666

#: WireGuard (UDP): between the gateways of sites, and from workers in other clouds.
SITES_TUNNEL_PORT: Final = 51820
WORKERS_TUNNEL_PORT: Final = 51821
#: Inside the tunnels: where workers ask whether they may stay, where `b2ct verify` gets an echo,
#: and where the controller leads to the first cache; each further one has the next port.
SIGN_OF_LIFE_PORT: Final = 4482
TUNNEL_ECHO_PORT: Final = 4483
FIRST_CACHE_RELAY_PORT: Final = 4490
