"""`b2ct update`, `shutdown` and `startup` in a lab that has only one stage, and no OpenNebula."""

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
from tests.lab.runs import BOOT_ID, told, until
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.oned.stage import OnedStage

#: Installs a package, and offers a newer one.
_OFFER = r"""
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
    """Give a node an update; ``alone`` takes away the mirror, which is slow in emulation."""
    away = "rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*" if alone else ""
    done = lab.run(name, away + _OFFER)
    assert done.returncode == 0, done.stderr


@dataclass(frozen=True)
class Life:
    """Runs the commands in this process."""

    lab: Lab

    @property
    def names(self) -> list[str]:
        return [guest.name for guest in self.lab.running.guests]

    def b2ct(self, command: str, *words: str, code: int = 0) -> str:
        begun = time.monotonic()
        argv = [command, str(self.lab.folder / INVENTORY_FOLDER), *words]
        done = CliRunner().invoke(main, argv, catch_exceptions=False)
        told(f"{command}: {time.monotonic() - begun:.0f} s\n{done.output}")
        assert done.exit_code == code, done.output
        return done.output

    def said(self, command: str, names: Sequence[str] = ()) -> list[str]:
        return [self.lab.run(name, command).stdout.strip() for name in names or self.names]

    def switched(self) -> list[str]:
        """Return what the lab's switch was asked to do; it is the only fencing device."""
        log = (self.lab.folder / "keeper.log").read_text(encoding="utf-8")
        return re.findall(r"\w+: (?:on(?= \(process)|off|already off)", log)

    def update(self, *names: str) -> None:
        """Update and restart some nodes; nobody may be fenced."""
        for name in names:
            offer_update(self.lab, name)
        before = self.switched()
        boots = self.said(BOOT_ID, names)
        self.b2ct("update", *names, "--timeout", "15")
        assert set(self.said("dpkg-query -W -f '${Version}' offer", names)) == {"2"}
        assert set(boots).isdisjoint(self.said(BOOT_ID, names))
        assert self.switched() == before

    def shutdown(self) -> None:
        """Shut the site down; nobody may be fenced."""
        before = self.switched()
        self.b2ct("shutdown", "--consent", "--timeout", "15")
        until("all are off", lambda: not any(map(self.lab.process, self.names)), 900)
        assert self.switched() == before

    def startup(self, late: str, engine: str) -> None:
        """Start the site, one node long after the others; nobody may be fenced."""
        before = self.switched()
        early = [name for name in self.names if name != late]
        for name in early:
            self.lab.power(name, "on")
        for name in early:
            self.lab.await_ssh(self.lab.running.guest(name))
        self.said("systemctl is-system-running --wait", early)
        assert f"no answer from {late}" in self.b2ct("startup", "--timeout", "0.1", code=1)
        assert set(self.said(f"systemctl is-active {engine}", early)) == {"inactive"}
        self.lab.power(late, "on")
        self.b2ct("startup", "--timeout", "15")
        assert self.switched() == [*before, *(f"{name}: on" for name in (*early, late))]


@contextmanager
def life_of(lab: Lab, folder: Path, *areas: str) -> Iterator[Life]:
    """Let the site have only the lab's nodes, some areas of checks, and the double of oned."""
    life = Life(lab)
    find = verify.find_areas
    login = folder / "one_auth"
    login.touch(mode=0o600)
    login.write_text("oneadmin:correct-horse\n")
    with pytest.MonkeyPatch.context() as patch, Oned(login) as oned:
        site = property(lambda running: running.loaded.site.narrowed(life.names))
        patch.setattr(RunningSite, "site", site)
        patch.setattr(RunningSite, "oned", lambda _: nullcontext(DirectOned("double", oned)))
        patch.setattr(verify, "find_areas", lambda place, _: find(place, areas))
        OnedStage(oned, *life.names)
        yield life
