"""What users can write into their objects, and b2ct does not expect."""

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st

from tests.support.doubles.oned.attributes import cdata
from tests.support.doubles.oned.methods import METHODS

SAMPLES = [
    "", " ", "YES", "10G", "-5", "1e999", "nan", "inf", "0x10", "٣", "²", "9" * 19, "9" * 5000,
    "9" * 400 + ".0", "0000-00-00", "9999-12-31", "$(true) `true`", "%s {0}", "\x9b2J\u202e",
    "a@example.org\nBcc: b@example.org", "a" * 3000 + "@example.org",
    "1 0 woken 9999999999 0 0 9 0",
]  # fmt: skip
#: Oned stores only what XML can carry.
ODD = st.sampled_from(SAMPLES) | st.text(
    st.characters(min_codepoint=32, exclude_categories=("Cs", "Cn")), max_size=8
)
#: The examples follow each other on one site, so a failing one cannot be repeated and shrunk.
ON_ONE_SITE = settings(
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)


def is_harmless(output: str) -> bool:
    """Return whether a text can be shown on a terminal."""
    return output.replace("\n", "").isprintable()


def garble(monkeypatch: pytest.MonkeyPatch, kind: str, number: int) -> None:
    """Let the double describe an object as oned does if an attribute contains ``]]>``."""
    signature, info = METHODS[f"one.{kind}.info"]

    def garbled(oned: object, user: object, oid: int, *flags: bool) -> str:
        text = info(oned, user, oid, *flags)
        attribute = cdata("ODD", "a]]>b") if oid == number else ""
        return text.replace("<TEMPLATE>", f"<TEMPLATE>{attribute}", 1)

    monkeypatch.setitem(METHODS, f"one.{kind}.info", (signature, garbled))
