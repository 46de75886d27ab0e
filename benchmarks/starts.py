"""Start many machines with the real oned: the scheduler's limits, and the caches of images.

    sudo ONE_LOCATION=/opt/one .venv/bin/python benchmarks/starts.py [--machines 1000] [PART...]

ONE_LOCATION is a self-contained OpenNebula 7. Each case gets a new oned and MariaDB, in namespaces
of their own. The hosts have the vendor's dummy drivers; images are really copied, over ssh.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from b2ct.load import load_site
from b2ct.node.vms import ACTIVE, PENDING, RUNNING
from tests.opennebula.alone import RealCloud, isolate, settings_of
from tests.support.waiting import until

EXAMPLE = Path(__file__).resolve().parents[1] / "inventories/example"
SMALL = {"NAME": "small", "CPU": 0.01, "MEMORY": 16}
#: If no machine starts for so long, the scheduler hangs; the case then counts as an hour.
HANGS_S = 180
HOUR_S = 3600
IMAGE_MB = 32


@contextmanager
def cloud_with(*, tuned: bool) -> Iterator[RealCloud]:
    settings = settings_of(load_site(EXAMPLE)) if tuned else {}
    with tempfile.TemporaryDirectory() as folder, RealCloud(Path(folder), settings) as cloud:
        yield cloud


def burst(count: int, *, tuned: bool, paced: bool) -> tuple[float, int, int]:
    """Submit machines without a pause; return seconds, how many run, and the most pending."""
    with cloud_with(tuned=tuned) as cloud:
        cloud.start(5)
        user = cloud.user("belle")
        template = cloud.template(SMALL)
        if paced:
            cloud.dispatch(["belle"])
        begun = time.monotonic()
        most = 0
        for number in range(count):
            user.call("one.template.instantiate", template, "", False, "", False)
            most = max(most, cloud.states()[PENDING, 0]) if number % 100 == 99 else most
        running = 0
        since = time.monotonic()
        while running < count and time.monotonic() - since < HANGS_S:
            time.sleep(3)
            states = cloud.states()
            if states[ACTIVE, RUNNING] > running:
                running = states[ACTIVE, RUNNING]
                since = time.monotonic()
            most = max(most, states[PENDING, 0])
            print(f"{since - begun:.0f} s: {running} run", end="\r", file=sys.stderr, flush=True)
        return since - begun if running == count else HOUR_S, running, most


def scheduler(count: int) -> Iterator[str]:
    yield f"| {count} machines at once, five hosts | run | most pending | s | ratio | aim |"
    yield "|---|---|---|---|---|---|"
    vendor = None
    for what, tuned, paced, aim in (
        ("the vendor's settings", False, False, ""),
        ("b2ct's, machines of a user", True, False, ""),
        ("b2ct's, workers", True, True, "0.4"),
    ):
        seconds, running, most = burst(count, tuned=tuned, paced=paced)
        vendor = vendor or seconds
        yield f"| {what} | {running} | {most} | {seconds:.0f} | {seconds / vendor:.2f} | {aim} |"


def cache(_count: int) -> Iterator[str]:
    yield "| 20 machines of one image, two hypervisors | images from the front-end | s | aim |"
    yield "|---|---|---|---|"
    for what, percent, aim in (("without a cache", 0, ""), ("with b2ct's", 10, "2.1")):
        with cloud_with(tuned=True) as cloud:
            cloud.add_disks(2, 30 * IMAGE_MB)
            cloud.start(2, copies=True)
            if percent:
                cloud.install_cache(percent)
            image = cloud.add_image("os", IMAGE_MB)
            template = cloud.template(SMALL | {"DISK": {"IMAGE_ID": image}})
            before = cloud.sent()
            for _ in range(20):
                cloud.oned.call("one.template.instantiate", template, "", False, "", False)
            seconds = until("all run", lambda it=cloud: len(it.running()) == 20, pause_s=1)
            images = (cloud.sent() - before) / (IMAGE_MB << 20)
        yield f"| {what} | {images:.2f} | {seconds:.0f} | {aim} |"


def main() -> None:
    parts = {"scheduler": scheduler, "cache": cache}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--machines", type=int, default=1000)
    parser.add_argument("parts", nargs="*", metavar="PART", help=" or ".join(parts))
    options = parser.parse_args()
    isolate()
    for name in options.parts or parts:
        print(f"{os.cpu_count()} cores; load {os.getloadavg()[0]:.1f}\n")
        for line in parts[name](options.machines):
            print(line, flush=True)
        print()


if __name__ == "__main__":
    main()
