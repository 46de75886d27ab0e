"""Time calls through the guard against direct ones, and watch the guard's memory.

Run it as root on the front-end of a trial site with the real oned. It creates VMs on hold, and
leaves them there.

Usage: ssh control1 sudo python3 - [VM_COUNT] < benchmarks/guard.py

Without a site, `python -m benchmarks.guard --simulated` measures only the latency under a flood of
large calls, with this checkout's guard and the simulated oned.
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

#: The number of clients that send calls at the size limit, and for how many seconds they do.
CLIENTS = 40
LOAD_S = 15
LARGE_ATTRIBUTE = f'A="{"x" * ((4 << 20) - 1000)}"'
VM_POOL_CALL = ("one.vmpool.info", -2, -1, -1, -1)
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


def timed_call(endpoint, login, method, *arguments):
    """Return the seconds and the response size in bytes of an XML-RPC call.

    The response is not parsed, because parsing would mask the guard's overhead.
    """
    body = xmlrpc.client.dumps((login, *arguments), method).encode()
    started_at = time.perf_counter()
    connection = http.client.HTTPConnection(urlsplit(endpoint).netloc)
    connection.request("POST", "/RPC2", body, {"Content-Type": "text/xml"})
    response = connection.getresponse().read()
    seconds = time.perf_counter() - started_at
    connection.close()
    assert b"<boolean>1" in response[:400], response[:400]
    return seconds, len(response)


def peak_mb(pid):
    """Return the peak resident memory of a process in MB."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def send_large_calls(endpoint, refusals):
    """Flood the endpoint with calls of 4 MiB that have a wrong password.

    It runs in a child process, and stores the number of refused calls in the shared value
    ``refusals``.
    """
    body = xmlrpc.client.dumps(("nobody:wrong", LARGE_ATTRIBUTE), "one.template.allocate").encode()
    deadline = time.monotonic() + LOAD_S

    def client(_):
        """Send large calls without a pause until the deadline, and return how many were sent."""
        count = 0
        while time.monotonic() < deadline:
            connection = http.client.HTTPConnection(urlsplit(endpoint).netloc, timeout=300)
            connection.request("POST", "/RPC2", body)
            assert b"authenticated" in connection.getresponse().read()
            connection.close()
            count += 1
        return count

    with ThreadPoolExecutor(CLIENTS) as clients:
        refusals.value = sum(clients.map(client, range(CLIENTS)))


def time_small_calls(endpoint, login, seconds):
    """Send small calls for ``seconds``, and return their sorted latencies in milliseconds."""
    deadline = time.monotonic() + seconds
    times = []
    while time.monotonic() < deadline:
        times.append(timed_call(endpoint, login, "one.user.info", -1)[0] * 1000)
        time.sleep(0.02)
    return sorted(times)


def measure_under_flood(endpoint, login, pid):
    """Print the latency of a user's calls while other clients flood the guard, oned's proxy.

    The idle latency is measured before and after the flood. ``pid`` is the guard's process, whose
    peak memory is printed too.
    """
    idle = time_small_calls(endpoint, login, 5)
    fork_context = multiprocessing.get_context("fork")
    refusals = fork_context.Value("i", 0)
    flood = fork_context.Process(target=send_large_calls, args=(endpoint, refusals))
    flood.start()
    loaded = time_small_calls(endpoint, login, LOAD_S - 3)
    started_at = time.perf_counter()
    with xmlrpc.client.ServerProxy(endpoint) as oned:
        succeeded, template_id, *_ = oned.one.template.allocate(
            login, f"NAME=large-{pid}\n{LARGE_ATTRIBUTE}"
        )
        large_s = time.perf_counter() - started_at
        assert succeeded, template_id
        oned.one.template.delete(login, template_id, False)
    flood.join()
    assert flood.exitcode == 0
    idle = sorted(idle + time_small_calls(endpoint, login, 5))
    print(f"{CLIENTS} clients with a wrong password sent {refusals.value} calls of 4 MiB")
    for name, quantile in (("median", 0.5), ("95th percentile", 0.95), ("slowest", 1)):
        idle_ms, loaded_ms = (times[int(quantile * (len(times) - 1))] for times in (idle, loaded))
        print(
            f"a small call, {name}: {loaded_ms:.1f} ms, idle {idle_ms:.1f} ms,"
            f" {loaded_ms / idle_ms:.1f} x idle (aim 10)"
        )
    print(f"a user's call of 4 MiB beside them: {large_s:.1f} s")
    print(f"the guard's peak memory {peak_mb(pid):.1f} MB (aim 200)")


def measure_simulated():
    """Run the flood benchmark with this checkout's guard and the simulated oned."""
    from tests.support.node.guard import running_frontend

    with tempfile.TemporaryDirectory() as folder, running_frontend(Path(folder)) as front:
        front.deploy()
        measure_under_flood(front.filter, "ada:ada-s-own", front.process.pid)


def measure_on_front_end():
    """Compare calls through the guard with direct calls to oned, then run the flood benchmark.

    The guard is b2ct's proxy in front of oned. Its token endpoint (route "guard") is compared with
    the route "direct", and its password endpoint ("filter") with the route "password".
    """
    sys.path.insert(0, "/usr/lib/b2ct/b2ct_node.zip")
    from b2ct_node.client import Client
    from b2ct_node.programs.guard.relay import SECRET_FILE
    from b2ct_node.programs.guard.tokens import Tokens
    from b2ct_node.serveradmin import FILTER_ENDPOINT, GUARD_ENDPOINT

    oned = Client(timeout=600)
    vm_count = int(sys.argv[1]) if sys.argv[1:] else 10_000
    for _ in range(vm_count - len(oned.info(*VM_POOL_CALL))):
        oned.call("one.vm.allocate", "CPU=1\nMEMORY=64", True)
    claim = f"serveradmin:{oned.user}:"
    token = claim + Tokens(oned.auth_file).seal(f"{claim}{int(time.time()) + 7200}")
    timed_call(GUARD_ENDPOINT, token, "one.system.version")
    argv = ["systemctl", "show", "--property=MainPID", "--value", "b2ct-guard"]
    pid = int(subprocess.check_output(argv))
    password = Path(oned.auth_file).read_text().strip()
    routes = {
        "guard": (GUARD_ENDPOINT, token),
        "direct": (oned.endpoint, claim + Path(SECRET_FILE).read_text().strip()),
        "filter": (FILTER_ENDPOINT, password),
        "password": (oned.endpoint, password),
    }
    template_id = oned.call(
        "one.template.allocate", f"NAME=benchmark-{int(time.time())}\n{TEMPLATE}"
    )
    read_call = ("one.template.info", template_id)
    write_call = ("one.template.update", template_id, TEMPLATE, 0)
    for call, rounds in ((read_call, 300), (write_call, 300), (VM_POOL_CALL, 15)):
        seconds = {route: [] for route in routes}
        for _ in range(rounds):
            for route, (endpoint, login) in routes.items():
                elapsed_s, size = timed_call(endpoint, login, *call)
                seconds[route].append(elapsed_s)
        median_ms = {route: statistics.median(timings) * 1000 for route, timings in seconds.items()}
        print(
            f"{call[0]}, {size / 1e6:.3f} MB:"
            f" with a token {median_ms['guard']:.1f} ms,"
            f" {median_ms['guard'] / median_ms['direct']:.2f} x direct (aim 1.3);"
            f" with a password {median_ms['filter']:.1f} ms,"
            f" {median_ms['filter'] / median_ms['password']:.2f} x direct (aim 1.6);"
            f" the guard's peak memory {peak_mb(pid):.1f} MB"
        )
    oned.call("one.template.delete", template_id)
    measure_under_flood(FILTER_ENDPOINT, password, pid)


if __name__ == "__main__":
    measure_simulated() if sys.argv[1:] == ["--simulated"] else measure_on_front_end()
