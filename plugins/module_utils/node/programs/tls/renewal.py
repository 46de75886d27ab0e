"""The daily renewal, and the units that use a certificate."""

import argparse
import socket
import subprocess
from typing import Any

from ...deadline import start_download
from .own import put, why_due
from .pem import TlsError, certificates
from .signing import sign_due
from .store import AUTHORITY, PUBLISHED, SERVICES, settings_of

#: Maximum size of an answer in bytes, larger than any chain of certificates.
_ANSWER_MAX = 1 << 18
ANSWER_S = 20


def fetch(name: str, settings: "dict[str, Any]") -> str:
    """Return the newest certificate that the authority has for this machine."""
    host = settings["host"]
    if (AUTHORITY / "key.pem").exists():
        path = PUBLISHED / host / (name + ".pem")
        return path.read_text() if path.exists() else ""
    where = (settings["authority"], settings["port"])

    def read() -> bytes:
        with socket.create_connection(where) as connection:
            connection.sendall(f"{host} {name}\n".encode())
            connection.shutdown(socket.SHUT_WR)
            return connection.makefile("rb").read(_ANSWER_MAX)

    try:
        text = start_download(read, ANSWER_S)()
    except OSError as error:
        raise TlsError("the site CA at {} port {}: {}".format(*where, error)) from None
    return text.decode("ascii", "replace")


def renew(_: argparse.Namespace) -> "dict[str, Any]":
    """Renew all certificates that are due; the daily timer runs this."""
    done: list[str] = []  # novermin
    troubles: list[str] = []  # novermin
    if (AUTHORITY / "key.pem").exists():
        done += ["signed " + one for one in sign_due()]
    for path in sorted(SERVICES.glob("*/service.json")):
        name = path.parent.name
        try:
            settings = settings_of(name)
            if not settings.get("authority") or not why_due(name, settings):
                continue
            text = fetch(name, settings)
            leaf = (certificates(text) or [""])[0]
            current = SERVICES / name / "cert.pem"
            if not leaf or (current.exists() and leaf == current.read_text()):
                raise TlsError(f"the CA has no newer certificate for {name} yet")
            put(name, settings, leaf)
            reload_units(settings)
            done.append("renewed " + name)
        except TlsError as error:
            troubles.append(str(error))
    if troubles:
        raise TlsError("; ".join(troubles))
    return {"changed": bool(done), "done": done}


def reload_units(settings: "dict[str, Any]") -> "list[str]":
    """Reload the running units that use a certificate."""
    reloaded = []
    for unit in settings.get("reload", []):
        active = subprocess.run(["systemctl", "--quiet", "is-active", unit], check=False)
        if active.returncode:
            continue
        done = subprocess.run(
            ["systemctl", "reload-or-restart", unit],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            check=False,
        )
        if done.returncode:
            raise TlsError(f"{unit} did not reload; see: journalctl -u {unit}")
        reloaded.append(unit)
    return reloaded


def reload(options: argparse.Namespace) -> "dict[str, Any]":
    """Reload the units of one certificate."""
    reloaded = reload_units(settings_of(options.name))
    return {"changed": bool(reloaded), "reloaded": reloaded}
