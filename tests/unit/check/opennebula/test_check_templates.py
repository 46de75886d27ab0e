"""Checks of VM templates, for errors that OpenNebula would report only when a VM starts."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.sites.site_texts import InvalidCase, alter_site_text, notes_of, problems_of

INSERT_BEFORE = "hardware:\n  box:"
IMAGES = "opennebula:\n  images:\n    debian: {cloud_image: debian-13-cloud}\n"
ATTRIBUTES_PATH = "opennebula.templates.small.attributes"


def template(attributes: str) -> str:
    """Return the text that replaces ``INSERT_BEFORE`` to add a template with ``attributes``."""
    return (
        f"{IMAGES}  templates:\n    small:\n      attributes:\n       "
        f" {attributes}\n{INSERT_BEFORE}"
    )


NON_NUMERIC_CASES = [
    InvalidCase(
        "memory_with_a_unit",
        INSERT_BEFORE,
        template("MEMORY: 1GiB #!"),
        f"{ATTRIBUTES_PATH}.MEMORY: '1GiB' is not a number; write it in MB, without a unit",
    ),
    InvalidCase(
        "processors_in_words",
        INSERT_BEFORE,
        template("VCPU: two #!"),
        f"{ATTRIBUTES_PATH}.VCPU: 'two' is not a number; write digits only",
    ),
    InvalidCase(
        "disk_with_a_unit",
        INSERT_BEFORE,
        template("DISK: [{IMAGE: debian, SIZE: 10GiB}] #!"),
        f"{ATTRIBUTES_PATH}.DISK[0].SIZE: '10GiB' is not a number; write it in MB, without a unit",
    ),
]


@pytest.mark.parametrize("case", NON_NUMERIC_CASES, ids=lambda case: case.name)
def test_non_numeric_size_in_template_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    text, line = alter_site_text(case.old, case.new)
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        (
            "DISK: [{IMAGE: debain}] #!",
            f"{ATTRIBUTES_PATH}.DISK[0].IMAGE: the site has no image 'debain'; did you"
            " mean 'debian'?",
        ),
        (
            "DISK: {IMAGE: login} #!",
            f"{ATTRIBUTES_PATH}.DISK.IMAGE: the site has no image 'login'; add it to"
            " opennebula.images, unless OpenNebula has it already",
        ),
        (
            "NIC: [{NETWORK: privat}] #!",
            f"{ATTRIBUTES_PATH}.NIC[0].NETWORK: the site has no virtual network 'privat';"
            " did you mean 'private'?",
        ),
        (
            "NIC: {NETWORK: service} #!",
            f"{ATTRIBUTES_PATH}.NIC.NETWORK: the site has no virtual network 'service'; give a"
            " network vm_ranges, unless OpenNebula has it already",
        ),
    ],
)
def test_unknown_image_or_network_in_template_gets_a_note(
    attributes: str, expected: str, tmp_path: Path
) -> None:
    """It is only a note, because OpenNebula may already have the object from before b2ct."""
    text, line = alter_site_text(INSERT_BEFORE, template(attributes))
    assert [note for note in notes_of(tmp_path, text) if "templates" in note] == [
        f"{line}: note: {expected}"
    ]


def test_valid_template_gets_no_notes(tmp_path: Path) -> None:
    valid_section = template(
        "{CPU: 0.5, VCPU: 2, MEMORY: '1024', DISK: [{IMAGE: debian, SIZE: 10240}, {SIZE: 5}],"
        " NIC: {NETWORK: private}}"
    )
    assert not [
        note
        for note in notes_of(tmp_path, alter_site_text(INSERT_BEFORE, valid_section)[0])
        if "templates" in note
    ]
