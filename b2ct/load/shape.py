"""Look up in the model what it expects at a path of the site file: field, section, known keys."""

from __future__ import annotations

import functools
import types
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Annotated, Any, Literal, TypeVar, Union, get_args, get_origin

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic.fields import FieldInfo

from b2ct.model import Site

_Mark = TypeVar("_Mark")


def alternatives(annotation: Any) -> Iterator[Any]:  # noqa: ANN401 - a type
    """Iterate over the types that an annotation allows, without ``Annotated`` and ``None``."""
    if get_origin(annotation) is Annotated:
        yield from alternatives(get_args(annotation)[0])
    elif get_origin(annotation) in (Union, types.UnionType):
        for part in get_args(annotation):
            yield from alternatives(part)
    elif annotation is not type(None):
        yield annotation


def section(annotation: Any) -> type[BaseModel] | None:  # noqa: ANN401 - a type
    """Return the section's model among the types that an annotation allows, or None."""
    for kind in alternatives(annotation):
        if isinstance(kind, type) and issubclass(kind, BaseModel):
            return kind
    return None


def step(annotation: Any, key: str | int) -> tuple[Any, FieldInfo | None]:  # noqa: ANN401 - types
    """Return the type of a key or list entry within a type, and its field if it has one."""
    model = section(annotation)
    if model is not None:
        field = model.model_fields.get(str(key))
        return (field.annotation, field) if field else (None, None)
    for kind in alternatives(annotation):
        if get_origin(kind) is dict and isinstance(key, str):
            return get_args(kind)[1], None
        if get_origin(kind) in (tuple, list) and isinstance(key, int):
            return get_args(kind)[0], None
    return None, None


def marked(annotation: Any, key: str | int) -> Any:  # noqa: ANN401 - types
    """Return the type of a key or list entry, with its limits, validators and marks."""
    kind, field = step(annotation, key)
    return field.rebuild_annotation() if field else kind


def marks(annotation: Any, kind: type[_Mark]) -> list[_Mark]:  # noqa: ANN401 - a type
    """Return the marks of one kind that a type has."""
    parts = get_args(annotation)
    if get_origin(annotation) is Annotated:
        outer_marks = [metadata for metadata in parts[1:] if isinstance(metadata, kind)]
        return [*marks(parts[0], kind), *outer_marks]
    if get_origin(annotation) in (Union, types.UnionType):
        return [mark for member in parts for mark in marks(member, kind)]
    return []


def entry(annotation: Any) -> Any:  # noqa: ANN401 - types
    """Return the type of the entries if a type allows only a list, else None."""
    kinds = list(alternatives(annotation))
    if len(kinds) == 1 and get_origin(kinds[0]) is tuple:
        return get_args(kinds[0])[0]
    return None


def choices(annotation: Any) -> Iterator[str]:  # noqa: ANN401 - a type
    """Iterate over the fixed words that a type allows."""
    for kind in alternatives(annotation):
        if get_origin(kind) is Literal:
            yield from (word for word in get_args(kind) if isinstance(word, str))
        elif isinstance(kind, type) and issubclass(kind, Enum):
            yield from (one.value for one in kind)


def takes(annotation: Any, value: object) -> bool:  # noqa: ANN401 - a type
    """Return whether a value is valid for a type."""
    try:
        _adapter(annotation).validate_python(value)
    except ValidationError:
        return False
    return True


@functools.cache
def _adapter(annotation: Any) -> TypeAdapter[Any]:  # noqa: ANN401 - a type
    return TypeAdapter(annotation)


def at(path: tuple[str | int, ...], root: type[BaseModel] = Site) -> tuple[Any, FieldInfo | None]:
    """Return the type annotation at a path of the site file, and its field if it has one."""
    annotation: Any = root
    field = None
    for key in path:
        annotation, field = step(annotation, key)
        if annotation is None:
            return None, None
    return annotation, field


def fields(path: tuple[str | int, ...], root: type[BaseModel] = Site) -> Mapping[str, FieldInfo]:
    """Return the fields of the section at a path; none if there is no section."""
    model = section(at(path, root)[0])
    return model.model_fields if model is not None else {}


@functools.cache
def paths_by_key(root: type[BaseModel] = Site) -> Mapping[str, tuple[str, ...]]:
    """Return the paths of each key of the model; ``<name>`` stands for names that admins choose."""
    found: dict[str, list[str]] = {}

    def walk(annotation: Any, path: tuple[str, ...]) -> None:  # noqa: ANN401 - a type
        model = section(annotation)
        if model is not None:
            for name, field in model.model_fields.items():
                found.setdefault(name, []).append(".".join((*path, name)))
                walk(field.annotation, (*path, name))
            return
        for kind in alternatives(annotation):
            if get_origin(kind) is dict:
                walk(get_args(kind)[1], (*path, "<name>"))
            elif get_origin(kind) in (tuple, list):
                walk(get_args(kind)[0], path)

    walk(root, ())
    return {name: tuple(paths) for name, paths in found.items()}
