"""Keep the configuration with which a service runs, so that it can get it back.

Usage: kept_config [--active TOKENS] keep UNIT=FILE,FILE... ...
       kept_config restore|forget UNIT...

A role keeps the files before it changes them. The program "restart" restores them if the service
does not start with the new ones. The copies are in memory only, because they may hold passwords.

keep prints JSON with a token for each running unit, which changes when the unit has accepted other
files. With --active and that JSON, the standby node of an HA pair renews its copies just then.
"""

import argparse
import filecmp
import json
import shutil
import subprocess
import uuid
from pathlib import Path
from typing import Any

from ..atomic import replace_file

FOLDER = Path("/run/b2ct-kept-config")
#: Written last, so a copy without it is incomplete.
_RECORD = "record.json"


def unit_property(unit: str, name: str) -> str:
    """Return a property of a systemd unit."""
    argv = ["systemctl", "show", f"--property={name}", "--value", unit]
    return subprocess.run(argv, stdout=subprocess.PIPE, check=False).stdout.decode().strip()


def _copy(source: Path, target: Path) -> None:
    """Copy a file with its owner, mode and SELinux label."""
    subprocess.check_call(["cp", "--archive", "--no-target-directory", str(source), str(target)])


def _read_record(unit: str) -> "dict[str, Any]":
    record = FOLDER / unit / _RECORD
    return dict(json.loads(record.read_text())) if record.exists() else {}


def _write_record(unit: str, **fields: object) -> None:
    replace_file(FOLDER / unit / _RECORD, json.dumps(fields), 0o600)


def _copy_files(unit: str, files: "list[str]") -> None:
    forget(unit)
    FOLDER.mkdir(mode=0o700, exist_ok=True)
    (FOLDER / unit).mkdir()
    for number, file in enumerate(files):
        if Path(file).exists():
            _copy(Path(file), FOLDER / unit / str(number))


def keep(unit: str, files: "list[str]") -> str:
    """Keep the files that a unit runs with; return their token, or "" if it does not run.

    An interrupted run may have changed the files, so they count only if the unit has started since.
    """
    if unit_property(unit, "ActiveState") != "active":
        return ""
    invocation = unit_property(unit, "InvocationID")
    record = _read_record(unit)
    if record.get("invocation") != invocation:
        if record.get("files") != files or changed_files(unit):
            _copy_files(unit, files)
            record["token"] = uuid.uuid4().hex
        _write_record(unit, invocation=invocation, files=files, token=record["token"])
    return str(record["token"])


def keep_on_standby(unit: str, files: "list[str]", token: str) -> None:
    """Keep the files of a unit that runs on the other node of an HA pair, with this token."""
    is_new = Path(f"/var/lib/b2ct/unconfigured-{unit.partition('-')[0]}").exists()
    runs_here = unit_property(unit, "ActiveState") == "active"
    if not (is_new or runs_here or _read_record(unit).get("token") == token):
        _copy_files(unit, files)
        _write_record(unit, files=files, token=token)


def changed_files(unit: str) -> "dict[Path, Path]":
    """Return each file that has changed since it was kept, with the path of its copy."""
    changed = {}
    for number, file in enumerate(map(Path, _read_record(unit).get("files", ()))):
        copy = FOLDER / unit / str(number)
        if file.exists() and copy.exists():
            is_same = filecmp.cmp(str(file), str(copy), shallow=False)
        else:
            is_same = file.exists() == copy.exists()
        if not is_same:
            changed[file] = copy
    return changed


def restore(unit: str) -> None:
    """Put the kept files back, and remove those that did not exist then."""
    for file, copy in changed_files(unit).items():
        if copy.exists():
            draft = file.with_name(f".{file.name}.b2ct")
            _copy(copy, draft)
            draft.rename(file)
        else:
            file.unlink()
    subprocess.call(["systemctl", "daemon-reload"])


def forget(unit: str) -> None:
    """Remove a unit's copy, if it has one."""
    shutil.rmtree(str(FOLDER / unit), ignore_errors=True)


def main() -> None:
    """Keep, restore or forget the files of units."""
    parser = argparse.ArgumentParser(prog="kept_config")
    parser.add_argument("--active", type=json.loads)
    parser.add_argument("action", choices=["keep", "restore", "forget"])
    parser.add_argument("units", nargs="+")
    options = parser.parse_args()
    tokens = {}
    for argument in options.units:
        unit, _, files = argument.partition("=")
        if options.action == "restore":
            restore(unit)
        elif options.action == "forget":
            forget(unit)
        elif options.active is None:
            tokens[unit] = keep(unit, files.split(","))
        elif unit in options.active:
            keep_on_standby(unit, files.split(","), options.active[unit])
    print(json.dumps({unit: token for unit, token in tokens.items() if token}))
