"""A plan that would break a boot menu is refused, with every reason in one message."""

from __future__ import annotations

from dataclasses import replace

import pytest

from iso_builder.errors import MediaError
from iso_builder.plan import BootEntry, MediaPlan
from iso_builder.plancheck import check_plan, plan_problems

VALID_PLAN = MediaPlan(
    label="B2CT",
    title="b2ct: torino",
    entries=(BootEntry("node1", "node1", "/ks/node1.cfg", "inst.text ip=[fd00::1]::eth0:none"),),
    files={"/ks/node1.cfg": b""},
    serial="ttyS0,115200n8",
)


def plan_with_entry(**changes):
    """Return the valid plan with these fields of its boot entry replaced."""
    return replace(VALID_PLAN, entries=(replace(VALID_PLAN.entries[0], **changes),))


def test_a_good_plan_has_no_problem():
    check_plan(VALID_PLAN)
    check_plan(plan_with_entry(arguments=r"inst.repo=hd:LABEL=A\x20B:/x"))


INVALID_PLANS = [
    (replace(VALID_PLAN, label="MY LABEL"), "label 'MY LABEL' must have"),
    (replace(VALID_PLAN, label=""), "label '' must have"),
    (replace(VALID_PLAN, label="A" * 33), "1 to 32"),
    (replace(VALID_PLAN, label="A'B"), "must have"),
    (replace(VALID_PLAN, title="a\nlabel evil"), "line break"),
    (replace(VALID_PLAN, title=" "), "is empty"),
    (replace(VALID_PLAN, title="x" * 121), "longer than 120"),
    (replace(VALID_PLAN, entries=()), "no boot entry"),
    (replace(VALID_PLAN, timeout_s=-1), "time-out of -1 s"),
    (replace(VALID_PLAN, timeout_s=4000), "time-out of 4000 s"),
    (replace(VALID_PLAN, serial="ttyS0 evil"), "is not a serial console"),
    (replace(VALID_PLAN, entries=VALID_PLAN.entries * 2), "'node1' occurs twice"),
    (
        replace(VALID_PLAN, files={**VALID_PLAN.files, "ks.cfg": b""}),
        "'ks.cfg' is not an absolute path",
    ),
    (replace(VALID_PLAN, files={**VALID_PLAN.files, "/a/../b": b""}), "has a . or .."),
    (replace(VALID_PLAN, files={**VALID_PLAN.files, "/a b": b""}), "is not an absolute path"),
    (
        replace(VALID_PLAN, files={**VALID_PLAN.files, "/images/install.img": b""}),
        "already on the base ISO",
    ),
    (plan_with_entry(ident="Node 1"), "an ident has only"),
    (plan_with_entry(ident="local"), "is reserved for the builder's own"),
    (plan_with_entry(title="a\x1b[2J"), "control character"),
    (plan_with_entry(kickstart="/ks/other.cfg"), "/ks/other.cfg is not among the files"),
    (plan_with_entry(kickstart="/ks/$(x).cfg"), "is not an absolute path"),
    (plan_with_entry(initrds=("/gone.img",)), "/gone.img is not among the files"),
    (plan_with_entry(arguments="a\nb"), r"arguments: '\n'"),
    (plan_with_entry(arguments='a"b'), "arguments: '\"'"),
    (plan_with_entry(arguments="$x; reboot #{}"), "'#' '$' ';' '{' '}'"),
    (plan_with_entry(arguments="a'b"), '"\'"'),
    (plan_with_entry(arguments="a\\b"), "'\\\\'"),
]


@pytest.mark.parametrize(("plan", "reason"), INVALID_PLANS)
def test_a_bad_plan_is_refused(plan, reason):
    problems = plan_problems(plan, existing={"/images/install.img"})
    assert len(problems) == 1, problems
    assert reason in problems[0]


def test_all_plan_problems_are_reported_in_one_error():
    plan = replace(plan_with_entry(ident="X Y", arguments="$"), label="", title="")
    with pytest.raises(MediaError) as caught:
        check_plan(plan)
    assert caught.value.message.count("\n  - ") == 4


def test_entry_may_use_initrd_that_exists_on_base_iso():
    plan = plan_with_entry(initrds=("/images/product.img",))
    check_plan(plan, existing={"/images/product.img"})
    with pytest.raises(MediaError):
        check_plan(plan)
