"""Run shellcheck on the scripts of a kickstart file."""

from __future__ import annotations

import subprocess

from b2ct.render.el.parse import parse


def scripts_of(ks, folder):
    found = []
    for index, section in enumerate(parse(ks.path, ks.text, ks.release.major).sections):
        if section.name != "%packages":
            path = folder / f"{index}.sh"
            path.write_text("\n".join(section.body) + "\n")
            found.append(path)
    assert len(found) >= 4
    return found


def shellcheck(*paths):
    checked = subprocess.run(
        ["shellcheck", "-s", "sh", "-S", "info", *paths],
        check=False,
        capture_output=True,
        text=True,
    )
    assert checked.returncode == 0, checked.stdout
