"""A failed installation, and what its consoles show."""

from __future__ import annotations

import pytest

from b2ct.model import Kind
from tests.support.installers.cases import rendered
from tests.support.installers.known_servers import control1

KICKSTART = rendered("almalinux-9", Kind.CONTROL)
MIRROR = "https://repo.almalinux.org/almalinux/9"
#: As handleException of pyanaconda/exception.py logs it.
EXCEPTION = """\
10:00:02,000 DBG exception: running handleException
10:00:02,001 CRT exception: Traceback (most recent call last):

  File "/usr/lib64/python3.9/site-packages/pyanaconda/threading.py", line 275, in run
    threading.Thread.run(self)

pyanaconda.errors.{}

10:00:02,002 DBG exception: Gtk cannot be initialized
"""
NO_SOURCE = EXCEPTION.format(
    "CmdlineError: The following mandatory spokes are not completed:\nInstallation source"
)


@pytest.fixture
def consoles(machine):
    control1(machine)
    machine.disk("sda", 447)
    machine.cmdline("console=ttyS1 console=ttyS0,115200n8")
    return machine.console("ttyS1"), machine.console("ttyS0")


def failed(machine, consoles, *said):
    """Each console shows all of ``said``, and the script waits for Enter."""
    for console in consoles:
        for text in ("the installation of control1 has failed", *said, "Press Enter"):
            console.expect.expect_exact(text)
    assert machine.process.poll() is None, "the server would restart"
    consoles[0].expect.send("\n")
    assert machine.finish() == 1
