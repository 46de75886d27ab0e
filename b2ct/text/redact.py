"""Remove secrets from text for people: logs, reports, the terminal."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable

#: The text that replaces a secret.
HIDDEN = "[secret]"
#: Shorter secrets would match inside many words; such short passwords are refused elsewhere.
_MIN_SECRET_LENGTH = 4


class Redactor:
    """Replaces secrets in a text, also where JSON, YAML or repr escaped them."""

    def __init__(self, secrets: Iterable[str]) -> None:
        forms: set[str] = set()
        for secret in secrets:
            forms.update(forms_of(secret))
        longest_first = sorted(forms, key=lambda form: (-len(form), form))
        self._pattern = re.compile("|".join(map(re.escape, longest_first))) if forms else None

    def __call__(self, text: str) -> str:
        """Return the text with every secret replaced."""
        return self._pattern.sub(HIDDEN, text) if self._pattern else text


def forms_of(secret: str) -> Iterable[str]:
    """Yield a secret and its parts, each plain and as JSON and ``repr`` would escape it."""
    # A multi-line secret, such as a key, may be logged line by line. The files of apt and dnf have
    # the password of user:password on a separate line.
    for line in (secret, *secret.splitlines(), *re.findall(r"\A[^\s:]+:(\S{8,})\Z", secret)):
        stripped = line.strip()
        if len(stripped) >= _MIN_SECRET_LENGTH and not stripped.startswith("-----"):
            yield stripped
            yield json.dumps(stripped)[1:-1]
            yield json.dumps(stripped, ensure_ascii=False)[1:-1]
            yield repr(stripped)[1:-1]
