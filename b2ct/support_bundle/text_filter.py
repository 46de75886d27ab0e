"""Remove secrets from logs, including the many that b2ct does not know.

oned and its drivers log users' context, tokens and whole templates, in no fixed format. So the
filter uses an allowlist: it keeps a word only if it occurs in the source of b2ct or Ansible, or in
a node's programs or state. A password made of such words is hidden if it is in the vault, or
follows a name such as "password".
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
#: Programs truncate what they log, so a secret is also recognised by this many leading characters.
_SECRET_PREFIX_LENGTH: Final = 12
_SENSITIVE_NAME: Final = (
    r"(?i:passw\w*|passphrase|secret\w*|token\w*|credentials?|authorization|cookie|community|_kg\b"
    r"|(?:pass|pwd?|keys?|login)(?![a-z])|(?<![a-z])(?:pin|auth|context|script|raw|user_(?:data|inputs))(?![a-z]))"
)
#: The settings of site.yml whose values are also hidden wherever a log repeats them.
_SECRET_SETTING: Final = re.compile(r"(?i)passw|passphrase|secret|community|_kg$")
#: The options of a fence device that are shown. Agents have many names for their secrets.
_PUBLIC_OPTIONS: Final = re.compile(
    r"ip|ipport|plug|lanplus|ssl\w*|method|cipher|privlvl|delay|\w+_(?:timeout|wait)|snmp_version"
)
#: The rest of a line is hidden after these.
_BEFORE_SECRET: Final = re.compile(
    rf"""(?:{_SENSITIVE_NAME}[\\"']*(?:\s*[:=]|\s+(?=["']))
    | \b[A-Z][A-Z0-9_]*\ ?= | <(?=[A-Za-z!?][\w\[]*[\ >\[]) | Error\ parsing:
    | \brootpw\b | --[\w-]*(?:pass|secret|token)[\w-]* | \bpasswd/ | \w\?(?=\w+=)
    | \ -[pP](?![a-z]*\ -) | \ -u\ ?\w+: | \[hidden\])""",
    re.VERBOSE,
)
_URL_CREDENTIALS: Final = re.compile(r"(?<=://)\S*@")
#: Times, PIDs, the prefix of oned's log lines, SELinux categories, and JSON escapes.
_HARMLESS: Final = re.compile(
    r"\d{4}-\d\d-\d\dT|\d\d:\d\d:\d\d(?:[.,]\d+)?Z?|\[\d{1,7}\]|\[Z\d+\]\[\w{2,5}\]\[\w\]"
    r"|:s0\b(?:-s0)?(?::c\d+[.,]c\d+)?|\\[nt]"
)
_NUMBER: Final = re.compile(r"\d{1,5}(?:[kKMGT]i?B?|m?s|min|h|d)?", re.ASCII)
_WORD: Final = re.compile(r"[^\W_]+")
#: Character sequences that are common in passwords, and rare inside the words of a message.
_PASSWORD_LIKE: Final = re.compile(r"[!#$%&*?^~]\w|@\d|\d{4}(?:-\d{4}){2}|[\x00-\x1f\x7f]")
_PUNCTUATED: Final = re.compile(r"""(["'(\[{]*)(.*[^"')\]},:;.]|)(.*)""")


class TextFilter:
    """Hides the given secrets, and every word that is not in its vocabulary."""

    def __init__(self, secrets: Iterable[str]) -> None:
        forms: set[str] = set()
        #: Secrets that are too short to be searched for inside other words.
        self._short_secrets: set[str] = set()
        for secret in secrets:
            if secret_forms := set(_encoded_forms(secret)):
                forms |= secret_forms
            elif secret.strip():
                self._short_secrets.add(secret.strip())
        self._secrets = sorted(forms, key=len, reverse=True)
        self._secret_prefixes = {form[:_SECRET_PREFIX_LENGTH] for form in forms}
        self._vocabulary = set(_source_vocabulary())

    def learn(self, text: str) -> None:
        """Add the words of a secret-free text to the vocabulary."""
        self._vocabulary |= _vocabulary_of(text)

    def state(self, text: str) -> str:
        """Hide only the known secrets, in a text that is not expected to have any."""
        for secret in self._secrets:
            text = text.replace(secret, HIDDEN)
        return text

    def text(self, text: str) -> str:
        """Hide everything in an untrusted text that is, or could be, a secret."""
        text = self.state(text)
        for prefix in self._secret_prefixes:
            text = text.replace(prefix, HIDDEN)
        for secret in self._short_secrets:
            text = re.sub(rf"(?<![\w.:-]){re.escape(secret)}(?![.:-]?\w)", HIDDEN, text)
        text = "\n".join(map(_hide_after_secret_name, text.split("\n")))
        filter_token = cache(self._filter_token)
        return re.sub(r"\S+", lambda match: filter_token(match[0]), text)

    def site(self, data: object) -> str:
        """Return the data of a site.yml as YAML, with possible secrets hidden."""
        return yaml.safe_dump(self._filter_value(data), sort_keys=False)

    def _filter_value(self, value: object, *, is_secret: bool = False, parent_key: str = "") -> Any:  # noqa: ANN401 - YAML
        """Return YAML data with possible secrets hidden, recursively.

        Multi-line values are hidden entirely, as are all values below ``attributes`` or a key that
        suggests a secret. Other values are filtered word by word. Booleans, nulls and references to
        vault variables always stay.
        """
        if isinstance(value, dict):
            return {
                self._filter_key(key, position): self._filter_value(
                    item,
                    is_secret=is_secret or _may_be_secret(key, parent_key),
                    parent_key=key,
                )
                for position, (key, item) in enumerate(value.items(), 1)
            }
        if isinstance(value, list):
            return [self._filter_value(item, is_secret=is_secret) for item in value]
        if value is None or isinstance(value, bool) or vault_variable(value):
            return value
        if is_secret or "\n" in str(value):
            return HIDDEN
        return value if self.text(str(value)) == str(value) else self.text(str(value))

    def _filter_key(self, key: str, position: int) -> str:
        """Return a YAML key if the filter allows it, else a placeholder made unique by position."""
        return key if self.text(key) == key else f"{HIDDEN} {position}"

    def _filter_token(self, token: str) -> str:
        """Hide a token that is not allowed, keeping punctuation and allowed parts of a path."""
        if self._is_allowed(token):
            return token
        opening, core, closing = _PUNCTUATED.findall(token)[0]
        parts = core.split("/") if core.startswith("/") else [core]
        filtered_parts = (part if self._is_allowed(part) else HIDDEN for part in parts)
        return f"{opening}{'/'.join(filtered_parts)}{closing}"

    def _is_allowed(self, token: str) -> bool:
        """Return whether a token has only vocabulary words, short numbers and harmless parts."""
        return not _PASSWORD_LIKE.search(token) and all(
            word in self._vocabulary
            or _NUMBER.fullmatch(word)
            or ((word.istitle() or word.isupper()) and word.lower() in self._vocabulary)
            for word in _WORD.findall(_HARMLESS.sub(" ", token))
        )


def secret_settings(data: object) -> Iterator[str]:
    """Yield the values in the data of a site.yml whose keys name a secret."""
    if isinstance(data, list):
        for item in data:
            yield from secret_settings(item)
    elif isinstance(data, dict):
        for key, item in data.items():
            if isinstance(item, str) and _SECRET_SETTING.search(key) and not vault_variable(item):
                yield item
            else:
                yield from secret_settings(item)


def _may_be_secret(key: str, parent_key: str) -> bool:
    """Return whether the values below a key of site.yml must be hidden."""
    if parent_key == "options":
        return not _PUBLIC_OPTIONS.fullmatch(key)
    return bool(re.search(f"{_SENSITIVE_NAME}|^attributes$", key))


def _hide_after_secret_name(line: str) -> str:
    """Hide the rest of a line after a name that suggests a secret, and credentials in URLs."""
    if match := _BEFORE_SECRET.search(line):
        line = line[: match.end()].removesuffix(HIDDEN) + HIDDEN
    return _URL_CREDENTIALS.sub(f"{HIDDEN}@", line)


def _encoded_forms(secret: str) -> Iterator[str]:
    """Yield a secret in each form in which it may be logged: escaped, URL-quoted and Base64."""
    for form in forms_of(secret):
        yield from (form, quote(form), quote(form, safe=""), quote_plus(form))
        # Within a longer Base64 text, a secret can start at any of the three bytes of a group.
        for skipped in range(3):
            raw = form.encode()[skipped:]
            if len(raw) >= 6:
                yield base64.b64encode(raw[: len(raw) // 3 * 3]).decode()


def _vocabulary_of(text: str) -> set[str]:
    """Return the words of a trusted text that the filter may leave visible in logs.

    Numbers are left out. So are long words with digits, such as password123, which occur in
    programs' examples and could be real passwords.
    """
    tokens = set(_WORD.findall(text))
    vocabulary = {
        word for word in tokens if word.isalpha() or (len(word) < 9 and not word.isdigit())
    }
    return vocabulary | {word.lower() for word in vocabulary}


@cache
def _source_vocabulary() -> frozenset[str]:
    """Return the initial vocabulary: the words in the source of b2ct and Ansible's modules."""
    ansible = find_spec("ansible")
    assert ansible is not None
    files = (
        *Path(__file__).parents[1].glob("*/**/*.py"),
        *Path(__file__).parents[1].glob("check/data/*.txt"),
        *Path(str(ansible.origin)).parent.glob("modules/*.py"),
        *collection_folder("roles").glob("*/tasks/*.yml"),
        *collection_folder("plugins").rglob("*.py"),
        *collection_folder("plugins").rglob("*.txt"),
        *data_folder("kickstart_templates").rglob("*.sh"),
    )
    calendar = "Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec"
    return frozenset(
        _vocabulary_of(" ".join([calendar, *(file.read_text("utf-8") for file in files)]))
    )
