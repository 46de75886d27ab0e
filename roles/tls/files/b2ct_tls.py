#!/usr/bin/python3
"""b2ct-tls: the keys, requests and certificates of this machine, and the site's own authority.

The role ``tls`` calls it, and so does the timer that renews certificates. It requires only Python
3.8 and ``openssl``. Private keys never leave the machine that made them: the authority gets a
request and returns a certificate.

The result is one JSON object on standard output, an error is one line on standard error.
"""

from __future__ import annotations

import argparse
import calendar
import contextlib
import fcntl
import grp
import ipaddress
import json
import os
import pwd
import re
import secrets
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

SERVICES = Path(os.environ.get("B2CT_TLS_SERVICES", "/etc/b2ct/tls"))
AUTHORITY = Path(os.environ.get("B2CT_TLS_AUTHORITY", "/etc/b2ct/ca"))
PUBLISHED = Path(os.environ.get("B2CT_TLS_PUBLISHED", "/var/lib/b2ct/tls"))
DAY = 86400
#: Of the authority's folder, in its file ``format``; a folder without that file has format 1.
FORMAT = "1"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_DNS = re.compile(r"(?:\*\.)?[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*")
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----\n.+?\n-----END CERTIFICATE-----\n?", re.DOTALL)
#: Maximum size of an answer in bytes, larger than any chain of certificates.
_ANSWER_MAX = 1 << 18


class TlsError(Exception):
    """An error; the message is one line with the cause and the solution."""


def openssl(*arguments: str, stdin: str | bytes = "") -> str:
    """Run openssl, and return its output. Secrets are passed in ``stdin``, never as arguments."""
    data = stdin.encode() if isinstance(stdin, str) else stdin
    done = subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=False)
    if done.returncode:
        errors = done.stderr.decode(errors="replace").strip().splitlines()
        raise TlsError("openssl {}: {}".format(arguments[0], errors[-1] if errors else "failed"))
    return done.stdout.decode()


def checked_name(name: str) -> str:
    """Return a name, or raise an error if it is not safe as the name of a folder."""
    if not _NAME.fullmatch(name):
        raise TlsError(f"{name!r} is not a valid name of a certificate or machine")
    return name


def write(path: Path, text: str, mode: int, owner: str = "root", group: str = "root") -> None:
    """Replace a file atomically, with its final owner and mode."""
    descriptor, temporary = tempfile.mkstemp(dir=str(path.parent), prefix=".b2ct-")
    try:
        with os.fdopen(descriptor, "w") as stream:
            if os.geteuid() == 0:
                os.fchown(descriptor, pwd.getpwnam(owner).pw_uid, grp.getgrnam(group).gr_gid)
            os.fchmod(descriptor, mode)
            stream.write(text)
            stream.flush()
            os.fsync(descriptor)
        Path(temporary).replace(path)
    except BaseException:
        with contextlib.suppress(OSError):
            Path(temporary).unlink()
        raise


@contextlib.contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Lock a folder, so that only one process at a time changes it; refuse a newer format."""
    with (folder / ".lock").open("w") as stream:
        fcntl.flock(stream, fcntl.LOCK_EX)
        marker = folder / "format"
        found = marker.read_text(errors="replace").strip() if marker.exists() else FORMAT
        if found != FORMAT:
            raise TlsError(
                f"{folder} was written by a newer b2ct: it has format {found[:20]!r}; update b2ct"
            )
        yield


# --- reading certificates ----------------------------------------------------------------------


def certificates(text: str) -> list[str]:
    """Return the certificates of a PEM text in their order."""
    return [match[0].rstrip("\n") + "\n" for match in _PEM.finditer(text)]


def expiry(certificate: str) -> float:
    """Return the expiry of a certificate in seconds since 1970."""
    line = openssl("x509", "-noout", "-enddate", stdin=certificate).strip()
    moment = line.partition("=")[2]
    parsed = time.strptime(moment.replace(" GMT", ""), "%b %d %H:%M:%S %Y")
    return float(calendar.timegm(parsed))


def names_of(certificate: str) -> set[str]:
    """Return a certificate's names as ``DNS:…`` and ``IP:…``, with normalised addresses."""
    text = openssl("x509", "-noout", "-text", stdin=certificate)
    match = re.search(r"Subject Alternative Name:.*\n\s*(.+)", text)
    if not match:
        return set()
    return {same_name(part.strip().replace("IP Address:", "IP:")) for part in match[1].split(",")}


def same_name(name: str) -> str:
    """Return a name (``DNS:…``, ``IP:…`` or without a prefix) in normalised form."""
    kind, value = name.split(":", 1) if name.startswith(("DNS:", "IP:")) else ("", name)
    for family in (socket.AF_INET, socket.AF_INET6):
        with contextlib.suppress(OSError):
            return "IP:" + socket.inet_ntop(family, socket.inet_pton(family, value))
    if kind == "IP" or not _DNS.fullmatch(value):
        raise TlsError(f"{name!r} is not a valid name for a certificate")
    return "DNS:" + value.lower()


def public_key(kind: str, text: str) -> str:
    """Return the public key of a key, request or certificate (``pkey``, ``req``, ``x509``)."""
    options = ["-pubout"] if kind == "pkey" else ["-noout", "-pubkey"]
    return openssl(kind, *options, stdin=text)


def chains_up(leaf: str, between: str, root: str) -> bool:
    """Return whether a client would accept a certificate with this root now."""
    with tempfile.TemporaryDirectory() as folder:
        parts = {"leaf": leaf, "between": between, "root": root}
        for part, text in parts.items():
            Path(folder, part).write_text(text)
        arguments = ["verify", "-purpose", "sslserver", "-no-CApath", "-CAfile", folder + "/root"]
        if between:
            arguments += ["-untrusted", folder + "/between"]
        try:
            openssl(*arguments, folder + "/leaf")
        except TlsError:
            return False
    return True


# --- the authority -----------------------------------------------------------------------------


def new_key(kind: str) -> str:
    """Return a new private key, which openssl prints: no file or list of processes shows it."""
    if kind == "rsa":
        return openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:3072")
    return openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")


def kind_of(key: str) -> str:
    """Return the type of a key."""
    first = openssl("pkey", "-noout", "-text", stdin=key).splitlines()[0]
    return "rsa" if "RSA" in first or "3072" in first else "ec"


def make_authority(options: argparse.Namespace) -> dict[str, Any]:
    """Create the authority's key and certificate, or a new certificate if its limits change."""
    certificate, key = AUTHORITY / "ca.pem", AUTHORITY / "key.pem"
    if not options.subject or "/" in options.subject:
        raise TlsError("the authority's name must not be empty or contain a slash")
    if options.check and not AUTHORITY.is_dir():
        return {"changed": True, "certificate": ""}
    AUTHORITY.mkdir(mode=0o700, parents=True, exist_ok=True)
    with locked(AUTHORITY):
        current = certificate.read_text() if certificate.exists() else ""
        if current:
            if not key.exists():
                raise TlsError(
                    f"{certificate} exists, but its key {key} is missing; restore it from a backup,"
                    f" or remove {certificate}: the next run creates a new authority and all"
                    " certificates anew"
                )
            if public_key("x509", current) != public_key("pkey", key.read_text()):
                raise TlsError(f"{key} is not the key of {certificate}; restore them from a backup")
            # An authority without limits may have signed certificates for any name. It is kept
            # until the admin removes its certificate (docs/how-to/rotate-secrets.md).
            if not options.permit or not limits_of(current):
                return {"changed": False, "certificate": current}
        elif options.check:
            return {"changed": True, "certificate": ""}
        for left in AUTHORITY.glob(".b2ct-*"):
            left.unlink()
        # The key is written first, and an existing one is used: the next run then continues an
        # interrupted one, and certificates that the key has signed remain valid.
        if not key.exists():
            write(key, new_key(options.key_type), 0o600)
        text = own_certificate(key, options)
        if current and limits_of(current) == limits_of(text):
            return {"changed": False, "certificate": current}
        if not options.check:
            write(AUTHORITY / "format", f"{FORMAT}\n", 0o644)
            write(certificate, text, 0o644)
    return {"changed": True, "certificate": text}


def own_certificate(key: Path, options: argparse.Namespace) -> str:
    """Return a new certificate of the authority for its key."""
    settings = (
        "[req]\nprompt = no\ndistinguished_name = dn\nx509_extensions = ca\nutf8 = yes\n"
        "[dn]\nCN = {}\n[ca]\nbasicConstraints = critical, CA:TRUE, pathlen:0\n"
        "keyUsage = critical, keyCertSign, cRLSign\nsubjectKeyIdentifier = hash\n{}"
    ).format(options.subject.replace("\\", "").replace("$", ""), limits(options.permit))
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "settings").write_text(settings)
        return openssl(
            *("req", "-x509", "-new", "-sha256", "-key", str(key)),
            *("-days", str(options.days), "-set_serial", "0x" + secrets.token_hex(16)),
            *("-config", folder + "/settings"),
        )


def limits(permitted: list[str]) -> str:
    """Return openssl's setting for an authority of these domains, addresses and networks only."""
    domains, networks = [], []
    for one in permitted:
        try:
            networks.append(ipaddress.ip_network(one, strict=False).with_netmask)
        except ValueError:
            domains.append(same_name(one).partition(":")[2])
    if not permitted:
        return ""
    if not domains:
        raise TlsError("the authority needs at least one domain for which it may sign")
    parts = [f"permitted;DNS:{one}" for one in sorted(set(domains))]
    parts += [f"permitted;IP:{one}" for one in sorted(set(networks))]
    # Without a permitted name of a type, X.509 would allow all names of that type.
    if not networks:
        parts += ["excluded;IP:0.0.0.0/0.0.0.0", "excluded;IP:::/::"]
    return "nameConstraints = critical, {}\n".format(", ".join(parts))


def limits_of(certificate: str) -> str:
    """Return an authority's limits as openssl prints them, one per line; "" if it has none."""
    text = openssl("x509", "-noout", "-text", stdin=certificate)
    match = re.search(r"Name Constraints:.*\n((?: {16}.*\n)+)", text)
    return "\n".join(map(str.strip, match[1].splitlines())) if match else ""


def signed(request: str, approved: dict[str, Any]) -> str:
    """Return a certificate for a request, with the recorded names."""
    extensions = (
        "basicConstraints = critical, CA:FALSE\nkeyUsage = critical, digitalSignature{}\n"
        "extendedKeyUsage = serverAuth, clientAuth\nsubjectAltName = {}\n"
        "subjectKeyIdentifier = hash\nauthorityKeyIdentifier = keyid\n"
    ).format(
        ", keyEncipherment" if approved["key_type"] == "rsa" else "", ", ".join(approved["names"])
    )
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "extensions").write_text(extensions)
        return openssl(
            *("x509", "-req", "-sha256", "-days", str(approved["days"])),
            *("-CA", str(AUTHORITY / "ca.pem"), "-CAkey", str(AUTHORITY / "key.pem")),
            *("-set_serial", "0x" + secrets.token_hex(16), "-extfile", scratch + "/extensions"),
            stdin=request,
        )


def publish(host: str, name: str, text: str) -> None:
    """Copy a certificate into the folder from which other machines can fetch it."""
    out = PUBLISHED / host
    for folder in (PUBLISHED.parent, PUBLISHED, out):
        if not folder.is_dir():
            folder.mkdir()
            folder.chmod(0o755)
    write(out / (name + ".pem"), text, 0o644)


def approve(options: argparse.Namespace) -> dict[str, Any]:
    """Sign a machine's request (standard input) for its names, and record it."""
    host, name = checked_name(options.host), checked_name(options.name)
    names = [same_name(one) for one in options.names]
    if not names:
        raise TlsError("a certificate needs at least one name")
    request = sys.stdin.read()
    openssl("req", "-verify", "-noout", stdin=request)
    folder = AUTHORITY / "requests" / host
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    kept = {
        "names": names,
        "days": options.days,
        "renew_days": options.renew_days,
        "key_type": options.key_type,
    }
    with locked(AUTHORITY):
        root = (AUTHORITY / "ca.pem").read_text()
        text = signed(request, kept)
        if limits_of(root) and not chains_up(text, "", root):
            raise TlsError(
                "the site's authority may not sign for all of {}, only for: {}; the role's variable"
                " tls_permitted holds its domains and networks".format(
                    ", ".join(names), ", ".join(limits_of(root).splitlines()[1:])
                )
            )
        write(folder / (name + ".csr"), request, 0o600)
        write(folder / (name + ".json"), json.dumps(kept), 0o600)
        publish(host, name, text)
    return {"changed": True, "certificate": text + root}


def sign_due() -> list[str]:
    """Renew all recorded certificates that will expire soon."""
    done = []
    for record in sorted((AUTHORITY / "requests").glob("*/*.json")):
        host, name = record.parent.name, record.stem
        published = PUBLISHED / host / (name + ".pem")
        approved = json.loads(record.read_text())
        due = time.time() + approved["renew_days"] * DAY
        if not published.exists() or expiry(published.read_text()) < due:
            with locked(AUTHORITY):
                publish(host, name, signed(record.with_suffix(".csr").read_text(), approved))
            done.append(f"{host}/{name}")
    return done


def answer(_: argparse.Namespace) -> None:
    """Answer a line ``host name`` on one connection with the certificate, which is public."""
    words = sys.stdin.readline(256).split()
    if len(words) != 2 or not all(_NAME.fullmatch(word) for word in words):
        return
    path = PUBLISHED / words[0] / (words[1] + ".pem")
    if path.is_file():
        sys.stdout.write(path.read_text())


# --- a machine's own certificates --------------------------------------------------------------


def settings_of(name: str) -> dict[str, Any]:
    """Return the role's settings of a certificate."""
    path = SERVICES / checked_name(name) / "service.json"
    try:
        settings = json.loads(path.read_text())
    except (OSError, ValueError) as error:
        raise TlsError(f"{path} cannot be read: {error}") from None
    assert isinstance(settings, dict)
    return settings


def why_due(name: str, settings: dict[str, Any]) -> str:  # noqa: PLR0911 - one reason each
    """Return why a certificate of the site's authority must be renewed; "" if it is not due."""
    folder = SERVICES / name
    key, certificate = folder / "key.pem", folder / "cert.pem"
    if not key.exists() or not certificate.exists():
        return "there is none"
    secret, text = key.read_text(), certificate.read_text()
    if kind_of(secret) != settings["key_type"]:
        return "another type of key is wanted"
    if public_key("pkey", secret) != public_key("x509", text):
        return "it does not belong to its key"
    if names_of(text) != {same_name(one) for one in settings["names"]}:
        return "its names are others"
    if expiry(text) < time.time() + settings["renew_days"] * DAY:
        return "it expires soon"
    root = SERVICES / "ca.pem"
    if root.exists() and not chains_up(text, "", root.read_text()):
        return "another authority signed it"
    return ""


def request(options: argparse.Namespace) -> dict[str, Any]:
    """Print whether a certificate is due, and its request; create its key if it is missing."""
    name = checked_name(options.name)
    if options.check and not (SERVICES / name / "service.json").exists():
        return {"changed": True, "due": "there is none", "request": ""}
    settings = settings_of(name)
    due = why_due(name, settings)
    if not due or options.check:
        return {"changed": bool(due), "due": due, "request": ""}
    key = SERVICES / name / "key.pem"
    pending = SERVICES / name / ".key-new.pem"
    if key.exists() and kind_of(key.read_text()) == settings["key_type"]:
        source = key
        with contextlib.suppress(FileNotFoundError):
            pending.unlink()
    else:
        source = pending
        write(pending, new_key(settings["key_type"]), 0o600)
    # The authority ignores the names in the request, and uses those of the site.
    text = openssl("req", "-new", "-sha256", "-key", str(source), "-subj", "/CN=" + name)
    return {"changed": True, "due": due, "request": text}


def install(options: argparse.Namespace) -> dict[str, Any]:
    """Install a certificate (standard input: PEM, followed by its issuers) beside its key."""
    name = checked_name(options.name)
    return {"changed": True, "expires": put(name, settings_of(name), sys.stdin.read())}


def put(name: str, settings: dict[str, Any], text: str) -> str:
    """Check and install a certificate, and return its expiry."""
    folder = SERVICES / name
    pending, key = folder / ".key-new.pem", folder / "key.pem"
    secret = (pending if pending.exists() else key).read_text()
    chain = certificates(text)
    if not chain:
        raise TlsError(f"the authority returned no certificate for {name}")
    leaf, issuers = chain[0], chain[1:]
    root = (SERVICES / "ca.pem").read_text()
    if public_key("x509", leaf) != public_key("pkey", secret):
        raise TlsError(f"the new certificate for {name} does not match its key")
    if not chains_up(leaf, "".join(issuers), root):
        raise TlsError(f"the new certificate for {name} was not issued by the site's authority")
    place(folder, settings, secret, leaf=leaf, issuers=issuers or [root], between=[])
    if pending.exists():
        pending.unlink()
    return time.strftime("%Y-%m-%d", time.gmtime(expiry(leaf)))


def place(
    folder: Path,
    settings: dict[str, Any],
    secret: str,
    *,
    leaf: str,
    issuers: list[str],
    between: list[str],
) -> None:
    """Write the four files of a certificate."""
    owner, group = settings["owner"], settings["group"]
    write(folder / "key.pem", secret, 0o640 if group != "root" else 0o600, owner, group)
    write(folder / "cert.pem", leaf, 0o644, owner, group)
    write(folder / "chain.pem", "".join(issuers), 0o644, owner, group)
    write(folder / "fullchain.pem", "".join([leaf, *between]), 0o644, owner, group)


def import_certificate(options: argparse.Namespace) -> dict[str, Any]:
    """Check and install the admin's own certificate (JSON on standard input)."""
    name = checked_name(options.name)
    material = json.loads(sys.stdin.read())
    folder = SERVICES / name
    key_text = material["key"].strip() + "\n"
    chain = certificates(material["certificate"].strip() + "\n")
    issuers = chain[1:] + certificates(material.get("chain", "").strip() + "\n")
    if not chain:
        raise TlsError(f"the certificate given for {name} is not PEM text")
    leaf = chain[0]
    try:
        same = public_key("pkey", key_text) == public_key("x509", leaf)
    except TlsError:
        raise TlsError(
            f"the key given for {name} is not a PEM key without a passphrase; a service must be"
            " able to read it"
        ) from None
    if not same:
        raise TlsError(f"the key given for {name} belongs to another certificate")
    if expiry(leaf) < time.time():
        raise TlsError(f"the certificate given for {name} has expired; get a new one")
    missing = sorted(
        one for one in map(same_name, material["names"]) if not covered(one, names_of(leaf))
    )
    if missing:
        raise TlsError(
            "the certificate given for {} lacks {}; get one that has it, or remove the name".format(
                name, ", ".join(missing)
            )
        )
    settings = {"owner": material["owner"], "group": material["group"]}
    texts = {
        "key.pem": key_text,
        "cert.pem": leaf,
        "chain.pem": "".join(issuers) or leaf,
        "fullchain.pem": "".join([leaf, *issuers]),
    }
    same_already = all(
        (folder / part).exists() and (folder / part).read_text() == text
        for part, text in texts.items()
    )
    if same_already or options.check:
        return {"changed": not same_already}
    place(folder, settings, key_text, leaf=leaf, issuers=issuers or [leaf], between=issuers)
    with contextlib.suppress(FileNotFoundError):
        (folder / ".key-new.pem").unlink()
    return {"changed": True}


def covered(name: str, names: set[str]) -> bool:
    """Return whether a certificate's names, including wildcards, match a name."""
    kind, _, value = name.partition(":")
    return name in names or (
        kind == "DNS" and "." in value and "DNS:*." + value.split(".", 1)[1] in names
    )


def fetch(name: str, settings: dict[str, Any]) -> str:
    """Return the newest certificate that the authority has for this machine."""
    host = settings["host"]
    if (AUTHORITY / "key.pem").exists():
        path = PUBLISHED / host / (name + ".pem")
        return path.read_text() if path.exists() else ""
    where = (settings["authority"], settings["port"])
    try:
        with socket.create_connection(where, timeout=20) as connection:
            connection.settimeout(20)
            connection.sendall((f"{host} {name}\n").encode())
            connection.shutdown(socket.SHUT_WR)
            text = b""
            while len(text) < _ANSWER_MAX:
                piece = connection.recv(1 << 16)
                if not piece:
                    break
                text += piece
    except OSError as error:
        raise TlsError("the site's authority at {} port {}: {}".format(*where, error)) from None
    return text.decode("ascii", "replace")


def renew(_: argparse.Namespace) -> dict[str, Any]:
    """Renew all certificates that are due; the daily timer runs this."""
    done: list[str] = []
    troubles: list[str] = []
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
                raise TlsError(f"the authority has no newer certificate for {name} yet")
            put(name, settings, leaf)
            reload_units(settings)
            done.append("renewed " + name)
        except TlsError as error:
            troubles.append(str(error))
    if troubles:
        raise TlsError("; ".join(troubles))
    return {"changed": bool(done), "done": done}


def reload_units(settings: dict[str, Any]) -> list[str]:
    """Reload the running units that use a certificate."""
    reloaded = []
    for unit in settings.get("reload", []):
        active = subprocess.run(["systemctl", "--quiet", "is-active", unit], check=False)
        if active.returncode:
            continue
        done = subprocess.run(
            ["systemctl", "reload-or-restart", unit], capture_output=True, check=False
        )
        if done.returncode:
            raise TlsError(f"{unit} did not reload; see: journalctl -u {unit}")
        reloaded.append(unit)
    return reloaded


def reload(options: argparse.Namespace) -> dict[str, Any]:
    """Reload the units of one certificate."""
    reloaded = reload_units(settings_of(options.name))
    return {"changed": bool(reloaded), "reloaded": reloaded}


def arguments() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
    parser = argparse.ArgumentParser(prog="b2ct-tls", description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--check", action="store_true", help="change nothing")
    commands = parser.add_subparsers(dest="command", required=True)

    def command(run: Any, title: str, *names: str) -> argparse.ArgumentParser:  # noqa: ANN401
        added = commands.add_parser(title, help=(run.__doc__ or "").split("\n")[0])
        added.set_defaults(run=run)
        for name in names:
            added.add_argument(name)
        return added

    authority = command(make_authority, "authority")
    authority.add_argument("--subject", required=True)
    authority.add_argument("--days", type=int, default=3650)
    authority.add_argument("--permit", nargs="*", default=[])
    approving = command(approve, "approve", "host", "name")
    approving.add_argument("--names", nargs="+", required=True)
    approving.add_argument("--days", type=int, required=True)
    approving.add_argument("--renew-days", type=int, required=True)
    for added in (authority, approving):
        added.add_argument("--key-type", choices=("ec", "rsa"), default="ec")
    command(request, "request", "name")
    command(install, "install", "name")
    command(import_certificate, "import", "name")
    command(reload, "reload", "name")
    command(renew, "renew")
    command(answer, "answer")
    return parser


def main() -> int:
    """Run one command."""
    options = arguments().parse_args()
    os.umask(0o077)
    try:
        result = options.run(options)
    except TlsError as error:
        print(f"b2ct-tls: {error}", file=sys.stderr)
        return 1
    if result is not None:
        print(json.dumps(result, sort_keys=True))
    return 0


if __name__ == "__main__":
    sys.exit(main())
