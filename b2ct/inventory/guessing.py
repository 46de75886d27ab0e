"""Estimate how hard a password is to guess.

Common passwords are a word with a few digits, or a pattern. So the estimate needs no list of them:
a word, a year and a pattern each count as one choice, however many characters they have.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from functools import cache
from itertools import pairwise
from typing import Final

#: The API answers 1.7 million logins a day, which is about 2**29 in a year.
_MIN_BITS: Final = 30
_WORD_BITS: Final = 13
_YEAR_BITS: Final = 7
_OBVIOUS_WORD_BITS: Final = 6
_SIGN_BITS: Final = 4
#: A pattern is at least this long: shorter ones are frequent in random passwords.
_MIN_PATTERN: Final = 3
_MIN_PAIR_COUNT: Final = 8
_MAX_EXAMINED: Final = 64
_KEYBOARD: Final = ("1234567890-=", "qwertyuiop[]", "asdfghjkl;'", "zxcvbnm,./")
#: Each row is shifted by about half a key.
_KEY_POSITIONS: Final = {
    key: (row, column + row / 2)
    for row, keys in enumerate(_KEYBOARD)
    for column, key in enumerate(keys)
}
_WITHOUT_SHIFT: Final = str.maketrans("!@#$%^&*()_+", "1234567890-=")
_LOOKALIKES: Final = str.maketrans("@4310$57!", "aaeiossti")
#: The first words that somebody would try on this cloud.
_OBVIOUS_WORD: Final = re.compile(r"passw(?:or)?d|(?:one)?admin|opennebula|secret|welcome")
#: Letters with at most single lookalikes between them, such as P@ssw0rd or OpenNebula.
_LETTERS: Final = re.compile(
    r"[A-Za-z](?:[@4310$57!]?[a-z]|[A-Z][a-z]{2})+(?![A-Z])|[A-Z](?:[@4310$57!]?[A-Z])+"
)
_YEAR: Final = re.compile(r"(?:19|20)\d\d")


def is_guessable(password: str) -> bool:
    """Return whether a password is too common or too regular to withstand guessing."""
    password = password[:_MAX_EXAMINED]
    # The cheapest way to build each beginning of the password, in bits.
    bits = [0.0] + [math.inf] * len(password)
    for start in range(len(password)):
        for length, cost in _pieces(password, start):
            bits[start + length] = min(bits[start + length], bits[start] + cost)
    return bits[-1] < _MIN_BITS


def _pieces(password: str, start: int) -> list[tuple[int, float]]:
    """Return the length and the bits of each piece that the text at ``start`` can be read as."""
    rest = password[start:]
    first_bits = _character_bits(rest[0])
    pieces = [(1, first_bits)]
    if _YEAR.match(rest):
        pieces.append((4, _YEAR_BITS))
    if obvious := _OBVIOUS_WORD.match(rest.lower().translate(_LOOKALIKES)[: len(rest)]):
        pieces.append((obvious.end(), _OBVIOUS_WORD_BITS))
    if (letters := _LETTERS.match(rest)) and _is_word(letters[0]):
        pieces.append((letters.end(), _WORD_BITS + 1.5 * max(letters.end() - 8, 0)))
    keys = rest.lower().translate(_WITHOUT_SHIFT)
    for length in range(_MIN_PATTERN, len(rest) + 1):
        if rest[:length].lower() in password[: start + length - 1].lower():
            pieces.append((length, 2))
        if all(map(_are_neighbours, keys[: length - 1], keys[1:length])):
            pieces.append((length, first_bits + math.log2(2 * length)))
        # Two patterns in turns, such as a1b2c3.
        if length >= 2 * _MIN_PATTERN and all(map(_are_neighbours, keys, keys[2:length])):
            pieces.append((length, 2 * first_bits + math.log2(4 * length)))
    return pieces


def _character_bits(character: str) -> float:
    if character.isdigit():
        return math.log2(10)
    if character.isalpha():
        return math.log2(26 if character.islower() else 52)
    return _SIGN_BITS


def _is_word(letters: str) -> bool:
    """Return whether a run of letters is spelt like a word, or like several words in a row."""
    word = letters.lower().translate(_LOOKALIKES)
    unusual_pairs = sum(pair not in _usual_pairs() for pair in pairwise(word))
    return len(word) > _MIN_PATTERN and unusual_pairs <= len(word) // 7


@cache
def _usual_pairs() -> frozenset[tuple[str, str]]:
    """Return the pairs of letters that are frequent in the EFF's list of English words."""
    from passlib.pwd import default_wordsets

    counts = Counter(pairwise(" ".join(default_wordsets["eff_long"])))
    return frozenset(pair for pair, count in counts.items() if count >= _MIN_PAIR_COUNT)


def _are_neighbours(first: str, second: str) -> bool:
    """Return whether two keys are the same, or adjacent in the alphabet or on the keyboard."""
    if abs(ord(first) - ord(second)) <= 1:
        return True
    if first not in _KEY_POSITIONS or second not in _KEY_POSITIONS:
        return False
    return math.dist(_KEY_POSITIONS[first], _KEY_POSITIONS[second]) < 1.2
