"""Keep secrets out of logs, although most of them are unknown here.

oned and its drivers log users' context, tokens and whole templates, in no fixed form. So a word
is kept only if it is known: it is in the source of b2ct or Ansible, or in a node's programs or
state. A password of such words is hidden if it is in the vault, or follows a telling name.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Iterator
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, quote_plus

import yaml

from b2ct.data import collection_folder, data_folder
from b2ct.model.vault_values import vault_variable
from b2ct.text.redact import forms_of

HIDDEN: Final = "[hidden]"
#: Programs cut what they log, so this many characters of a secret's start hide the rest.
_START: Final = 12
_TELLING_NAME: Final = (
    r"(?i:passw\w*|passphrase|secret\w*|token\w*|credentials?|authorization|cookie"
    r"|(?:pass|pwd?|keys?|login)(?![a-z])|(?<![a-z])(?:pin|auth|context|script|raw|user_(?:data|inputs))(?![a-z]))"
)
#: The rest of a line is hidden after these.
_BEFORE_SECRET: Final = re.compile(
    rf"""(?:{_TELLING_NAME}[\\"']*(?:\s*[:=]|\s+(?=["']))
    | \b[A-Z][A-Z0-9_]*\ ?= | <(?=[A-Za-z!?][\w\[]*[\ >\[]) | Error\ parsing:
    | \brootpw\b | --[\w-]*(?:pass|secret|token)[\w-]* | \bpasswd/ | \w\?(?=\w+=)
    | \ -[pP](?![a-z]*\ -) | \ -u\ ?\w+: | \[hidden\])""",
    re.VERBOSE,
)
_LOGIN_IN_URL: Final = re.compile(r"(?<=://)\S*@")
#: Times, process IDs, the head of oned's lines, SELinux's categories, and JSON's escapes.
_HARMLESS: Final = re.compile(
    r"\d{4}-\d\d-\d\dT|\d\d:\d\d:\d\d(?:[.,]\d+)?Z?|\[\d{1,7}\]|\[Z\d+\]\[\w{2,5}\]\[\w\]"
    r"|:s0\b(?:-s0)?(?::c\d+[.,]c\d+)?|\\[nt]"
)
_NUMBER: Final = re.compile(r"\d{1,5}(?:[kKMGT]i?B?|m?s|min|h|d)?", re.ASCII)
_WORD: Final = re.compile(r"[^\W_]+")
#: Such signs are in passwords, and rarely inside the words of a message.
_ODD: Final = re.compile(r"[!#$%&*?^~]\w|@\d|\d{4}(?:-\d{4}){2}|[\x00-\x1f\x7f]")
_PUNCTUATED: Final = re.compile(r"""(["'(\[{]*)(.*[^"')\]},:;.]|)(.*)""")


class TextFilter:
    """Hides the secrets that it is given, and each word that it has not learnt."""

    def __init__(self, secrets: Iterable[str]) -> None:
        spellings = {form for secret in secrets for form in _spellings(secret)}
        self._secrets = sorted(spellings, key=len, reverse=True)
        self._starts = {form[:_START] for form in spellings}
        self._words = set(_source_words())

    def learn(self, text: str) -> None:
        """Add the words of a text that has no secrets."""
        self._words |= _words(text)

    def state(self, text: str) -> str:
        """Return a text that should have no secrets, without those that are known."""
        for secret in self._secrets:
            text = text.replace(secret, HIDDEN)
        return text

    def text(self, text: str) -> str:
        """Return only the harmless parts of any text."""
        text = self.state(text)
        for start in self._starts:
            text = text.replace(start, HIDDEN)
        text = "\n".join(map(_until_secret, text.split("\n")))
        shown = cache(self._shown)
        return re.sub(r"\S+", lambda match: shown(match[0]), text)

    def site(self, data: object) -> str:
        """Return the data of a site.yml as YAML."""
        return yaml.safe_dump(self._values(data), sort_keys=False)

    def _values(self, value: object, *, is_secret: bool = False) -> Any:  # noqa: ANN401 - YAML
        if isinstance(value, dict):
            return {
                self._key(key, number): self._values(
                    part,
                    is_secret=is_secret or bool(re.search(f"{_TELLING_NAME}|^attributes$", key)),
                )
                for number, (key, part) in enumerate(value.items(), 1)
            }
        if isinstance(value, list):
            return [self._values(part, is_secret=is_secret) for part in value]
        if value is None or isinstance(value, bool) or vault_variable(value):
            return value
        if is_secret or "\n" in str(value):
            return HIDDEN
        return value if self.text(str(value)) == str(value) else self.text(str(value))

    def _key(self, key: str, number: int) -> str:
        return key if self.text(key) == key else f"{HIDDEN} {number}"

    def _shown(self, token: str) -> str:
        if self._is_known(token):
            return token
        opening, core, closing = _PUNCTUATED.findall(token)[0]
        parts = core.split("/") if core.startswith("/") else [core]
        shown = (part if self._is_known(part) else HIDDEN for part in parts)
        return f"{opening}{'/'.join(shown)}{closing}"

    def _is_known(self, token: str) -> bool:
        return not _ODD.search(token) and all(
            word in self._words
            or _NUMBER.fullmatch(word)
            or ((word.istitle() or word.isupper()) and word.lower() in self._words)
            for word in _WORD.findall(_HARMLESS.sub(" ", token))
        )


def _until_secret(line: str) -> str:
    if mark := _BEFORE_SECRET.search(line):
        line = line[: mark.end()].removesuffix(HIDDEN) + HIDDEN
    return _LOGIN_IN_URL.sub(f"{HIDDEN}@", line)


def _spellings(secret: str) -> Iterator[str]:
    for form in forms_of(secret):
        yield from (form, quote(form), quote(form, safe=""), quote_plus(form))
        # In a longer Base64 text, a secret starts at any of three places of a group.
        for skipped in range(3):
            raw = form.encode()[skipped:]
            if len(raw) >= 6:
                yield base64.b64encode(raw[: len(raw) // 3 * 3]).decode()


def _words(text: str) -> set[str]:
    """Leave out numbers and words such as password123, which the examples of programs have."""
    found = set(_WORD.findall(text))
    words = {word for word in found if word.isalpha() or (len(word) < 9 and not word.isdigit())}
    return words | {word.lower() for word in words}


@cache
def _source_words() -> frozenset[str]:
    ansible = find_spec("ansible")
    assert ansible is not None
    files = (
        *Path(__file__).parents[1].glob("*/**/*.py"),
        *Path(__file__).parents[1].glob("check/data/*.txt"),
        *Path(str(ansible.origin)).parent.glob("modules/*.py"),
        *collection_folder("roles").glob("*/tasks/*.yml"),
        *collection_folder("plugins").rglob("*.py"),
        *data_folder("kickstart_templates").rglob("*.sh"),
    )
    calendar = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec"
    return frozenset(_words(" ".join([calendar, *(file.read_text("utf-8") for file in files)])))
