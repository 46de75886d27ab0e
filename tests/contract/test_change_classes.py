"""Each setting declares once what changing it on a deployed site means."""

import runpy
from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import datastore_changes

from b2ct.model.changes import DECLARED, ChangeClass, on_change
from b2ct.node.programs.deployed.rules import PROCEDURES
from b2ct.schema import model_schema

ROOT = Path(__file__).parents[2]
PATTERNS = [pattern for patterns in DECLARED.values() for pattern in patterns]


@pytest.fixture(scope="module")
def settings():
    """The dotted paths of all settings that are not sections."""
    schema = model_schema()
    references = runpy.run_path(str(ROOT / "tools/site-reference"))["references"]

    def below(section, prefix):
        for key, value in section["properties"].items():
            targets = [(schema["$defs"][name], suffix) for name, suffix in references(value)]
            sections = [target for target in targets if "properties" in target[0]]
            if not sections:
                yield prefix + key
            for inner, suffix in sections:
                yield from below(inner, f"{prefix}{key}{suffix}.")

    return list(below(schema, ""))


def test_every_setting_has_a_class(settings):
    assert [path for path in settings if not on_change(path.split("."))] == [], "model/changes.py"
    assert on_change(["ha", "new_setting"]) is None
    assert on_change(["new_section", "size"]) is None


def test_each_entry_names_a_setting_once(settings):
    assert len(PATTERNS) == len(set(PATTERNS))
    for pattern in PATTERNS:
        section, _, key = pattern.rpartition(".")
        path = section if key == "*" or key.isupper() else pattern
        assert any(f"{setting}.".startswith(f"{path}.") for setting in settings), pattern


def test_each_class_but_safe_has_a_procedure():
    page = (ROOT / PROCEDURES).read_text()
    for declared in DECLARED:
        assert declared.change_class is ChangeClass.SAFE or f"\n## {declared.procedure}\n" in page


def test_the_attributes_that_the_datastore_module_guards_are_fixed():
    for key in datastore_changes.LOCATIONS:
        declared = on_change(["opennebula", "datastores", "a.b", "attributes", key])
        assert declared.change_class is ChangeClass.FIXED, key
