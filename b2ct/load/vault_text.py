"""Prepare the decrypted text of vault.yml so that b2ct and Ansible read the same values."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

import yaml

from b2ct.errors import NewerFormatError, Problem, ProblemsError
from b2ct.inventory.secrets import SECRET_RULES
from b2ct.load.document import parse
from b2ct.load.text import LINE_END, decode
from b2ct.load.typed import refuse_newer_format

#: Names the format of the file. It is no secret, so it does not begin with ``vault_``.
FORMAT_KEY: Final = "b2ct_vault_format"
_PASSWORD_VARIABLE: Final = re.compile(r"vault_\w*(?:password|passphrase|secret|token)s?")
_CORE_TAG_PREFIX: Final = "tag:yaml.org,2002:"


def with_quoted_secrets(plaintext: bytes, file: str, needed: Collection[str]) -> str:
    """Return the text with quotes around each secret that YAML would not read as a string.

    The admin's other variables keep YAML's types, because playbooks may count on them.

    :param needed: the variables that the site uses as secrets.
    :raises ProblemsError: it is not valid YAML, or has a newer format.
    """
    try:
        text = decode(plaintext, file)
        refuse_newer_format(text, file, FORMAT_KEY)
        parse(text, file)  # enforces size limits, so composing is safe
        root = yaml.compose(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    except yaml.YAMLError as error:  # such as an anchor that is defined twice
        mark = getattr(error, "problem_mark", None)
        raise ProblemsError([redacted_syntax_problem(file, mark.line + 1 if mark else 1)]) from None
    except NewerFormatError:
        raise
    except ProblemsError as error:
        raise ProblemsError(_without_secrets(problem) for problem in error.problems) from None
    if not isinstance(root, yaml.MappingNode):
        return text
    secret_nodes = [
        value
        for key, value in root.value
        if (name := str(key.value)) in needed
        or name in SECRET_RULES
        or _PASSWORD_VARIABLE.fullmatch(name)
    ]
    lines = LINE_END.split(text)
    for line_index, end_column, scalar in sorted(_non_string_scalars(secret_nodes), reverse=True):
        line = lines[line_index]
        if line[:end_column].endswith(scalar):
            lines[line_index] = f"{line[: end_column - len(scalar)]}'{scalar}'{line[end_column:]}"
    return "".join(lines)


def redacted_syntax_problem(file: str, line: int) -> Problem:
    """Return a syntax problem with only its line: the parser's message could quote a secret."""
    return Problem(
        file,
        0,
        f"line {line} of its decrypted text is not valid YAML",
        "put a password with special characters in single quotes; fix it with: b2ct "
        f"vault edit {file}",
    )


def _without_secrets(problem: Problem) -> Problem:
    """Return a parser problem, keeping its message only if that cannot quote a secret."""
    if problem.quotes_values is not False:
        return redacted_syntax_problem(problem.file, problem.line)
    return Problem(
        problem.file,
        0,
        f"line {problem.line} of its decrypted text: {problem.message}",
        f"{problem.hint}; fix it with: b2ct vault edit {problem.file}",
    )


def _non_string_scalars(nodes: list[yaml.Node]) -> set[tuple[int, int, str]]:
    """Return (line, end column, text) of each key or value that YAML reads as a non-string.

    Those are scalars such as ``1234`` or ``no``, but not nulls or ``<<`` merge keys. ``nodes`` are
    searched recursively, and the list is emptied.
    """
    scalars = set()
    while nodes:
        node = nodes.pop()
        if isinstance(node, yaml.MappingNode):
            for key, value in node.value:
                nodes += [value] if key.tag == f"{_CORE_TAG_PREFIX}merge" else [key, value]
        elif isinstance(node, yaml.SequenceNode):
            nodes += node.value
        elif node.tag.startswith(_CORE_TAG_PREFIX) and node.tag.removeprefix(
            _CORE_TAG_PREFIX
        ) not in ("str", "null"):
            scalars.add((node.end_mark.line, node.end_mark.column, node.value))
    return scalars
