"""Run shellcheck on the scripts of a kickstart file."""

from __future__ import annotations

import subprocess

from b2ct.render.el.parse import parse


def extract_scripts(kickstart, folder):
    """Write each script section of a kickstart to a file in ``folder``; return the paths."""
    script_paths = []
    for index, section in enumerate(
        parse(kickstart.path, kickstart.text, kickstart.release.major).sections
    ):
        if section.name != "%packages":
            path = folder / f"{index}.sh"
            path.write_text("\n".join(section.body) + "\n")
            script_paths.append(path)
    assert len(script_paths) >= 4
    return script_paths


def shellcheck(*paths):
    """Assert that shellcheck finds nothing in these POSIX shell scripts."""
    result = subprocess.run(
        ["shellcheck", "-s", "sh", "-S", "info", *paths],
        check=False,
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout
