"""Time calls through the guard against direct ones, and watch the guard's memory.

It runs as root on the front-end of a trial site with the real oned: it creates machines on hold,
and leaves them there.

Usage: ssh control1 sudo python3 - [MACHINES] < benchmarks/guard.py

Without a site, `python -m benchmarks.guard --simulated` measures only the calls beside large ones,
with this checkout's guard and the simulated oned.
"""

import http.client
import multiprocessing
import re
import statistics
import subprocess
import sys
import tempfile
import time
import xmlrpc.client
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

#: Clients that send calls at the size limit, and for how many seconds.
CLIENTS = 40
LOAD_S = 15
LARGE = f'A="{"x" * ((4 << 20) - 1000)}"'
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
    body = xmlrpc.client.dumps((login, *arguments), method).encode()
    begun = time.perf_counter()
    connection = http.client.HTTPConnection(urlsplit(endpoint).netloc)
    connection.request("POST", "/RPC2", body, {"Content-Type": "text/xml"})
    answer = connection.getresponse().read()
    seconds = time.perf_counter() - begun
    connection.close()
    assert b"<boolean>1" in answer[:400], answer[:400]
    return seconds, len(answer)


def peak_mb(pid):
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def send_large_calls(endpoint, refusals):
    """Send calls with a wrong password from all clients, each without a pause."""
    body = xmlrpc.client.dumps(("nobody:wrong", LARGE), "one.template.allocate").encode()
    end = time.monotonic() + LOAD_S

    def client(_):
        count = 0
        while time.monotonic() < end:
            connection = http.client.HTTPConnection(urlsplit(endpoint).netloc, timeout=300)
            connection.request("POST", "/RPC2", body)
            assert b"authenticated" in connection.getresponse().read()
            connection.close()
            count += 1
        return count

    with ThreadPoolExecutor(CLIENTS) as clients:
        refusals.value = sum(clients.map(client, range(CLIENTS)))


def small_calls(endpoint, login, seconds):
    """Return the sorted milliseconds of calls during some seconds."""
    end = time.monotonic() + seconds
    times = []
    while time.monotonic() < end:
        times.append(timed(endpoint, login, "one.user.info", -1)[0] * 1000)
        time.sleep(0.02)
    return sorted(times)


def beside_large_calls(endpoint, login, pid):
    """Print how a user's calls fare. Idle times are taken before and after the load."""
    idle = small_calls(endpoint, login, 5)
    forking = multiprocessing.get_context("fork")
    refusals = forking.Value("i", 0)
    load = forking.Process(target=send_large_calls, args=(endpoint, refusals))
    load.start()
    loaded = small_calls(endpoint, login, LOAD_S - 3)
    begun = time.perf_counter()
    with xmlrpc.client.ServerProxy(endpoint) as oned:
        done, template, *_ = oned.one.template.allocate(login, f"NAME=large-{pid}\n{LARGE}")
        large_s = time.perf_counter() - begun
        assert done, template
        oned.one.template.delete(login, template, False)
    load.join()
    assert load.exitcode == 0
    idle = sorted(idle + small_calls(endpoint, login, 5))
    print(f"{CLIENTS} clients with a wrong password sent {refusals.value} calls of 4 MiB")
    for name, share in (("median", 0.5), ("95th percentile", 0.95), ("slowest", 1)):
        before, beside = (times[int(share * (len(times) - 1))] for times in (idle, loaded))
        print(
            f"a small call, {name}: {beside:.1f} ms, idle {before:.1f} ms,"
            f" {beside / before:.1f} x idle (aim 10)"
        )
    print(f"a user's call of 4 MiB beside them: {large_s:.1f} s")
    print(f"the guard's peak memory {peak_mb(pid):.1f} MB (aim 200)")


def simulated():
    from tests.support.node.guard import started

    with tempfile.TemporaryDirectory() as folder, started(Path(folder)) as front:
        front.deploy()
        beside_large_calls(front.filter, "ada:ada-s-own", front.process.pid)


def on_front_end():
    sys.path.insert(0, "/usr/lib/b2ct/b2ct_node.zip")
    from b2ct_node.client import Client
    from b2ct_node.programs.guard.relay import SECRET_FILE
    from b2ct_node.programs.guard.tokens import Tokens
    from b2ct_node.serveradmin import FILTER_ENDPOINT, GUARD_ENDPOINT

    oned = Client(timeout=600)
    machines = int(sys.argv[1]) if sys.argv[1:] else 10_000
    for _ in range(machines - len(oned.info(*POOL))):
        oned.call("one.vm.allocate", "CPU=1\nMEMORY=64", True)
    claim = f"serveradmin:{oned.user}:"
    token = claim + Tokens(oned.auth_file).seal(f"{claim}{int(time.time()) + 7200}")
    timed(GUARD_ENDPOINT, token, "one.system.version")
    argv = ["systemctl", "show", "--property=MainPID", "--value", "b2ct-guard"]
    pid = int(subprocess.check_output(argv))
    password = Path(oned.auth_file).read_text().strip()
    ways = {
        "guard": (GUARD_ENDPOINT, token),
        "direct": (oned.endpoint, claim + Path(SECRET_FILE).read_text().strip()),
        "filter": (FILTER_ENDPOINT, password),
        "password": (oned.endpoint, password),
    }
    template = oned.call("one.template.allocate", f"NAME=benchmark-{int(time.time())}\n{TEMPLATE}")
    read = ("one.template.info", template)
    write = ("one.template.update", template, TEMPLATE, 0)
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
            f" the guard's peak memory {peak_mb(pid):.1f} MB"
        )
    oned.call("one.template.delete", template)
    beside_large_calls(FILTER_ENDPOINT, password, pid)


if __name__ == "__main__":
    simulated() if sys.argv[1:] == ["--simulated"] else on_front_end()
