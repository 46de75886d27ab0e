"""Tab completion, requested the way bash requests it."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.declarations.stages import STAGES
from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.store import Store
from iso_builder.devices import Host
from tests.support.media.fakehost import FakeHost

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories" / "example" / "site.yml"


@pytest.fixture(autouse=True)
def site_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Work in a folder that has the site torino and no base media; return its site.yml."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "base"))
    folder = tmp_path / "inventories" / "torino"
    folder.mkdir(parents=True)
    return Path(shutil.copy(EXAMPLE, folder))


def completions(line: str, workstation: Host | None = None) -> list[str]:
    """Return the completions that b2ct offers for the last word of a command line."""
    environment = {"_B2CT_COMPLETE": "bash_complete", "COMP_WORDS": line}
    environment["COMP_CWORD"] = str(line.count(" "))
    result = CliRunner().invoke(main, [], prog_name="b2ct", env=environment, obj=workstation)
    assert result.exit_code == 0, result.output
    return [entry.partition(",")[2] for entry in result.output.split()]


def test_completes_sites_nodes_stages_and_check_areas() -> None:
    assert completions("b2ct deploy t") == ["torino"]
    assert completions("b2ct kickstart torino node") == ["node1", "node2", "node3"]
    assert completions("b2ct usb image torino node1 node") == ["node2", "node3"]
    assert completions("b2ct ha switch torino --to control") == ["control1", "control2"]
    assert completions("b2ct lab power torino c") == ["control1", "control2", "cache1"]
    assert completions("b2ct deploy torino --stage ") == list(STAGES)
    assert completions("b2ct plan torino cache") == ["cache1"]
    assert completions("b2ct backup list t") == completions("b2ct backup t") == ["torino"]
    assert completions("b2ct verify torino --only sq") == ["squid"]


def test_completion_copes_with_incomplete_broken_or_missing_site(site_file: Path) -> None:
    site_file.write_text("nodes:\n  node1: {}\n  node2:\n")
    assert completions("b2ct verify torino ") == ["node1", "node2"]
    site_file.write_text("nodes: [")
    assert completions("b2ct verify torino ") == []
    assert completions("b2ct verify nowhere ") == []


def test_completes_base_media_from_catalogue_and_local_store(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """`base fetch` offers the catalogue; the other commands offer only downloaded media."""
    assert completions("b2ct base fetch debian-13") == [
        "debian-13",
        "debian-13-netboot",
        "debian-13-cloud",
    ]
    assert completions("b2ct usb image torino --base ") == []
    records = (
        SimpleNamespace(id="almalinux-9", kind=BaseKind.ISO),
        SimpleNamespace(id="almalinux-9-cloud", kind=BaseKind.CLOUD_IMAGE),
    )
    monkeypatch.setattr(Store, "present", lambda _: records)
    assert completions("b2ct usb image torino --base ") == ["almalinux-9"]
    assert completions("b2ct base remove a") == ["almalinux-9", "almalinux-9-cloud"]


def test_usb_write_completes_only_unmounted_usb_keys(tmp_path: Path) -> None:
    workstation = FakeHost(tmp_path / "machine")
    unmounted_key = workstation.disk("sdb", "8:16")
    workstation.disk("sdc", "8:32", usb="1-3", serial="4C530002", partitions=1)
    workstation.mount("8:33", "/dev/sdc1", "/media/photos")
    assert completions("b2ct usb write torino.img ", workstation.host) == [str(unmounted_key)]
