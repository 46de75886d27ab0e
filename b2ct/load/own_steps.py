"""Check a site's custom steps: its install script and its playbooks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import astuple
from pathlib import Path
from typing import Final

import yaml

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import B2ctError, Fault, Hazard, Problem, ProblemsError
from b2ct.load.document import Document
from b2ct.load.text import decode, syntax_problems
from b2ct.model import Site
from b2ct.model.nodes.own_steps import read_script, read_site_file
from b2ct.shared import retired

_MAX_PLAYBOOK_BYTES: Final = 8 << 20
_PLAY_KEYS: Final = frozenset({"hosts", "import_playbook", "ansible.builtin.import_playbook"})
_IMPORTED_PLAYBOOK: Final = re.compile(r"""import_playbook: +["']?([\w.+/-]+)""")


def own_step_faults(site: Site, document: Document) -> Iterator[Fault]:
    """Yield a ``Fault`` for each problem in the site's install script and playbooks.

    A ``Fault`` fails `b2ct check` but still lets the site load, so commands that do not need these
    files keep working. A retired name is a ``Hazard``, so that no deployment skips its play.
    """
    files: dict[YamlPath, Path] = {
        ("site", "playbooks", stage, index): file
        for stage, playbooks in site.site.playbooks.stages.items()
        for index, file in enumerate(playbooks)
    }
    if site.install.script:
        files["install", "script"] = Path(site.install.script)
    for path, file in files.items():
        try:
            if path[0] == "install":
                read_script(file)
            else:
                check_playbook(file)
                yield from _retired_names(file, set())
        except ProblemsError as error:
            yield from (Fault(*astuple(problem)) for problem in error.problems)
        except B2ctError as error:
            message = f"{dotted(path)}: {error.message}"
            yield Fault(document.file, document.line(path), message, error.hint)


def check_playbook(file: Path) -> None:
    """Raise an error unless a file is a list of plays; their content is left to Ansible."""
    text = decode(read_site_file(file, _MAX_PLAYBOOK_BYTES), str(file))
    if problems := list(_playbook_problems(text, file)):
        raise ProblemsError(problems)


def _retired_names(file: Path, visited: set[Path]) -> Iterator[Hazard]:
    """Yield each retired group or variable in a playbook, and in those that it imports."""
    if not file.is_file() or file.resolve() in visited:
        return
    visited.add(file.resolve())
    text = read_site_file(file, _MAX_PLAYBOOK_BYTES).decode(errors="replace")
    for number, line in enumerate(text.splitlines(), 1):
        code = line.partition("#")[0]
        for word in re.findall(r"\w+", code):
            if word in retired.GROUPS or word in retired.VARIABLES:
                yield Hazard(str(file), number, *retired.refusal(word))
        if imported := _IMPORTED_PLAYBOOK.search(code):
            yield from _retired_names(file.parent / imported[1], visited)


def _playbook_problems(text: str, file: Path) -> Iterator[Problem]:
    """Yield a problem for invalid YAML, a file that is no list, and each play without hosts.

    A vault-encrypted playbook is not checked. A play with a ``<<`` merge key passes, because it may
    inherit its hosts.
    """
    if text.startswith("$ANSIBLE_VAULT;"):
        return
    try:
        plays = yaml.compose(text, yaml.SafeLoader)
    except yaml.YAMLError as error:
        yield from syntax_problems(error, text, str(file))
        return
    hint = "begin with '- hosts: all', and list the tasks below its key 'tasks'"
    if not isinstance(plays, yaml.SequenceNode) or not plays.value:
        yield Problem(str(file), 1, "this is not a list of plays", hint)
        return
    for play in plays.value:
        keys = [str(key.value) for key, _ in play.value] if play.id == "mapping" else []
        if _PLAY_KEYS.isdisjoint(keys) and "<<" not in keys:
            yield Problem(str(file), play.start_mark.line + 1, "this play has no hosts", hint)
