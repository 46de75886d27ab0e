"""Section ``verify``: the check failures that the site accepts."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.types import HostName, Model, matching


class AcceptedCheck(Model):
    """A check whose failure on some nodes is only a warning."""

    check: Annotated[
        str, matching(r"^[\w-]+\.\w+(\[.+\])?$", "AREA.NAME, such as base.test_selinux")
    ] = Field(description="The check, as AREA.NAME")
    nodes: tuple[HostName, ...] = Field(min_length=1, description="Nodes on which it may fail")
    reason: Annotated[str, matching(r"\S", "why the failure is acceptable")] = Field(
        description="Why; the report shows it"
    )


class Verify(Model):
    """Exceptions to the checks of ``b2ct verify``."""

    accept: tuple[AcceptedCheck, ...] = Field((), description="Checks that may fail")

    def reason_to_accept(self, check: str, node: str) -> str:
        """Return why site.yml lets the check ``AREA.NAME`` fail on a node; "" if it does not.

        A check may have a parameter in brackets. An entry without one accepts all parameters, and a
        unit's name in an entry may end in ``.service``.
        """
        names = (check, check.partition("[")[0])
        for entry in self.accept:
            if entry.check.replace(".service]", "]") in names and node in entry.nodes:
                return " ".join(entry.reason.split())
        return ""
