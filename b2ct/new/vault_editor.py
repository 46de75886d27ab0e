"""The editor of `b2ct vault create`: it fills Ansible's empty file, then runs the admin's editor.

This way Ansible asks for the vault password and shreds the plain text, and no secret appears on a
command line.

Usage: python -m b2ct.new.vault_editor SITE_FILE EDITOR [ARGUMENT...] FILE
"""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.new.vault import vault_text


def initial_vault_text(site_file: Path) -> str:
    """Return the text that the editor opens with: the site's secrets, or an error comment."""
    try:
        return vault_text(load_site(site_file), site_file.parent)
    except B2ctError:
        return "# site.yml has problems, so its passwords are not listed here. Run: b2ct check\n"


def main() -> None:
    """Fill the plain-text file, then replace this process with the admin's editor."""
    site_file, *editor, plain_file = sys.argv[1:]
    Path(plain_file).write_text(initial_vault_text(Path(site_file)), encoding="utf-8")
    os.environ["EDITOR"] = os.environ["ANSIBLE_EDITOR"] = shlex.join(editor)
    os.execvp(editor[0], [*editor, plain_file])  # noqa: S606 - the admin's own editor


if __name__ == "__main__":
    main()
