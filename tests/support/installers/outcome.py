"""A failed installation, and what its consoles show."""

from __future__ import annotations

import pytest

from b2ct.model import Kind
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.known_servers import set_up_control1

KICKSTART = rendered_kickstart("almalinux-9", Kind.CONTROL)
MIRROR = "https://repo.almalinux.org/almalinux/9"
#: An exception as handleException in pyanaconda/exception.py logs it.
ANACONDA_EXCEPTION_LOG = """\
10:00:02,000 DBG exception: running handleException
10:00:02,001 CRT exception: Traceback (most recent call last):

  File "/usr/lib64/python3.9/site-packages/pyanaconda/threading.py", line 275, in run
    threading.Thread.run(self)

pyanaconda.errors.{}

10:00:02,002 DBG exception: Gtk cannot be initialized
"""
NO_SOURCE_LOG = ANACONDA_EXCEPTION_LOG.format(
    "CmdlineError: The following mandatory spokes are not completed:\nInstallation source"
)


@pytest.fixture
def consoles(fake_server):
    """The two serial consoles, ttyS1 and ttyS0, of a fake control1 with a single disk."""
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS1 console=ttyS0,115200n8")
    return fake_server.console("ttyS1"), fake_server.console("ttyS0")


def assert_failure_shown(server, consoles, *messages):
    """Assert that every console shows the messages, and that the script waits for Enter."""
    for console in consoles:
        for text in ("the installation of control1 has failed", *messages, "Press Enter"):
            console.expect.expect_exact(text)
    assert server.process.poll() is None, "the server would restart"
    consoles[0].expect.send("\n")
    assert server.finish() == 1
