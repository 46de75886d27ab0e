"""The account with which the web interfaces, OneFlow and OneGate act for their users.

Its driver accepts only calls that the guard has vouched for. Its password is the key of the
services' tokens: they read it in their files, and FireEdge also reads its SHA-256 in oned.
"""

import fcntl
import hashlib
import os
import secrets
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element

from .client import Client
from .pools import read_pool
from .user_text import printable, text_of

NAME = "serveradmin"
ID = 1
DRIVER = "server_b2ct"
#: Only root can listen on this port, so nobody can take the guard's place while it is down.
GUARD = "http://127.0.0.1:263/RPC2"
#: The guard's socket for everybody else. It only filters, and accepts no token.
FILTER = "http://127.0.0.1:262/RPC2"
_PREFIX = NAME.encode() + b":"


def _files(folder: Path) -> "list[Path]":
    return [one for one in sorted(folder.glob("*_auth")) if one.read_bytes().startswith(_PREFIX)]


def password_hash(file: Path) -> str:
    """Return the SHA-256 of the password in a service's file."""
    return hashlib.sha256(file.read_bytes().strip().partition(b":")[2]).hexdigest()


def differences(oned: Client) -> "list[str]":
    """Return what oned must be told before the services work through the guard."""
    user = oned.info("one.user.info", ID)
    found = []
    hashes = {password_hash(file) for file in _files(Path(oned.auth_file).parent)}
    if text_of(user, "AUTH_DRIVER") != DRIVER:
        found.append(f"{NAME} has the driver {printable(text_of(user, 'AUTH_DRIVER'))}")
    elif hashes != {text_of(user, "PASSWORD")}:
        found.append(f"the services have another password of {NAME} than oned")
    # After the first login, FireEdge calls this address in place of its one_xmlrpc.
    if text_of(oned.info("one.zonepool.info"), "ZONE[ID='0']/TEMPLATE/ENDPOINT") != GUARD:
        found.append("the ENDPOINT of zone 0 is not the guard")
    return found


def put_behind_guard(oned: Client) -> None:
    """Mend the differences. The password is replaced, because users may have read the old one."""
    oned.call("one.zone.update", 0, f'ENDPOINT="{GUARD}"', 1)
    replace_password(oned, DRIVER)


def replace_password(oned: Client, driver: str = "") -> str:
    """Set a new password in oned, then in the files, and return it.

    Nothing needs the old password, so a second run mends a killed one.
    """
    password = secrets.token_hex(32)
    folder = Path(oned.auth_file).parent
    hashed = hashlib.sha256(password.encode()).hexdigest()
    lock = os.open(str(folder), os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if driver:
            oned.call("one.user.chauth", ID, driver, hashed)
        else:
            oned.call("one.user.passwd", ID, hashed)
        write_password(folder, password)
    finally:
        os.close(lock)
    return password


def write_password(folder: Path, password: str) -> None:
    """Replace the password in each file that has one of serveradmin."""
    for file in _files(folder):
        part = file.with_suffix(".part")
        old = file.stat()
        if os.path.lexists(str(part)):
            part.unlink()
        with os.fdopen(os.open(str(part), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as new:
            print(f"{NAME}:{password}", file=new, flush=True)
            os.fchown(new.fileno(), old.st_uid, old.st_gid)
            os.fsync(new.fileno())
        part.replace(file)


def accounts(oned: Client) -> "Iterator[Element]":
    """Return all accounts, however much their users have written into them."""
    pool = read_pool(oned.info, "one.userpool.info", lambda *_: None)
    return (one for one in pool if one.tag == "USER")


def other_servers(oned: Client) -> "dict[str, str]":
    """Return the driver of each further account that oned would let act for others."""
    return {
        printable(text_of(user, "NAME")): printable(text_of(user, "AUTH_DRIVER"))
        for user in accounts(oned)
        # UserPool::SERVER_AUTH
        if text_of(user, "AUTH_DRIVER").startswith("server")
        and text_of(user, "ID") != str(ID)
        and text_of(user, "ENABLED") != "0"
    }
