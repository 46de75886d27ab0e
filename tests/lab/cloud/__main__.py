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
from tests.lab.cloud import nodes as lab_nodes
from tests.opennebula import which

VARIANTS = variants.VARIANTS | datastore_variants.VARIANTS
_STAGE_FILES = dict.fromkeys(datastore_variants.VARIANTS, "datastore_stages.py")


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.cloud", description=__doc__)
    parser.add_argument("variant", choices=VARIANTS)
    parser.add_argument("stages", nargs="*", help="run these stages, also if they have passed")
    parser.add_argument("--stay", action="store_true", help="leave the machines running")
    parser.add_argument("--stop", action="store_true", help="only shut the machines down")
    parser.add_argument("--run", nargs=argparse.REMAINDER, help="run a command beside the machines")
    parser.add_argument("--inside", choices=("start", "stop"), help=argparse.SUPPRESS)
    return parser.parse_args()


class Run:
    """A run of a lab variant, with its state folder and its namespace session."""

    def __init__(self, name: str) -> None:
        self.name = name
        state_root = Path(os.environ.get("B2CT_TEST_KEEP") or ROOT / "build/clouds")
        self.folder = state_root.absolute() / name
        self.session = Session(f"cloud-{name}-{state_root.absolute().parent.name}")

    def run_in_session(self, *argv: str) -> int:
        """Run a command in the session with the cloud's environment; return its exit code."""
        variables = lab_nodes.environment(self.folder) | {"B2CT_TEST_CLOUD": str(self.folder)}
        return self.session.run(argv, extra=variables).returncode

    def start(self) -> int:
        """Start the session and the nodes, unless already running; return the exit code."""
        if self.session.init is not None:
            return 0
        self.folder.mkdir(parents=True, exist_ok=True)
        self.session.start(keep=True)
        return self.run_in_session(sys.executable, "-m", __package__, self.name, "--inside=start")

    def stop(self) -> None:
        """Shut down the nodes and end the session."""
        if self.session.init is not None:
            self.run_in_session(sys.executable, "-m", __package__, self.name, "--inside=stop")
        self.session.stop()

    def stages(self, names: list[str]) -> int:
        """Run the named stages in order; stop at the first failure and return its exit code.

        Each stage is the pytest function ``test_NAME``. The file ``passed`` records each success,
        so that the next run resumes after it.
        """
        stage_file = Path(__file__).with_name(_STAGE_FILES.get(self.name, "stages.py"))
        for name in names:
            # An ssh killed in the previous stage leaves stderr non-blocking, which Ansible rejects.
            os.set_blocking(sys.stderr.fileno(), True)
            started_at = time.monotonic()
            pytest = (sys.executable, "-m", "pytest", "-q", "-s", "--tb=short")
            if exit_code := self.run_in_session(*pytest, f"{stage_file}::test_{name}"):
                print(f"{self.name}: the stage {name} failed; the next run starts with it")
                return exit_code
            with (self.folder / "passed").open("a") as file:
                file.write(f"{name} {time.monotonic() - started_at:.0f} s\n")
        print(f"{self.name}: passed {', '.join(dict.fromkeys(lab_nodes.passed(self.folder)))}")
        return 0


def main() -> int:
    """Run the requested or remaining stages of a lab cloud; return the exit code.

    The hidden ``--inside`` is for ``Run``, which calls this module again in the session's
    namespaces to start or stop the nodes.
    """
    options = _parse_options()
    variant = VARIANTS[options.variant]
    run = Run(options.variant)
    if options.inside:
        getattr(lab_nodes, options.inside)(variant, run.folder)
        return 0
    if options.run:
        return run.run_in_session(*options.run)
    if options.stop:
        run.stop()
        return 0
    if os.geteuid() != 0 or not which.is_real():
        sys.exit(f"this needs root, and {which.REPO_ENV_VAR}: see tests/opennebula/README.md")
    passed = lab_nodes.passed(run.folder)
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
