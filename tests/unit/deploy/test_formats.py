"""What a newer b2ct has stored is refused and left alone; a file without a number has format 1."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.deploy import on_host, receipts
from b2ct.errors import B2ctError
from b2ct.image import revocations as publishers
from b2ct.image.sharing import folder as published
from b2ct.image.store import DISK_FILE, Manifest, images_folder, stored_images, write_manifest
from b2ct.lab import running
from b2ct.media import manifest as media
from b2ct.node.packing import script
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.vendor.catalogue import BaseKind
from b2ct.vendor.store import Method, Record, Store
from iso_builder import keyinspect
from iso_builder.errors import MediaError

ROOT = Path(__file__).resolve().parents[3]
NEWER = "written by a newer b2ct: it has format '?2"
#: A file that today's b2ct has written, and what reads it.
Stored = tuple[Path, Callable[[], object]]


def base_record(folder: Path) -> Stored:
    fields = ("0" * 64, 0, (), Method.ADMIN, None, False, "", "", "")
    Store().save(Record(None, next(iter(BaseKind)), str(folder), *fields))
    return next(Store().root.glob("records/*.json")), Store().records


def base_record_replaced(folder: Path) -> Stored:
    file, read = base_record(folder)
    (record,) = read()
    return file, lambda: Store().save(record)


def system_image(_: Path) -> Stored:
    folder = images_folder() / "one"
    folder.mkdir(parents=True)
    write_manifest(folder, Manifest("debian-13", "r", "i", "2026", 1, 1, {DISK_FILE: "0" * 64}))
    return folder / "manifest.json", stored_images


def published_folder(folder: Path) -> Stored:
    file, _ = system_image(folder)
    place = published.LocalFolder(file.parent)
    return file, lambda: published.read_manifests(
        place, {file.name: hashlib.sha256(file.read_bytes()).hexdigest()}
    )


def revocations(_: Path) -> Stored:
    publishers.record_publisher(
        "key", publishers.PublisherState(datetime.now(UTC), {"0" * 64: "a hole"})
    )
    return next(images_folder().glob("*.json")), publishers.revocations


def lab(folder: Path) -> Stored:
    running.write_description(
        folder, running.LabDescription("x", folder, "ada", "tcg", folder, 1, "t", (), ())
    )
    return folder / running.RUNNING_FILE, lambda: running.read_description(folder)


def key_manifest(folder: Path) -> Stored:
    file = folder / "manifest.json"
    file.write_text(json.dumps({"format": media.FORMAT, "kickstarts": {"/ks.cfg": "0"}}))
    volume = SimpleNamespace(read=lambda _: file.read_bytes())
    return file, lambda: keyinspect._read_manifest(volume, {"/b2ct/manifest.json": ""})[0]


def receipts_of_a_node(folder: Path) -> Stored:
    file = folder / "receipts.json"
    request = {"file": str(file), "run": "1", "stage": "base", "watched": []}
    on_host.handle_request({**request, "do": "write", "roles": ["base/0/base"]})
    local = Connection("localhost", local=True, become=False)
    target = Target("node1", ("all",), {"ansible_python_interpreter": sys.executable}, local)
    fleet = SimpleNamespace(targets=[target], groups={"all": ["node1", "node2"]})
    return file, lambda: receipts.Receipts(RemoteHosts(None, {"node1": local}, folder), fleet, b"")


@pytest.mark.parametrize(
    "store",
    [
        *(base_record, base_record_replaced, system_image, published_folder, revocations),
        *(lab, key_manifest, receipts_of_a_node),
    ],
)
def test_formats(
    store: Callable[[Path], Stored], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.setattr(receipts, "RECEIPTS_FILE", str(tmp_path / "receipts.json"))
    file, read = store(tmp_path)
    assert read()
    content = json.loads(file.read_text())
    marked = content.get("key", content)
    assert int(marked.pop("format", 1 if store is lab else 0)) == 1
    file.write_text(json.dumps(content))
    assert read()
    marked["format"] = 2
    for text in (json.dumps(content), '{"format": 2}'):
        file.write_text(text)
        with pytest.raises((B2ctError, MediaError), match=NEWER):
            read()
        assert file.read_text() == text


@pytest.mark.parametrize("do", ["look", "write"])
def test_newer_receipts_are_not_overwritten(do: str, tmp_path: Path) -> None:
    file = tmp_path / "receipts.json"
    file.write_text('{"format": 2}')
    request = {"do": do, "run": "1", "roles": ["r"], "receipts": {}, "watched": []}
    assert on_host.handle_request({"file": str(file), **request}) == {"format": 2}
    assert [path.read_text() for path in tmp_path.iterdir()] == ['{"format": 2}']


def test_the_number_of_the_receipts_does_not_disturb_earlier_releases(tmp_path: Path) -> None:
    """They search each value of the file for the key ``hash``."""
    file, _ = receipts_of_a_node(tmp_path)
    assert not any("hash" in value for value in json.loads(file.read_text()).values())


@pytest.mark.parametrize(
    ("words", "name", "text"),
    [
        ("tls authority --subject x --permit example.org", "format", "2\n"),
        ("database_receipts receipts.json", "receipts.json", '{"format": 2}'),
    ],
)
def test_programs_on_the_nodes(words: str, name: str, text: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text(text)
    program, *arguments = words.split()
    done = subprocess.run(
        [sys.executable, "-ISc", script(program), *arguments],
        cwd=tmp_path,
        env=os.environ | {"B2CT_TLS_AUTHORITY": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    assert "written by a newer b2ct" in done.stderr
    assert {path.name for path in tmp_path.iterdir()} - {".lock"} == {name}
