"""A repository of restic in memory. tests/unit/maintain/test_backup*.py have the real one."""

from __future__ import annotations

import io
import json
import tarfile
from datetime import UTC, datetime
from hashlib import sha256

from b2ct.errors import B2ctError


def packed(files):
    """Return a tar archive of texts by their paths."""
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for path, text in files.items():
            member = tarfile.TarInfo(path.lstrip("/"))
            member.size = len(text.encode())
            tar.addfile(member, io.BytesIO(text.encode()))
    return stream.getvalue()


def unpacked(data):
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as tar:
        return {f"/{one.name}": tar.extractfile(one).read().decode() for one in tar}


class Repository:
    """Has the methods of ``Restic``. ``contact`` is called before each change."""

    repository = "sftp:backup.invalid:/"

    def __init__(self, world):
        self.world = world
        self.stored = {}
        self.made = 0
        self.contact = lambda: None

    def snapshots(self, *_):
        return [snapshot for snapshot, _ in self.stored.values()]

    def unlock(self):
        pass

    def read(self, snapshot, _file):
        if snapshot[:8] not in self.stored:
            raise B2ctError(f"restic dump: no snapshot {snapshot}")
        yield self.stored[snapshot[:8]][1]

    def run(self, verb, *words, given=()):
        if verb == "ls":
            return json.dumps({"size": 1})
        data = b"".join(given)
        self.contact()
        if verb == "backup":
            snapshot = {
                "tags": [one.removeprefix("--tag=") for one in words if one.startswith("--tag=")],
                "paths": [words[words.index("--stdin-filename") + 1]],
                "time": datetime.fromtimestamp(self.world.now, UTC).isoformat(),
            }
            return json.dumps({"snapshot_id": self._add(snapshot, data)})
        for name in {"tag": words[2:], "forget": words, "prune": ()}[verb]:
            old, data = self.stored.pop(name[:8])
            if verb == "tag":  # restic replaces the snapshot
                self._add({"original": old["id"], **old, "tags": [*old["tags"], words[1]]}, data)
        return ""

    def _add(self, snapshot, data):
        self.made += 1
        name = sha256(str(self.made).encode()).hexdigest()
        self.stored[name[:8]] = snapshot | {"id": name}, data
        return name[:8]
