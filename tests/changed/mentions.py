"""The strings of a source file, and the paths that it builds from them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

#: The beginning of a path that the code builds from a place in the checkout.
IN_CHECKOUT = "CHECKOUT"
_COMMENT = re.compile(r"^\s*#.*", re.M)
#: These methods take a path, below or beside their object.
_PATH_METHODS = {"glob": "", "rglob": "**/", "joinpath": "", "with_name": ""}


def strings(text: str, *, is_python: bool) -> set[str]:
    """Return Python's strings, or the lines of another file, without comments and docstrings.

    ``ROOT / "roles" / role / "tasks"`` gives ``CHECKOUT/roles/*/tasks``.
    """
    if is_python:
        try:
            return set(_walk(ast.parse(text)))
        except (SyntaxError, ValueError):
            pass  # The linters report it.
    return set(_COMMENT.sub("", text).splitlines())


def _walk(tree: ast.AST) -> Iterator[str]:
    waiting = [tree]
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.Constant):
            if isinstance(node.value, str):
                yield node.value
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        elif parts := _path_parts(node):
            start, *rest = parts
            yield "/".join([_origin(start), *map(_pattern, rest)])
            waiting += [part for part in parts if not isinstance(part, ast.Constant)]
        else:
            if isinstance(node, ast.JoinedStr):
                yield _pattern(node)
            waiting += ast.iter_child_nodes(node)


def _path_parts(node: ast.AST) -> list[ast.expr]:
    """Return the operands of an expression that builds a path; none for other expressions."""
    match node:
        case ast.BinOp(left, ast.Div(), right):
            return [*(_path_parts(left) or [left]), right]
        case ast.Call(ast.Attribute(left, method), [right]) if method in _PATH_METHODS:
            pattern = ast.Constant(_PATH_METHODS[method] + _pattern(right))
            return [*(_path_parts(left) or [left]), pattern]
    return []


def _origin(node: ast.expr) -> str:
    """Return the start of a path. Constants and ``__file__`` are taken to be in the checkout."""
    match node:
        case ast.Call(ast.Name("collection_folder" | "data_folder"), [name]):
            return f"{IN_CHECKOUT}/{_pattern(name)}"
    return IN_CHECKOUT if re.search(r"__file__|\b[A-Z_]{3,}\b", ast.unparse(node)) else "."


def _pattern(node: ast.expr) -> str:
    """Return a string's value, with ``*`` for each part that is known only at run time."""
    match node:
        case ast.Constant(str(value)):
            return value
        case ast.JoinedStr(values):
            return "".join(map(_pattern, values))
    return "*"
