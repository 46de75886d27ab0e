"""Answer the questions of the installer's pre script."""

from __future__ import annotations

import pytest

from b2ct.model import Site
from b2ct.render import NoHashes, render_site
from tests.support.doubles.fake_server import script

#: Time-outs really pass in these: the other shells wait for them in the slow tier.
EVERY_SHELL_WAITING = pytest.mark.parametrize(
    "shell",
    ["bash", *(pytest.param(shell, marks=pytest.mark.slow) for shell in ("dash", "busybox"))],
)


class Talk:
    """Questions and answers in their order."""

    def __init__(self, console):
        self.console = console.expect

    def __call__(self, question, answer=""):
        self.console.expect_exact(question)
        self.console.send(f"{answer}\n")

    def hears(self, *texts):
        for text in texts:
            self.console.expect_exact(text)

    def role(self, answer=""):
        self("Number [2]: ", answer)

    def name(self, answer=""):
        self("Host name (without .cloud.example.org) [", answer)

    def network(self, card="", method=""):
        self("Number [2]: ", card)
        self("Number [1]: ", method)

    def disk(self, answer=""):
        self.hears("Disk to install on:")
        self("Number [", answer)


def brisk(ks, seconds=1):
    """The script with a short time-out: the model's least is ten seconds."""
    text = script(ks, "%pre")
    assert "ASK_TIMEOUT=120" in text
    return text.replace("ASK_TIMEOUT=120", f"ASK_TIMEOUT={seconds}")


def asking(raw, *questions):
    raw["install"]["ask"] = list(questions)
    site = Site.model_validate(raw)
    return render_site(site, site.resolved["control1"].release, NoHashes())
