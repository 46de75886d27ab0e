"""Identify the cloud that a backup belongs to, and compare it with the running cloud."""

from __future__ import annotations

import contextlib
import hashlib
import io
import tarfile
from dataclasses import replace
from functools import lru_cache
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import BackupMetadata, StoredBackup
from b2ct.maintain.site import RunningSite
from b2ct.model import Role
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.opennebula.oned import Oned
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.shared.node.user_text import printable
from b2ct.shared.node.vms import ANY_STATE, NOT_DONE

#: Key files by backup part. A cloud's ID is a hash of the first of them that exists. oned creates
#: one_key at its first start, and never again (OpenNebulaTemplate::load_key).
_IDENTITY_KEY_FILES: Final = {
    "opennebula": f"{ONEADMIN_HOME}/.one/one_key",
    "authority": "/etc/b2ct/ca/key.pem",
}
_VERSION_FILE: Final = f"{ONEADMIN_HOME}/remotes/VERSION"
_SALT = "b2ct"
_CLOUD_ID_DIGITS = 12


def describe_cloud(running: RunningSite, *, counting: bool = True) -> BackupMetadata:
    """Return the ID and release of the running cloud, as far as its nodes answer.

    The ID is a salted hash of a key that never changes: oned's one_key, or else the site CA's key.
    With ``counting``, also ask oned for the numbers of VMs and images.
    """
    control_nodes = list(running.site.with_role(Role.CONTROL))
    with contextlib.suppress(B2ctError):
        active = running.frontend().name
        control_nodes.sort(key=lambda name: name != active)
    hash_commands = {
        part: f"test -s {file} && {{ printf {_SALT}; cat {file}; }} | sha256sum"
        for part, file in _IDENTITY_KEY_FILES.items()
    }
    script = in_sections(hash_commands | {"release": f"cat {_VERSION_FILE} 2>/dev/null"})
    results = running.hosts.run_each(dict.fromkeys(control_nodes, script))
    outputs = [parse_sections(result.text) for result in results.values()]
    key_hashes = [
        output[part] for part in _IDENTITY_KEY_FILES for output in outputs if output.get(part)
    ]
    cloud_id = key_hashes[0][:_CLOUD_ID_DIGITS] if key_hashes else None
    versions = [output["release"] for output in outputs if output.get("release")]
    release = _clean_version(versions[0]) if versions else None
    if not counting:
        return BackupMetadata(cloud_id, release)
    with contextlib.suppress(B2ctError), running.oned() as oned:
        vm_count = _count_pool(oned, "one.vmpool.info")
        image_count = _count_pool(oned, "one.imagepool.info")
        return BackupMetadata(
            cloud_id, release or oned.call("one.system.version"), vm_count, image_count
        )
    return BackupMetadata(cloud_id, release)


def _count_pool(oned: Oned, method: str, state: int = NOT_DONE) -> int:
    """Count the objects in an oned pool, including those that are too large to be read."""
    oversized_ids: list[int] = []
    elements = oned.pool(method, lambda object_id, _: oversized_ids.append(object_id), state=state)
    return len(elements) + len(oversized_ids)


def _clean_version(text: str) -> str:
    """Return the text of a VERSION file, shortened and made safe to print."""
    return printable(text.strip()[:40])


def backup_metadata(restic: Restic, backup: StoredBackup) -> BackupMetadata:
    """Return a backup's metadata, including the cloud's ID and release.

    Earlier b2ct releases wrote no marker snapshot (``mark``) with metadata. For their backups, the
    ID and the release are derived from the saved key and version files.
    """
    if backup.mark:
        return backup.about

    def read_file(part: str, path: str) -> bytes:
        if part not in backup.snapshots:
            return b""
        return _read_identity_files(restic, backup.snapshots[part], part).get(path, b"")

    key = next(
        filter(None, (read_file(part, path) for part, path in _IDENTITY_KEY_FILES.items())), b""
    )
    cloud_id = hashlib.sha256(_SALT.encode() + key).hexdigest()[:_CLOUD_ID_DIGITS] if key else None
    release = _clean_version(read_file("opennebula", _VERSION_FILE).decode(errors="replace"))
    return replace(backup.about, cloud=cloud_id, release=release or None)


@lru_cache
def _read_identity_files(restic: Restic, snapshot: str, part: str) -> dict[str, bytes]:
    """Return the identity keys and the version file in a part's archive, by path."""
    data = io.BytesIO(b"".join(restic.read(snapshot, f"/{part}.tar")))
    files = {}
    with tarfile.open(fileobj=data) as tar:
        for member in tar:
            path = f"/{member.name}"
            is_wanted = member.isfile() and path in {*_IDENTITY_KEY_FILES.values(), _VERSION_FILE}
            if is_wanted and (stream := tar.extractfile(member)):
                files[path] = stream.read()
    return files


def cloud_mismatch(
    running: RunningSite, restic: Restic, current: BackupMetadata, backups: list[StoredBackup]
) -> str:
    """Return why the running cloud may not be the one of the latest backups, or "".

    There are two signs: the cloud's ID differs from the last known one, or the database knows fewer
    VMs than the last backup counted. The search stops at a backup that the admin has confirmed as a
    new cloud (``anew``).
    """
    for backup in reversed(backups):
        try:
            cloud_id = backup_metadata(restic, backup).cloud
        except B2ctError as error:
            return f"cannot tell which cloud the backup {backup.name} is of: {error.message}"
        if cloud_id and current.cloud and cloud_id != current.cloud:
            return (
                f"the site has another cloud ({current}) than the backup {backup.name} of"
                f" {backup.date}"
            )
        if cloud_id or backup.anew:
            break
    counted_backups = [
        candidate for candidate in backups if candidate.about.machines is not None or candidate.anew
    ]
    if (
        counted_backups
        and current.machines == 0
        and (old_vm_count := counted_backups[-1].about.machines)
    ):
        # The keys may have outlived the database. Count VMs in all states: terminated VMs stay in
        # the database.
        with contextlib.suppress(B2ctError), running.oned() as oned:
            if _count_pool(oned, "one.vmpool.info", ANY_STATE) < old_vm_count:
                return (
                    f"the cloud knows nothing of the {old_vm_count} VMs of the backup"
                    f" {counted_backups[-1].name}, as if its database is new"
                )
    return ""
