"""Tests that any quoted value is parsed back as exactly one argument with that value."""

from __future__ import annotations

import shlex
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from b2ct.errors import B2ctError
from b2ct.render.quoting import (
    kickstart_quote,
    one_line,
    shell_quote,
    shell_quote_all,
    shell_unquote,
)

pytestmark = pytest.mark.integration

SINGLE_LINE_TEXT = st.text(st.characters(exclude_categories=("Cc", "Cs", "Zl", "Zp")), max_size=40)
SPECIAL_TOKENS = st.sampled_from(
    ["$(reboot)", "`id`", "a b", "'", '"', "\\", "\\'", "#x", "%end", "-n", "", "é", "*", "~", "!x"]
)
ANY_VALUE = st.one_of(
    SINGLE_LINE_TEXT, SPECIAL_TOKENS, st.lists(SPECIAL_TOKENS, max_size=5).map("".join)
)


@given(ANY_VALUE)
def test_kickstart_quoted_value_parses_back_as_one_argument(value):
    assert shlex.split(f"x {kickstart_quote(value)} y", comments=True) == ["x", value, "y"]
    assert shlex.split(f"x --o={kickstart_quote(value)}", comments=True) == ["x", f"--o={value}"]


@given(ANY_VALUE)
def test_shell_unquote_and_shlex_reverse_shell_quote(value):
    assert shell_unquote(shell_quote(value)) == value
    assert shlex.split(shell_quote(value)) == [value]


@pytest.mark.parametrize("shell", [["bash"], ["dash"], ["busybox", "sh"]])
@settings(max_examples=5)
@given(st.lists(ANY_VALUE, min_size=30, max_size=60))
def test_real_shells_parse_quoted_arguments_back_unchanged(shell, values):
    script = f"printf '%s\\0' {shell_quote_all(values)}"
    result = subprocess.run([*shell, "-c", script], capture_output=True, check=True)
    assert result.stdout.decode().split("\0")[:-1] == values
    assert result.stderr == b""


@pytest.mark.parametrize("value", ["a\nb", "a\rb", "\x00", "\x1b[2J", "\x85", "\u2028", "a\u2029"])
@pytest.mark.parametrize("quote", [one_line, shell_quote, kickstart_quote])
def test_quoting_rejects_line_breaks_and_control_characters(quote, value):
    with pytest.raises(B2ctError, match="control character"):
        quote(value)
