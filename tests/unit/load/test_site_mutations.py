"""Fuzz site files: each one either loads, or gets problems reported with file and line."""

from __future__ import annotations

import copy
import tempfile
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner
from hypothesis import HealthCheck, Phase, find, given, settings
from hypothesis import strategies as st

from b2ct import show
from b2ct.cli import main
from b2ct.errors import B2ctError, ProblemsError
from b2ct.inventory import inventory
from b2ct.load.document import parse
from b2ct.load.site import check_document
from b2ct.load.text import decode
from b2ct.model import Site
from tests.support.sites.mutations import value_paths
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

EXAMPLE_TEXT = (Path(__file__).parents[3] / "inventories" / "example" / "site.yml").read_text()
FILE = Path("site.yml")

fast_settings = settings(max_examples=80, deadline=None, suppress_health_check=list(HealthCheck))
thorough_settings = settings(
    max_examples=1000, deadline=None, suppress_health_check=list(HealthCheck)
)


def load_or_check_errors(raw: bytes) -> Site | None:
    """Return the loaded site; if it is invalid, assert well-formed problems and return None."""
    try:
        site = check_document(parse(decode(raw, "site.yml"), "site.yml"), FILE).site
    except ProblemsError as error:
        assert error.problems
        # YAML 1.1 breaks lines at NEL and U+2028 too.
        line_breaks = (b"\n", b"\r", b"\xc2\x85", "\u2028".encode(), "\u2029".encode())
        max_line = sum(raw.count(line_break) for line_break in line_breaks) + 2
        for problem in error.problems:
            assert problem.file == "site.yml"
            assert 0 <= problem.line <= max_line
            assert problem.message.strip()
            assert "\n" not in str(problem)
            assert len(str(problem)) < 1500
        return None
    derive_outputs(site)
    return site


def derive_outputs(site: Site) -> None:
    """Build the inventory and every ``b2ct show`` format, to check that none of them crashes."""
    inventory(site)
    picture = show.picture(site)
    show.text(picture)
    show.svg(picture)
    show.html(picture)
    show.json_text(site)


# -- mutations of the data

junk_values = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(allow_nan=True),
    st.text(max_size=20),
    st.sampled_from(
        [
            *("rest", "dhcp", "auto", "10.20.0.1", "10.20.0.255", "0.0.0.0/0", "::/0", "::1"),
            *("255.255.255.255", "fe80::1", "2001:db8::/64", "40GiB", "0", "1e9", "9" * 400),
            *(
                "service",
                "private",
                "bond0",
                "eno1",
                "box",
                "/",
                "/boot",
                "sda",
                "usb-x",
                "centos-6",
            ),
            *("debian-13", "Etc/UTC", "../..", "ssh-rsa AAAA", "00:00:00:00:00:00", "{{ x }}"),
        ]
    ),
    st.lists(st.text(max_size=5), max_size=3),
    st.dictionaries(st.text(max_size=8), st.text(max_size=5), max_size=3),
)


BASE_DATA = yaml.safe_load(BASE)
VALUE_PATHS = value_paths(BASE_DATA)


@st.composite
def mutated_data(draw: st.DrawFn) -> Any:
    """Draw the base site's data with up to four values replaced, removed, renamed or copied."""
    data = copy.deepcopy(BASE_DATA)
    for _ in range(draw(st.integers(1, 4))):
        path = draw(st.sampled_from(VALUE_PATHS))
        parent = data
        try:
            for key in path[:-1]:
                parent = parent[key]
            parent[path[-1]]
        except (KeyError, IndexError, TypeError):
            continue
        if isinstance(parent, str):  # An earlier mutation replaced a list with a string.
            continue
        mutation = draw(st.sampled_from(["replace", "remove", "rename", "move", "repeat"]))
        if mutation == "replace":
            parent[path[-1]] = draw(junk_values)
        elif mutation == "remove":
            del parent[path[-1]]
        elif mutation == "rename" and isinstance(parent, dict):
            parent[draw(st.text(max_size=12))] = parent.pop(path[-1])
        elif mutation == "move" and isinstance(parent, dict):
            source = draw(st.sampled_from(VALUE_PATHS))
            parent[path[-1]] = value_at(source)
        elif mutation == "repeat" and isinstance(parent, dict):
            parent[f"{path[-1]}2"] = copy.deepcopy(parent[path[-1]])
    return data


def value_at(path: tuple[Any, ...]) -> Any:
    """Return a copy of the base site's value at this path."""
    value = BASE_DATA
    for key in path:
        value = value[key]
    return copy.deepcopy(value)


def to_yaml_bytes(data: Any) -> bytes:
    return yaml.safe_dump(data, allow_unicode=True, sort_keys=False).encode("utf-8", "replace")


# -- mutations of the text


@st.composite
def mutated_text(draw: st.DrawFn) -> bytes:
    """Draw a site file with up to five spans replaced by random text or YAML syntax."""
    text = draw(st.sampled_from([BASE, EXAMPLE_TEXT]))
    for _ in range(draw(st.integers(1, 5))):
        if not text:
            break
        start = draw(st.integers(0, len(text) - 1))
        length = draw(st.integers(0, 30))
        replacement = draw(
            st.one_of(
                st.text(max_size=10),
                st.sampled_from(
                    [
                        *("\t", "\n", "\x00", "{", "}", "[", "]", "&a ", "*a", "<<: *a", "!!x "),
                        *("- ", "? ", ": ", "|\n", "'", '"', "---\n", "...\n", "%TAG ! x\n"),
                        *("\u2028", "#"),
                    ]
                ),
            )
        )
        text = text[:start] + replacement + text[start + length :]
    return text.encode("utf-8", "surrogatepass")


@given(mutated_data())
@fast_settings
def test_mutated_data_loads_or_is_rejected_cleanly(data: Any) -> None:
    load_or_check_errors(to_yaml_bytes(data))


@given(mutated_text())
@fast_settings
def test_mutated_text_loads_or_is_rejected_cleanly(raw: bytes) -> None:
    load_or_check_errors(raw)


@given(st.binary(max_size=300))
@fast_settings
def test_random_bytes_load_or_are_rejected_cleanly(raw: bytes) -> None:
    load_or_check_errors(raw)


@given(st.one_of(mutated_text(), mutated_data().map(to_yaml_bytes)))
@settings(fast_settings, max_examples=25)
def test_check_and_show_exit_with_0_or_2_on_any_mutation(raw: bytes) -> None:
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "site.yml").write_bytes(raw)
        for arguments in (["check", folder], ["show", folder, "-o", f"{folder}/out.svg"]):
            result = CliRunner().invoke(main, arguments)
            assert result.exit_code in (0, 2)
            assert result.exception is None or isinstance(result.exception, SystemExit)
            assert "Traceback" not in result.output
        assert (Path(folder) / "out.svg").exists() == (result.exit_code == 0)


@pytest.mark.fuzz
@given(mutated_data())
@thorough_settings
def test_long_fuzz_of_mutated_data_never_crashes(data: Any) -> None:
    load_or_check_errors(to_yaml_bytes(data))


@pytest.mark.fuzz
@given(mutated_text())
@thorough_settings
def test_long_fuzz_of_mutated_text_never_crashes(raw: bytes) -> None:
    load_or_check_errors(raw)


@pytest.mark.fuzz
@given(st.binary(max_size=2000))
@thorough_settings
def test_long_fuzz_of_random_bytes_never_crashes(raw: bytes) -> None:
    load_or_check_errors(raw)


@pytest.mark.parametrize("is_valid", [True, False])
def test_mutations_produce_both_valid_and_invalid_sites(is_valid: bool) -> None:
    """The fuzz tests would prove little if every mutation were rejected."""
    # find() raises NoSuchExample if none of thousands of mutations has this outcome.
    find(
        mutated_data(),
        lambda data: (
            data != BASE_DATA
            and (load_or_check_errors(to_yaml_bytes(data)) is not None) is is_valid
        ),
        settings=settings(
            thorough_settings, derandomize=True, database=None, phases=[Phase.generate]
        ),
    )


@pytest.mark.parametrize("raw", [b"", b"\xff\xfe", b"a" * 100_000, b"[" * 100_000, b"- " * 50_000])
def test_empty_binary_or_deeply_nested_file_is_rejected(raw: bytes) -> None:
    with pytest.raises(B2ctError):
        check_document(parse(decode(raw, "site.yml"), "site.yml"), FILE)
