"""Common and patterned passwords are refused; random ones and phrases are not."""

from __future__ import annotations

import random
import string
from collections import Counter
from itertools import pairwise

import pytest
from passlib.pwd import default_wordsets

from b2ct.inventory.secrets import check_secret
from b2ct.shared.node.passwords import USUAL_SUCCESSORS
from b2ct.shared.node.programs.guard.values import RejectionError
from tests.support.node.allow_list import StubOned, filtered_arguments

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


@pytest.mark.parametrize(
    "password", ["correct-horse-battery", "пароль-да-нет", "xK9#mQ2p", "]}%~a^;@\\,!|"]
)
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


def test_blank_that_oned_refuses_is_allowed_only_in_a_linux_password() -> None:
    (message,) = problems("correct horse battery")
    assert "holds a blank" in message
    assert problems("correct horse battery", "vault_admin_passwords") == []


@pytest.mark.parametrize("password", ["x7", "change-me", *WEAK.split()[::9]])
@pytest.mark.parametrize(
    ("method", "before", "after"),
    [
        ("user.passwd", [2], []),
        ("user.allocate", ["eve"], []),
        ("user.allocate", ["eve"], ["core", [1]]),
        ("user.allocate", ["eve"], ["public", [1]]),
        ("user.chauth", [2, "core"], []),
    ],
)
def test_filter_refuses_what_check_refuses(password, method, before, after) -> None:
    oned = StubOned(user_2="<AUTH_DRIVER>core</AUTH_DRIVER>")
    with pytest.raises(RejectionError) as raised:
        filtered_arguments(method, *before, password, *after, oned=oned)
    (message,) = problems(password)
    assert message.partition(" ")[2] in str(raised.value)
    assert password not in str(raised.value)
    assert "xK9#mQ2p" in filtered_arguments(method, *before, "xK9#mQ2p", *after, oned=oned)


def test_filter_does_not_judge_what_is_no_password() -> None:
    assert filtered_arguments("user.allocate", "eve", "unused", "ldap", [1])
    assert filtered_arguments("user.chauth", 2, "x509", "/CN=Eve")
    assert filtered_arguments("user.chauth", 2, "core", "")


def test_usual_pairs_of_letters_are_those_of_the_effs_word_list() -> None:
    counts = Counter(pairwise(" ".join(default_wordsets["eff_long"])))
    for first in string.ascii_lowercase:
        frequent = [second for second in string.ascii_lowercase if counts[first, second] >= 8]
        assert list(USUAL_SUCCESSORS[first]) == frequent
