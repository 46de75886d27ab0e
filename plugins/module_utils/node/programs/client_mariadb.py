"""Log in to MariaDB with the credentials in oned.conf, whose path is the argument.

It prints "logged in", or nothing if oned uses SQLite. The password is in no argument.
"""

import os
import re
import sys
from pathlib import Path

_QUOTED = r'"(?:\\"|[^"])*"'


def _database_settings(oned_conf: str) -> "dict[str, str]":
    """Return the keys and values of the ``DB`` section of oned.conf."""
    text = re.sub(r"(?m)^\s*#.*", "", oned_conf)
    section = re.search(rf"(?m)^\s*DB\s*=\s*\[((?:{_QUOTED}|[^]\"])*)", text)
    if not section:
        sys.exit("oned.conf has no section DB")
    settings = {}
    for key, value in re.findall(rf"(\w+)\s*=\s*({_QUOTED}|[^\s,]+)", section.group(1)):
        is_quoted = value.startswith('"')
        settings[key] = value[1:-1].replace('\\"', '"') if is_quoted else value
    return settings


def main() -> None:
    """Test oned's database login by replacing this process with MariaDB's client.

    The client prints "logged in". If oned uses SQLite, nothing is printed.
    """
    settings = _database_settings(Path(sys.argv[1]).read_text())
    if settings["BACKEND"] != "mysql":
        return
    os.environ["MYSQL_PWD"] = settings["PASSWD"]
    argv = ["mariadb", "--no-defaults", "--skip-column-names"]
    argv += ["--host", settings["SERVER"], "--user", settings["USER"]]
    argv += ["--execute", "SELECT 'logged in'", settings["DB_NAME"]]
    os.execvp("mariadb", argv)  # noqa: S606 - no shell is needed
