"""SELinux denials that only Debian's programs cause, and that no Enterprise Linux server has."""

from __future__ import annotations

from b2ct.verify.denials import Denial

#: Maps each denial (source, target, class and permissions) to the reason for ignoring it.
NOISE = {
    "sshd_t var_run_t file rename": "Debian's pam_motd writes /run/motd.dynamic",
    "init_t init_t capability audit_control": "Debian's systemd probes audit early in the boot",
    "mysqld_t io_uring_t anon_inode create": "Debian's MariaDB tries io_uring, and does without",
    "squid_t squid_t netlink_netfilter_socket create": "Debian's squid has libnetfilter_conntrack",
    "tgtd_t kernel_t system module_request": "the array of the site san, tgt, looks for RDMA",
    **dict.fromkeys(
        (
            f"systemd_{name}_generator_t syslogd_t unix_dgram_socket sendto"
            for name in ("fstab", "rc_local", "sysv")
        ),
        "the generators of Debian's older systemd log to the journal",
    ),
}


def is_noise(denial: Denial) -> bool:
    """Return whether only Debian's programs cause a denial, so that it can be ignored."""
    return " ".join([denial.source, denial.target, denial.kind, *denial.permissions]) in NOISE
