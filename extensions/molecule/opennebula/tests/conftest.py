"""State in pytest's report which OpenNebula packages were tested."""

from __future__ import annotations

import pytest

from tests.opennebula.which import report_header


def pytest_report_header() -> str:
    return report_header()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    terminalreporter.write_line(report_header())
