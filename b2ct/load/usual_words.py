"""The field's usual words for b2ct's settings and values, for hints."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

#: b2ct's word, and what admins may write for it. A word can have one meaning in each section.
_WORDS: Final = {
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


def own_word(word: str, known: Collection[str]) -> str | None:
    """Return the name among ``known`` that a usual word stands for."""
    plain = word.lower().replace("-", "_")
    return next((name for name in known if plain in _WORDS.get(name, "").split()), None)
