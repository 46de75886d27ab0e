"""Time DescribeInstances against oned's own list, and the return of a secret after a restart.

It runs as root on the front-end of a trial site with the real oned, which has a user of EC2 and a
running machine with secrets. It creates machines on hold and removes them, and resets that guest.

Usage: ssh control1 sudo python3 - [MACHINES] < benchmarks/companions.py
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

#: On the hypervisor: reset a guest, and print the seconds from its agent's answer to its secrets.
WATCH = """
ask() { virsh -c qemu:///system qemu-agent-command --timeout 2 "$0" "$1" >/dev/null 2>&1; }
virsh -q -c qemu:///system reset "$0" >/dev/null; sleep 2
until ask '{"execute": "guest-ping"}'; do sleep 0.2; done
begun=$(date +%s)
until ask "$1"; do sleep 0.2; done
echo $(($(date +%s) - begun))
"""
READY = {"execute": "guest-file-open", "arguments": {"path": "/run/secrets/.ready"}}


def timed(do):
    begun = time.perf_counter()
    do()
    return time.perf_counter() - begun


def describing(count):
    settings = settings_of("ec2")
    user, secret = min(settings["secrets"].items())
    oned = Client(login=f"{user}:{settings['passwords'][user]}")
    made = [oned.call("one.vm.allocate", "CPU=1\nMEMORY=64", True) for _ in range(count)]

    def by_gateway():
        connection = http.client.HTTPConnection("127.0.0.1", PORT)
        url = f"http://127.0.0.1:{PORT}/ec2/"
        connection.request("POST", "/ec2/", signed_query(url, user, secret, "DescribeInstances"))
        assert connection.getresponse().read().count(b"<instanceId>") >= count

    def by_oned():
        assert len(oned.info("one.vmpool.infoextended", MINE, -1, -1, NOT_DONE)) >= count

    pairs = [(timed(by_gateway), timed(by_oned)) for _ in range(15)]
    gateway, direct = map(statistics.median, zip(*pairs, strict=True))
    argv = ["systemctl", "show", "--property=MainPID", "--value", "b2ct-ec2"]
    status = Path(f"/proc/{int(subprocess.check_output(argv))}/status").read_text()
    peak_mb = int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024
    print(f"DescribeInstances of {count}: {gateway:.2f} s, oned {direct:.2f} s")
    print(f"  ratio {gateway / direct:.2f} (target 2), {peak_mb:.0f} MB (target 150)", flush=True)
    for number in made:
        oned.call("one.vm.action", "terminate", number)


def secret_delay():
    granted = {(name, one["owner"]) for name, one in settings_of("machine-secrets").items()}
    running = (one for one in read_vms(Client(), print) if one.lcm == RUNNING)
    machine = next(one for one in running if (one.name, one.owner_name) in granted)
    command = shlex.join(["sh", "-c", WATCH, f"one-{machine.vm_id}", json.dumps(READY)])
    delays = [int(run_on(machine.last.findtext("HOSTNAME"), command, "", 600)) for _ in range(3)]
    print(f"secrets after the agent's first answer: {delays} s (target 60)")


describing(int(sys.argv[1]) if sys.argv[1:] else 1000)
secret_delay()
