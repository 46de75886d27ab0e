"""The JSON Schema of site.yml, for editors that complete and check it as it is typed."""

from __future__ import annotations

import json
import re
from typing import Any

from b2ct.model import Site
from b2ct.model.types import format_size

#: Strings that an editor's YAML parser reads as numbers: a mode, a version, a MAC, a time and IDs.
_NUMBER_LIKE_STRINGS = ("640", "6.10", "52:54:00:12:34:56", "12:30", "3" * 17, "1" * 40)
#: Values that b2ct reads as a number or a boolean, but an editor's YAML parser may read as a
#: string.
_STRING_PATTERNS = {
    "integer": r"^[0-9][0-9_]*$",
    "number": r"^[0-9][0-9_]*(\.[0-9]+)?$",
    "boolean": "^([Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF|true|True|TRUE|false|False|FALSE)$",
}


def model_schema() -> dict[str, Any]:
    """Return the JSON Schema of the site model, with the exact types that b2ct uses."""
    schema = Site.model_json_schema(mode="validation")
    _tidy_schema(schema)
    return schema


def schema_text() -> str:
    """Return the schema for editors as JSON text, always the same for one version of b2ct."""
    schema = model_schema()
    _accept_guessed_types(schema)
    # A node needs roles only if node_defaults has none.
    required_keys = {"required": schema["$defs"]["Node"].pop("required")}
    schema["if"] = {"required": ["node_defaults"], "properties": {"node_defaults": required_keys}}
    schema["else"] = {"properties": {"nodes": {"additionalProperties": required_keys}}}
    header = {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "site.yml of b2ct",
    }
    return json.dumps({**schema, **header}, indent=2, ensure_ascii=False) + "\n"


def _accept_guessed_types(subschema: Any) -> None:  # noqa: ANN401 - JSON
    """Widen a schema in place to accept the types that an editor guesses for unquoted values.

    An editor's YAML parser may read the string 6.10 as a number and ``no`` as a boolean, or the
    reverse, where b2ct does not. A string gets another type only if its pattern matches a sample of
    that type.
    """
    if not isinstance(subschema, dict | list):
        return
    for item in subschema.values() if isinstance(subschema, dict) else subschema:
        _accept_guessed_types(item)
    if isinstance(subschema, list) or not isinstance(json_type := subschema.get("type"), str):
        return
    if json_type in _STRING_PATTERNS:
        subschema.update(type=[json_type, "string"], pattern=_STRING_PATTERNS[json_type])
    elif json_type == "string" and not subschema.keys() & {"enum", "const", "format"}:
        matches_pattern = re.compile(subschema.get("pattern", "")).search
        samples_by_type = {"number": _NUMBER_LIKE_STRINGS, "boolean": ("no", "NO")}
        subschema["type"] = [
            json_type,
            *(
                guessed_type
                for guessed_type, samples in samples_by_type.items()
                if any(map(matches_pattern, samples))
            ),
        ]


def _tidy_schema(subschema: Any) -> None:  # noqa: ANN401 - JSON
    """Adjust pydantic's JSON Schema in place, recursively.

    Keys that match no pattern are forbidden, the titles that pydantic generates from names are
    dropped, and default sizes are written as in site.yml.
    """
    if isinstance(subschema, list):
        for item in subschema:
            _tidy_schema(item)
    if not isinstance(subschema, dict):
        return
    if "patternProperties" in subschema:
        subschema.setdefault("additionalProperties", False)
    if isinstance(subschema.get("title"), str) and ("type" in subschema or "anyOf" in subschema):
        del subschema["title"]
    # Sizes are written as strings in site.yml, but stored as bytes.
    if subschema.get("type") == "string" and isinstance(subschema.get("default"), int):
        subschema["default"] = format_size(subschema["default"])
    for item in subschema.values():
        _tidy_schema(item)
