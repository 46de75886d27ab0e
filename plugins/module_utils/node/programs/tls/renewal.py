"""Renew certificates daily, and reload the systemd units that use them."""

import argparse
import socket
import subprocess
from typing import Any

from ...commands import capture
from ...deadline import start_download
from .own import install_certificate, renewal_reason
from .pem import TlsError, split_certificates
from .signing import renew_expiring
from .store import CA_DIR, PUBLISHED_DIR, SERVICES_DIR, settings_of

#: Maximum size of the CA's reply; larger than any certificate chain.
_MAX_REPLY_BYTES = 1 << 18
REPLY_TIMEOUT_S = 20


def fetch_certificate(name: str, settings: "dict[str, Any]") -> str:
    """Return the newest certificate that the CA has published for this node, or "".

    The node that has the CA's key reads the file directly. Any other node asks the CA over TCP.
    """
    host = settings["host"]
    if (CA_DIR / "key.pem").exists():
        path = PUBLISHED_DIR / host / (name + ".pem")
        return path.read_text() if path.exists() else ""
    ca_address = (settings["authority"], settings["port"])

    def query_ca() -> bytes:
        with socket.create_connection(ca_address) as connection:
            connection.sendall(f"{host} {name}\n".encode())
            connection.shutdown(socket.SHUT_WR)
            return connection.makefile("rb").read(_MAX_REPLY_BYTES)

    try:
        reply = start_download(query_ca, REPLY_TIMEOUT_S)()
    except OSError as error:
        raise TlsError("the site CA at {} port {}: {}".format(*ca_address, error)) from None
    return reply.decode("ascii", "replace")


def renew(_: argparse.Namespace) -> "dict[str, Any]":
    """Renew all certificates that are due; the daily timer runs this.

    On the CA's node, first re-sign every node's expiring certificates. A service whose settings
    name no ``authority`` is skipped. One failed renewal does not stop the others.
    """
    actions: list[str] = []  # novermin
    errors: list[str] = []  # novermin
    if (CA_DIR / "key.pem").exists():
        actions += ["signed " + signed_name for signed_name in renew_expiring()]
    for settings_file in sorted(SERVICES_DIR.glob("*/service.json")):
        name = settings_file.parent.name
        try:
            settings = settings_of(name)
            if not settings.get("authority") or not renewal_reason(name, settings):
                continue
            chain_pem = fetch_certificate(name, settings)
            leaf = (split_certificates(chain_pem) or [""])[0]
            cert_file = SERVICES_DIR / name / "cert.pem"
            if not leaf or (cert_file.exists() and leaf == cert_file.read_text()):
                raise TlsError(f"the CA has no newer certificate for {name} yet")
            install_certificate(name, settings, leaf)
            reload_units(settings)
            actions.append("renewed " + name)
        except TlsError as error:
            errors.append(str(error))
    if errors:
        raise TlsError("; ".join(errors))
    return {"changed": bool(actions), "done": actions}


def reload_units(settings: "dict[str, Any]") -> "list[str]":
    """Reload the running units that use a certificate, and return their names."""
    reloaded = []
    for unit in settings.get("reload", []):
        status = subprocess.run(["systemctl", "--quiet", "is-active", unit], check=False)
        if status.returncode:
            continue
        result = capture(["systemctl", "reload-or-restart", unit])
        if result.returncode:
            raise TlsError(f"{unit} did not reload; see: journalctl -u {unit}")
        reloaded.append(unit)
    return reloaded


def reload(options: argparse.Namespace) -> "dict[str, Any]":
    """Reload the units of one certificate."""
    reloaded = reload_units(settings_of(options.name))
    return {"changed": bool(reloaded), "reloaded": reloaded}
