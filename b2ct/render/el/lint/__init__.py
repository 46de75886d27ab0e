"""A linter for kickstarts, which checks what pykickstart does not.

A valid kickstart may still erase the wrong disk, reveal a password or install unsigned packages.
Each module has the rules for one subject; they work for any kickstart, not only for those of b2ct.
"""

from __future__ import annotations

from b2ct.errors import Problem
from b2ct.render.el.lint import network, scripts, secrets, sources, storage, system
from b2ct.render.el.parse import ParsedKickstart

_RULES = (
    storage.problems,
    network.problems,
    sources.problems,
    secrets.problems,
    system.problems,
    scripts.problems,
)


def problems(parsed: ParsedKickstart) -> tuple[Problem, ...]:
    """Run all lint rules on a kickstart, and return their problems in no particular order."""
    return tuple(Problem(parsed.path, *finding) for rule in _RULES for finding in rule(parsed))
