"""Answer the questions of the installer's pre script."""

from __future__ import annotations

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_site
from tests.support.doubles.fake_server import script

#: For tests that wait for real timeouts: only bash runs in the fast tier.
EVERY_SHELL_SLOW_TIMEOUTS = pytest.mark.parametrize(
    "shell",
    ["bash", *(pytest.param(shell, marks=pytest.mark.slow) for shell in ("dash", "busybox"))],
)


class InstallerDialog:
    """Waits for the installer's prompts on a console and answers them; "" takes the default."""

    def __init__(self, console):
        self.console = console.expect

    def __call__(self, question, answer=""):
        """Wait for a prompt, then type the answer."""
        self.console.expect_exact(question)
        self.console.send(f"{answer}\n")

    def expect_output(self, *texts):
        for text in texts:
            self.console.expect_exact(text)

    def role(self, answer=""):
        """Answer the menu of node roles, whose default is entry 2."""
        self("Number [2]: ", answer)

    def name(self, answer=""):
        """Answer the prompt for the host name."""
        self("Host name (without .cloud.example.org) [", answer)

    def network(self, nic="", method=""):
        """Answer the prompts for the NIC and for the addressing method."""
        self("Number [2]: ", nic)
        self("Number [1]: ", method)

    def disk(self, answer=""):
        """Answer the menu of disks to install on."""
        self.expect_output("Disk to install on:")
        self("Number [", answer)


def pre_script_with_timeout(kickstart, seconds=1):
    """Return the ``%pre`` script with a prompt timeout below the model's minimum of 10 s."""
    text = script(kickstart, "%pre")
    assert "ASK_TIMEOUT=120" in text
    return text.replace("ASK_TIMEOUT=120", f"ASK_TIMEOUT={seconds}")


def render_with_questions(site_data, *questions):
    """Render the whole-site kickstart with ``install.ask`` set to these questions."""
    site_data["install"]["ask"] = list(questions)
    site = Site.model_validate(site_data)
    return render_site(site, site.resolved["control1"].release, Secrets("site"))
