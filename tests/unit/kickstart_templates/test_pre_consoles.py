"""Test on which console the %pre dialog appears: screen, serial line or Anaconda's tmux."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess

import pytest

from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.dialog import pre_script_with_timeout
from tests.support.waiting import until

pytestmark = pytest.mark.integration

CONSOLE_PROGRAMS = ("tmux", "chvt")


@pytest.fixture
def unknown_server(fake_server):
    """Return a fake server that matches no node of the site file."""
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.disk("sda", 894)
    return fake_server


def test_dialog_uses_screen_by_default(unknown_server, site_ks):
    """Without ``console=``, the dialog switches to tty6, and back to tty1 at the end."""
    unknown_server.cmdline("quiet")
    unknown_server.program("chvt", "exit 0")
    unknown_server.console("tty1")
    screen = unknown_server.console("tty6").expect
    unknown_server.start(script(site_ks, "%pre"), "dash")
    for question in (
        "Number [2]",
        "Host name",
        "Number [1]",
        "Number [1]",
        "Number [1]",
        "Install?",
    ):
        screen.expect_exact(question)
        screen.send("\n")
    assert unknown_server.finish() == 0, unknown_server.log()
    assert [call for call in unknown_server.calls().splitlines() if "chvt" in call] == [
        "chvt 6",
        "chvt 1",
    ]


def test_dialog_stays_on_tty1_without_chvt(unknown_server, site_ks):
    unknown_server.cmdline("console=tty0")
    unknown_server.console("tty6")
    screen = unknown_server.console("tty1").expect
    unknown_server.start(script(site_ks, "%pre"), "dash", without=CONSOLE_PROGRAMS)
    screen.expect_exact("Which role should this server have?")


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("chosen_console", ["tty1", "ttyS0"])
def test_dialog_appears_only_where_enter_is_pressed(unknown_server, site_ks, shell, chosen_console):
    """With two consoles, both first ask for Enter. ``chvt`` fails, so the screen is tty1."""
    unknown_server.cmdline("console=tty0 console=ttyS0,115200n8 quiet")
    unknown_server.program("chvt", "exit 1")
    consoles = {name: unknown_server.console(name).expect for name in ("tty1", "ttyS0")}
    unknown_server.start(pre_script_with_timeout(site_ks, 20), shell)
    for console in consoles.values():
        console.expect_exact("Press Enter on the console where you want to answer them.")
    consoles[chosen_console].send("\n")
    consoles[chosen_console].expect_exact("Which role should this server have?")
    other_console = next(name for name in consoles if name != chosen_console)
    with pytest.raises(Exception, match="Timeout"):
        consoles[other_console].expect_exact("Which role", timeout=0.2)


@pytest.mark.slow
def test_dialog_uses_last_console_if_nobody_presses_enter(unknown_server, site_ks):
    """The last ``console=`` argument is the server's /dev/console."""
    unknown_server.cmdline("console=ttyS0,115200n8 console=tty0")
    unknown_server.program("chvt", "exit 1")
    unknown_server.console("ttyS0")
    screen = unknown_server.console("tty1").expect
    unknown_server.start(pre_script_with_timeout(site_ks))
    screen.expect_exact("Which role should this server have?")
    assert unknown_server.finish() == 0, unknown_server.log()


@pytest.mark.parametrize("shell", SHELLS)
def test_refusal_is_shown_on_every_console(unknown_server, site_ks, shell):
    """``b2ct.node=nobody`` names no node of the site, so the installer refuses."""
    unknown_server.cmdline("b2ct.node=nobody console=tty0 console=ttyS0,115200n8")
    unknown_server.program("chvt", "exit 1")
    consoles = [unknown_server.console(name).expect for name in ("tty1", "ttyS0")]
    unknown_server.start(script(site_ks, "%pre"), shell)
    for console in consoles:
        console.expect_exact("*** b2ct has stopped the installation. No disk has been changed. ***")
        console.expect_exact("selects node nobody")
        console.expect_exact("Press Enter to leave the installer.")
    consoles[0].send("\n")
    assert unknown_server.finish() == 1


def test_without_console_installer_waits_and_installs_nothing(unknown_server, site_ks):
    """Nobody can answer a question or read a refusal, so the reason goes to the log."""
    unknown_server.start(pre_script_with_timeout(site_ks))
    reason = "There is no console on which to ask questions."
    until("it tells why it waits", lambda: reason in unknown_server.log())
    with pytest.raises(subprocess.TimeoutExpired):
        unknown_server.finish(4)
    assert not (unknown_server.root / "tmp/b2ct/storage.ks").exists()


def test_console_hangup_after_refusal_does_not_resume_install(unknown_server, site_ks):
    unknown_server.cmdline("console=ttyS0 b2ct.node=nobody")
    console = unknown_server.console("ttyS0")
    unknown_server.start(script(site_ks, "%pre"))
    console.expect.expect_exact("Press Enter to leave the installer.")
    os.close(console.slave)
    console.expect.close()
    del unknown_server.consoles["ttyS0"]
    # After the hangup the script may die (if this was its controlling terminal) or wait, but it
    # must not continue.
    with contextlib.suppress(subprocess.TimeoutExpired):
        assert unknown_server.finish(3) != 0
    assert not (unknown_server.root / "tmp/b2ct/storage.ks").exists()


@pytest.fixture
def anaconda_tmux(unknown_server):
    """Start tmux as Anaconda does, with a client attached to the serial console.

    Yield a function that runs tmux commands, the console, and tmux's socket folder.
    """
    socket_dir = unknown_server.root / "sockets"
    socket_dir.mkdir()
    environment = {
        **os.environ,
        "TMUX_TMPDIR": str(socket_dir),
        "TERM": "vt100",
        "LC_ALL": "C.UTF-8",
    }
    environment.pop("TMUX", None)

    def run_tmux(*argv, **run_options):
        return subprocess.run(
            [shutil.which("tmux"), "-f", "/dev/null", *argv],
            env=environment,
            check=True,
            **run_options,
        )

    run_tmux(
        "new-session", "-d", "-x", "120", "-y", "40", "-s", "anaconda", "-n", "main", "sleep 600"
    )
    run_tmux("set-option", "-g", "remain-on-exit", "on")
    console = unknown_server.console("ttyS0")
    client = subprocess.Popen(
        [shutil.which("tmux"), "attach", "-t", "anaconda"],
        env=environment,
        stdin=console.slave,
        stdout=console.slave,
        stderr=console.slave,
        start_new_session=True,
    )
    yield run_tmux, console.expect, socket_dir
    run_tmux("kill-server")
    client.wait(10)


def test_dialog_opens_and_closes_window_in_anacondas_tmux(unknown_server, site_ks, anaconda_tmux):
    """tmux reads the keyboard of the last console, so the dialog must run inside tmux there."""
    run_tmux, console, socket_dir = anaconda_tmux
    unknown_server.cmdline("console=tty0 console=ttyS0,115200n8 quiet")
    unknown_server.program("chvt", "exit 1")
    unknown_server.console("tty1")
    unknown_server.start(script(site_ks, "%pre"), TMUX_TMPDIR=str(socket_dir))
    console.expect_exact("Press Enter on the console")
    console.send("\r")
    console.expect_exact("Which role should this server have?")
    console.send("1\r")
    console.expect_exact("Host name")
    console.send("by-tmux\r")
    for question in ("NIC on network", "Address on network", "Disk to install on", "Install?"):
        console.expect_exact(question)
        console.send("\r")
    assert unknown_server.finish() == 0, unknown_server.log()
    assert "--hostname=by-tmux." in unknown_server.written("network.ks")
    windows = run_tmux("list-windows", "-t", "anaconda", capture_output=True, text=True).stdout
    assert "b2ct" not in windows and "main" in windows
