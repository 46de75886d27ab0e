"""The commands in the documentation are commands of b2ct, with options that they have."""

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
    """Iterate over the calls of b2ct in a page's blocks of code and in its text."""
    text = re.sub(r"\\\n\s*", " ", page.read_text()).replace('sudo "$(command -v b2ct)"', "b2ct")
    for block in re.findall(r"```(?:sh|yaml|text|console)?\n(.*?)```", text, re.S):
        for line in re.findall(r"^\s*(?:- )?(b2ct [a-z].*)$", block, re.M):
            if "⇥" not in line:  # the shell completes it
                yield re.split(r"\s[#|>]|;| {3,}|&&", line)[0]
    yield from re.findall(r"(?<!`)`(b2ct [a-z][^`]*)`", text)


def check(line: str) -> None:
    """Let click read a command line; nothing is run, and no value is looked at."""
    command: click.Command | None = main
    context = click.Context(main)
    words = shlex.split(line)[1:]
    # b2ct backup is a group, and does work of its own.
    while isinstance(command, click.Group) and words:
        if command is not main and command.params and words[0] not in command.commands:
            break
        command, context = command.get_command(context, words[0]), click.Context(command)
        assert command is not None, f"{line}: there is no command {words[0]!r}"
        words = words[1:]
    if command is not main and command.params:
        command.make_parser(click.Context(command)).parse_args(words)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_documented_commands_exist(page: Path) -> None:
    wrong = []
    for line in command_lines(page):
        try:
            check(line)
        except (AssertionError, click.UsageError, ValueError) as error:
            wrong.append(f"{line}: {error}")
    assert wrong == []


def test_a_wrong_command_is_found() -> None:
    check("b2ct usb image torino --all -o torino.img")
    with pytest.raises(click.UsageError, match="No such option"):
        check("b2ct usb image torino --whole")
    with pytest.raises(AssertionError, match="no command 'picture'"):
        check("b2ct usb picture torino")
    assert sum(1 for page in PAGES for _ in command_lines(page)) > 200


#: What works only in a checkout or with another program on the PATH, and what to write instead.
NOT_EVERYWHERE = {
    r"ansible-playbook\b[^`\n]* playbooks/": "name the playbook b2ct.cloud.NAME",
    r"ansible-vault (create|edit|view|rekey|encrypt)": "b2ct vault",
    r"\.venv/bin/b2ct|sudo b2ct ": 'sudo "$(command -v b2ct)"',
    r"pipx? install (-\S+ )*['\"]?b2ct(?![-/\w])": "b2ct is on no package index: name a wheel",
}
PRODUCT = ("b2ct", "inventories/example", "iso_builder", "playbooks", "plugins", "roles")


def test_commands_in_pages_and_messages_need_no_checkout() -> None:
    files = [page for page in PAGES if page.parent.name != "developers"]
    files += [file for top in PRODUCT for file in (ROOT / top).rglob("*") if file.is_file()]
    texts = {file: file.read_text(errors="replace") for file in files if file.suffix != ".pyc"}
    assert [
        f"{file.relative_to(ROOT)}: {found[0]}: {instead}"
        for file, text in texts.items()
        for pattern, instead in NOT_EVERYWHERE.items()
        if (found := re.search(pattern, text))
        # That page's readers have Ansible, and may not have b2ct.
        if (file.name, instead) != ("use-plain-ansible.md", "b2ct vault")
    ] == []
    call = r"ansible-playbook\b[^`\n]* b2ct\.cloud\.(\w+)"
    named = {name for text in texts.values() for name in re.findall(call, text)}
    assert {"site"} < named <= {file.stem for file in (ROOT / "playbooks").glob("*.yml")}
