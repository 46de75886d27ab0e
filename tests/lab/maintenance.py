"""Run `b2ct update`, `shutdown` and `startup` in a lab with a single stage and no OpenNebula."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct import verify
from b2ct.cli import main
from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.lab.lab import Lab
from b2ct.maintain.site import RunningSite
from tests.lab.runs import READ_BOOT_ID, log_progress, until
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.oned.stage import OnedStage

#: Installs version 1 of a dummy package, and offers version 2 from a local repository.
_OFFER_UPDATE_SCRIPT = r"""
set -eu
mkdir -p /srv/offer/tree/DEBIAN && cd /srv/offer
build() {
    printf 'Package: offer\nVersion: %s\nArchitecture: all\nMaintainer: x\nDescription: x\n' $1 \
        >tree/DEBIAN/control
    dpkg-deb --build -Znone tree offer.deb
}
build 1 && dpkg -i offer.deb && build 2
{ cat tree/DEBIAN/control; echo Filename: ./offer.deb; echo Size: $(stat -c %s offer.deb)
  echo SHA256: $(sha256sum <offer.deb | cut -c-64); } >Packages
echo 'deb [trusted=yes] file:/srv/offer ./' >/etc/apt/sources.list.d/offer.list
"""


def offer_update(lab: Lab, name: str, *, alone: bool = True) -> None:
    """Install version 1 of the dummy package ``offer`` on a node, and publish version 2.

    With ``alone``, all other apt sources are removed, as the mirror is slow under emulation.
    """
    remove_mirror = "rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*" if alone else ""
    result = lab.run(name, remove_mirror + _OFFER_UPDATE_SCRIPT)
    assert result.returncode == 0, result.stderr


@dataclass(frozen=True)
class MaintenanceRunner:
    """Run b2ct's maintenance commands against a lab, in the test process."""

    lab: Lab

    @property
    def names(self) -> list[str]:
        return [guest.name for guest in self.lab.running.guests]

    def b2ct(self, command: str, *arguments: str, code: int = 0) -> str:
        """Run a b2ct command on the lab's site, assert its exit code and return its output."""
        started_at = time.monotonic()
        argv = [command, str(self.lab.folder / INVENTORY_FOLDER), *arguments]
        result = CliRunner().invoke(main, argv, catch_exceptions=False)
        log_progress(f"{command}: {time.monotonic() - started_at:.0f} s\n{result.output}")
        assert result.exit_code == code, result.output
        return result.output

    def outputs(self, command: str, names: Sequence[str] = ()) -> list[str]:
        """Run a shell command on the named nodes (default: all) and return each one's stdout."""
        return [self.lab.run(name, command).stdout.strip() for name in names or self.names]

    def power_events(self) -> list[str]:
        """Return the events of the lab's power switch, such as "node1: on".

        The switch is the only fencing device, so any fencing shows up here.
        """
        log = (self.lab.folder / "keeper.log").read_text(encoding="utf-8")
        return re.findall(r"\w+: (?:on(?= \(process)|off|already off)", log)

    def update(self, *names: str) -> None:
        """Update and reboot some nodes, and assert that no node was fenced."""
        for name in names:
            offer_update(self.lab, name)
        events_before = self.power_events()
        boot_ids = self.outputs(READ_BOOT_ID, names)
        self.b2ct("update", *names, "--timeout", "15")
        assert set(self.outputs("dpkg-query -W -f '${Version}' offer", names)) == {"2"}
        assert set(boot_ids).isdisjoint(self.outputs(READ_BOOT_ID, names))
        assert self.power_events() == events_before

    def shutdown(self) -> None:
        """Shut down the site, and assert that no node was fenced."""
        events_before = self.power_events()
        self.b2ct("shutdown", "--consent", "--timeout", "15")
        until("all are off", lambda: not any(map(self.lab.process, self.names)), 900)
        assert self.power_events() == events_before

    def startup(self, late: str, engine: str) -> None:
        """Start the site with the node ``late`` delayed, and assert that no node was fenced.

        While that node is off, `b2ct startup` must time out and leave the cluster service
        ``engine`` inactive.
        """
        events_before = self.power_events()
        early = [name for name in self.names if name != late]
        for name in early:
            self.lab.power(name, "on")
        for name in early:
            self.lab.await_ssh(self.lab.running.guest(name))
        self.outputs("systemctl is-system-running --wait", early)
        assert f"no answer from {late}" in self.b2ct("startup", "--timeout", "0.1", code=1)
        assert set(self.outputs(f"systemctl is-active {engine}", early)) == {"inactive"}
        self.lab.power(late, "on")
        self.b2ct("startup", "--timeout", "15")
        assert self.power_events() == [*events_before, *(f"{name}: on" for name in (*early, late))]


@contextmanager
def maintenance_runner(lab: Lab, folder: Path, *areas: str) -> Iterator[MaintenanceRunner]:
    """Yield a runner whose site has only the lab's nodes, these check areas and a mock oned."""
    runner = MaintenanceRunner(lab)
    find_areas = verify.find_areas
    auth_file = folder / "one_auth"
    auth_file.touch(mode=0o600)
    auth_file.write_text("oneadmin:correct-horse\n")
    with pytest.MonkeyPatch.context() as patch, Oned(auth_file) as oned:
        site = property(lambda running: running.loaded.site.narrowed(runner.names))
        patch.setattr(RunningSite, "site", site)
        patch.setattr(RunningSite, "oned", lambda _: nullcontext(DirectOned("double", oned)))
        patch.setattr(verify, "find_areas", lambda place, _: find_areas(place, areas))
        OnedStage(oned, *runner.names)
        yield runner
