"""Build example objects from type hints, and list the keys of the JSON that they become.

The examples name no field, so the keys follow the product code: a renamed field is a changed key.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import inspect
import sys
import textwrap
import types
import typing
from collections import abc
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

from pydantic import BaseModel

#: Every text of an example, and so every key of a mapping that the data chooses: a node's name.
ANY_TEXT = "*"
_SCALARS = {
    str: ANY_TEXT,
    int: 1,
    float: 1.0,
    bool: True,
    bytes: b"*",
    Decimal: Decimal(1),
    Path: Path(ANY_TEXT),
    datetime: datetime(2027, 1, 1, tzinfo=UTC),
    Any: ANY_TEXT,
    object: ANY_TEXT,
}


def example(hint: Any, **overrides: Any) -> Any:
    """Return a value of a type, with every optional part and one item in each collection."""
    origin = typing.get_origin(hint)
    arguments = typing.get_args(hint)
    if origin in (types.UnionType, typing.Union, typing.Annotated):
        return example(next(part for part in arguments if part is not types.NoneType))
    if origin is typing.Literal:
        return arguments[0]
    if origin in (dict, abc.Mapping):
        return {example(arguments[0]): example(arguments[1])}
    if origin is tuple:
        return tuple(example(part) for part in arguments if part is not Ellipsis)
    if origin in (list, abc.Sequence, abc.Collection, abc.Iterable, set, frozenset):
        return [example(arguments[0])]
    if hint in _SCALARS:
        return _SCALARS[hint]
    if isinstance(hint, enum.EnumType):
        return next(iter(hint))
    if dataclasses.is_dataclass(hint) or hasattr(hint, "_fields") or _is_model(hint):
        values = {name: example(part) for name, part in _field_types(hint).items()} | overrides
        return hint.model_construct(**values) if _is_model(hint) else hint(**values)
    return None


def _is_model(hint: Any) -> bool:
    return inspect.isclass(hint) and issubclass(hint, BaseModel)


def _field_types(record_class: type) -> dict[str, Any]:
    if _is_model(record_class):
        return {name: field.annotation for name, field in record_class.model_fields.items()}
    hints = typing.get_type_hints(record_class)
    if dataclasses.is_dataclass(record_class):
        fields = dataclasses.fields(record_class)
        return {field.name: hints[field.name] for field in fields if field.init}
    return hints


def key_paths(value: Any, prefix: str = "") -> Iterator[str]:
    """Yield the path of each key in JSON data, such as ``.hosts[].name``."""
    if isinstance(value, dict):
        for key, part in value.items():
            yield f"{prefix}.{key}"
            yield from key_paths(part, f"{prefix}.{key}")
    elif isinstance(value, list | tuple):
        for part in value:
            yield from key_paths(part, f"{prefix}[]")


def literal_keys(function: Callable[..., Any]) -> dict[str, None]:
    """Return the keys of the dict literals in a function, for one that needs a site to run."""
    tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
    literals = (node for node in ast.walk(tree) if isinstance(node, ast.Dict))
    keys = (key for literal in literals for key in literal.keys)
    return dict.fromkeys(key.value for key in keys if isinstance(key, ast.Constant))


def stubbed(function: Callable[..., Any], result: Any) -> Any:
    """Return a context in which a function, looked up in its own module, returns the result."""
    module = sys.modules[function.__module__]
    return mock.patch.object(module, function.__name__, return_value=result)


def pin_text(outputs: dict[str, list[Any]]) -> str:
    """Return the content of a pin file: a line ``NAME: KEY`` for each key of each output."""
    lines = {f"{name}: {path}" for name, parts in outputs.items() for part in parts
             for path in key_paths(part)}  # fmt: skip
    return "".join(f"{line}\n" for line in sorted(lines))
