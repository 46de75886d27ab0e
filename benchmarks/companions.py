"""Time EC2 DescribeInstances against oned's VM list, and secret delivery after a VM reset.

Run it as root on the front-end of a trial site with the real oned. The site needs an EC2 user and a
running VM with secrets. The benchmark creates VMs on hold, removes them, and resets that running
VM.

Usage: ssh control1 sudo python3 - [VM_COUNT] < benchmarks/companions.py
"""

import http.client
import json
import re
import shlex
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, "/usr/lib/b2ct/b2ct_node.zip")
from b2ct_node.client import Client
from b2ct_node.hypervisors import run_on
from b2ct_node.programs.ec2 import PORT
from b2ct_node.programs.ec2.client import signed_query
from b2ct_node.rounds import settings_of
from b2ct_node.vms import MINE, NOT_DONE, RUNNING, read_vms

#: Runs on the hypervisor. Resets a guest, and prints the seconds from the guest agent's first
#: response until the secrets are in the guest.
RESET_AND_TIME_SCRIPT = """
ask() { virsh -c qemu:///system qemu-agent-command --timeout 2 "$0" "$1" >/dev/null 2>&1; }
virsh -q -c qemu:///system reset "$0" >/dev/null; sleep 2
until ask '{"execute": "guest-ping"}'; do sleep 0.2; done
begun=$(date +%s)
until ask "$1"; do sleep 0.2; done
echo $(($(date +%s) - begun))
"""
OPEN_READY_FILE = {"execute": "guest-file-open", "arguments": {"path": "/run/secrets/.ready"}}


def timed(action):
    """Call ``action`` and return the elapsed seconds."""
    started_at = time.perf_counter()
    action()
    return time.perf_counter() - started_at


def measure_describe_instances(vm_count):
    """Create VMs on hold, and print the time to list them via the EC2 gateway and via oned.

    Each time is the median of 15 calls. The gateway's peak memory is printed too, and the VMs are
    removed at the end.
    """
    settings = settings_of("ec2")
    user, secret = min(settings["secrets"].items())
    oned = Client(login=f"{user}:{settings['passwords'][user]}")
    vm_ids = [oned.call("one.vm.allocate", "CPU=1\nMEMORY=64", True) for _ in range(vm_count)]

    def list_via_gateway():
        connection = http.client.HTTPConnection("127.0.0.1", PORT)
        url = f"http://127.0.0.1:{PORT}/ec2/"
        connection.request("POST", "/ec2/", signed_query(url, user, secret, "DescribeInstances"))
        assert connection.getresponse().read().count(b"<instanceId>") >= vm_count

    def list_via_oned():
        assert len(oned.info("one.vmpool.infoextended", MINE, -1, -1, NOT_DONE)) >= vm_count

    timings = [(timed(list_via_gateway), timed(list_via_oned)) for _ in range(15)]
    gateway_s, direct_s = map(statistics.median, zip(*timings, strict=True))
    argv = ["systemctl", "show", "--property=MainPID", "--value", "b2ct-ec2"]
    status = Path(f"/proc/{int(subprocess.check_output(argv))}/status").read_text()
    peak_mb = int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024
    print(f"DescribeInstances of {vm_count}: {gateway_s:.2f} s, oned {direct_s:.2f} s")
    print(
        f"  ratio {gateway_s / direct_s:.2f} (target 2), {peak_mb:.0f} MB (target 150)", flush=True
    )
    for vm_id in vm_ids:
        oned.call("one.vm.action", "terminate", vm_id)


def measure_secret_delay():
    """Reset a VM three times, and print how long its secrets take to arrive each time.

    It picks the first running VM for which secrets are configured. The time counts from the guest
    agent's first response after the reset.
    """
    granted = {(name, grant["owner"]) for name, grant in settings_of("machine-secrets").items()}
    running_vms = (vm for vm in read_vms(Client(), print) if vm.lcm == RUNNING)
    vm_with_secrets = next(vm for vm in running_vms if (vm.name, vm.owner_name) in granted)
    command = shlex.join(
        [
            "sh",
            "-c",
            RESET_AND_TIME_SCRIPT,
            f"one-{vm_with_secrets.vm_id}",
            json.dumps(OPEN_READY_FILE),
        ]
    )
    delays = [
        int(run_on(vm_with_secrets.last.findtext("HOSTNAME"), command, "", 600)) for _ in range(3)
    ]
    print(f"secrets after the agent's first answer: {delays} s (target 60)")


measure_describe_instances(int(sys.argv[1]) if sys.argv[1:] else 1000)
measure_secret_delay()
