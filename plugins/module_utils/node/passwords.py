"""The rule for weak passwords, which ``b2ct check`` and the API filter share.

Common passwords are a word with a few digits, or a pattern. So the estimate needs no list of them:
a word, a year and a pattern each count as one choice, however many characters they have.
"""

import math
import re

#: For the accounts of people.
MIN_LENGTH = 8
#: For oneadmin and the database.
MIN_SERVICE_LENGTH = 12
#: The API answers 1.7 million logins a day, which is about 2**29 in a year.
_MIN_BITS = 30
_WORD_BITS = 13
_YEAR_BITS = 7
_OBVIOUS_WORD_BITS = 6
_SIGN_BITS = 4
#: A pattern is at least this long: shorter ones are frequent in random passwords.
_MIN_PATTERN = 3
_MAX_EXAMINED = 64
_KEYBOARD = ("1234567890-=", "qwertyuiop[]", "asdfghjkl;'", "zxcvbnm,./")
#: Each row is shifted by about half a key.
_KEY_POSITIONS = {
    key: (row, column + row / 2)
    for row, keys in enumerate(_KEYBOARD)
    for column, key in enumerate(keys)
}
_WITHOUT_SHIFT = str.maketrans("!@#$%^&*()_+", "1234567890-=")
_LOOKALIKES = str.maketrans("@4310$57!", "aaeiossti")
#: The first words that somebody would try on this cloud.
_OBVIOUS_WORD = re.compile(r"passw(?:or)?d|(?:one)?admin|opennebula|secret|welcome")
#: Letters with at most single lookalikes between them, such as P@ssw0rd or OpenNebula.
_LETTERS = re.compile(
    r"[A-Za-z](?:[@4310$57!]?[a-z]|[A-Z][a-z]{2})+(?![A-Z])|[A-Z](?:[@4310$57!]?[A-Z])+"
)
_YEAR = re.compile(r"(?:19|20)\d\d")
#: Words that make up placeholders, such as ``change-me`` and ``<your password here>``.
_PLACEHOLDER = re.compile(
    r"(?:[\W_]{0,3}(?:change|replace|insert|enter|put|set|me|it|this|a|an|my|your|the|new|secret"
    r"|pass|word|wd|here|please|todo|fixme|placeholder|example|default|x))+[\W_]{0,3}",
    re.IGNORECASE,
)
#: The letters that follow each letter at least 8 times in the EFF's long list of English words.
USUAL_SUCCESSORS = {
    "a": "bcdefghiklmnprstuvwxyz",
    "b": "abeilorstuy",
    "c": "acehiklorstuy",
    "d": "abcdefgilmnoprsuwy",
    "e": "abcdefghilmnopqrstuvwxyz",
    "f": "aefilortuy",
    "g": "aeghilmnorsuy",
    "h": "abeilortuy",
    "i": "abcdefgklmnopqrstuvxz",
    "j": "aeiou",
    "k": "aeilnswy",
    "l": "abcdefiklmopstuvy",
    "m": "abeilmnopsuy",
    "n": "abcdefghijklmnoprstuvwy",
    "o": "abcdefgiklmnoprstuvwxyz",
    "p": "aehilnoprstuy",
    "q": "u",
    "r": "abcdefghiklmnoprstuvwy",
    "s": "acehiklmnopqstuwy",
    "t": "abcefhilmnorstuwyz",
    "u": "abcdefgilmnoprst",
    "v": "aeioy",
    "w": "adehilnors",
    "x": "aceipt",
    "y": "abcdeilmnoprst",
    "z": "aeiloyz",
}


def weakness(password: str, min_length: int = MIN_LENGTH) -> "tuple[str, str] | None":
    """Return why a password is weak, and a remedy; None if it is not. Neither text quotes it."""
    if len(password) < min_length:
        unit = "character" if len(password) == 1 else "characters"
        return f"is too short: it has {len(password)} {unit}", f"give one of {min_length} or more"
    if len(password) <= _MAX_EXAMINED and _PLACEHOLDER.fullmatch(password):
        return "is a placeholder", "give a real one"
    if _is_guessable(password[:_MAX_EXAMINED]):
        return (
            "is easy to guess: it is little more than a word, a number or a pattern",
            "give several words with dashes between them, or what 'openssl rand -hex 16' prints",
        )
    return None


def _is_guessable(password: str) -> bool:
    """Return whether a password is too common or too regular to withstand guessing."""
    # The cheapest way to build each beginning of the password, in bits.
    bits = [0.0] + [math.inf] * len(password)
    for start in range(len(password)):
        for length, cost in _pieces(password, start):
            bits[start + length] = min(bits[start + length], bits[start] + cost)
    return bits[-1] < _MIN_BITS


def _pieces(password: str, start: int) -> "list[tuple[int, float]]":
    """Return the length and the bits of each piece that the text at ``start`` can be read as."""
    rest = password[start:]
    first_bits = _character_bits(rest[0])
    pieces = [(1, first_bits)]
    if _YEAR.match(rest):
        pieces.append((4, _YEAR_BITS))
    obvious = _OBVIOUS_WORD.match(rest.lower().translate(_LOOKALIKES)[: len(rest)])
    if obvious:
        pieces.append((obvious.end(), _OBVIOUS_WORD_BITS))
    letters = _LETTERS.match(rest)
    if letters and _is_word(letters[0]):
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
    pairs = zip(word, word[1:])
    unusual_pairs = sum(second not in USUAL_SUCCESSORS.get(first, "") for first, second in pairs)
    return len(word) > _MIN_PATTERN and unusual_pairs <= len(word) // 7


def _are_neighbours(first: str, second: str) -> bool:
    """Return whether two keys are the same, or adjacent in the alphabet or on the keyboard."""
    if abs(ord(first) - ord(second)) <= 1:
        return True
    if first not in _KEY_POSITIONS or second not in _KEY_POSITIONS:
        return False
    row, column = _KEY_POSITIONS[first]
    other_row, other_column = _KEY_POSITIONS[second]
    return math.hypot(row - other_row, column - other_column) < 1.2
