"""The strings of a source file, and the paths that it builds from them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

#: Placeholder prefix for a path that the code builds from a location in the checkout.
IN_CHECKOUT = "CHECKOUT"
_COMMENT = re.compile(r"^\s*#.*", re.M)
#: Methods of ``Path`` that take a relative path or name, and the glob prefix that each implies.
_PATH_METHODS = {"glob": "", "rglob": "**/", "joinpath": "", "with_name": ""}


def source_strings(text: str, *, is_python: bool) -> set[str]:
    """Return a Python file's strings or another file's lines, minus comments and docstrings.

    ``ROOT / "roles" / role / "tasks"`` gives ``CHECKOUT/roles/*/tasks``.
    """
    if is_python:
        try:
            return set(_string_literals(ast.parse(text)))
        except (SyntaxError, ValueError):
            pass  # The linters report it.
    return set(_COMMENT.sub("", text).splitlines())


def _string_literals(tree: ast.AST) -> Iterator[str]:
    """Yield the tree's strings and the paths built from them, skipping docstrings."""
    pending = [tree]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Constant):
            if isinstance(node.value, str):
                yield node.value
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        elif parts := _path_parts(node):
            root, *segments = parts
            yield "/".join([_path_root(root), *map(_glob_pattern, segments)])
            pending += [part for part in parts if not isinstance(part, ast.Constant)]
        else:
            if isinstance(node, ast.JoinedStr):
                yield _glob_pattern(node)
            pending += ast.iter_child_nodes(node)


def _path_parts(node: ast.AST) -> list[ast.expr]:
    """Return the operands of an expression that builds a path; none for other expressions."""
    match node:
        case ast.BinOp(left, ast.Div(), right):
            return [*(_path_parts(left) or [left]), right]
        case ast.Call(ast.Attribute(left, method), [right]) if method in _PATH_METHODS:
            pattern = ast.Constant(_PATH_METHODS[method] + _glob_pattern(right))
            return [*(_path_parts(left) or [left]), pattern]
    return []


def _path_root(node: ast.expr) -> str:
    """Return the start of a path. Constants and ``__file__`` are taken to be in the checkout."""
    match node:
        case ast.Call(ast.Name("collection_folder" | "data_folder"), [name]):
            return f"{IN_CHECKOUT}/{_glob_pattern(name)}"
    return IN_CHECKOUT if re.search(r"__file__|\b[A-Z_]{3,}\b", ast.unparse(node)) else "."


def _glob_pattern(node: ast.expr) -> str:
    """Return a string's value, with ``*`` for each part that is known only at run time."""
    match node:
        case ast.Constant(str(value)):
            return value
        case ast.JoinedStr(values):
            return "".join(map(_glob_pattern, values))
    return "*"
