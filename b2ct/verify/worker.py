"""Run the checks of one host with pytest, in a process of its own.

``run`` is called in a forked child. It sends each result to the parent at once, so that the
results so far are kept if the child dies.
"""

from __future__ import annotations

import ast
import contextlib
import importlib
import inspect
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pytest

from b2ct.errors import B2ctError
from b2ct.remote.connection import CommandTimeoutError, NotReachableError
from b2ct.shared.node.causes import Cause
from b2ct.shared.node.client import OneError
from b2ct.shared.node.user_text import printable
from b2ct.text.redact import Redactor
from b2ct.verify.areas import BUILTIN_CHECKS, Area
from b2ct.verify.failure import CheckError
from b2ct.verify.job import JOB, STEP, SUBJECT, TRIAL, WARNING, Job
from b2ct.verify.model import CONNECTION, Check, Outcome
from b2ct.verify.plain import has_site

Send = Callable[[Check], None]

_JOURNAL_LINES: Final = 25
#: A report shows at most this many lines of a failure's message.
_DETAIL_LINES: Final = 20
_MAX_LINE_LENGTH: Final = 400
#: Errors with a message written for the admin. Any other error is a bug in the check, and is
#: reported with its file and line.
_USER_FACING_ERRORS: Final = (
    B2ctError,
    OneError,
    NotReachableError,
    CommandTimeoutError,
    pytest.fail.Exception,
)
#: Every pytest session imports these.
_SESSION_MODULES: Final = ("b2ct.verify.checks.conftest", "unittest", "xml.etree.ElementTree")
#: pytest's plugins that serve only options which a check cannot use.
_UNUSED_PLUGINS: Final = (
    *("cacheprovider", "doctest", "faulthandler", "pastebin"),
    *("setuponly", "setupplan", "stepwise"),
)
#: These two patterns match testinfra's repr of a command's result.
_STRING_LITERAL = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_COMMAND_RESULT = re.compile(
    rf"CommandResult\(.*?exit_status=(?P<code>\d+), command=b(?P<command>{_STRING_LITERAL}),"
    rf" _stdout=b?(?P<out>{_STRING_LITERAL}), _stderr=b?(?P<err>{_STRING_LITERAL})\)",
    re.DOTALL,
)
#: The commands with which testinfra reads files.
_FILE_READ_COMMAND = re.compile(r"(?:cat --|stat -Lc \S+|ls -1 -q --) (?P<path>.+)")
#: Matches pytest's explanation: ``assert False`` / `` +  where False = <service x>.is_running``
_WHERE_CLAUSE = re.compile(
    r"^assert (?:not )?(?P<value>True|False|None|\d+)\n \+  where (?P=value) = (?P<what>[^\n]+)"
)
_TESTINFRA_INTERNALS = re.compile(r"testinfra\.|b2ct://|<class '")


def preload(areas: Iterable[Area]) -> None:
    """Import what b2ct's own check files need, before the fork, so that no worker repeats that.

    The check files themselves do not stay imported, because pytest may rewrite their assertions.
    """
    loaded = set(sys.modules)
    for module in _SESSION_MODULES:
        importlib.import_module(module)
    for area in areas:
        if area.file.parent == BUILTIN_CHECKS:
            importlib.import_module(f"b2ct.verify.checks.{area.file.stem}")
    for name in sys.modules.keys() - loaded:
        if name.startswith("b2ct.verify.checks.test_"):
            del sys.modules[name]


def run(job: Job, send: Send) -> None:
    """Run a host's checks, and pass each result to ``send``.

    It is also reported as a failure if the host is unreachable, pytest itself breaks, or no check
    applies.
    """
    writer = _ResultWriter(job, send)
    if not _check_connection(job, writer):
        return
    plugin = _ResultPlugin(job, writer)
    with tempfile.TemporaryFile("w+") as output:
        exit_code = _run_pytest(job, plugin, output)
        output.seek(0)
        output_tail = output.read().strip().splitlines()[-_DETAIL_LINES:]
    normal_exit_codes = {
        pytest.ExitCode.OK,
        pytest.ExitCode.TESTS_FAILED,
        pytest.ExitCode.NO_TESTS_COLLECTED,
    }
    shard_index, shard_count = job.share
    is_last_shard = shard_index + 1 == shard_count
    if exit_code not in normal_exit_codes and not plugin.has_collect_error:
        title = "The checks can be run"
        writer.send(writer.result(CONNECTION, "run", title, failure="\n".join(output_tail)))
    elif not plugin.result_count and is_last_shard:  # any other shard may be empty
        title = "There is something to check"
        problem = "no check applies to this host, so nothing is known about it"
        writer.send(writer.result(CONNECTION, "some", title, failure=problem))


class _ResultWriter:
    """Send check results to the parent process, with secrets redacted."""

    def __init__(self, job: Job, send: Send) -> None:
        self._job = job
        self._send = send
        self._redact = Redactor(job.target.secrets)

    def result(
        self, area: str, name: str, title: str, seconds: float = 0.0, *, failure: str | None = None
    ) -> Check:
        """Return the result of a check that has just ended; it has passed without ``failure``."""
        outcome = Outcome.PASSED if failure is None else Outcome.FAILED
        begun = max(time.time() - seconds - self._job.epoch, 0.0)
        host = self._job.target.name
        return Check(host, area, name, title, outcome, begun, seconds, failure or "")

    def send(self, check: Check) -> None:
        """Send a result, with secrets redacted."""
        title, detail, journal = map(self._redact, (check.title, check.detail, check.journal))
        self._send(replace(check, title=title, detail=detail, journal=journal))


def _check_connection(job: Job, writer: _ResultWriter) -> bool:
    """Check that commands run as root on the host; report it, and return whether they do."""
    started_at = time.perf_counter()
    title = "The host answers, and commands can run as root"
    if job.target.connection.local:
        title = "Commands can run as root on the local host"
    problem = None
    try:
        result = job.host.run("id -u")
        if result.failed or (job.target.connection.become and result.stdout.strip() != "0"):
            problem = f"id -u gave {result.stdout.strip() or result.stderr!r} instead of 0"
    except (NotReachableError, CommandTimeoutError, OSError) as error:
        problem = str(error)
    seconds = time.perf_counter() - started_at
    writer.send(writer.result(CONNECTION, "reachable", title, seconds, failure=problem))
    return problem is None


def _run_pytest(job: Job, plugin: _ResultPlugin, output: Any) -> int:  # noqa: ANN401 - a text stream
    """Run the job's check files in an isolated pytest session; return its exit code."""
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
        *(f"-pno:{name}" for name in _UNUSED_PLUGINS),
        *("-q", "--color=no", "--tb=short", "-W", "ignore"),
    ]
    if not job.areas:
        return pytest.ExitCode.NO_TESTS_COLLECTED
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        return int(pytest.main(arguments, plugins=[plugin, conftest]))


class _ResultPlugin:
    """A pytest plugin that passes the job to the fixtures, and the results to the writer."""

    def __init__(self, job: Job, writer: _ResultWriter) -> None:
        self._job = job
        self._writer = writer
        self._areas = {area.file: area for area in job.areas}
        self._phases: list[tuple[pytest.CallInfo[None], pytest.TestReport]] = []
        self._journals: dict[tuple[str, ...], str] = {}
        self._connection_error = ""
        self.result_count = 0
        self.has_collect_error = False

    def pytest_configure(self, config: pytest.Config) -> None:
        config.stash[JOB] = self._job

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """Ignore Python files outside the job; pytest would scan each given file's siblings."""
        return (collection_path.suffix == ".py" and collection_path not in self._areas) or None

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        """Report a check file that cannot be collected as a failure of its area."""
        report = yield
        if report.failed:
            self.has_collect_error = True
            self.result_count += 1
            area = collector.path.stem.removeprefix("test_")
            title = "The checks of this area can be read"
            text = "\n".join(report.longreprtext.splitlines()[-_DETAIL_LINES:])
            self._writer.send(self._writer.result(area, "collect", title, failure=text))
        return report

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keep only this job's shard of the checks."""
        shard_index, shard_count = self._job.share
        start = shard_index * len(items) // shard_count
        end = (shard_index + 1) * len(items) // shard_count
        items[:] = items[start:end]

    def pytest_runtest_setup(self) -> None:
        """Fail the remaining checks at once after the connection to the host is lost."""
        if self._connection_error:
            pytest.fail(
                f"not checked, the host stopped answering: {self._connection_error}", pytrace=False
            )

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Collect a check's setup, call and teardown reports, then send its result."""
        report = yield
        self._phases.append((call, report))
        if report.when == "teardown":
            self._report_result(item)
            self._phases = []
        return report

    def _report_result(self, item: pytest.Item) -> None:
        """Combine a check's setup, call and teardown reports into one result, and send it."""
        self.result_count += 1
        area = self._areas[item.path]
        seconds = sum(call.duration for call, _ in self._phases)
        check = replace(
            self._writer.result(area.name, item.name, _title_of(item), seconds),
            detail="\n".join(map(str, _properties(item, WARNING))),
            steps=_properties(item, STEP),
            trials=_properties(item, TRIAL),
        )
        failed = [(call, report) for call, report in self._phases if report.failed]
        skipped = [report for _, report in self._phases if report.skipped]
        if failed:
            check = self._as_failure(check, area, *failed[0])
        elif skipped:
            check = replace(check, outcome=Outcome.SKIPPED, detail=_skip_reason(skipped[0]))
        # Replace control characters: a check may quote text that users of the cloud have written.
        safe_lines = [printable(line.expandtabs(), 1 << 14) for line in check.detail.split("\n")]
        self._writer.send(replace(check, detail="\n".join(safe_lines)))

    def _as_failure(
        self, check: Check, area: Area, call: pytest.CallInfo[None], report: pytest.TestReport
    ) -> Check:
        """Return a check with what is known about its failure.

        After the connection to the host was lost, a failure is neither accepted nor explained.
        """
        detail = self._failure_message(call, report)
        failure = replace(check, outcome=Outcome.FAILED, detail=detail)
        if self._connection_error:
            return failure
        site = self._job.site
        if has_site(site) and (reason := site.verify.reason_to_accept(check.ident, check.host)):
            detail = f"fails, but site.yml accepts it: {reason}\n{detail}"
            return replace(check, detail=detail, accepted_because=reason)
        failure = replace(failure, is_root_cause=check.is_among(area.root_causes))
        if call.excinfo is None:
            return failure
        error = call.excinfo.value
        units = error.units if isinstance(error, CheckError) else ()
        return replace(
            failure,
            cause=cause_of(area, check.name, error),
            journal=self._journal(units or area.units),
            nodes=self._nodes_of(area, error, detail),
        )

    def _nodes_of(self, area: Area, error: BaseException, detail: str) -> frozenset[str]:
        """Return the nodes that a failure is about."""
        nodes = error.nodes if isinstance(error, CheckError) else frozenset()
        if not nodes and area.file.parent != BUILTIN_CHECKS:
            # The manual lets a site's own check just name them in its message.
            nodes = frozenset(re.findall(r"[\w-]+", detail))
        return nodes.intersection(self._job.fleet.groups.get("all", ()))

    def _failure_message(self, call: pytest.CallInfo[None], report: pytest.TestReport) -> str:
        """Turn a failed check's exception into a message for the admin.

        An unexpected exception is a bug in the check, and gets its file and line. If the error
        shows that the host no longer answers, that is recorded, so that the remaining checks fail
        at once.
        """
        if call.excinfo is None:
            return report.longreprtext
        error = call.excinfo.value
        if isinstance(error, NotReachableError):
            self._connection_error = str(error)
        elif isinstance(error, CommandTimeoutError):
            self._connection_error = self._connection_error or self._probe_connection()
        # When one of testinfra's internal commands fails, the error can be of several types.
        command_error = command_failure(str(error))
        if command_error:
            # pytest appends the command to the check's own message. Keep that message: it has the
            # remedy.
            check_message = re.split(r"(?:^|\n)\s*assert ", str(error), maxsplit=1)[0]
            check_message = (
                "" if "CommandResult(" in check_message else clean_assertion_message(check_message)
            )
            includes_output = check_message and command_error.rpartition(": ")[2] in check_message
            text = check_message if includes_output else f"{check_message}\n{command_error}"
        elif isinstance(error, _USER_FACING_ERRORS):
            hint = error.hint if isinstance(error, B2ctError) else ""
            text = f"{error}; {hint}" if hint else str(error)
        elif isinstance(error, AssertionError):
            text = clean_assertion_message(str(error)) or "the check failed"
        else:
            text = f"{type(error).__name__}: {error}"
        last_frame = call.excinfo.traceback[-1]
        lines = [line[:_MAX_LINE_LENGTH] for line in text.strip().splitlines()[:_DETAIL_LINES]]
        if not command_error and not isinstance(error, (AssertionError, *_USER_FACING_ERRORS)):
            lines.append(f"({Path(last_frame.path).name}:{last_frame.lineno + 1})")
        return "\n".join(lines)

    def _probe_connection(self) -> str:
        """Return why the host no longer answers, or "" if it still does."""
        try:
            self._job.host.run("true")
        except (NotReachableError, CommandTimeoutError) as error:
            return str(error)
        return ""

    def _journal(self, units: tuple[str, ...]) -> str:
        """Return the cached tail of these units' journal."""
        if not units:
            return ""
        if units not in self._journals:
            self._journals[units] = _read_journal_tail(self._job, units)
        return self._journals[units]


def cause_of(area: Area, check: str, error: BaseException) -> Cause:
    """Return the cause of a check's failure: the site, an outside party, or a limit.

    A CheckError carries its own cause, and the check file declares it for other failures. An
    unexpected exception is a bug in the check. It counts as the site's fault, so that it is never
    excused.
    """
    if isinstance(error, CheckError):
        return error.cause
    is_verdict = isinstance(error, AssertionError | pytest.fail.Exception | CommandTimeoutError)
    return area.cause(check) if is_verdict else Cause.SITE


def _read_journal_tail(job: Job, units: tuple[str, ...]) -> str:
    """Return the last journal lines of these units, or the reason why they cannot be read."""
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


def _properties(item: pytest.Item, kind: str) -> tuple[Any, ...]:
    """Return the values that a check has recorded under the pytest property ``kind``."""
    return tuple(value for name, value in item.user_properties if name == kind)


def _title_of(item: pytest.Item) -> str:
    """Return a check's title for the report: the first paragraph of its docstring.

    Its pytest parameters follow in brackets, as do findings that it recorded under ``SUBJECT``,
    such as a version.
    """
    function = getattr(item, "function", None)
    paragraph = (inspect.getdoc(function) or "").partition("\n\n")[0]
    title = " ".join(paragraph.split()).rstrip(".") or item.name.removeprefix("test_")
    spec = getattr(item, "callspec", None)
    suffixes = [spec.id] if spec is not None else []
    suffixes += [printable(str(subject)) for subject in _properties(item, SUBJECT)]
    return f"{title} ({', '.join(suffixes)})" if suffixes else title


def _skip_reason(report: pytest.TestReport) -> str:
    if isinstance(report.longrepr, tuple):
        _file, _line, reason = report.longrepr
        return str(reason).removeprefix("Skipped: ")
    return report.longreprtext


def command_failure(text: str) -> str:
    """Describe the failed testinfra command quoted in ``text``; "" if there is none."""
    match = _COMMAND_RESULT.search(text)
    if match is None:
        return ""
    command = _unquoted(match["command"])
    output = _unquoted(match["err"]) or _unquoted(match["out"])
    file_read = _FILE_READ_COMMAND.fullmatch(command)
    if file_read is not None and output.endswith("No such file or directory"):
        return f"{file_read['path']} does not exist"
    failure = f"'{command}' ended with code {match['code']}"
    return f"{failure}: {output}" if output else failure


def clean_assertion_message(text: str) -> str:
    """Return the message of an assertion without testinfra's internals.

    An assertion without a message of its own is described from pytest's explanation, as in
    ``<service x>.is_running is False``.
    """
    where_match = _WHERE_CLAUSE.match(text)
    if where_match is not None and not _TESTINFRA_INTERNALS.search(where_match["what"]):
        return f"{where_match['what']} is {where_match['value']}"
    # The message of the check comes first; the expression that pytest adds explains nothing.
    message = re.split(r"\n\s*assert ", text, maxsplit=1)[0]
    kept_lines = [
        line.strip() for line in message.splitlines() if not _TESTINFRA_INTERNALS.search(line)
    ]
    return "\n".join(kept_lines).strip()


def _unquoted(literal: str) -> str:
    """Return the text of a Python string literal."""
    return str(ast.literal_eval(literal)).strip()
