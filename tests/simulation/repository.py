"""An in-memory restic repository. tests/unit/maintain/test_backup*.py use the real restic."""

from __future__ import annotations

import io
import json
import tarfile
from datetime import UTC, datetime
from hashlib import sha256

from b2ct.errors import B2ctError


def pack_tar(files):
    """Return a tar archive of ``files``, which maps paths to their text."""
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for path, text in files.items():
            member = tarfile.TarInfo(path.lstrip("/"))
            member.size = len(text.encode())
            tar.addfile(member, io.BytesIO(text.encode()))
    return stream.getvalue()


def unpack_tar(data):
    """Return the text of each file in a tar archive, by absolute path."""
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as tar:
        return {f"/{member.name}": tar.extractfile(member).read().decode() for member in tar}


class FakeRestic:
    """A test double of ``Restic``. It calls ``before_change`` before each change."""

    repository = "sftp:backup.invalid:/"

    def __init__(self, world):
        self.world = world
        self.stored = {}
        self.made = 0
        self.before_change = lambda: None

    def snapshots(self, *_):
        return [snapshot for snapshot, _ in self.stored.values()]

    def unlock(self):
        pass

    def read(self, snapshot, _file):
        if snapshot[:8] not in self.stored:
            raise B2ctError(f"restic dump: no snapshot {snapshot}")
        yield self.stored[snapshot[:8]][1]

    def run(self, verb, *argv, given=()):
        """Simulate restic's commands ls, backup, tag, forget and prune."""
        if verb == "ls":
            return json.dumps({"size": 1})
        data = b"".join(given)
        self.before_change()
        if verb == "backup":
            snapshot = {
                "tags": [
                    argument.removeprefix("--tag=")
                    for argument in argv
                    if argument.startswith("--tag=")
                ],
                "paths": [argv[argv.index("--stdin-filename") + 1]],
                "time": datetime.fromtimestamp(self.world.now, UTC).isoformat(),
            }
            return json.dumps({"snapshot_id": self._add(snapshot, data)})
        for name in {"tag": argv[2:], "forget": argv, "prune": ()}[verb]:
            old, data = self.stored.pop(name[:8])
            if verb == "tag":  # restic replaces the snapshot
                self._add({"original": old["id"], **old, "tags": [*old["tags"], argv[1]]}, data)
        return ""

    def _add(self, snapshot, data):
        """Store a snapshot under a new ID, and return the short form of the ID."""
        self.made += 1
        snapshot_id = sha256(str(self.made).encode()).hexdigest()
        self.stored[snapshot_id[:8]] = snapshot | {"id": snapshot_id}, data
        return snapshot_id[:8]
