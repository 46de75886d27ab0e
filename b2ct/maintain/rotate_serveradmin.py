"""Replace the password with which the web interfaces, OneGate and OneFlow act for users.

FireEdge's cookie holds a token that is made with it. Oned takes that for hours, also for a user who
is disabled (UserPool::authenticate_server), so only a new password ends it.
"""

from __future__ import annotations

import shlex
from functools import partial
from typing import Final

from b2ct.cloud.frontend import ASK_ONED
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work

#: With the word "new" it changes the password in oned, and prints it; else it reads it. The driver
#: server_cipher needs the SHA-256 in oned (um/UserPool.cc). Nothing needs the old password, so a
#: second run mends a killed one.
_PROGRAM: Final = f"""{ASK_ONED}
import fcntl, hashlib, os, secrets
os.umask(0o077)
folder = Path(DEFAULT_AUTH_FILE).parent
fcntl.flock(os.open(str(folder), os.O_RDONLY), fcntl.LOCK_EX)
password = secrets.token_hex(32) if words else input()
if words:
    user = ask("one.user.info", 1)
    if text_of(user, "AUTH_DRIVER") != "server_cipher":
        sys.exit("serveradmin does not have the driver server_cipher; replace its key yourself")
    oned.call("one.user.passwd", 1, hashlib.sha256(password.encode()).hexdigest())
for file in sorted(folder.glob("*_auth")):
    if file.read_bytes().startswith(b"serveradmin:"):
        part, old = file.with_suffix(".part"), file.stat()
        if os.path.lexists(str(part)):
            part.unlink()
        with part.open("x") as new:
            print("serveradmin:" + password, file=new, flush=True)
            os.fchown(new.fileno(), old.st_uid, old.st_gid)
            os.fsync(new.fileno())
        part.replace(file)
print(password)
"""
_LIMIT_S: Final = 300.0


def serveradmin_password(running: RunningSite) -> Work:
    """Plan the change. A standby that is down does not hold it up, because a ban is urgent."""
    work = Work()
    title = "Replace serveradmin's password, and restart the web services: everybody logs in again"
    work.steps.append(Step(title, partial(_replace, running, work)))
    return work


def _replace(running: RunningSite, work: Work) -> None:
    front = running.frontend()
    change = shlex.join(["python3", "-c", _PROGRAM, front.endpoint, front.auth_file, front.ca_file])
    units = " ".join(one.unit for one in running.site.opennebula.line.services)
    # The units allow three starts in a minute; reset-failed clears that count.
    restart = f"systemctl reset-failed {units}; systemctl try-restart {units}"
    try:
        password = running.run(front.name, "change serveradmin", f"{change} new", _LIMIT_S)
        standby = {name: change for name in running.site.ha_nodes if name != front.name}
        work.notes += [
            f"{name} lacks the new password ({done.reason}); before it takes over, run:"
            f" {running.command('rotate')} serveradmin"
            for name, done in running.hosts.run_each(standby, feed=password).items()
            if done.code != 0
        ]
    finally:
        # This ends the sessions in their memory, even if the password has stayed.
        running.run(front.name, "restart the web services", restart, _LIMIT_S)
