"""Run the Molecule scenarios, each in its own session, and report the results."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
import xml.etree.ElementTree as ET
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.containers import el, images
from tests.containers.places import CACHE, ROOT, SCENARIOS
from tests.containers.requirements import REAL_SCENARIOS
from tests.containers.session import Session, SessionError, admin_public_key, remove_dead_sessions
from tests.opennebula import which
from tests.support.ansible.fast_ansible import FAST

_EL_RELEASE = re.compile(r"^(?:almalinux|rocky|rhel|centos-stream)-(\d+)")
_LOGS = ROOT / "build" / "molecule"


@dataclass
class Outcome:
    """The result of one scenario; ``reason`` says why it failed, and is empty if it passed."""

    name: str
    reason: str = ""
    tests: int = 0
    wall_s: float = 0.0

    @property
    def passed(self) -> bool:
        """Whether the scenario succeeded and ran at least one test."""
        return not self.reason


def scenarios() -> list[str]:
    """Return the names of all scenarios."""
    return sorted(file.parent.name for file in SCENARIOS.glob("*/molecule.yml"))


def images_of(scenario: str) -> list[str]:
    """Return the names of the images that a scenario's hosts need."""
    inventory = SCENARIOS / scenario / "inventory"
    site = yaml.safe_load((inventory / "site.yml").read_text())
    default = site["install"]["release"]
    names = {
        _image_for_release(node.get("release", default)) for node in site["nodes"].values()
    }  # fmt: skip
    # Extra hosts outside the site, and host_vars, select their image with test_image.
    for file in (*inventory.glob("*.yml"), *inventory.glob("*_vars/**/*.yml")):
        names.update(re.findall(r"^\s*test_image:\s*(\w+)", file.read_text(), re.M))
    if unknown := names - set(images.ALL):
        raise SystemExit(
            f"scenario {scenario} wants images that do not exist: {', '.join(sorted(unknown))};"
            f" there are {', '.join(images.ALL)}"
        )
    return sorted(names)


def _image_for_release(release: str) -> str:
    """Return the test image for a release, such as el9 for almalinux-9 or debian13."""
    match = _EL_RELEASE.match(release)
    return f"el{match[1]}" if match else release.replace("-", "")


def environment_of(image_names: Sequence[str], session: Session) -> dict[str, str]:
    """Return the environment variables that tell create.yml the images and the RPM repository.

    If an image is EL-like, the repository's files are also linked into the session's folder.
    """
    repository = session.folder / "el-repository"
    repository.mkdir(exist_ok=True)
    if any(images.ALL[name].is_el for name in image_names):
        el.link_repository(images.el_repository(), repository)
    image_variables = {
        f"B2CT_IMAGE_{name}": images.reference(images.ALL[name]) for name in image_names
    }
    return image_variables | {"B2CT_EL_REPOSITORY": str(repository)}


def molecule(*arguments: str) -> list[str]:
    """Return the argv of a molecule command with the shared configuration."""
    files = (SCENARIOS / "config.yml", Path(__file__).with_name("session-config.yml"))
    return ["molecule", *(f"--base-config={file}" for file in files), *arguments]


def _session_of(scenario: str) -> Session:
    """Return the session in which this process tests a scenario."""
    return Session(f"{scenario}-{os.getpid()}")


def run_scenario(name: str, stopping: threading.Event, *, quiet: bool) -> Outcome:
    """Run `molecule test` for one scenario in a new session, and remove the session afterwards.

    With ``quiet``, the output goes to a log file. A scenario that ran no test counts as failed.
    ``stopping`` is set once the whole run ends.
    """
    outcome = Outcome(name)
    started_at = time.monotonic()
    session = _session_of(name)
    strategy = {} if os.environ.get("ANSIBLE_STRATEGY") else FAST
    log = _LOGS / f"{name}.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    try:
        image_names = images_of(name)
        images.ensure(image_names)
        session.start()
        if stopping.is_set():
            raise SessionError("the run was interrupted")
        with log.open("w") as file:
            result = session.run(
                ["bash", "-c", '"$@"; code=$?; times; exit $code', "bash",
                 *molecule("test", "--scenario-name", name)],
                extra=strategy | environment_of(image_names, session), stdin=subprocess.DEVNULL,
                stderr=subprocess.STDOUT, stdout=file if quiet else None,
            )  # fmt: skip
        if result.returncode:
            outcome.reason = _first_error(log) if quiet else f"exit code {result.returncode}"
        outcome.tests = sum(map(_count_tests, session.folder.glob("verify-*.xml")))
        if not outcome.reason and not outcome.tests:
            outcome.reason = "no test ran in verify"
    except (SessionError, SystemExit, OSError) as error:
        outcome.reason = str(error)
    finally:
        session.stop()
    outcome.wall_s = time.monotonic() - started_at
    return outcome


def _count_tests(report: Path) -> int:
    """Count the tests of a JUnit report that ran and were not skipped."""
    cases = ET.parse(report).getroot().iter("testcase")
    return sum(1 for case in cases if case.find("skipped") is None)


def _first_error(log: Path) -> str:
    """Return the first error line of a log, with the log's path."""
    lines = log.read_text(errors="replace").splitlines()
    uncoloured = [re.sub(r"\x1b\[[0-9;]*m", "", line) for line in lines]
    for line in uncoloured:
        if re.match(r"\s*(fatal:|\[ERROR\]|ERROR|FAILED )", line):
            return f"{line.strip()[:140]} (see {log.relative_to(ROOT)})"
    return f"see {log.relative_to(ROOT)}"


def run_scenarios(names: Sequence[str], workers: int) -> int:
    """Run scenarios in parallel and print a table; return 1 if any failed."""
    if not names:
        print("there is no scenario in extensions/molecule")
        return 1
    images.ensure(sorted({image for name in names for image in images_of(name)}))
    quiet = len(names) > 1
    outcomes = []
    stopping = threading.Event()
    with ThreadPoolExecutor(max_workers=workers) as pool:
        try:
            for outcome in pool.map(lambda name: run_scenario(name, stopping, quiet=quiet), names):
                outcomes.append(outcome)
                print(_result_row(outcome), flush=True)
        finally:
            # After a signal, the pool would wait for the running scenarios to finish.
            stopping.set()
            for name in names:
                with contextlib.suppress(SessionError):  # its own thread has just ended it
                    _session_of(name).end_processes()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    failed = [outcome.name for outcome in outcomes if not outcome.passed]
    print(
        f"{len(outcomes)} scenarios, {len(failed)} failed, "
        f"{sum(outcome.tests for outcome in outcomes)} tests, "
        f"{usage.ru_utime + usage.ru_stime:.0f} CPU s on the controller"
    )
    for name in failed:
        print(f"  again, step by step: tools/molecule up {name}")
    return 1 if failed else 0


def _result_row(outcome: Outcome) -> str:
    verdict = "passed" if outcome.passed else "FAILED"
    text = f"{outcome.name:24} {verdict}  {outcome.tests:4} tests  {outcome.wall_s:5.0f} s"
    return f"{text}  {outcome.reason}" if outcome.reason else text


# --- the command line -------------------------------------------------------------------------

_USAGE = """\
tools/molecule test [SCENARIO …]        run scenarios from nothing to nothing (not the real ones)
tools/molecule up SCENARIO              make a session that stays, with the scenario's containers
tools/molecule converge SCENARIO [ARG…] run any molecule command in it: converge, idempotence,
                                        side-effect (the check mode run), verify, …
tools/molecule in SCENARIO COMMAND …    run a command in it, such as: podman exec -it node1 bash
tools/molecule down SCENARIO            end it
tools/molecule images                   make the images and the EL packages now
tools/molecule key                      print the public key of the scenarios' admin
tools/molecule list                     list scenarios and sessions
"""


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand of tools/molecule, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tools/molecule", usage=_USAGE, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("command")
    parser.add_argument("scenario", nargs="?")
    parser.add_argument("rest", nargs=argparse.REMAINDER)
    options = parser.parse_args(arguments)
    # Handle SIGTERM like Ctrl-C, so that a killed run removes its containers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if options.command == "key":
        print(admin_public_key())
        return 0
    _check_host()
    remove_dead_sessions()
    if options.command == "test":
        default_scenarios = [name for name in scenarios() if name not in REAL_SCENARIOS]
        names = [options.scenario, *options.rest] if options.scenario else default_scenarios
        if {"first_cloud", "first_year"} & {*names}:
            which.guest_image()  # fails early if the guest image is missing
        workers = int(os.environ.get("WORKERS") or os.cpu_count() or 1)
        return run_scenarios(_validate_scenarios(names), workers)
    if options.command == "images":
        images.ensure(list(images.ALL))
        return 0
    if options.command == "list":
        print("scenarios:", *scenarios())
        folder = CACHE / "sessions"
        print("sessions:", *sorted(path.name for path in folder.glob("*")))
        return 0
    if not options.scenario:
        parser.error(f"{options.command} needs a scenario")
    (name,) = _validate_scenarios([options.scenario])
    return _run_in_kept_session(options.command, name, options.rest)


def _run_in_kept_session(command: str, name: str, extra_args: list[str]) -> int:
    """Run a subcommand of tools/molecule in a session that persists between calls.

    "up" creates the session, "down" ends it, and "in" runs a program or a shell there. Any other
    command is passed to molecule. Return the exit code.
    """
    # Include the checkout's name, because several checkouts may share one cache.
    session = Session(f"{name}-{ROOT.name}")
    image_names = images_of(name)
    if command == "up":
        images.ensure(image_names)
        session.start(keep=True)
        return session.run(
            molecule("create", "--scenario-name", name), extra=environment_of(image_names, session)
        ).returncode
    if command == "down":
        session.stop()
        return 0
    if command == "in":
        return session.run(
            extra_args or ["bash"], extra=environment_of(image_names, session)
        ).returncode
    command = {"check-mode": "side-effect"}.get(command, command)
    return session.run(
        molecule(command, "--scenario-name", name, *extra_args),
        extra=environment_of(image_names, session),
    ).returncode


def _validate_scenarios(names: Sequence[str]) -> list[str]:
    """Return the names as a list; exit if one of them is not a scenario."""
    if unknown := [name for name in names if name not in scenarios()]:
        raise SystemExit(f"no scenario {', '.join(unknown)}; there are {', '.join(scenarios())}")
    return list(names)


def _check_host() -> None:
    """Exit unless this process is root and the programs that sessions need are installed."""
    if os.geteuid() != 0:
        raise SystemExit(
            "containers with systemd need root; run: sudo "
            + shlex.join(["env", f"PATH={os.environ.get('PATH', '')}", *sys.orig_argv])
        )
    programs = ("podman", "crun", "mmdebstrap", "slirp4netns", "nsenter", "rpmbuild", "rpmsign",
                "createrepo_c", "gpg", "ssh")  # fmt: skip
    if missing := [program for program in programs if shutil.which(program) is None]:
        raise SystemExit(f"these programs are missing: {', '.join(missing)}; run: make setup-test")


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except SessionError as error:
        sys.exit(str(error))
