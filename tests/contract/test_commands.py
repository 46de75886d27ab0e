"""Every b2ct command line in the documentation uses an existing command and existing options."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from b2ct.cli import main

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


def command_lines(page: Path) -> Iterator[str]:
    """Yield the b2ct command lines in a page's code blocks and inline code."""
    text = re.sub(r"\\\n\s*", " ", page.read_text()).replace('sudo "$(command -v b2ct)"', "b2ct")
    for block in re.findall(r"```(?:sh|yaml|text|console)?\n(.*?)```", text, re.S):
        for line in re.findall(r"^\s*(?:- )?(b2ct [a-z].*)$", block, re.M):
            if "⇥" not in line:  # an example of tab completion
                yield re.split(r"\s[#|>]|;| {3,}|&&", line)[0]
    yield from re.findall(r"(?<!`)`(b2ct [a-z][^`]*)`", text)


def parse_command_line(line: str) -> None:
    """Parse a command line with click, without running it or validating its values."""
    command: click.Command | None = main
    context = click.Context(main)
    argv = shlex.split(line)[1:]
    # `b2ct backup` is both a group and a command with its own parameters.
    while isinstance(command, click.Group) and argv:
        if command is not main and command.params and argv[0] not in command.commands:
            break
        command, context = command.get_command(context, argv[0]), click.Context(command)
        assert command is not None, f"{line}: there is no command {argv[0]!r}"
        argv = argv[1:]
    if command is not main and command.params:
        command.make_parser(click.Context(command)).parse_args(argv)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_documented_commands_exist(page: Path) -> None:
    problems = []
    for line in command_lines(page):
        try:
            parse_command_line(line)
        except (AssertionError, click.UsageError, ValueError) as error:
            problems.append(f"{line}: {error}")
    assert problems == []


def test_unknown_command_or_option_in_docs_would_be_detected() -> None:
    """Negative control; the last assertion proves that the search finds the docs' commands."""
    parse_command_line("b2ct usb image torino --all -o torino.img")
    with pytest.raises(click.UsageError, match="No such option"):
        parse_command_line("b2ct usb image torino --whole")
    with pytest.raises(AssertionError, match="no command 'picture'"):
        parse_command_line("b2ct usb picture torino")
    assert sum(1 for page in PAGES for _ in command_lines(page)) > 200


#: Commands that need a checkout or another program on the PATH, each with what to write instead.
NON_PORTABLE_COMMANDS = {
    r"ansible-playbook\b[^`\n]* playbooks/": "name the playbook b2ct.cloud.NAME",
    r"ansible-vault (create|edit|view|rekey|encrypt)": "b2ct vault",
    r"\.venv/bin/b2ct|sudo b2ct ": 'sudo "$(command -v b2ct)"',
    r"pipx? install (-\S+ )*['\"]?b2ct(?![-/\w])": "b2ct is on no package index: name a wheel",
}
PRODUCT_DIRS = ("b2ct", "inventories/example", "iso_builder", "playbooks", "plugins", "roles")


def test_commands_in_pages_and_messages_need_no_checkout() -> None:
    """Commands shown to users must work with an installed b2ct, without its source tree.

    So playbooks are named ``b2ct.cloud.NAME``, and each playbook named that way must exist.
    """
    files = [page for page in PAGES if page.parent.name != "developers"]
    files += [
        file for folder in PRODUCT_DIRS for file in (ROOT / folder).rglob("*") if file.is_file()
    ]
    texts = {file: file.read_text(errors="replace") for file in files if file.suffix != ".pyc"}
    assert [
        f"{file.relative_to(ROOT)}: {match[0]}: {instead}"
        for file, text in texts.items()
        for pattern, instead in NON_PORTABLE_COMMANDS.items()
        if (match := re.search(pattern, text))
        # That page's readers have Ansible, and may not have b2ct.
        if (file.name, instead) != ("use-plain-ansible.md", "b2ct vault")
    ] == []
    playbook_pattern = r"ansible-playbook\b[^`\n]* b2ct\.cloud\.(\w+)"
    playbook_names = {
        name for text in texts.values() for name in re.findall(playbook_pattern, text)
    }
    assert {"site"} < playbook_names <= {file.stem for file in (ROOT / "playbooks").glob("*.yml")}
