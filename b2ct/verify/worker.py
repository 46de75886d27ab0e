"""Run the checks of one host with pytest, in a process of its own.

``run`` is called in a forked child. It sends each result to the parent at once, so that the
results so far are kept if the child dies.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any, Final, cast

import pytest

from b2ct.compat.old_names import successor_checks
from b2ct.errors import B2ctError
from b2ct.node.causes import Cause
from b2ct.node.client import OneError
from b2ct.node.user_text import printable
from b2ct.opennebula.trial.report import Step
from b2ct.remote.connection import CommandTimeoutError, NotReachableError
from b2ct.text.redact import Redactor
from b2ct.verify.areas import BUILTIN_CHECKS, Area
from b2ct.verify.failure import CheckError
from b2ct.verify.job import JOB, STEP, SUBJECT, TRIAL, WARNING, Job
from b2ct.verify.model import CONNECTION, Check, Outcome, Trial
from b2ct.verify.plain import has_site

Send = Callable[[Check], None]

_JOURNAL_LINES: Final = 25
#: Lines of a failure's message that a report shows.
_DETAIL_LINES: Final = 20
_WIDTH: Final = 400
#: Errors whose text is written for the admin. Others are faults of the check, and show their place.
_IN_WORDS: Final = (
    B2ctError,
    OneError,
    NotReachableError,
    CommandTimeoutError,
    pytest.fail.Exception,
)
#: How testinfra prints the result of a command.
_TEXT = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_COMMAND = re.compile(
    rf"CommandResult\(.*?exit_status=(?P<code>\d+), command=b(?P<command>{_TEXT}),"
    rf" _stdout=b?(?P<out>{_TEXT}), _stderr=b?(?P<err>{_TEXT})\)",
    re.DOTALL,
)
#: The commands with which testinfra reads files.
_READS = re.compile(r"(?:cat --|stat -Lc \S+|ls -1 -q --) (?P<path>.+)")
#: ``assert False`` / `` +  where False = <service x>.is_running``
_WHERE = re.compile(
    r"^assert (?:not )?(?P<value>True|False|None|\d+)\n \+  where (?P=value) = (?P<what>[^\n]+)"
)
_INTERNAL = re.compile(r"testinfra\.|b2ct://|<class '")


def run(job: Job, send: Send) -> None:
    """Check a host, and send every result."""
    writer = _Writer(job, send)
    if not _reachable(job, writer):
        return
    plugin = _Plugin(job, writer)
    with tempfile.TemporaryFile("w+") as output:
        code = _pytest(job, plugin, output)
        output.seek(0)
        lines = output.read().strip().splitlines()[-_DETAIL_LINES:]
    good = {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED}
    shard_index, shard_count = job.share
    is_last_shard = shard_index + 1 == shard_count
    if code not in good and not plugin.broken:
        title = "The checks can be run"
        writer.add(CONNECTION, "run", title, Outcome.FAILED, detail="\n".join(lines))
    elif not plugin.seen and is_last_shard:  # any other shard may be empty
        writer.add(
            CONNECTION,
            "some",
            "There is something to check",
            Outcome.FAILED,
            detail="no check applies to this host, so nothing is known about it",
        )


class _Writer:
    """Send results to the parent, without secrets."""

    def __init__(self, job: Job, send: Send) -> None:
        self._job = job
        self._send = send
        self._redact = Redactor(job.target.secrets)

    def add(
        self,
        area: str,
        name: str,
        title: str,
        outcome: Outcome,
        *,
        seconds: float = 0.0,
        detail: str = "",
        journal: str = "",
        steps: tuple[Step, ...] = (),
        trials: tuple[Trial, ...] = (),
        cause: Cause = Cause.SITE,
        is_root_cause: bool = False,
        accepted_because: str = "",
    ) -> None:
        self._send(
            Check(
                host=self._job.target.name,
                area=area,
                name=name,
                title=self._redact(title),
                outcome=outcome,
                begun=max(time.time() - seconds - self._job.epoch, 0.0),
                seconds=seconds,
                detail=self._redact(detail),
                journal=self._redact(journal),
                steps=steps,
                trials=trials,
                cause=cause,
                is_root_cause=is_root_cause,
                accepted_because=accepted_because,
            )
        )


def _reachable(job: Job, writer: _Writer) -> bool:
    begun = time.perf_counter()
    title = "The host answers, and commands can run as root"
    if job.target.connection.local:
        title = "Commands can run as root on the local host"
    problem = ""
    try:
        answer = job.host.run("id -u")
        if answer.failed or (job.target.connection.become and answer.stdout.strip() != "0"):
            problem = f"id -u gave {answer.stdout.strip() or answer.stderr!r} instead of 0"
    except (NotReachableError, CommandTimeoutError, OSError) as error:
        problem = str(error)
    outcome = Outcome.FAILED if problem else Outcome.PASSED
    seconds = time.perf_counter() - begun
    writer.add(CONNECTION, "reachable", title, outcome, seconds=seconds, detail=problem)
    return not problem


def _pytest(job: Job, plugin: _Plugin, output: Any) -> int:  # noqa: ANN401 - a text stream
    from b2ct.verify.checks import conftest

    for name in ("PYTEST_ADDOPTS", "PYTEST_PLUGINS"):
        os.environ.pop(name, None)
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    sys.dont_write_bytecode = True
    arguments = [
        *(str(area.file) for area in job.areas),
        *("-c", os.devnull, "--rootdir", str(BUILTIN_CHECKS)),
        *("--noconftest", "--import-mode=importlib"),
        f"--assert={'rewrite' if job.explain else 'plain'}",
        *("-p", "no:cacheprovider", "-q", "--color=no", "--tb=short", "-W", "ignore"),
    ]
    if not job.areas:
        return pytest.ExitCode.NO_TESTS_COLLECTED
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        return int(pytest.main(arguments, plugins=[plugin, conftest]))


class _Plugin:
    """A pytest plugin that passes the job to the fixtures, and the results to the writer."""

    def __init__(self, job: Job, writer: _Writer) -> None:
        self._job = job
        self._writer = writer
        self._areas = {area.file: area for area in job.areas}
        self._parts: list[tuple[pytest.CallInfo[None], pytest.TestReport]] = []
        self._journals: dict[tuple[str, ...], str] = {}
        self._lost = ""
        self.seen = 0
        self.broken = False

    def pytest_configure(self, config: pytest.Config) -> None:
        config.stash[JOB] = self._job

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """For each file that it is given, pytest would look at all files beside it."""
        return (collection_path.suffix == ".py" and collection_path not in self._areas) or None

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        """A file of checks that cannot be read is a failure of its area."""
        report = yield
        if report.failed:
            self.broken = True
            self.seen += 1
            area = collector.path.stem.removeprefix("test_")
            title = "The checks of this area can be read"
            text = "\n".join(report.longreprtext.splitlines()[-_DETAIL_LINES:])
            self._writer.add(area, "collect", title, Outcome.FAILED, detail=text)
        return report

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        if not self._job.old_checks:
            items[:] = [
                item
                for item in items
                if not successor_checks(self._areas[item.path].name, item.name)
            ]
        shard_index, shard_count = self._job.share
        start = shard_index * len(items) // shard_count
        end = (shard_index + 1) * len(items) // shard_count
        items[:] = items[start:end]

    def pytest_runtest_setup(self) -> None:
        if self._lost:
            pytest.fail(f"not checked, the host stopped answering: {self._lost}", pytrace=False)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        self._parts.append((call, report))
        if report.when == "teardown":
            self._finish(item)
            self._parts = []
        return report

    def _finish(self, item: pytest.Item) -> None:
        self.seen += 1
        seconds = sum(call.duration for call, _ in self._parts)
        bad = next(((call, report) for call, report in self._parts if report.failed), None)
        left = next((report for _, report in self._parts if report.skipped), None)
        area = self._areas[item.path]
        warnings = [str(value) for name, value in item.user_properties if name == WARNING]
        outcome = Outcome.PASSED
        detail = "\n".join(warnings)
        journal = ""
        cause = Cause.SITE
        accepted_because = ""
        if bad is not None:
            outcome = Outcome.FAILED
            failed_call, failed_report = bad
            detail = self._reason(failed_call, failed_report)
            error = failed_call.excinfo.value if failed_call.excinfo else None
            if accepted_because := self._reason_to_accept(area, item.name):
                outcome = Outcome.PASSED
                detail = f"fails, but site.yml accepts it: {accepted_because}\n{detail}"
            elif error and not self._lost:
                cause = cause_of(area, item.name, error)
                own_units = error.units if isinstance(error, CheckError) else ()
                journal = self._journal(own_units or area.units)
        elif left is not None:
            outcome = Outcome.SKIPPED
            detail = _why_skipped(left)
        steps = tuple(value for name, value in item.user_properties if name == STEP)
        trials = tuple(value for name, value in item.user_properties if name == TRIAL)
        function_name = item.name.partition("[")[0]
        is_root_cause = (
            outcome is Outcome.FAILED and not self._lost and function_name in area.root_causes
        )
        # A check may quote what users of the cloud have written.
        safe_lines = [printable(one.expandtabs(), 1 << 14) for one in detail.split("\n")]
        self._writer.add(
            area.name,
            item.name,
            _title_of(item),
            outcome,
            seconds=seconds,
            detail="\n".join(safe_lines),
            journal=journal,
            steps=cast(tuple[Step, ...], steps),
            trials=cast(tuple[Trial, ...], trials),
            cause=cause,
            is_root_cause=is_root_cause,
            accepted_because=accepted_because,
        )

    def _reason_to_accept(self, area: Area, check: str) -> str:
        """A check that could not ask its host is never accepted."""
        if self._lost or not has_site(self._job.site):
            return ""
        for name in (check, *successor_checks(area.name, check)):
            ident = f"{area.name}.{name}"
            if reason := self._job.site.verify.reason_to_accept(ident, self._job.target.name):
                return reason
        return ""

    def _reason(self, call: pytest.CallInfo[None], report: pytest.TestReport) -> str:
        if call.excinfo is None:
            return report.longreprtext
        error = call.excinfo.value
        if isinstance(error, NotReachableError):
            self._lost = str(error)
        elif isinstance(error, CommandTimeoutError):
            self._lost = self._lost or self._probe()
        # When a command of testinfra's own fails, the error can be of several types.
        command = command_failure(str(error))
        if command:
            # pytest adds the command to a check's own message, which has the remedy.
            own = re.split(r"(?:^|\n)\s*assert ", str(error), maxsplit=1)[0]
            own = "" if "CommandResult(" in own else plain(own)
            is_said = own and command.rpartition(": ")[2] in own
            text = own if is_said else f"{own}\n{command}"
        elif isinstance(error, _IN_WORDS):
            hint = error.hint if isinstance(error, B2ctError) else ""
            text = f"{error}; {hint}" if hint else str(error)
        elif isinstance(error, AssertionError):
            text = plain(str(error)) or "the check failed"
        else:
            text = f"{type(error).__name__}: {error}"
        where = call.excinfo.traceback[-1]
        lines = [line[:_WIDTH] for line in text.strip().splitlines()[:_DETAIL_LINES]]
        if not command and not isinstance(error, (AssertionError, *_IN_WORDS)):
            lines.append(f"({Path(where.path).name}:{where.lineno + 1})")
        return "\n".join(lines)

    def _probe(self) -> str:
        """Return why the host no longer answers; an empty text if it does."""
        try:
            self._job.host.run("true")
        except (NotReachableError, CommandTimeoutError) as error:
            return str(error)
        return ""

    def _journal(self, units: tuple[str, ...]) -> str:
        if not units or self._lost:
            return ""
        if units not in self._journals:
            self._journals[units] = _tail(self._job, units)
        return self._journals[units]


def cause_of(area: Area, check: str, error: BaseException) -> Cause:
    """Return what the failure of a check means. A bug in the check is nobody else's fault."""
    if isinstance(error, CheckError):
        return error.cause
    is_verdict = isinstance(error, AssertionError | pytest.fail.Exception | CommandTimeoutError)
    return area.cause(check) if is_verdict else Cause.SITE


def _tail(job: Job, units: tuple[str, ...]) -> str:
    options = " ".join(job.host.backend.quote("-u %s", unit) for unit in units)
    try:
        journal = job.host.run(
            f"journalctl -q --no-pager -o short-iso -n {_JOURNAL_LINES} {options}"
        )
    except (NotReachableError, CommandTimeoutError) as error:
        return f"the journal cannot be read: {error}"
    if journal.failed:
        return f"the journal cannot be read: {journal.stderr.strip()}"
    return str(journal.stdout).strip()


def _title_of(item: pytest.Item) -> str:
    """Return the first paragraph of a check's docstring, with its parameters if it has some."""
    function = getattr(item, "function", None)
    paragraph = (inspect.getdoc(function) or "").partition("\n\n")[0]
    title = " ".join(paragraph.split()).rstrip(".") or item.name.removeprefix("test_")
    spec = getattr(item, "callspec", None)
    subjects = [spec.id] if spec is not None else []
    subjects += [printable(str(value)) for name, value in item.user_properties if name == SUBJECT]
    return f"{title} ({', '.join(subjects)})" if subjects else title


def _why_skipped(report: pytest.TestReport) -> str:
    if isinstance(report.longrepr, tuple):
        _file, _line, reason = report.longrepr
        return str(reason).removeprefix("Skipped: ")
    return report.longreprtext


def command_failure(text: str) -> str:
    """Return the failed command and its output; an empty text if no command is in ``text``."""
    found = _COMMAND.search(text)
    if found is None:
        return ""
    command = _unquoted(found["command"])
    output = _unquoted(found["err"]) or _unquoted(found["out"])
    read = _READS.fullmatch(command)
    if read is not None and output.endswith("No such file or directory"):
        return f"{read['path']} does not exist"
    failure = f"'{command}' ended with code {found['code']}"
    return f"{failure}: {output}" if output else failure


def plain(text: str) -> str:
    """Return the message of an assertion without testinfra's internals."""
    where = _WHERE.match(text)
    if where is not None and not _INTERNAL.search(where["what"]):
        return f"{where['what']} is {where['value']}"
    # The message of the check comes first; the expression that pytest adds explains nothing.
    message = re.split(r"\n\s*assert ", text, maxsplit=1)[0]
    kept = [line.strip() for line in message.splitlines() if not _INTERNAL.search(line)]
    return "\n".join(kept).strip()


def _unquoted(literal: str) -> str:
    """Return the text of a Python string literal."""
    return str(ast.literal_eval(literal)).strip()
