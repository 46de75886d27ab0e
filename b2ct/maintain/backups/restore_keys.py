"""Keys that were replaced after a backup was made may have been stolen: they must not come back."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from cryptography import x509

from b2ct.model.paths import CA_FOLDER, ONEADMIN_HOME, TLS_FOLDER

_SSH: Final = f"{ONEADMIN_HOME}/.ssh"
#: oned makes these at its first start, and nothing replaces the first.
_OF_CLOUD: Final = f"{ONEADMIN_HOME}/.one/one_key"
_LIVES: Final = f"{ONEADMIN_HOME}/.one/oneflow_auth"
PUBLIC_KEY: Final = f"{_SSH}/id_rsa.pub"
AUTHORIZED: Final = f"{_SSH}/authorized_keys"


@dataclass(frozen=True)
class Key:
    """A key with the file of its public half, and the file by which a node trusts that.

    :param paths: all that belongs to it in a backup.
    :param anew: what the admin must do if the node makes a new one.
    """

    what: str
    secret: str
    public: str
    trusted: str
    paths: tuple[str, ...]
    anew: str


#: By the parts that have them.
KEYS: Final = {
    "authority": Key(
        "the site CA",
        f"{CA_FOLDER}/key.pem",
        f"{CA_FOLDER}/ca.pem",
        f"{TLS_FOLDER}/ca.pem",
        (CA_FOLDER,),
        "give its ca.pem to the users; or take the old one back with --only authority --consent",
    ),
    "opennebula": Key(
        "oneadmin's ssh key",
        f"{_SSH}/id_rsa",
        PUBLIC_KEY,
        AUTHORIZED,
        (f"{_SSH}/id_rsa", PUBLIC_KEY, AUTHORIZED),
        "authorize it on the servers that are not in site.yml",
    ),
}
#: The commands whose outputs :func:`withdrawn` needs.
QUESTIONS: Final = {
    **{one.trusted: f"cat {one.trusted} 2>/dev/null" for one in KEYS.values()},
    **{
        file: f"sha256sum {file} 2>/dev/null | cut -d ' ' -f 1"
        for file in (_OF_CLOUD, _LIVES, *(one.secret for one in KEYS.values()))
    },
}


def withdrawn(
    part: str, files: Mapping[str, bytes], said: Mapping[str, Mapping[str, str]]
) -> str | None:
    """Return a note if the key of a part must not come back.

    :param files: those of the backup.
    :param said: the nodes' answers to :data:`QUESTIONS`.
    """
    key = KEYS[part]

    def differs(file: str) -> list[bool]:
        if file not in files:
            return []
        saved = hashlib.sha256(files[file]).hexdigest()
        node_hashes = [
            answers[file] for answers in said.values() if answers[file] and answers[_LIVES]
        ]
        return [node_hash != saved for node_hash in node_hashes]

    # The keys of a cloud that was deployed by mistake are not the successors of these.
    if any(differs(_OF_CLOUD)):
        return None
    begin = f"{key.what} was replaced after the backup, so the old one does not come back"
    if living := differs(key.secret):
        return begin if all(living) else None
    trusted = {public for one in said.values() for public in _public(one[key.trusted])}
    own = {*_public(files.get(key.public, b"").decode(errors="replace"))}
    if trusted and own and not own & trusted:
        return f"{begin}; the control node makes a new one: {key.anew}"
    return None


def _public(text: str) -> Iterator[str]:
    """Iterate over the keys in a file of ssh, or in a certificate, which may have been renewed."""
    with contextlib.suppress(ValueError):
        public = x509.load_pem_x509_certificate(text.encode()).public_key()
        yield x509.SubjectKeyIdentifier.from_public_key(public).digest.hex()
        return
    yield from (word for word in text.split() if word.startswith("AAAA"))
