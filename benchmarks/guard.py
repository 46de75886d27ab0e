"""Time calls through the guard against direct ones, and watch the guard's memory.

It runs as root on the front-end of a trial site with the real oned: it creates machines on hold,
and leaves them there.

Usage: ssh control1 sudo python3 - [MACHINES] < benchmarks/guard.py
"""

import http.client
import re
import statistics
import subprocess
import sys
import time
import xmlrpc.client
from pathlib import Path
from urllib.parse import urlsplit

sys.path.insert(0, "/usr/lib/b2ct/b2ct_node.zip")
from b2ct_node.client import Client
from b2ct_node.programs.guard.relay import SECRET_FILE
from b2ct_node.programs.guard.tokens import Tokens
from b2ct_node.serveradmin import FILTER, GUARD

POOL = ("one.vmpool.info", -2, -1, -1, -1)
#: A template of ordinary size, for the filter to parse.
TEMPLATE = """CPU=1
MEMORY=2048
DESCRIPTION="Ask Ada <ada@example.org>"
SCHED_REQUIREMENTS="FREE_CPU > 50"
DISK=[IMAGE="debian", SIZE="20480"]
NIC=[NETWORK="private", SECURITY_GROUPS="0"]
GRAPHICS=[TYPE="vnc", LISTEN="0.0.0.0"]
CONTEXT=[NETWORK="YES", SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]", START_SCRIPT="cat <<EOF >/etc/motd
Welcome
EOF"]
"""


def timed(endpoint, login, method, *arguments):
    """Return seconds and bytes of a call. The answer is not parsed: that would hide the guard."""
    body, begun = xmlrpc.client.dumps((login, *arguments), method).encode(), time.perf_counter()
    connection = http.client.HTTPConnection(urlsplit(endpoint).netloc)
    connection.request("POST", "/RPC2", body, {"Content-Type": "text/xml"})
    answer = connection.getresponse().read()
    seconds = time.perf_counter() - begun
    connection.close()
    assert b"<boolean>1" in answer[:400], answer[:400]
    return seconds, len(answer)


def peak_mb():
    argv = ["systemctl", "show", "--property=MainPID", "--value", "b2ct-guard"]
    status = Path(f"/proc/{int(subprocess.check_output(argv))}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def main():
    oned, machines = Client(timeout=600), int(sys.argv[1]) if sys.argv[1:] else 10_000
    for _ in range(machines - len(oned.info(*POOL))):
        oned.call("one.vm.allocate", "CPU=1\nMEMORY=64", True)
    claim = f"serveradmin:{oned.user}:"
    token = claim + Tokens(oned.auth_file).seal(f"{claim}{int(time.time()) + 7200}")
    timed(GUARD, token, "one.system.version")
    password = Path(oned.auth_file).read_text().strip()
    ways = {
        "guard": (GUARD, token),
        "direct": (oned.endpoint, claim + Path(SECRET_FILE).read_text().strip()),
        "filter": (FILTER, password),
        "password": (oned.endpoint, password),
    }
    template = oned.call("one.template.allocate", f"NAME=benchmark-{int(time.time())}\n{TEMPLATE}")
    read, write = ("one.template.info", template), ("one.template.update", template, TEMPLATE, 0)
    for call, rounds in ((read, 300), (write, 300), (POOL, 15)):
        seconds = {way: [] for way in ways}
        for _ in range(rounds):
            for way, (endpoint, login) in ways.items():
                took, size = timed(endpoint, login, *call)
                seconds[way].append(took)
        ms = {way: statistics.median(each) * 1000 for way, each in seconds.items()}
        print(
            f"{call[0]}, {size / 1e6:.3f} MB:"
            f" with a token {ms['guard']:.1f} ms,"
            f" {ms['guard'] / ms['direct']:.2f} x direct (aim 1.3);"
            f" with a password {ms['filter']:.1f} ms,"
            f" {ms['filter'] / ms['password']:.2f} x direct (aim 1.6);"
            f" the guard's peak memory {peak_mb():.1f} MB"
        )
    oned.call("one.template.delete", template)


main()
