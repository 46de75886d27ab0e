"""Files from a newer b2ct are refused and left unchanged; the default format number is 1."""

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
from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.store import Method, Record, Store
from b2ct.errors import B2ctError
from b2ct.image import revocations as publishers
from b2ct.image.sharing import folder as published
from b2ct.image.store import DISK_FILE, Manifest, images_folder, stored_images, write_manifest
from b2ct.lab import running
from b2ct.media import manifest as media
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.packing import script
from iso_builder import keyinspect
from iso_builder.errors import MediaError

ROOT = Path(__file__).resolve().parents[3]
NEWER_FORMAT_ERROR = "written by a newer b2ct: it has format '?2"
#: A file that the current b2ct has written, and a function that reads it.
FileAndReader = tuple[Path, Callable[[], object]]


def store_base_record(folder: Path) -> FileAndReader:
    """Save the record of a base image; return its file and a function that reads it."""
    fields = ("0" * 64, 0, (), Method.ADMIN, None, False, "", "", "")
    Store().save(Record(None, next(iter(BaseKind)), str(folder), *fields))
    return next(Store().root.glob("records/*.json")), Store().records


def store_record_to_replace(folder: Path) -> FileAndReader:
    """Save the record of a base image; return its file and a function that overwrites it."""
    file, read = store_base_record(folder)
    (record,) = read()
    return file, lambda: Store().save(record)


def store_system_image(_: Path) -> FileAndReader:
    """Write a system image's manifest; return the file and a function that reads it."""
    folder = images_folder() / "one"
    folder.mkdir(parents=True)
    write_manifest(folder, Manifest("debian-13", "r", "i", "2026", 1, 1, {DISK_FILE: "0" * 64}))
    return folder / "manifest.json", stored_images


def store_published_folder(folder: Path) -> FileAndReader:
    """Write an image manifest; return it and a function that reads it as a published image."""
    file, _ = store_system_image(folder)
    image_folder = published.LocalFolder(file.parent)
    return file, lambda: published.read_manifests(
        image_folder, {file.name: hashlib.sha256(file.read_bytes()).hexdigest()}
    )


def store_revocations(_: Path) -> FileAndReader:
    """Store a publisher's revocation list; return its file and a function that reads it."""
    publishers.record_publisher(
        "key", publishers.PublisherState(datetime.now(UTC), {"0" * 64: "a hole"})
    )
    return next(images_folder().glob("*.json")), publishers.revocations


def store_lab_state(folder: Path) -> FileAndReader:
    """Write a running lab's state; return the file and a function that reads it."""
    running.write_description(
        folder, running.LabDescription("x", folder, "ada", "tcg", folder, 1, "t", (), ())
    )
    return folder / running.RUNNING_FILE, lambda: running.read_description(folder)


def store_usb_manifest(folder: Path) -> FileAndReader:
    """Write a USB key's manifest; return the file and a function that reads it."""
    file = folder / "manifest.json"
    file.write_text(json.dumps({"format": media.FORMAT, "kickstarts": {"/ks.cfg": "0"}}))
    volume = SimpleNamespace(read=lambda _: file.read_bytes())
    return file, lambda: keyinspect._read_manifest(volume, {"/b2ct/manifest.json": ""})[0]


def store_node_receipts(folder: Path) -> FileAndReader:
    """Write a node's role receipts; return the file and a function that reads it."""
    file = folder / "receipts.json"
    request = {"file": str(file), "run": "1", "stage": "base", "watched": []}
    on_host.handle_request({**request, "do": "write", "roles": ["base/0/base"]})
    local = Connection("localhost", local=True, become=False)
    target = Target("node1", ("all",), {"ansible_python_interpreter": sys.executable}, local)
    fleet = SimpleNamespace(targets=[target], groups={"all": ["node1", "node2"]})
    return file, lambda: receipts.Receipts(RemoteHosts(None, {"node1": local}, folder), fleet)


@pytest.mark.parametrize(
    "store",
    [
        *(
            store_base_record,
            store_record_to_replace,
            store_system_image,
            store_published_folder,
            store_revocations,
        ),
        *(store_lab_state, store_usb_manifest, store_node_receipts),
    ],
)
def test_stored_file_is_read_in_format_1_and_refused_in_format_2(
    store: Callable[[Path], FileAndReader], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file without a format number counts as format 1. A refused file stays unchanged.

    The revocation list has its number under the publisher's name, "key". Only the lab's state file
    may be written without a number.
    """
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.setattr(receipts, "RECEIPTS_FILE", str(tmp_path / "receipts.json"))
    file, read = store(tmp_path)
    assert read()
    content = json.loads(file.read_text())
    versioned = content.get("key", content)
    assert int(versioned.pop("format", 1 if store is store_lab_state else 0)) == 1
    file.write_text(json.dumps(content))
    assert read()
    versioned["format"] = 2
    for text in (json.dumps(content), '{"format": 2}'):
        file.write_text(text)
        with pytest.raises((B2ctError, MediaError), match=NEWER_FORMAT_ERROR):
            read()
        assert file.read_text() == text


@pytest.mark.parametrize("action", ["look", "write"])
def test_newer_receipts_are_not_overwritten(action: str, tmp_path: Path) -> None:
    """Receipts are a node's record of the roles that ran. The reply is only their format."""
    file = tmp_path / "receipts.json"
    file.write_text('{"format": 2}')
    request = {"do": action, "run": "1", "roles": ["r"], "receipts": {}, "watched": []}
    assert on_host.handle_request({"file": str(file), **request}) == {"format": 2}
    assert [path.read_text() for path in tmp_path.iterdir()] == ['{"format": 2}']


def test_format_number_in_receipts_does_not_break_earlier_releases(tmp_path: Path) -> None:
    """Earlier releases search each top-level value of the file for the key ``hash``."""
    file, _ = store_node_receipts(tmp_path)
    assert not any("hash" in value for value in json.loads(file.read_text()).values())


@pytest.mark.parametrize(
    ("command_line", "file_name", "text"),
    [
        ("tls authority --subject x --permit example.org", "format", "2\n"),
        ("database_receipts receipts.json", "receipts.json", '{"format": 2}'),
    ],
)
def test_node_programs_refuse_files_of_newer_format(
    command_line: str, file_name: str, text: str, tmp_path: Path
) -> None:
    (tmp_path / file_name).write_text(text)
    program, *arguments = command_line.split()
    result = subprocess.run(
        [sys.executable, "-ISc", script(program), *arguments],
        cwd=tmp_path,
        env=os.environ | {"B2CT_TLS_AUTHORITY": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 1
    assert "written by a newer b2ct" in result.stderr
    assert {path.name for path in tmp_path.iterdir()} - {".lock"} == {file_name}
