"""Run the stages of a variant that have not passed yet, in namespaces of their own."""

from __future__ import annotations

import argparse
import os
import sys
import time
from pathlib import Path

from tests.containers.places import ROOT
from tests.containers.session import Session
from tests.lab.cloud import datastore_variants, variants
from tests.lab.cloud import nodes as machines
from tests.opennebula import which

VARIANTS = variants.VARIANTS | datastore_variants.VARIANTS
_STAGE_FILES = dict.fromkeys(datastore_variants.VARIANTS, "datastore_stages.py")


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.cloud", description=__doc__)
    parser.add_argument("variant", choices=VARIANTS)
    parser.add_argument("stages", nargs="*", help="run these stages, also if they have passed")
    parser.add_argument("--stay", action="store_true", help="leave the machines running")
    parser.add_argument("--stop", action="store_true", help="only shut the machines down")
    parser.add_argument("--run", nargs=argparse.REMAINDER, help="run a command beside the machines")
    parser.add_argument("--inside", choices=("start", "stop"), help=argparse.SUPPRESS)
    return parser.parse_args()


class Run:
    """A variant with its folder and its session."""

    def __init__(self, name: str) -> None:
        self.name = name
        kept = Path(os.environ.get("B2CT_TEST_KEEP") or ROOT / "build/clouds")
        self.folder = kept.absolute() / name
        self.session = Session(f"cloud-{name}-{kept.absolute().parent.name}")

    def command(self, *argv: str) -> int:
        variables = machines.environment(self.folder) | {"B2CT_TEST_CLOUD": str(self.folder)}
        return self.session.run(argv, extra=variables).returncode

    def start(self) -> int:
        if self.session.init is not None:
            return 0
        self.folder.mkdir(parents=True, exist_ok=True)
        self.session.start(keep=True)
        return self.command(sys.executable, "-m", __package__, self.name, "--inside=start")

    def stop(self) -> None:
        if self.session.init is not None:
            self.command(sys.executable, "-m", __package__, self.name, "--inside=stop")
        self.session.stop()

    def stages(self, names: list[str]) -> int:
        tests = Path(__file__).with_name(_STAGE_FILES.get(self.name, "stages.py"))
        for name in names:
            # A killed ssh of the last stage leaves it non-blocking, which Ansible refuses.
            os.set_blocking(sys.stderr.fileno(), True)
            begun = time.monotonic()
            pytest = (sys.executable, "-m", "pytest", "-q", "-s", "--tb=short")
            if code := self.command(*pytest, f"{tests}::test_{name}"):
                print(f"{self.name}: the stage {name} failed; the next run starts with it")
                return code
            with (self.folder / "passed").open("a") as file:
                file.write(f"{name} {time.monotonic() - begun:.0f} s\n")
        print(f"{self.name}: passed {', '.join(dict.fromkeys(machines.passed(self.folder)))}")
        return 0


def main() -> int:
    options = _options()
    variant = VARIANTS[options.variant]
    run = Run(options.variant)
    if options.inside:
        getattr(machines, options.inside)(variant, run.folder)
        return 0
    if options.run:
        return run.command(*options.run)
    if options.stop:
        run.stop()
        return 0
    if os.geteuid() != 0 or not which.is_real():
        sys.exit(f"this needs root, and {which.VARIABLE}: see tests/opennebula/README.md")
    passed = machines.passed(run.folder)
    stages = options.stages or [name for name in variant.stages if name not in passed]
    if not stages:
        print(f"all stages have passed; to run them again, remove {run.folder}")
        return 0
    try:
        return run.start() or run.stages(stages)
    finally:
        if not options.stay:
            run.stop()


if __name__ == "__main__":
    sys.exit(main())
