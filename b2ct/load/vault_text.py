"""The decrypted text of vault.yml, made to mean the same to b2ct and to Ansible."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

import yaml

from b2ct.errors import NewerFormatError, Problem, ProblemsError
from b2ct.inventory.secrets import SECRET_RULES
from b2ct.load.document import parse
from b2ct.load.text import COMMON_MESSAGES, LINE_END, decode
from b2ct.load.typed import refuse_newer

#: Names the format of the file. It is no secret, so it does not begin with ``vault_``.
FORMAT_KEY: Final = "b2ct_vault_format"
_PASSWORD: Final = re.compile(r"vault_\w*(?:password|passphrase|secret|token)s?")
_CORE: Final = "tag:yaml.org,2002:"


def exact_text(clear: bytes, file: str, needed: Collection[str]) -> str:
    """Return the text with quotes around each secret that YAML would not read as a text.

    The admin's other variables keep YAML's types, because playbooks may count on them.

    :param needed: the variables that the site uses as secrets.
    :raises ProblemsError: it is not valid YAML, or has a newer format.
    """
    try:
        text = decode(clear, file)
        refuse_newer(text, file, FORMAT_KEY)
        parse(text, file)  # within its limits, composing is safe
        root = yaml.compose(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    except yaml.YAMLError as error:  # such as an anchor that is defined twice
        mark = getattr(error, "problem_mark", None)
        raise ProblemsError([unreadable(file, mark.line + 1 if mark else 1)]) from None
    except NewerFormatError:
        raise
    except ProblemsError as error:
        raise ProblemsError(_without_secrets(one) for one in error.problems) from None
    if not isinstance(root, yaml.MappingNode):
        return text
    secrets = [
        value
        for key, value in root.value
        if (name := str(key.value)) in needed or name in SECRET_RULES or _PASSWORD.fullmatch(name)
    ]
    rows = LINE_END.split(text)
    for line, end, word in sorted(_misread(secrets), reverse=True):
        if rows[line][:end].endswith(word):
            rows[line] = f"{rows[line][: end - len(word)]}'{word}'{rows[line][end:]}"
    return "".join(rows)


def unreadable(file: str, line: int) -> Problem:
    """Return a problem of syntax with its line only: the parser's words could repeat a secret."""
    return Problem(
        file,
        0,
        f"line {line} of its decrypted text is not valid YAML",
        "put a password with special characters in single quotes; fix it with: b2ct "
        f"vault edit {file}",
    )


def _without_secrets(problem: Problem) -> Problem:
    if problem.message not in COMMON_MESSAGES:
        return unreadable(problem.file, problem.line)
    return Problem(
        problem.file,
        0,
        f"line {problem.line} of its decrypted text: {problem.message}",
        f"{problem.hint}; fix it with: b2ct vault edit {problem.file}",
    )


def _misread(nodes: list[yaml.Node]) -> set[tuple[int, int, str]]:
    """Return line, last column and text of the keys and values that YAML takes for no text."""
    found = set()
    while nodes:
        node = nodes.pop()
        if isinstance(node, yaml.MappingNode):
            for key, value in node.value:
                nodes += [value] if key.tag == f"{_CORE}merge" else [key, value]
        elif isinstance(node, yaml.SequenceNode):
            nodes += node.value
        elif node.tag.startswith(_CORE) and node.tag.removeprefix(_CORE) not in ("str", "null"):
            found.add((node.end_mark.line, node.end_mark.column, node.value))
    return found
