"""Configuration, hooks and fixtures shared by all tests."""

from __future__ import annotations

import difflib
import locale
import os
import signal
import tempfile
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

# Disable Hypothesis' deadline: an example's duration depends on the host's load, and no test
# asserts a time. Derandomize, so that a run that passes today also passes tomorrow; `make fuzz`
# looks for new examples.
settings.register_profile("b2ct", deadline=None, derandomize=True)
settings.register_profile("fuzz", deadline=None, print_blob=True)
settings.load_profile(os.environ.get("B2CT_HYPOTHESIS", "b2ct"))


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add --update-golden, which rewrites the golden files; review the diff afterwards."""
    parser.addoption("--update-golden", action="store_true", help="write golden files anew")


def pytest_configure(config: pytest.Config) -> None:
    """Prepare the run: restore Ctrl-C, give Python a plain path, and hide the user's settings.

    The plugin ``Guard`` fails the run if tests leave new files in the checkout.
    """
    # A shell starts background jobs with SIGINT ignored; the tests of Ctrl-C would wait for ever.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    alias_python(config)
    # `b2ct new` stores vault passwords there, and every command looks for them, also under sudo.
    config_home = tempfile.TemporaryDirectory(prefix="b2ct-config-")
    config.add_cleanup(config_home.cleanup)
    os.environ["XDG_CONFIG_HOME"] = config_home.name
    os.environ["XDG_STATE_HOME"] = f"{config_home.name}/state"  # it records new sites there
    os.environ.pop("SUDO_USER", None)
    if not hasattr(config, "workerinput"):  # only in xdist's main process
        config.pluginmanager.register(Guard(config.rootpath))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run tests marked ``longest`` first; if run last, they would leave the other CPUs idle."""
    items.sort(key=lambda item: item.get_closest_marker("longest") is None)


@pytest.fixture
def compare_golden(request: pytest.FixtureRequest) -> Callable[..., None]:
    """Return a function that compares a text with a file in ``tests/golden``.

    With ``base``, the golden file holds only the diff from that text. The diff has no line numbers,
    because they would change whenever both texts gain a line.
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
def _restore_locale() -> Iterator[None]:
    """Restore the process's locale, which an Ansible module sets from its test's environment."""
    former_locale = locale.setlocale(locale.LC_ALL)
    yield
    locale.setlocale(locale.LC_ALL, former_locale)


@pytest.fixture(autouse=True)
def _record_vm_costs(request: pytest.FixtureRequest) -> Iterator[None]:
    """Record the CPU and wall time of each QEMU VM that a test runs, for the summary."""

    def record_cost(vm: qemu.QemuVm) -> None:
        request.node.user_properties.append(("machine", (vm.cpu_s, vm.wall_s)))

    qemu.on_end.append(record_cost)
    yield
    qemu.on_end.remove(record_cost)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print how many QEMU VMs ran, and their CPU and wall time."""
    costs = [
        value
        for outcome in ("passed", "failed")
        for report in terminalreporter.getreports(outcome)
        if report.when == "call"
        for name, value in report.user_properties
        if name == "machine"
    ]
    if costs:
        cpu_times, wall_times = (sorted(column) for column in zip(*costs, strict=True))
        terminalreporter.write_line(
            f"{len(costs)} virtual machines: {sum(cpu_times):.0f} CPU s in QEMU, "
            f"{cpu_times[0]:.1f} to {cpu_times[-1]:.1f} each; {sum(wall_times):.0f} s from"
            " start to end"
        )
