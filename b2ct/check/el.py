"""Packages that releases of Enterprise Linux lack; the list is in ``data/el.txt``."""

from __future__ import annotations

import functools
from importlib import resources
from typing import Final

from b2ct.model import Family, Release

#: The major releases that ``data/el.txt`` describes, in the order of its columns.
EL_MAJORS: Final = (8, 9, 10)


@functools.cache
def el_facts(kind: str) -> dict[str, tuple[str, ...]]:
    """Return the rows of ``data/el.txt`` of one kind, such as ``package``, keyed by name.

    The file lists what Enterprise Linux 8, 9 and 10 provide. Each row is a kind, a name, and
    further columns, which are the values returned.
    """
    text = resources.files("b2ct.check").joinpath("data", "el.txt").read_text("utf-8")
    rows = (line.split() for line in text.splitlines())
    return {fields[1]: tuple(fields[2:]) for fields in rows if fields[:1] == [kind]}


def package_repository(package: str, major: int) -> str | None:
    """Return the repository that has a package, or None if the EL release lacks it."""
    repo_name = el_facts("package")[package][EL_MAJORS.index(major)]
    return None if repo_name == "-" else repo_name


def lacks_package(release: Release, package: str) -> bool:
    """Return whether the release is an EL release whose known repositories lack a package."""
    return (
        release.family is Family.EL
        and release.major in EL_MAJORS
        and package_repository(package, release.major) is None
    )
