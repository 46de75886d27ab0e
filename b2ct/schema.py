"""The JSON Schema of site.yml, for editors that complete and check it as it is typed."""

from __future__ import annotations

import json
import re
from typing import Any

from b2ct.model import Site
from b2ct.model.types import format_size

#: Texts that an editor's YAML takes for numbers: a mode, a version, a MAC address, a time and IDs.
_NUMBERS = ("640", "6.10", "52:54:00:12:34:56", "12:30", "3" * 17, "1" * 40)
#: What b2ct takes for a number or a truth value, and an editor's YAML may take for a text.
_AS_TEXT = {
    "integer": r"^[0-9][0-9_]*$",
    "number": r"^[0-9][0-9_]*(\.[0-9]+)?$",
    "boolean": "^([Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF|true|True|TRUE|false|False|FALSE)$",
}


def model_schema() -> dict[str, Any]:
    """Return the schema of the values as b2ct has read them."""
    schema = Site.model_json_schema(mode="validation")
    _close(schema)
    return schema


def schema_text() -> str:
    """Return the schema for editors as JSON text, always the same for one version of b2ct."""
    schema = model_schema()
    _widen(schema)
    # A node needs roles only if node_defaults has none.
    needed = {"required": schema["$defs"]["Node"].pop("required")}
    schema["if"] = {"required": ["node_defaults"], "properties": {"node_defaults": needed}}
    schema["else"] = {"properties": {"nodes": {"additionalProperties": needed}}}
    head = {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "site.yml of b2ct",
    }
    return json.dumps({**schema, **head}, indent=2, ensure_ascii=False) + "\n"


def _widen(part: Any) -> None:  # noqa: ANN401 - JSON
    """Accept the types that an editor guesses for values without quotes, such as 6.10 and no."""
    if not isinstance(part, dict | list):
        return
    for item in part.values() if isinstance(part, dict) else part:
        _widen(item)
    if isinstance(part, list) or not isinstance(kind := part.get("type"), str):
        return
    if kind in _AS_TEXT:
        part.update(type=[kind, "string"], pattern=_AS_TEXT[kind])
    elif kind == "string" and not part.keys() & {"enum", "const", "format"}:
        fits = re.compile(part.get("pattern", "")).search
        guesses = {"number": _NUMBERS, "boolean": ("no", "NO")}
        part["type"] = [kind, *(name for name, texts in guesses.items() if any(map(fits, texts)))]


def _close(part: Any) -> None:  # noqa: ANN401 - JSON
    """Refuse keys that fit no pattern, and drop the titles that pydantic makes of names."""
    if isinstance(part, list):
        for item in part:
            _close(item)
    if not isinstance(part, dict):
        return
    if "patternProperties" in part:
        part.setdefault("additionalProperties", False)
    if isinstance(part.get("title"), str) and ("type" in part or "anyOf" in part):
        del part["title"]
    # Sizes are written as text, and held as bytes.
    if part.get("type") == "string" and isinstance(part.get("default"), int):
        part["default"] = format_size(part["default"])
    for item in part.values():
        _close(item)
