"""What all tests share."""

from __future__ import annotations

import difflib
import os
import signal
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml
from ansible.plugins.loader import init_plugin_loader
from hypothesis import settings

from tests.boot import qemu
from tests.support.checkout import Guard, alias_python

# Tests import modules of the collection and run Ansible in the same process. The first import
# must go through Ansible's loader, else Ansible does not find the collection later.
init_plugin_loader()

# The tests read thousands of YAML texts. libyaml returns the same data in a tenth of the time.
yaml.safe_load = partial(yaml.load, Loader=yaml.CSafeLoader)

# How long one example takes depends on what else the machine does: no test asserts a time. The
# examples are the same in each run, so a run that passed today passes tomorrow; `make fuzz` looks
# for new ones.
settings.register_profile("b2ct", deadline=None, derandomize=True)
settings.register_profile("fuzz", deadline=None, print_blob=True)
settings.load_profile(os.environ.get("B2CT_HYPOTHESIS", "b2ct"))


def pytest_addoption(parser: pytest.Parser) -> None:
    """Let a deliberate change of a text rewrite its golden file; read the diff afterwards."""
    parser.addoption("--update-golden", action="store_true", help="write golden files anew")


def pytest_configure(config: pytest.Config) -> None:
    # A shell starts background jobs with SIGINT ignored; the tests of Ctrl-C would wait for ever.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    alias_python(config)
    if not hasattr(config, "workerinput"):  # not in each process of xdist
        config.pluginmanager.register(Guard(config.rootpath))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the longest test first: at the end, it would leave all processors but one idle."""
    items.sort(key=lambda item: item.get_closest_marker("longest") is None)


@pytest.fixture
def compare_golden(request: pytest.FixtureRequest) -> Callable[..., None]:
    """Return a function that compares a text with a file in ``tests/golden``.

    With ``base`` the file holds only what differs from that text, and no line numbers: they would
    change with every line that both texts get.
    """

    def compare(name: str, text: str, base: str | None = None) -> None:
        if base is not None:
            _, _, *lines = difflib.unified_diff(base.splitlines(), text.splitlines(), n=0)
            text = "".join("@@\n" if line.startswith("@@") else f"{line}\n" for line in lines)
        golden = Path(__file__).parent / "golden" / name
        if request.config.getoption("--update-golden"):
            golden.parent.mkdir(exist_ok=True)
            golden.write_text(text)
        assert text == golden.read_text()

    return compare


@pytest.fixture(autouse=True)
def _machine_costs(request: pytest.FixtureRequest) -> Iterator[None]:
    """Note what each virtual machine of a test cost, for the summary."""

    def note(machine: qemu.Machine) -> None:
        request.node.user_properties.append(("machine", (machine.cpu_s, machine.wall_s)))

    qemu.on_end.append(note)
    yield
    qemu.on_end.remove(note)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Say how many virtual machines ran and what they cost."""
    costs = [
        value
        for outcome in ("passed", "failed")
        for report in terminalreporter.getreports(outcome)
        if report.when == "call"
        for name, value in report.user_properties
        if name == "machine"
    ]
    if costs:
        cpu, wall = (sorted(column) for column in zip(*costs, strict=True))
        terminalreporter.write_line(
            f"{len(costs)} virtual machines: {sum(cpu):.0f} CPU s in QEMU, "
            f"{cpu[0]:.1f} to {cpu[-1]:.1f} each; {sum(wall):.0f} s from start to end"
        )
