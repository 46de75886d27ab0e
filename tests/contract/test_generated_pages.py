"""The generated reference is committed, complete and up to date."""

from __future__ import annotations

import re
import runpy
from pathlib import Path
from typing import Any

import pytest

from b2ct.cli import COMMANDS

ROOT = Path(__file__).resolve().parents[2]
REFERENCE = ROOT / "docs" / "reference"


def load_tool(name: str) -> dict[str, Any]:
    """Load a script from tools/ and return its globals."""
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "tools")
        return runpy.run_path(str(ROOT / "tools" / name))


def test_site_yml_reference_is_up_to_date() -> None:
    text = load_tool("site-reference")["Reference"]().text()
    assert (REFERENCE / "site.md").read_text() == text, "run: make docs"


def test_link_to_another_settings_section_is_marked_with_like() -> None:
    """In the site.yml reference, a setting that only shares another's format links with "like".

    For example, SBD disks take the same settings as SAN LUNs, but are unrelated to them. A link
    without "like" must lead to the setting's own subsection.
    """
    text = (REFERENCE / "site.md").read_text()
    assert "| `luns` | by name: [san.luns.NAME](#sanlunsname) |" in text
    assert "| `disk` | like [hardware.NAME.disk](#hardwarenamedisk) |" in text
    for section in re.split(r"(?m)^##+ ", text)[1:]:
        heading = section.partition("\n")[0]
        unmarked_link = r"(?m)^\| `(\w+)` \|[^|]*(?<!like) \[([\w.]+)\]\(#(?!releases)"
        for key, target in re.findall(unmarked_link, section):
            assert target.removesuffix(".NAME") == f"{heading}.{key}"


def test_command_reference_is_up_to_date() -> None:
    text = load_tool("command-reference")["page"]()
    assert (REFERENCE / "commands.md").read_text() == text, "run: make docs"


def test_reference_lists_every_command_and_help_for_every_option() -> None:
    text = (REFERENCE / "commands.md").read_text()
    assert re.findall(r"(?m)^### b2ct (.*)", text) == list(COMMANDS)
    assert "\n#### b2ct usb write\n" in text
    # click adds remarks such as [required] to the help, even to an empty one.
    assert re.findall(r"(?m)^\| `-[^`]*` \| (?:\[.*\])? \|$", text) == []


def test_markdown_characters_in_option_help_are_escaped() -> None:
    table = load_tool("command-reference")["table"]
    row = table([("--to [a|b]", "Such as *.iso,\n <name>, _x, a_b or `c*`.")]).splitlines()[-1]
    assert row == r"| `--to [a\|b]` | Such as \*.iso, \<name>, \_x, a_b or `c*`. |"


def test_role_readmes_and_list_of_roles_are_up_to_date() -> None:
    stale = [
        str(file.relative_to(ROOT))
        for file, text in load_tool("role-reference")["files"]().items()
        if not file.exists() or file.read_text() != text
    ]
    assert stale == [], "run: make docs"


def test_generated_role_readme_shows_defaults_and_nested_options(tmp_path: Path) -> None:
    generator = load_tool("role-reference")
    files = {
        "meta/argument_specs.yml": """
argument_specs:
  main:
    short_description: Logs
    description: [Sends logs.]
    examples: "- hosts: all"
    options:
      log_servers:
        type: list
        elements: dict
        description: Written to C(/etc/log).
        options:
          via: {type: str, required: true, choices: [tcp, udp], description: [One., Two.]}
""",
        "defaults/main.yml": "log_servers: []",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    text = generator["readme"](tmp_path)
    assert "| `log_servers` | list of dict | `[]` | Written to `/etc/log`. |\n" in text
    assert "| `log_servers[].via` | str: `tcp`, `udp` | required | One. Two. |\n" in text
    assert text.endswith("```yaml\n- hosts: all\n```\n")
