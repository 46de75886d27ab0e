"""Unexpected attribute values that users can store in their OpenNebula objects."""

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st

from tests.support.doubles.oned.attributes import cdata
from tests.support.doubles.oned.methods import METHODS

ODD_SAMPLES = [
    "", " ", "YES", "10G", "-5", "1e999", "nan", "inf", "0x10", "٣", "²", "9" * 19, "9" * 5000,
    "9" * 400 + ".0", "0000-00-00", "9999-12-31", "$(true) `true`", "%s {0}", "\x9b2J\u202e",
    "a@example.org\nBcc: b@example.org", "a" * 3000 + "@example.org",
    "1 0 woken 9999999999 0 0 9 0",
]  # fmt: skip
#: oned stores only characters that XML can carry.
ODD_TEXTS = st.sampled_from(ODD_SAMPLES) | st.text(
    st.characters(min_codepoint=32, exclude_categories=("Cs", "Cn")), max_size=8
)
#: All examples run in turn on the same site, so a failing example cannot be replayed or shrunk.
ON_ONE_SITE = settings(
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)


def is_harmless(output: str) -> bool:
    """Return whether a text is safe for a terminal: only printable characters and newlines."""
    return output.replace("\n", "").isprintable()


def corrupt_info_xml(monkeypatch: pytest.MonkeyPatch, kind: str, object_id: int) -> None:
    """Make the fake oned return broken XML for an object, as when a value contains ``]]>``."""
    signature, original_info = METHODS[f"one.{kind}.info"]

    def garbled(oned: object, user: object, oid: int, *flags: bool) -> str:
        """Return an object's XML; the chosen object gets an attribute that ends its CDATA early."""
        xml = original_info(oned, user, oid, *flags)
        attribute = cdata("ODD", "a]]>b") if oid == object_id else ""
        return xml.replace("<TEMPLATE>", f"<TEMPLATE>{attribute}", 1)

    monkeypatch.setitem(METHODS, f"one.{kind}.info", (signature, garbled))
