"""Templates of virtual machines: what OpenNebula would refuse only when a machine starts."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.sites.site_texts import InvalidCase, alter_site_text, notes_of, problems_of

HERE = "hardware:\n  box:"
IMAGES = "opennebula:\n  images:\n    debian: {cloud_image: debian-13-cloud}\n"
AT = "opennebula.templates.small.attributes"


def template(attributes: str) -> str:
    """Return the section of a site that has one template, with these attributes."""
    return f"{IMAGES}  templates:\n    small:\n      attributes:\n        {attributes}\n{HERE}"


NO_NUMBERS = [
    InvalidCase(
        "memory_with_a_unit",
        HERE,
        template("MEMORY: 1GiB #!"),
        f"{AT}.MEMORY: '1GiB' is not a number; write it in MB, without a unit",
    ),
    InvalidCase(
        "processors_in_words",
        HERE,
        template("VCPU: two #!"),
        f"{AT}.VCPU: 'two' is not a number; write digits only",
    ),
    InvalidCase(
        "disk_with_a_unit",
        HERE,
        template("DISK: [{IMAGE: debian, SIZE: 10GiB}] #!"),
        f"{AT}.DISK[0].SIZE: '10GiB' is not a number; write it in MB, without a unit",
    ),
]


@pytest.mark.parametrize("apple", NO_NUMBERS, ids=lambda apple: apple.name)
def test_fault_is_told_with_its_line(apple: InvalidCase, tmp_path: Path) -> None:
    text, line = alter_site_text(apple.old, apple.new)
    assert problems_of(tmp_path, text) == [f"{line}: {apple.message}"]


@pytest.mark.parametrize(
    ("attributes", "advice"),
    [
        (
            "DISK: [{IMAGE: debain}] #!",
            f"{AT}.DISK[0].IMAGE: the site has no image 'debain'; did you mean 'debian'?",
        ),
        (
            "DISK: {IMAGE: login} #!",
            f"{AT}.DISK.IMAGE: the site has no image 'login'; add it to opennebula.images, unless"
            " OpenNebula has it already",
        ),
        (
            "NIC: [{NETWORK: privat}] #!",
            f"{AT}.NIC[0].NETWORK: the site has no virtual network 'privat';"
            " did you mean 'private'?",
        ),
        (
            "NIC: {NETWORK: service} #!",
            f"{AT}.NIC.NETWORK: the site has no virtual network 'service'; give a network"
            " vm_ranges, unless OpenNebula has it already",
        ),
    ],
)
def test_unknown_names_are_noted(attributes: str, advice: str, tmp_path: Path) -> None:
    """OpenNebula may have them from before b2ct, so they are no problem."""
    text, line = alter_site_text(HERE, template(attributes))
    assert [one for one in notes_of(tmp_path, text) if "templates" in one] == [
        f"{line}: note: {advice}"
    ]


def test_good_template(tmp_path: Path) -> None:
    good = template(
        "{CPU: 0.5, VCPU: 2, MEMORY: '1024', DISK: [{IMAGE: debian, SIZE: 10240}, {SIZE: 5}],"
        " NIC: {NETWORK: private}}"
    )
    assert not [
        one for one in notes_of(tmp_path, alter_site_text(HERE, good)[0]) if "templates" in one
    ]
