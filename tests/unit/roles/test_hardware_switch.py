"""The role hardware runs its tasks for each spelling of its lists that its arguments accept."""

from __future__ import annotations

import jinja2
import pytest

from b2ct.declarations.roles import role_variables


@pytest.mark.parametrize(
    ("arguments", "runs"), [([], False), (["iommu=pt"], True), ("iommu=pt", True)]
)
def test_kernel_arguments_may_be_a_text_as_in_an_ini_inventory(arguments, runs):
    condition = role_variables("hardware", "tasks/main")[-1]["when"]
    variables = role_variables("hardware", "defaults/main") | {
        "hardware_kernel_arguments": arguments,
        "__hardware_traces": {"found": False},
    }

    assert jinja2.Environment(autoescape=True).compile_expression(condition)(variables) is runs
