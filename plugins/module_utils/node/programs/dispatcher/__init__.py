"""Hand workers to the scheduler a few at a time, and let opportunistic ones give way.

The workers are the machines of the named users. Those beyond a limit wait on hold, and so do
opportunistic ones for which no host has room. One that an admin has locked is left as it is.
"""

import argparse
import time

from ...client import Client, OneError
from ...user_text import number_of, text_of
from ...vms import HOLD, MOST_PENDING, PENDING, Machine
from .backfill import Backfill
from .cloud import Cloud

#: Seconds between two rounds: while workers are on their way, and otherwise.
BUSY_S = 1
QUIET_S = 5
#: The lifetime of a worker, and that of its jobs' credentials, count from its creation.
LONGEST_HOLD_S = 6 * 3600


def dispatch(cloud: Cloud, users: "list[str]", backfill: Backfill) -> bool:
    """Do one round, and return whether workers are on their way."""
    pending = [one for one in cloud.machines(state=PENDING) if not one.locked]
    held = [one for one in cloud.machines(state=HOLD) if not one.locked]
    # Those that are pending stay so, as far as they may.
    queues = {user: _of(user, pending) + _fit_to_start(cloud, _of(user, held)) for user in users}
    # Each kind has its share: workers for which there is no room must not keep others on hold.
    share = max(MOST_PENDING // len(users), 1)
    allowed = {user: queue[:share] for user, queue in queues.items()}
    allowed.update(backfill.adjust(pending, allowed, time.monotonic()))
    numbers = {one.number for some in allowed.values() for one in some}
    wrong = [
        one
        for queue in queues.values()
        for one in queue
        if (one.state == PENDING) != (one.number in numbers)
    ]
    for one in sorted(wrong, key=lambda one: one.state):
        cloud.act("hold" if one.state == PENDING else "release", one)
    return bool(wrong)


def _of(user: str, machines: "list[Machine]") -> "list[Machine]":
    return [one for one in machines if one.owner_name == user]


def _fit_to_start(cloud: Cloud, held: "list[Machine]") -> "list[Machine]":
    """Return a user's machines on hold that may be released, and remove those that are too old."""
    # A ban puts the machines of a user on hold, too.
    if not held or text_of(cloud.oned.info("one.user.info", held[0].owner), "ENABLED") != "1":
        return []
    young = []
    for one in held:
        if time.time() - number_of(one.element, "STIME") < LONGEST_HOLD_S:
            young.append(one)
        elif cloud.act("terminate", one):
            print(f"{one} has waited too long, and is removed")
    return young


def main() -> int:
    """Run the program until it is stopped."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("users", nargs="+", metavar="USER")
    parser.add_argument("--opportunistic", action="append", default=[], metavar="USER")
    options = parser.parse_args()
    cloud = Cloud()
    backfill = Backfill(cloud, options.opportunistic)
    while True:
        try:
            cloud.oned = Client()  # oneadmin's password may have changed
            is_busy = dispatch(cloud, options.users, backfill)
        except OneError as error:
            cloud.complain(f"no workers are dispatched: {error.reason}")
            is_busy = False
        time.sleep(BUSY_S if is_busy else QUIET_S)
