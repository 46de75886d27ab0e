"""Objects with an owner, a group and permissions."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from ..node.client import OneError
from ..node.user_text import number_of, text_of
from .engine import Kind, Step

_PERMISSION_PATHS = tuple(
    f"PERMISSIONS/{party}_{right}" for party in ("OWNER", "GROUP", "OTHER") for right in "UMA"
)


def permissions(element: Element) -> str:
    """Return an object's permissions in octal: use 4, manage 2, admin 1."""
    bits = [number_of(element, path, 0) for path in _PERMISSION_PATHS]
    return "".join(
        str(bits[start] * 4 + bits[start + 1] * 2 + bits[start + 2]) for start in (0, 3, 6)
    )


class Owned(Kind):
    """An object type with owner, group and mode, whose names are unique only per owner."""

    options: ClassVar[Mapping[str, Any]] = {
        **Kind.options,
        "owner": {"type": "str"},
        "group": {"type": "str"},
        "mode": {"type": "str"},
    }

    def settings(self, element: Element) -> dict[str, Any]:
        return {
            "owner": text_of(element, "UNAME"),
            "group": text_of(element, "GNAME"),
            "mode": permissions(element),
        }

    def requested_settings(self) -> dict[str, Any]:
        requested = {key: self.params[key] for key in ("owner", "group") if self.params[key]}
        if self.params["mode"] is not None:
            if not re.match(r"0?[0-7]{3}\Z", self.params["mode"]):
                raise OneError(
                    f"mode {self.params['mode']!r} is not valid",
                    "write three octal digits in quotes, such as '640': use 4, manage 2, admin 1",
                )
            requested["mode"] = self.params["mode"][-3:]
        return requested

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        """Return the ``chmod`` or ``chown`` step that changes the mode, owner or group."""
        if key == "mode":
            bits = tuple(int(digit) >> shift & 1 for digit in after for shift in (2, 1, 0))
            description = f"change the rights of {self.label} from {before} to {after}"
            return [Step(description, f"{self.prefix}.chmod", (object_id, *bits))]
        new_id = self.lookup.id_of("user" if key == "owner" else "group", after)
        uid_and_gid = (new_id, -1) if key == "owner" else (-1, new_id)
        description = f"change the {key} of {self.label} from {before} to {after}"
        return [Step(description, f"{self.prefix}.chown", (object_id, *uid_and_gid))]
