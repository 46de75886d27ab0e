"""A question of `b2ct new`, and the checks that several questions share."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from b2ct.model.types import PATTERNS
from b2ct.new.defaults import WorkstationDefaults

AnswerCheck = Callable[[str], str]

#: The answer that leaves an optional part out.
NONE: Final = "none"
YES: Final = "yes"
NO: Final = "no"


@dataclass(frozen=True)
class Condition:
    """The kind of site that a question applies to.

    ``holds`` tests the earlier answers. ``subject`` names such a site in messages, such as "an HA
    pair". ``remedy`` is the option that makes a site one of them, such as "--controls 2".
    """

    holds: Callable[[Mapping[str, str]], bool]
    subject: str
    remedy: str


@dataclass(frozen=True)
class Field:
    """A question of `b2ct new`. Without a ``question`` text it is only an option.

    ``default`` returns the proposed answer, or "" if there is none. ``conflict`` returns why a
    valid answer contradicts the earlier ones, or "". At a terminal, ``preface`` is shown above the
    question.

    Scripts answer the questions in order, so a new question must depend on an answer that existing
    scripts do not give. At a prompt, that can be a second word, which answers the field named by
    ``second_word``.

    The option of an ``is_flag`` field takes no value, and answers yes.
    """

    key: str
    question: str
    help: str
    check: AnswerCheck
    default: Callable[[WorkstationDefaults, Mapping[str, str]], str] = lambda workstation, _: ""
    conflict: Callable[[Mapping[str, str]], str] = lambda answers: ""
    preface: tuple[str, ...] = ()
    only: Condition | None = None
    second_word: str = ""
    is_flag: bool = False

    def applies(self, answers: Mapping[str, str]) -> bool:
        """Return whether this question applies, given the earlier answers."""
        return self.only is None or self.only.holds(answers)

    @property
    def option(self) -> str:
        """The command line option."""
        return f"--{self.key.replace('_', '-')}"


def fits_type(value_type: Any) -> AnswerCheck:  # noqa: ANN401 - a type
    """Return a check that accepts what site.yml accepts for a pydantic type.

    The check returns the normalized text. It raises ValueError with the type's own message, or with
    the description of the pattern that the text does not match.
    """
    adapter = TypeAdapter(value_type)

    def check(text: str) -> str:
        try:
            return str(adapter.validate_python(text))
        except ValidationError as error:
            first_error = error.errors()[0]
            context = first_error.get("ctx", {})
            if "error" in context:
                raise ValueError(str(context["error"])) from None
            expected = PATTERNS.get(context.get("pattern", ""), "something else")
            raise ValueError(f"{text!r} is not valid; write {expected}") from None

    return check


def list_of(check: AnswerCheck) -> AnswerCheck:
    """Return a check for a list of values, separated by commas or spaces.

    It applies ``check`` to each value, drops duplicates, and joins the values with spaces.
    """

    def check_each(text: str) -> str:
        return " ".join(dict.fromkeys(map(check, re.findall(r"[^\s,]+", text) or [text])))

    return check_each


def or_none(check: AnswerCheck) -> AnswerCheck:
    """Return a check that accepts ``none`` or ``no``, and otherwise applies ``check``."""
    return lambda text: NONE if text.lower() in (NONE, NO) else check(text)


def number_between(minimum: int, maximum: int = 200) -> AnswerCheck:
    """Return a check that accepts an integer between two limits, inclusive."""

    def check(text: str) -> str:
        if not text.isdecimal() or not minimum <= int(text) <= maximum:
            raise ValueError(f"{text!r} is not valid; write a number from {minimum} to {maximum}")
        return str(int(text))

    return check


def check_yes_or_no(text: str) -> str:
    """Return ``yes`` or ``no`` for that word or its first letter."""
    for answer in (YES, NO):
        if text.lower() in (answer, answer[0]):
            return answer
    raise ValueError(f"{text!r} is not valid; write {YES} or {NO}")


def check_user_name(text: str) -> str:
    """Validate the name of a user on a BMC or a disk array."""
    if not re.fullmatch(r"[\w.@-]+", text, re.ASCII):
        raise ValueError(f"{text!r} is not a user name; write letters, digits and . _ - @")
    return text


def answer_values(answers: Mapping[str, str], key: str) -> tuple[str, ...]:
    """Return the values of a validated answer; empty if it is ``none`` or missing."""
    answer = answers.get(key, NONE)
    return () if answer == NONE else tuple(answer.split())
