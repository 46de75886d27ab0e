"""Start many VMs with the real oned, to measure the scheduler settings and the image cache.

    sudo ONE_LOCATION=/opt/one .venv/bin/python benchmarks/starts.py [--machines 1000] [PART...]

ONE_LOCATION is a self-contained OpenNebula 7. Each case gets a new oned and MariaDB, in their own
namespaces. The hosts have OpenNebula's dummy drivers; images are really copied, over ssh.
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
from b2ct.shared.node.vms import ACTIVE, PENDING, RUNNING
from tests.opennebula.alone import RealCloud, isolate, vm_start_settings
from tests.support.waiting import until

EXAMPLE = Path(__file__).resolve().parents[1] / "inventories/example"
SMALL_VM = {"NAME": "small", "CPU": 0.01, "MEMORY": 16}
#: If no VM starts for this long, the scheduler has stalled; the case then counts as an hour.
STALL_TIMEOUT_S = 180
HOUR_S = 3600
IMAGE_MB = 32


@contextmanager
def temporary_cloud(*, tuned: bool) -> Iterator[RealCloud]:
    """Yield a real oned with b2ct's settings if ``tuned``, or else OpenNebula's defaults."""
    settings = vm_start_settings(load_site(EXAMPLE)) if tuned else {}
    with tempfile.TemporaryDirectory() as folder, RealCloud(Path(folder), settings) as cloud:
        yield cloud


def submit_burst(count: int, *, tuned: bool, paced: bool) -> tuple[float, int, int]:
    """Submit VMs back to back; return (seconds until all run, running VMs, peak of pending VMs).

    ``tuned`` applies b2ct's scheduler settings. With ``paced``, b2ct's dispatcher handles the VMs
    as workers. If the scheduler stalls, the time counts as an hour.
    """
    with temporary_cloud(tuned=tuned) as cloud:
        cloud.start(5)
        user = cloud.user("belle")
        template = cloud.template(SMALL_VM)
        if paced:
            cloud.dispatch(["belle"])
        started_at = time.monotonic()
        max_pending = 0
        for index in range(count):
            user.call("one.template.instantiate", template, "", False, "", False)
            max_pending = (
                max(max_pending, cloud.states()[PENDING, 0]) if index % 100 == 99 else max_pending
            )
        running = 0
        progress_at = time.monotonic()
        while running < count and time.monotonic() - progress_at < STALL_TIMEOUT_S:
            time.sleep(3)
            states = cloud.states()
            if states[ACTIVE, RUNNING] > running:
                running = states[ACTIVE, RUNNING]
                progress_at = time.monotonic()
            max_pending = max(max_pending, states[PENDING, 0])
            print(
                f"{progress_at - started_at:.0f} s: {running} run",
                end="\r",
                file=sys.stderr,
                flush=True,
            )
        return progress_at - started_at if running == count else HOUR_S, running, max_pending


def scheduler_table(count: int) -> Iterator[str]:
    """Yield a table of the time to start ``count`` VMs, with default and tuned settings."""
    yield f"| {count} machines at once, five hosts | run | most pending | s | ratio | aim |"
    yield "|---|---|---|---|---|---|"
    baseline_s = None
    for title, tuned, paced, target in (
        ("the vendor's settings", False, False, ""),
        ("b2ct's, machines of a user", True, False, ""),
        ("b2ct's, workers", True, True, "0.4"),
    ):
        seconds, running, max_pending = submit_burst(count, tuned=tuned, paced=paced)
        baseline_s = baseline_s or seconds
        yield (
            f"| {title} | {running} | {max_pending} | {seconds:.0f} | {seconds / baseline_s:.2f}"
            f" | {target} |"
        )


def cache_table(_count: int) -> Iterator[str]:
    """Yield a table of the image transfers for 20 VMs, with and without the image cache.

    The transfers are the bytes that the front-end sent, divided by the size of the image.
    """
    yield "| 20 machines of one image, two hypervisors | images from the front-end | s | aim |"
    yield "|---|---|---|---|"
    for title, percent, target in (("without a cache", 0, ""), ("with b2ct's", 10, "2.1")):
        with temporary_cloud(tuned=True) as cloud:
            cloud.add_disks(2, 30 * IMAGE_MB)
            cloud.start(2, copies=True)
            if percent:
                cloud.install_cache(percent)
            image = cloud.add_image("os", IMAGE_MB)
            template = cloud.template(SMALL_VM | {"DISK": {"IMAGE_ID": image}})
            sent_before = cloud.bytes_sent()
            for _ in range(20):
                cloud.oned.call("one.template.instantiate", template, "", False, "", False)
            seconds = until("all run", lambda cloud=cloud: len(cloud.running()) == 20, pause_s=1)
            images_sent = (cloud.bytes_sent() - sent_before) / (IMAGE_MB << 20)
        yield f"| {title} | {images_sent:.2f} | {seconds:.0f} | {target} |"


def main() -> None:
    """Run the selected benchmarks in separate namespaces, and print their tables."""
    parts = {"scheduler": scheduler_table, "cache": cache_table}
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
