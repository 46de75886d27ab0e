"""Append the records of a failover drill to a file on the replicated volume of the active node.

Arguments: the mount point, the file's name. It prints "ready", then each line of its input as soon
as that line is on disk.
"""

import os
import sys
from pathlib import Path

FOLDER = ".b2ct-drill"


def main() -> None:
    """Write records until the input ends; refuse unless the volume is mounted."""
    mount_point, file_name = sys.argv[1:3]
    if not os.path.ismount(mount_point):
        sys.exit(f"{mount_point} is not mounted here")
    folder = Path(mount_point, FOLDER)
    folder.mkdir(mode=0o700, exist_ok=True)
    file_fd = os.open(folder / file_name, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    folder_fd = os.open(folder, os.O_RDONLY)
    os.fsync(folder_fd)
    os.close(folder_fd)
    print("ready", flush=True)
    for line in iter(sys.stdin.readline, ""):
        os.write(file_fd, line.encode())
        os.fsync(file_fd)
        print(line.strip(), flush=True)
