"""A batch queue with one emulated worker, for the scenarios with the real OpenNebula."""

from __future__ import annotations

import yaml

from tests.opennebula import first_site
from tests.opennebula.first_site import code_block, run_on
from tests.support.pages import section

SMALL_WORKER = {
    "size": {"cpu": 1, "memory": "768MiB", "disk": "4GiB"},
    "repositories": [],
    "attributes": {"CPU_MODEL": {"MODEL": "qemu64"}, "CPU": 0.5, "OS": {"MACHINE": "pc"}},
}
#: How long an emulated worker may take to start, in seconds.
WORKER_START_TIMEOUT_S = 1800
GANESHA_CONF = """
NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false;
    Allow_Set_Io_Flusher_Fail = true; }
NFSv4 { Graceless = true; Only_Numeric_Owners = true; }
EXPORT { Export_Id = 1; Path = /srv/batch; Pseudo = /srv/batch; FSAL { Name = VFS; }
    CLIENT { Clients = 10.89.0.0/24, 10.99.0.0/22; Access_Type = RW; } }
"""


def add_queue(site: dict) -> None:
    """Add the documentation's Slurm queue to ``site``, with a single small worker."""
    site["networks"]["service"]["ipv4"]["vm_ranges"] = ["10.89.0.200-10.89.0.209"]
    site["hardware"]["server"]["attach"]["service"]["bridge"] = "br-service"
    how_to = section("optional/run-workers-and-batch-jobs.md", "Run a Slurm batch queue")
    queue = yaml.safe_load(code_block(how_to, "yaml"))
    site["opennebula"] |= {"images": queue["opennebula"]["images"], "templates": {}}
    site["workers"] = {
        "jobs": queue["workers"]["jobs"] | SMALL_WORKER | {"number": 1, "network": "service"}
    }
    site["site"].setdefault("accepted_risks", []).append("batch_homes_on_system_disk")
    site["batch"] = {
        "users": [{"name": "phys", "ssh_keys": [first_site.admin_public_key()]}],
        "idle_minutes": 1,
        "settings": {"ResumeTimeout": WORKER_START_TIMEOUT_S, "MessageTimeout": 60},
    }


def serve_homes() -> None:
    """Export the home directories from control1 with NFS-Ganesha instead of kernel NFS."""
    run_on(
        "control1", "cat >/etc/ganesha/ganesha.conf; systemctl restart nfs-ganesha", GANESHA_CONF
    )
    run_on("control1", "systemctl reset-failed '*nfsd*' '*rpc*'")  # these need the kernel's NFS
