"""Look up what the model expects at a path of the site file: type, field and known keys."""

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
_adapter = functools.cache(TypeAdapter)


def alternatives(annotation: Any) -> Iterator[Any]:  # noqa: ANN401 - a type
    """Iterate over the types that an annotation allows, without ``Annotated`` and ``None``."""
    if get_origin(annotation) is Annotated:
        yield from alternatives(get_args(annotation)[0])
    elif get_origin(annotation) in (Union, types.UnionType):
        for member in get_args(annotation):
            yield from alternatives(member)
    elif annotation is not type(None):
        yield annotation


def section_model(annotation: Any) -> type[BaseModel] | None:  # noqa: ANN401 - a type
    """Return the section's model among the types that an annotation allows, or None."""
    for member_type in alternatives(annotation):
        if isinstance(member_type, type) and issubclass(member_type, BaseModel):
            return member_type
    return None


def child_type(annotation: Any, key: str | int) -> tuple[Any, FieldInfo | None]:  # noqa: ANN401 - types
    """Return (type, pydantic field) of a key or list index within the type ``annotation``.

    Only a model's attribute has a field. Both are None if the type has no such child.
    """
    model = section_model(annotation)
    if model is not None:
        field = model.model_fields.get(str(key))
        return (field.annotation, field) if field else (None, None)
    for member_type in alternatives(annotation):
        if get_origin(member_type) is dict and isinstance(key, str):
            return get_args(member_type)[1], None
        if get_origin(member_type) in (tuple, list) and isinstance(key, int):
            return get_args(member_type)[0], None
    return None, None


def annotated_child_type(annotation: Any, key: str | int) -> Any:  # noqa: ANN401 - types
    """Return the type of a key or list entry, including its ``Annotated`` metadata."""
    plain_type, field = child_type(annotation, key)
    return field.rebuild_annotation() if field else plain_type


def marks(annotation: Any, mark_class: type[_Mark]) -> list[_Mark]:  # noqa: ANN401 - a type
    """Return the instances of ``mark_class`` in a type's ``Annotated`` metadata."""
    type_args = get_args(annotation)
    if get_origin(annotation) is Annotated:
        outer_marks = [metadata for metadata in type_args[1:] if isinstance(metadata, mark_class)]
        return [*marks(type_args[0], mark_class), *outer_marks]
    if get_origin(annotation) in (Union, types.UnionType):
        return [mark for member in type_args for mark in marks(member, mark_class)]
    return []


def list_entry_type(annotation: Any) -> Any:  # noqa: ANN401 - types
    """Return the type of the entries if a type allows only a list, else None."""
    member_types = list(alternatives(annotation))
    if len(member_types) == 1 and get_origin(member_types[0]) is tuple:
        return get_args(member_types[0])[0]
    return None


def choices(annotation: Any) -> Iterator[str]:  # noqa: ANN401 - a type
    """Yield the strings that a type allows through ``Literal`` or an enum."""
    for member_type in alternatives(annotation):
        if get_origin(member_type) is Literal:
            yield from (literal for literal in get_args(member_type) if isinstance(literal, str))
        elif isinstance(member_type, type) and issubclass(member_type, Enum):
            yield from (member.value for member in member_type)


def accepts(annotation: Any, value: object) -> bool:  # noqa: ANN401 - a type
    """Return whether a value is valid for a type."""
    try:
        _adapter(annotation).validate_python(value)
    except ValidationError:
        return False
    return True


def type_at(
    path: tuple[str | int, ...], root: type[BaseModel] = Site
) -> tuple[Any, FieldInfo | None]:
    """Return the type annotation at a path of the site file, and its field if it has one."""
    annotation: Any = root
    field = None
    for key in path:
        annotation, field = child_type(annotation, key)
        if annotation is None:
            return None, None
    return annotation, field


def fields(path: tuple[str | int, ...], root: type[BaseModel] = Site) -> Mapping[str, FieldInfo]:
    """Return the fields of the section at a path; none if there is no section."""
    model = section_model(type_at(path, root)[0])
    return model.model_fields if model is not None else {}


@functools.cache
def paths_by_key(root: type[BaseModel] = Site) -> Mapping[str, tuple[str, ...]]:
    """Return the paths of each key of the model; ``<name>`` stands for names that admins choose."""
    paths_found: dict[str, list[str]] = {}

    def walk(annotation: Any, path: tuple[str, ...]) -> None:  # noqa: ANN401 - a type
        """Record the dotted path of each field within a type, recursively."""
        model = section_model(annotation)
        if model is not None:
            for name, field in model.model_fields.items():
                paths_found.setdefault(name, []).append(".".join((*path, name)))
                walk(field.annotation, (*path, name))
            return
        for member_type in alternatives(annotation):
            if get_origin(member_type) is dict:
                walk(get_args(member_type)[1], (*path, "<name>"))
            elif get_origin(member_type) in (tuple, list):
                walk(get_args(member_type)[0], path)

    walk(root, ())
    return {name: tuple(paths) for name, paths in paths_found.items()}
