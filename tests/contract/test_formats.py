"""The keys of each command's JSON and of each stored file stay as they are.

Many keys are the field names of a class, so renaming a field would change a format.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter

from b2ct.downloads.store import Record as MediaRecord
from b2ct.image.revocations import PublisherState
from b2ct.image.store import Manifest as ImageManifest
from b2ct.lab.running import LabDescription
from b2ct.remote.record import Entry
from b2ct.shared.node.programs.overflow import ledger
from tests.releases.examples import pin_text
from tests.releases.interface import HERE
from tests.releases.json_output import all_commands, json_outputs
from tests.releases.stored import since, stored  # noqa: F401 - a fixture
from tests.releases.stored_fields import stored_fields

pytestmark = pytest.mark.integration

# ruff: noqa: F811 - the fixture is imported


def assert_pinned(name: str, outputs: dict[str, list[Any]]) -> None:
    """Assert that the outputs have exactly the keys pinned in tests/releases/NAME.txt."""
    pinned = set((HERE / f"{name}.txt").read_text().splitlines())
    current = set(pin_text(outputs).splitlines())
    assert sorted(pinned - current) == [], "programs and stored files use these keys: keep them"
    assert sorted(current - pinned) == [], (
        f"pin the new keys: python -m tests.releases.{name} > tests/releases/{name}.txt"
    )


def test_json_output_has_the_pinned_keys() -> None:
    assert_pinned("json_output", json_outputs())


def test_stored_files_and_module_results_have_the_pinned_fields() -> None:
    assert_pinned("stored_fields", stored_fields())


def test_every_command_with_a_json_option_is_pinned() -> None:
    lines = (HERE / "json_output.txt").read_text().splitlines()
    pinned = {line.partition(":")[0] for line in lines if not line.startswith("(")}
    with_json = {
        name
        for name, command in all_commands()
        if any("--json" in parameter.opts for parameter in command.params)
    }
    assert with_json == pinned, "add an example to tests/releases/json_output.py"


def assert_values_kept(original: Any, rewritten: Any) -> None:
    """Compare two JSON values; the second may have fields that were added since."""
    if isinstance(original, dict):
        assert original.keys() <= rewritten.keys()
        for key, value in original.items():
            assert_values_kept(value, rewritten[key])
    elif isinstance(original, list):
        for value, rewritten_value in zip(original, rewritten, strict=True):
            assert_values_kept(value, rewritten_value)
    else:
        assert rewritten == original


def assert_round_trip(record_type: Any, original: Any) -> None:
    """Assert that loading JSON as ``record_type`` and dumping it again loses no value."""
    adapter = TypeAdapter(record_type)
    assert_values_kept(original, json.loads(adapter.dump_json(adapter.validate_python(original))))


def read_json(file: Path) -> Any:
    return json.loads(file.read_text())


@since("0.1.0")
def test_released_media_record_and_lab_keep_every_field(stored: Path) -> None:
    """Files written by an earlier release (``stored``) lose nothing when loaded and saved."""
    (record_file,) = stored.glob("store/records/*.json")
    assert_round_trip(MediaRecord, read_json(record_file))
    assert_round_trip(LabDescription, read_json(stored / "lab/lab.json"))


@since("0.2.0")
def test_released_image_manifest_and_publishers_keep_every_field(stored: Path) -> None:
    """Files written by an earlier release (``stored``) lose nothing when loaded and saved."""
    (manifest_file,) = stored.glob("store/images/*/manifest.json")
    assert_round_trip(ImageManifest, read_json(manifest_file))
    assert_round_trip(dict[str, PublisherState], read_json(stored / "store/images/publishers.json"))


@since("0.4.0")
def test_released_unfinished_operations_keep_every_field(stored: Path) -> None:
    """Files written by an earlier release (``stored``) lose nothing when loaded and saved."""
    files = list(stored.rglob("unfinished.json"))
    assert files
    for file in files:
        assert_round_trip(list[Entry], read_json(file)["work"])


@since("0.4.0")
def test_released_ledger_keeps_every_field(stored: Path, monkeypatch) -> None:
    """An earlier release's cloud bursting ledger loses nothing when loaded and saved."""
    file = stored / "ledger.json"
    original = read_json(file)
    file.write_text(json.dumps(original, indent=1))  # an unchanged text would not be saved
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(file))
    ledger.Ledger().save()
    assert_values_kept(original, read_json(file))
