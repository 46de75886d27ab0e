"""Keep the configuration with which a service runs, so that it can get it back.

Usage: kept_config [--pair] keep UNIT=FILE,FILE... ...
       kept_config restore|forget UNIT...

A role keeps the files before it changes them. The program "restart" restores them if the service
does not start with the new ones. The copies are in memory only, because they may hold passwords.
"""

import argparse
import filecmp
import json
import shutil
import subprocess
from pathlib import Path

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


def keep(unit: str, files: "list[str]", *, pair: bool = False) -> None:
    """Copy the files of a running unit, unless its current process already has a copy.

    An interrupted run may have changed the files since. In an HA ``pair``, the unit need not run
    here, but its role must have configured it before.
    """
    if pair:
        is_proven = not Path(f"/var/lib/b2ct/unconfigured-{unit}").exists()
    else:
        is_proven = unit_property(unit, "ActiveState") == "active"
    if not is_proven:
        return
    invocation = "" if pair else unit_property(unit, "InvocationID")
    record = FOLDER / unit / _RECORD
    if record.exists() and json.loads(record.read_text())["invocation"] == invocation:
        return
    forget(unit)
    FOLDER.mkdir(mode=0o700, exist_ok=True)
    record.parent.mkdir()
    for number, file in enumerate(files):
        if Path(file).exists():
            _copy(Path(file), record.with_name(str(number)))
    draft = record.with_suffix(".new")
    draft.write_text(json.dumps({"invocation": invocation, "files": files}))
    draft.rename(record)


def changed_files(unit: str) -> "dict[Path, Path]":
    """Return each file that has changed since it was kept, with the path of its copy."""
    record = FOLDER / unit / _RECORD
    if not record.exists():
        return {}
    changed = {}
    for number, file in enumerate(map(Path, json.loads(record.read_text())["files"])):
        copy = record.with_name(str(number))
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
    forget(unit)


def forget(unit: str) -> None:
    """Remove a unit's copy, if it has one."""
    shutil.rmtree(str(FOLDER / unit), ignore_errors=True)


def main() -> None:
    """Keep, restore or forget the files of units."""
    parser = argparse.ArgumentParser(prog="kept_config")
    parser.add_argument("--pair", action="store_true")
    parser.add_argument("action", choices=["keep", "restore", "forget"])
    parser.add_argument("units", nargs="+")
    options = parser.parse_args()
    for argument in options.units:
        unit, _, files = argument.partition("=")
        if options.action == "keep":
            keep(unit, files.split(","), pair=options.pair)
        elif options.action == "restore":
            restore(unit)
        else:
            forget(unit)
