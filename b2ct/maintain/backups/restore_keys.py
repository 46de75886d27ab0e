"""Keep a restore from bringing back keys that were rotated since: they may have been stolen."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from cryptography import x509

from b2ct.model.paths import CA_FOLDER, ONEADMIN_HOME, TLS_FOLDER

_SSH_FOLDER: Final = f"{ONEADMIN_HOME}/.ssh"
#: oned creates these two files at its first start; one_key is never replaced.
_CLOUD_KEY_FILE: Final = f"{ONEADMIN_HOME}/.one/one_key"
_ONED_STARTED_FILE: Final = f"{ONEADMIN_HOME}/.one/oneflow_auth"
PUBLIC_KEY: Final = f"{_SSH_FOLDER}/id_rsa.pub"
AUTHORIZED_KEYS: Final = f"{_SSH_FOLDER}/authorized_keys"


@dataclass(frozen=True)
class RotatableKey:
    """A key pair: its secret file, its public file, and the file by which nodes trust it.

    ``what`` names the key in messages. ``paths`` are all of its paths in a backup.
    ``new_key_advice`` says what the admin must do if the node generates a new key.
    """

    what: str
    secret: str
    public: str
    trusted: str
    paths: tuple[str, ...]
    new_key_advice: str


#: The keys, by the backup part that contains them.
KEYS: Final = {
    "authority": RotatableKey(
        "the site CA",
        f"{CA_FOLDER}/key.pem",
        f"{CA_FOLDER}/ca.pem",
        f"{TLS_FOLDER}/ca.pem",
        (CA_FOLDER,),
        "give its ca.pem to the users; or take the old one back with --only authority --consent",
    ),
    "opennebula": RotatableKey(
        "oneadmin's ssh key",
        f"{_SSH_FOLDER}/id_rsa",
        PUBLIC_KEY,
        AUTHORIZED_KEYS,
        (f"{_SSH_FOLDER}/id_rsa", PUBLIC_KEY, AUTHORIZED_KEYS),
        "authorize it on the servers that are not in site.yml",
    ),
}
_SECRET_FILES: Final = [key.secret for key in KEYS.values()]
#: The commands whose outputs :func:`rotated_key_note` needs, by file.
KEY_QUERIES: Final = {
    **{key.trusted: f"cat {key.trusted} 2>/dev/null" for key in KEYS.values()},
    **{
        file: f"sha256sum {file} 2>/dev/null | cut -d ' ' -f 1"
        for file in (_CLOUD_KEY_FILE, _ONED_STARTED_FILE, *_SECRET_FILES)
    },
}


def rotated_key_note(
    part: str, files: Mapping[str, bytes], node_reports: Mapping[str, Mapping[str, str]]
) -> str | None:
    """Return a note if a part's key was rotated after the backup, and must not be restored.

    The key counts as rotated if all nodes that have the secret key have a different one. If no node
    has it, it counts as rotated if the nodes trust only other public keys.

    ``files`` are the backup's file contents by path; ``node_reports`` are the nodes' outputs for
    :data:`KEY_QUERIES`.
    """
    key = KEYS[part]

    def differs(file: str) -> list[bool]:
        """Return, for each node where oned has run, whether its file differs from the backup."""
        if file not in files:
            return []
        backup_hash = hashlib.sha256(files[file]).hexdigest()
        node_hashes = [
            report[file]
            for report in node_reports.values()
            if report[file] and report[_ONED_STARTED_FILE]
        ]
        return [node_hash != backup_hash for node_hash in node_hashes]

    # The nodes have a different cloud, deployed by mistake, so their keys are no rotation of the
    # backup's.
    if any(differs(_CLOUD_KEY_FILE)):
        return None
    note = f"{key.what} was replaced after the backup, so the old one does not come back"
    if secret_differs := differs(key.secret):
        return note if all(secret_differs) else None
    trusted_keys = {
        public_key
        for report in node_reports.values()
        for public_key in _public_keys(report[key.trusted])
    }
    backup_keys = {*_public_keys(files.get(key.public, b"").decode(errors="replace"))}
    if trusted_keys and backup_keys and not backup_keys & trusted_keys:
        return f"{note}; the control node makes a new one: {key.new_key_advice}"
    return None


def _public_keys(text: str) -> Iterator[str]:
    """Yield the public keys in an SSH key file, or the key ID of a certificate.

    The key ID stays the same when the certificate is renewed. SSH keys are recognized by their
    base64 text, which always starts with "AAAA".
    """
    with contextlib.suppress(ValueError):
        public_key = x509.load_pem_x509_certificate(text.encode()).public_key()
        yield x509.SubjectKeyIdentifier.from_public_key(public_key).digest.hex()
        return
    yield from (word for word in text.split() if word.startswith("AAAA"))
