"""Detect the workstation's OS, and choose the locale for the programs that b2ct starts."""

from __future__ import annotations

import contextlib
import locale
import os
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

#: Older releases of macOS lack C.UTF-8.
_UTF8_LOCALES: Final = ("C.UTF-8", "en_US.UTF-8")
#: A whole socket path is limited to 107 characters, so its parent directory must be short.
_MAX_SOCKET_DIR_LENGTH: Final = 55


def is_linux() -> bool:
    """Return whether the workstation runs Linux; WSL counts as Linux."""
    return sys.platform == "linux"


def is_debian() -> bool:
    """Whether this is Debian, or derived from it, like Ubuntu."""
    return Path("/etc/debian_version").exists()


def processors() -> int:
    """Return the number of processors that this process may use."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def socket_parent_dir() -> str:
    """Return the directory in which to create a temporary folder for ssh control sockets.

    This is the usual temporary directory, or /tmp if that is too long for a socket path or has
    special characters.
    """
    temp_dir = tempfile.gettempdir()
    # ssh splits an option's value at spaces, and expands % and $ in it.
    if len(temp_dir) > _MAX_SOCKET_DIR_LENGTH or not re.fullmatch(r"[\w/.+-]+", temp_dir):
        return "/tmp"  # noqa: S108 - the caller creates a folder of its own in it
    return temp_dir


def ansible_locale() -> dict[str, str]:
    """Return the environment variables, if any, that give Ansible an installed UTF-8 locale."""
    return {} if _is_utf8("") else {"LC_ALL": _utf8_locale()}


@contextlib.contextmanager
def neutral_locale() -> Iterator[None]:
    """Set LC_ALL, within the block, to a locale that every node has.

    ssh forwards the locale, and a node may lack the admin's, or print its messages in the admin's
    language.
    """
    former_locale = os.environ.get("LC_ALL")
    os.environ["LC_ALL"] = _utf8_locale()
    try:
        yield
    finally:
        if former_locale is None:
            del os.environ["LC_ALL"]
        else:
            os.environ["LC_ALL"] = former_locale


def _utf8_locale() -> str:
    """Return the first installed locale of ``_UTF8_LOCALES``; C.UTF-8 if there is none."""
    return next(filter(_is_utf8, _UTF8_LOCALES), _UTF8_LOCALES[0])


def _is_utf8(name: str) -> bool:
    """Test a locale for UTF-8 as Ansible does at startup; "" means the environment's locale."""
    former_locale = locale.setlocale(locale.LC_ALL)
    try:
        locale.setlocale(locale.LC_ALL, name)
        encoding = locale.getlocale()[1] or ""
    except (locale.Error, ValueError):
        return False
    finally:
        locale.setlocale(locale.LC_ALL, former_locale)
    return encoding.lower() in {"utf-8", "utf8"}


def config_folder() -> Path:
    """Return the folder for the user's own b2ct settings, by default ``~/.config/b2ct``."""
    # Not click.get_app_dir, which takes an empty variable for the working directory.
    return Path(os.environ.get("XDG_CONFIG_HOME") or "~/.config").expanduser() / "b2ct"
