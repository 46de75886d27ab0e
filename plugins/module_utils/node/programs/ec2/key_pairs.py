"""Key pairs: each is a document of its user, with the public key alone."""

import base64
import hashlib
import re

from ...pools import KEY_PAIR_TYPE, read_documents
from ...user_text import number_of, write_template
from .account import ATTRIBUTE, Account, packed, unpacked
from .errors import Ec2Error, invalid
from .filters import TAGS, filtered, first_tags, named, tag_list
from .wire import Values

_MOST = 5000
_FILTERS = {"key-name": "KeyName", "key-pair-id": "KeyPairId", "fingerprint": "KeyFingerprint"}
#: Oned would fill in variables such as $USER[...] in a key's comment, so that is dropped.
_PUBLIC = re.compile(r"\s*((?:ssh|ecdsa)-[a-z0-9-]+ [A-Za-z0-9+/]{40,4000}={0,2})(?:\s|$)")


def read_key_pairs(account: Account) -> "list[Values]":
    """Return the descriptions of a user's key pairs."""
    found = []
    for document in read_documents(account.oned.info, KEY_PAIR_TYPE):
        facts = unpacked(document, "TEMPLATE")
        public = _PUBLIC.match(facts.get("key", ""))
        if public and "name" in facts:
            found.append({
                "KeyName": facts["name"],
                "KeyPairId": f"key-{number_of(document, 'ID'):017x}",
                "KeyFingerprint": facts.get("fingerprint", ""),
                "KeyType": "ed25519" if "ed25519 " in public.group(1) else "rsa",
                "PublicKey": public.group(1),
                "Tags": tag_list(facts["tags"]),
            })  # fmt: skip
    return found


def _store(account: Account, request: Values, public: str, digest: bytes) -> Values:
    name = request["KeyName"]
    fingerprint = ":".join(f"{byte:02x}" for byte in digest)
    if not re.fullmatch("[ -~]{1,255}", name):
        raise invalid("KeyName", "must have 1 to 255 ASCII characters")
    tags = first_tags(request, "key-pair")
    facts = {"name": name, "key": public, "fingerprint": fingerprint, "tags": tags}
    with account.lock:
        there = read_key_pairs(account)
        if any(one["KeyName"] == name for one in there):
            raise Ec2Error("InvalidKeyPair.Duplicate", f"The keypair '{name}' already exists.")
        if len(there) >= _MOST:
            raise Ec2Error("KeyPairLimitExceeded", f"At most {_MOST} key pairs are possible")
        text = write_template({"NAME": "b2ct-key-pair", ATTRIBUTE: packed(facts)})
        number = account.oned.call("one.document.allocate", text, KEY_PAIR_TYPE)
    return {"KeyName": name, "KeyFingerprint": fingerprint, "KeyPairId": f"key-{number:017x}"}


def create_key_pair(account: Account, request: Values) -> Values:
    """Do CreateKeyPair."""
    from cryptography.hazmat.backends import default_backend
    from cryptography.hazmat.primitives.asymmetric import rsa
    from cryptography.hazmat.primitives.serialization import (
        Encoding,
        NoEncryption,
        PrivateFormat,
        PublicFormat,
    )

    if (request.get("KeyType", "rsa"), request.get("KeyFormat", "pem")) != ("rsa", "pem"):
        raise Ec2Error("UnsupportedOperation", "Only RSA keys as PEM are made; import others")
    key = rsa.generate_private_key(65537, 2048, default_backend())
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    der = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    stored = _store(account, request, public, hashlib.sha1(der).digest())  # noqa: S324 - EC2's
    return {**stored, "KeyMaterial": pem.decode()}


def import_key_pair(account: Account, request: Values) -> Values:
    """Do ImportKeyPair. The fingerprint is that of `ssh-keygen -l -E md5`."""
    try:
        found = _PUBLIC.match(base64.b64decode(request["PublicKeyMaterial"]).decode("latin-1"))
        blob = base64.b64decode(found.group(1).split()[1]) if found else b""
    except ValueError:
        found = None
    if not found:
        raise Ec2Error("InvalidKey.Format", "Key is not in valid OpenSSH public key format")
    return _store(account, request, found.group(1), hashlib.md5(blob).digest())  # noqa: S324


def describe_key_pairs(account: Account, request: Values) -> Values:
    """Do DescribeKeyPairs."""
    found = read_key_pairs(account)
    for key in ("KeyName", "KeyPairId"):
        found = named(found, key, request.get(f"{key}s", []), "InvalidKeyPair.NotFound")
    return {"KeyPairs": filtered(found, request, {**_FILTERS, **TAGS})}


def delete_key_pair(account: Account, request: Values) -> Values:
    """Do DeleteKeyPair; as in EC2, an unknown one is no error."""
    with account.lock:
        for one in read_key_pairs(account):
            if any(one[key] == request.get(key) for key in ("KeyName", "KeyPairId")):
                account.oned.call("one.document.delete", int(one["KeyPairId"][4:], 16))
    return {"Return": True}
