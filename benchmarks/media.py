"""Measure how long b2ct needs to make install media, compared with `cp` of the base medium.

    .venv/bin/python benchmarks/media.py [--mib 950] [--rounds 5]

The base medium is an ISO of about 1 GB with a vendor's layout. It is in the page cache, as after
its verification. Each case runs in a new process, so that the start of Python is included. b2ct
syncs its output to the disk, which `cp` does not; so `cp` is shown with and without a sync.
"""

from __future__ import annotations

import argparse
import os
import platform
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.measure import Case, measure, table  # noqa: E402

PROGRAMS = ROOT / "benchmarks/programs"


def make_medium(kind: str, *arguments: str | Path) -> tuple[str, ...]:
    """Return the command that makes a medium with b2ct, in a process of its own."""
    return (sys.executable, str(PROGRAMS / "make_medium.py"), kind, *map(str, arguments))


def cases(base: Path) -> list[Case]:
    """Return the commands to measure for a base ISO, with their baselines and targets.

    A target is the largest acceptable ratio to the slowest baseline. The cases without one are
    references: `cp`, `md5sum` and the usual tools for the same job.
    """
    size = str(base.stat().st_size + (128 << 20))
    remaster = ("sh", str(PROGRAMS / "remaster.sh"), str(base))
    return [
        Case("cp", ("sh", "-c", 'cp --reflink=never "$1" "$OUT/copy"', "sh", str(base))),
        Case(
            "cp and sync",
            (
                "sh",
                "-c",
                'cp --reflink=never "$1" "$OUT/copy" && sync "$OUT/copy"',
                "sh",
                str(base),
            ),
            ("cp",),
        ),
        Case("MD5 pass", ("sh", "-c", 'md5sum "$1" >"$OUT/md5"', "sh", str(base)), ("cp",)),
        Case(
            "ISO without media check",
            make_medium("unchecked-iso", base),
            ("cp",),
            1.6,
        ),
        Case("ISO", make_medium("iso", base), ("cp", "MD5 pass"), 1.25),
        Case(
            "ISO by xorriso's full remaster, no MD5",
            remaster,
            ("cp",),
        ),
        Case(
            "ISO by xorriso's full remaster and implantisomd5",
            (*remaster, "md5"),
            ("cp", "MD5 pass"),
        ),
        Case("ISO with Debian's system image", make_medium("debian-iso", base), ("cp",), 1.6),
        Case("USB image", make_medium("usb", base), ("cp",), 3.0),
        Case(
            "USB image by extraction and mcopy",
            ("sh", str(PROGRAMS / "mcopy.sh"), str(base), size),
            ("cp",),
        ),
    ]


def main() -> None:
    """Measure and print the table."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--mib", type=int, default=950, help="size of the second stage")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--folder", type=Path, default=None, help="where to work (3 GB free)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-", dir=options.folder) as temporary:
        work = Path(temporary)
        base = work / "base.iso"
        # Made in a separate process, so that its memory does not count for the measured ones.
        make_base_argv = make_medium("base", base, str(options.mib))
        if os.spawnvp(os.P_WAIT, make_base_argv[0], list(make_base_argv)):
            raise SystemExit("the base cannot be made: run make setup-test first")
        out = work / "out"
        out.mkdir()

        def warm_page_cache() -> None:
            with base.open("rb", buffering=0) as handle:
                while handle.read(8 << 20):
                    pass

        results = measure(cases(base), out, rounds=options.rounds, before=warm_page_cache)
        size = base.stat().st_size
    print(f"Base of {size / 1e6:.0f} MB; {os.cpu_count()} cores, {platform.machine()}; "
          f"load {os.getloadavg()[0]:.1f}\n")  # fmt: skip
    print(table(results))


if __name__ == "__main__":
    main()
