"""Common and patterned passwords are refused; random ones and phrases are not."""

from __future__ import annotations

import random
import string

import pytest

from b2ct.inventory.secrets import check_secret

WEAK = """
    12345678 987654321098 19841204 112233445566 bbbbbbbbbbbb abcabcabcabc abcdefghijkl a1b2c3d4e5f6
    qwertyuiop12 azertyuiop12 1qaz2wsx3edc !QAZ2wsx#EDC 1q2w3e4r5t6y 123qweasdzxc
    iloveyou sunshine football trustno1 letmein12345 monkeymonkey michael1987 Summer2026!
    Password123! P@ssw0rd1234 administrator123 oneadmin1234 OpenNebula2026! Tr0ub4dor&3
"""


def problems(password: str, name: str = "vault_opennebula_user_passwords") -> list[str]:
    return [problem.message for problem in check_secret((name, "ada"), password, "vault.yml")]


@pytest.mark.parametrize("password", WEAK.split())
def test_weak_password_is_refused_without_being_shown(password: str) -> None:
    (message,) = problems(password)
    assert "is easy to guess" in message
    assert password not in message


@pytest.mark.parametrize("password", ["correct horse battery", "пароль-да-нет", "xK9#mQ2p"])
def test_phrase_or_random_password_is_accepted(password: str) -> None:
    assert problems(password) == []


@pytest.mark.parametrize(
    ("alphabet", "length"),
    [(string.hexdigits[:16], 32), (string.ascii_letters + string.digits, 16)],
)
def test_generated_passwords_are_accepted(alphabet: str, length: int) -> None:
    rng = random.Random(1)
    passwords = ["".join(rng.choices(alphabet, k=length)) for _ in range(200)]
    assert list(filter(problems, passwords)) == []


def test_password_that_a_device_has_set_is_not_judged() -> None:
    assert problems("12345678", "vault_fence_passwords") == []
