"""%pre with the programs that each release's installer has: no disk is lost for want of one."""

from __future__ import annotations

import pytest

from b2ct.model import RELEASES, Kind, ReleaseId
from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.cases import EL_RELEASES, rendered
from tests.support.installers.dialog import Talk
from tests.support.installers.known_servers import control1, stopped

pytestmark = pytest.mark.integration

EVERY_RELEASE = pytest.mark.parametrize("release", EL_RELEASES)


@pytest.fixture
def console(machine, release):
    machine.installer = f"el{RELEASES[ReleaseId(release)].major}"
    machine.cmdline("console=ttyS0,115200n8")
    return machine.console("ttyS0")


@EVERY_RELEASE
def test_data_without_partitions_is_not_blank(machine, console, release):
    control1(machine)
    machine.disk("sda", 447, content=b"a database on a whole disk" * 100)
    machine.start(script(rendered(release, Kind.CONTROL), "%pre"))
    stopped(machine, console, "Disk sda of control1 is not blank", "no partition, but unknown")


@EVERY_RELEASE
def test_own_installation_is_known_by_its_tags(machine, console, release):
    control1(machine)
    machine.disk("sda", 447)
    machine.partition("sda", 1, 450000, content=real_pv())
    text = script(rendered(release, Kind.CONTROL), "%pre")
    assert "DISK_ERASE=blank" in text
    machine.start(text.replace("DISK_ERASE=blank", "DISK_ERASE=b2ct"))
    assert machine.finish() == 0, machine.log()
    assert "an installation of site example" in machine.log()


@EVERY_RELEASE
def test_another_disk_has_the_group(machine, console, release):
    control1(machine)
    machine.disk("sda", 447)
    machine.disk_of_other_server()
    machine.start(script(rendered(release, Kind.CONTROL), "%pre"))
    stopped(machine, console, "Another disk, sdb, holds a volume group b2ct already, on sdb2.",
            "It is OLD, serial LASTYEAR")  # fmt: skip
    assert "installing on" not in machine.log(), "nothing is announced that will not happen"


@EVERY_RELEASE
def test_what_was_typed_too_early_is_no_consent(machine, console, release):
    machine.nic("eno1", "52:54:00:aa:bb:cc")
    machine.key()
    machine.disk("sda", 894)
    machine.partition("sda", 1, 900000)
    talk = Talk(console)
    machine.start(script(rendered(release, None), "%pre"))
    talk.hears("Which role should this server have?")
    # Role, name, card, method and disk as suggested; the next answer would be the consent.
    talk.console.send("\n" * 5 + "yes\n")
    talk("Type yes to ERASE this disk, anything else to begin again: ", "no")
    talk.hears("Which role should this server have?")
    assert not (machine.root / "tmp/b2ct/storage.ks").exists()


def test_no_consent_where_typing_cannot_be_dropped(machine, site_ks):
    machine.nic("eno1", "52:54:00:aa:bb:cc")
    machine.key()
    machine.disk("sda", 894, content=b"precious")
    machine.program("python3", "exit 1")
    machine.cmdline("console=ttyS0,115200n8")
    talk = Talk(machine.console("ttyS0"))
    machine.start(script(site_ks, "%pre"))
    talk.hears("Which role should this server have?")
    talk.console.send("\n" * 5)
    talk.hears("Keys that were typed before the question cannot be discarded on this console.")
    talk("Press Enter to leave the installer.")
    assert machine.finish() == 1
    assert not (machine.root / "tmp/b2ct/storage.ks").exists()
