"""Which cloud a backup is of, and whether the site still has that one."""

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
from b2ct.maintain.backups.saved import About, Saved
from b2ct.maintain.site import RunningSite
from b2ct.model import Role
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.node.user_text import printable
from b2ct.node.vms import ANY_STATE, NOT_DONE
from b2ct.opennebula.oned import Oned
from b2ct.remote.hosts import in_sections, sections

#: A cloud is named after a hash of the first of these that it has; each is in a part. oned makes
#: one_key at its first start, and never again (OpenNebulaTemplate::load_key).
_KEYS: Final = {"opennebula": f"{ONEADMIN_HOME}/.one/one_key", "authority": "/etc/b2ct/ca/key.pem"}
_VERSION: Final = f"{ONEADMIN_HOME}/remotes/VERSION"
_SALT = "b2ct"
_DIGITS = 12


def cloud_now(running: RunningSite, *, counting: bool = True) -> About:
    """Describe the cloud as far as its nodes answer; for ``counting``, oned is asked."""
    control = list(running.site.with_role(Role.CONTROL))
    with contextlib.suppress(B2ctError):
        active = running.frontend().name
        control.sort(key=lambda name: name != active)
    questions = {
        part: f"test -s {file} && {{ printf {_SALT}; cat {file}; }} | sha256sum"
        for part, file in _KEYS.items()
    }
    script = in_sections(questions | {"release": f"cat {_VERSION} 2>/dev/null"})
    answers = running.hosts.run_each(dict.fromkeys(control, script))
    said = [sections(result.text) for result in answers.values()]
    key_hashes = [output[part] for part in _KEYS for output in said if output.get(part)]
    cloud = key_hashes[0][:_DIGITS] if key_hashes else None
    versions = [output["release"] for output in said if output.get("release")]
    release = _release(versions[0]) if versions else None
    if not counting:
        return About(cloud, release)
    with contextlib.suppress(B2ctError), running.oned() as oned:
        vm_count = _count(oned, "one.vmpool.info")
        image_count = _count(oned, "one.imagepool.info")
        return About(cloud, release or oned.call("one.system.version"), vm_count, image_count)
    return About(cloud, release)


def _count(oned: Oned, method: str, state: int = NOT_DONE) -> int:
    large: list[int] = []
    elements = oned.pool(method, lambda object_id, _: large.append(object_id), state=state)
    return len(elements) + len(large)


def _release(text: str) -> str:
    return printable(text.strip()[:40])


def described(restic: Restic, saved: Saved) -> About:
    """Return a backup's description; for one of an earlier release, what its files tell."""
    if saved.mark:
        return saved.about

    def file(part: str, path: str) -> bytes:
        if part not in saved.snapshots:
            return b""
        return _telling(restic, saved.snapshots[part], part).get(path, b"")

    key = next(filter(None, (file(part, path) for part, path in _KEYS.items())), b"")
    cloud = hashlib.sha256(_SALT.encode() + key).hexdigest()[:_DIGITS] if key else None
    release = _release(file("opennebula", _VERSION).decode(errors="replace"))
    return replace(saved.about, cloud=cloud, release=release or None)


@lru_cache
def _telling(restic: Restic, snapshot: str, part: str) -> dict[str, bytes]:
    data = io.BytesIO(b"".join(restic.read(snapshot, f"/{part}.tar")))
    files = {}
    with tarfile.open(fileobj=data) as tar:
        for member in tar:
            path = f"/{member.name}"
            is_wanted = member.isfile() and path in {*_KEYS.values(), _VERSION}
            if is_wanted and (stream := tar.extractfile(member)):
                files[path] = stream.read()
    return files


def strangeness(running: RunningSite, restic: Restic, now: About, backups: list[Saved]) -> str:
    """Say why the site's cloud may not be that of the last backups, if so."""
    for last in reversed(backups):
        try:
            cloud = described(restic, last).cloud
        except B2ctError as error:
            return f"cannot tell which cloud the backup {last.name} is of: {error.message}"
        if cloud and now.cloud and cloud != now.cloud:
            return f"the site has another cloud ({now}) than the backup {last.name} of {last.date}"
        if cloud or last.anew:
            break
    counted = [one for one in backups if one.about.machines is not None or one.anew]
    if counted and now.machines == 0 and (had := counted[-1].about.machines):
        # The keys may have survived the database. Terminated machines stay in it.
        with contextlib.suppress(B2ctError), running.oned() as oned:
            if _count(oned, "one.vmpool.info", ANY_STATE) < had:
                return (
                    f"the cloud knows nothing of the {had} VMs of the backup"
                    f" {counted[-1].name}, as if its database is new"
                )
    return ""
