"""Time an ordinary user's calls through the API filter against direct ones, with the real oned.

Usage, as root and with ONE_LOCATION as for `make real-user-test`: python -m benchmarks.api_filter
"""

from __future__ import annotations

import multiprocessing
import statistics
import sys
import tempfile
from pathlib import Path

from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client
from benchmarks.guard import TEMPLATE, VM_POOL_CALL, timed_call
from tests.opennebula.alone import isolate
from tests.opennebula.user_cloud import UserCloud

LOGIN = "tim:a-long-password"
BY_NAME = TEMPLATE.replace('NIC=[NETWORK="private", SECURITY_GROUPS="0"]\n', "")
#: The filter asks oned whether the user may read an image that is given by its ID.
BY_ID = BY_NAME.replace('IMAGE="debian"', 'IMAGE_ID="0"')
#: The arguments of chmod that let all users use an object.
PUBLIC = (*[-1] * 6, 1, 0, 0)
ROUNDS = 60


def compare(label: str, endpoint: str, *call: object) -> None:
    """Print the median times of a call, which alternates between the filter and oned."""
    filtered = []
    direct = []
    for _ in range(ROUNDS):
        filtered.append(timed_call(endpoint, LOGIN, *call)[0])
        direct.append(timed_call(DEFAULT_ENDPOINT, LOGIN, *call)[0])
    seconds = statistics.median(filtered)
    ratio = seconds / statistics.median(direct)
    print(f"{label}: {seconds * 1000:.1f} ms, {ratio:.2f} x direct (aim 1.6)", flush=True)


def measure(endpoint: str, own: int, admins: int) -> None:
    """Compare the everyday calls on a template of the user's and one of an admin's."""
    on_hold = ("", True, "", False)
    compare("read a template", endpoint, "one.template.info", own)
    compare("update it", endpoint, "one.template.update", own, BY_NAME, 0)
    compare("update it with an image's ID", endpoint, "one.template.update", own, BY_ID, 0)
    compare("instantiate it", endpoint, "one.template.instantiate", own, *on_hold)
    compare("instantiate an admin's", endpoint, "one.template.instantiate", admins, *on_hold)
    compare("create a VM", endpoint, "one.vm.allocate", BY_ID, True)
    compare("list these VMs", endpoint, *VM_POOL_CALL)


def main() -> int:
    """Start oned with the filter, and measure from another process than the filter's."""
    isolate()
    sys.setswitchinterval(0.0005)  # as in the guard
    with tempfile.TemporaryDirectory() as folder, UserCloud(Path(folder), hardened=True) as cloud:
        cloud.open()
        cloud.user("tim")
        cloud.oned.call("one.image.chmod", 0, *PUBLIC)
        own = Client(login=LOGIN).call("one.template.allocate", f"NAME=own\n{BY_ID}")
        admins = cloud.oned.call("one.template.allocate", f"NAME=admins\n{BY_ID}")
        cloud.oned.call("one.template.chmod", admins, *PUBLIC)
        client = multiprocessing.get_context("fork").Process(
            target=measure, args=(cloud.user_endpoint, own, admins)
        )
        client.start()
        client.join()
    return client.exitcode or 0


if __name__ == "__main__":
    sys.exit(main())
