"""Common synonyms of b2ct's settings and values, for "did you mean" hints."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

#: b2ct's name, and what admins may write instead. A synonym can mean one thing per section.
_SYNONYMS: Final = {
    "board": "bmc ipmi idrac ilo redfish",
    "control": "frontend front_end controller head master",
    "hypervisor": "compute kvm host",
    "cache": "squid proxy",
    "opennebula": "frontend front_end one oned",
    "vpn": "wireguard wg tunnel",
    "sites": "peers",
    "subnets": "allowed_ips allowedips",
    "ec2": "aws amazon econe",
    "clouds": "aws amazon bursting cloud_bursting overflow",
    "opportunistic": "preemptible spot backfill",
    "jail": "quarantine",
    "check_minutes": "timeout",
    "ban_list": "blocklist blacklist denylist",
    "marketplace": "appliances market",
    "machine_secrets": "secrets vm_secrets",
    "ha": "high_availability failover drbd heartbeat",
    "san": "gfs2 clvm",
    "cluster": "corosync",
    "arbitrator": "qdevice qnetd quorum_device witness",
    "fence": "stonith fencing",
    "batch": "slurm",
    "grid": "arc arc_ce",
    "rocci": "occi",
    "mariadb": "mysql galera",
    "usage": "accounting",
    "prices": "showback billing costs",
    "since": "from valid_from",
    "time_servers": "ntp ntp_servers",
    "nics": "interfaces",
    "address": "vip virtual_ip",
    "authority": "ca ca_cert",
    "revocation_list": "crl",
    "type": "instance_type",
    "image": "ami",
    "user": "access_key access_key_id",
}


def name_for_synonym(synonym: str, valid_names: Collection[str]) -> str | None:
    """Return the name in ``valid_names`` that a synonym stands for, or None."""
    normalized = synonym.lower().replace("-", "_")
    return next(
        (name for name in valid_names if normalized in _SYNONYMS.get(name, "").split()), None
    )
