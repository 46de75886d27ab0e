"""What the shell offers after Tab, as bash asks for it."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.collection.stages import STAGES
from b2ct.vendor.catalogue import BaseKind
from b2ct.vendor.store import Store
from iso_builder.devices import Host
from tests.support.media.fakehost import FakeHost

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories" / "example" / "site.yml"


@pytest.fixture(autouse=True)
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Work in a folder with the site torino; its base media are none."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "base"))
    folder = tmp_path / "inventories" / "torino"
    folder.mkdir(parents=True)
    return Path(shutil.copy(EXAMPLE, folder))


def offered(line: str, machine: Host | None = None) -> list[str]:
    """Return what is offered for the last word of a command line."""
    asked = {"_B2CT_COMPLETE": "bash_complete", "COMP_WORDS": line}
    asked["COMP_CWORD"] = str(line.count(" "))
    done = CliRunner().invoke(main, [], prog_name="b2ct", env=asked, obj=machine)
    assert done.exit_code == 0, done.output
    return [answer.partition(",")[2] for answer in done.output.split()]


def test_sites_nodes_stages_and_areas() -> None:
    assert offered("b2ct deploy t") == ["torino"]
    assert offered("b2ct kickstart torino node") == ["node1", "node2", "node3"]
    assert offered("b2ct usb image torino node1 node") == ["node2", "node3"]
    assert offered("b2ct ha switch torino --to control") == ["control1", "control2"]
    assert offered("b2ct lab power torino c") == ["control1", "control2", "cache1"]
    assert offered("b2ct deploy torino --stage ") == list(STAGES)
    assert (
        offered("b2ct plan torino cache") == offered("b2ct plan torino --limit cache") == ["cache1"]
    )
    assert offered("b2ct backup list t") == offered("b2ct backup t") == ["torino"]
    assert offered("b2ct verify torino --only sq") == ["squid"]


def test_a_site_that_is_being_written(site: Path) -> None:
    site.write_text("nodes:\n  node1: {}\n  node2:\n")
    assert offered("b2ct verify torino ") == ["node1", "node2"]
    site.write_text("nodes: [")
    assert offered("b2ct verify torino ") == []
    assert offered("b2ct verify nowhere ") == []


def test_media(monkeypatch: pytest.MonkeyPatch) -> None:
    assert offered("b2ct base fetch debian-13") == [
        "debian-13",
        "debian-13-netboot",
        "debian-13-cloud",
    ]
    assert offered("b2ct usb image torino --base ") == []
    records = (
        SimpleNamespace(id="almalinux-9", kind=BaseKind.ISO),
        SimpleNamespace(id="almalinux-9-cloud", kind=BaseKind.CLOUD_IMAGE),
    )
    monkeypatch.setattr(Store, "present", lambda _: records)
    assert offered("b2ct usb image torino --base ") == ["almalinux-9"]
    assert offered("b2ct base remove a") == ["almalinux-9", "almalinux-9-cloud"]


def test_sticks_that_can_be_written_to(tmp_path: Path) -> None:
    machine = FakeHost(tmp_path / "machine")
    good = machine.disk("sdb", "8:16")
    machine.disk("sdc", "8:32", usb="1-3", serial="4C530002", partitions=1)
    machine.mount("8:33", "/dev/sdc1", "/media/photos")
    assert offered("b2ct usb write torino.img ", machine.host) == [str(good)]
