"""EC2 key pairs. Each is stored as a document of its user, with only the public key."""

import base64
import hashlib
import re

from ...pools import KEY_PAIR_TYPE, read_documents
from ...user_text import number_of, write_template
from .account import ATTRIBUTE, Account, decode_metadata, encode_metadata
from .errors import Ec2Error, invalid_parameter
from .filters import TAG_FILTERS, apply_filters, initial_tags, select_by_key, tag_list
from .wire import Values

_MAX_KEY_PAIRS = 5000
_FILTERS = {"key-name": "KeyName", "key-pair-id": "KeyPairId", "fingerprint": "KeyFingerprint"}
#: Matches a key without its comment, in which oned would expand variables such as $USER[...].
_PUBLIC_KEY = re.compile(r"\s*((?:ssh|ecdsa)-[a-z0-9-]+ [A-Za-z0-9+/]{40,4000}={0,2})(?:\s|$)")


def read_key_pairs(account: Account) -> "list[Values]":
    """Return the descriptions of a user's key pairs."""
    key_pairs = []
    for document in read_documents(account.oned.info, KEY_PAIR_TYPE):
        metadata = decode_metadata(document, "TEMPLATE")
        key_match = _PUBLIC_KEY.match(metadata.get("key", ""))
        if key_match and "name" in metadata:
            key_pairs.append({
                "KeyName": metadata["name"],
                "KeyPairId": f"key-{number_of(document, 'ID'):017x}",
                "KeyFingerprint": metadata.get("fingerprint", ""),
                "KeyType": "ed25519" if "ed25519 " in key_match.group(1) else "rsa",
                "PublicKey": key_match.group(1),
                "Tags": tag_list(metadata["tags"]),
            })  # fmt: skip
    return key_pairs


def _store_key_pair(account: Account, request: Values, public_key: str, digest: bytes) -> Values:
    """Store a public key as a new key pair, and return its name, fingerprint and ID.

    ``digest`` is the fingerprint as bytes. The key pair becomes a document of the user in oned.
    """
    name = request["KeyName"]
    fingerprint = ":".join(f"{byte:02x}" for byte in digest)
    if not re.fullmatch("[ -~]{1,255}", name):
        raise invalid_parameter("KeyName", "must have 1 to 255 ASCII characters")
    tags = initial_tags(request, "key-pair")
    metadata = {"name": name, "key": public_key, "fingerprint": fingerprint, "tags": tags}
    with account.lock:
        existing = read_key_pairs(account)
        if any(key_pair["KeyName"] == name for key_pair in existing):
            raise Ec2Error("InvalidKeyPair.Duplicate", f"The keypair '{name}' already exists.")
        if len(existing) >= _MAX_KEY_PAIRS:
            raise Ec2Error(
                "KeyPairLimitExceeded", f"At most {_MAX_KEY_PAIRS} key pairs are possible"
            )
        text = write_template({"NAME": "b2ct-key-pair", ATTRIBUTE: encode_metadata(metadata)})
        document_id = account.oned.call("one.document.allocate", text, KEY_PAIR_TYPE)
    return {"KeyName": name, "KeyFingerprint": fingerprint, "KeyPairId": f"key-{document_id:017x}"}


def create_key_pair(account: Account, request: Values) -> Values:
    """Handle CreateKeyPair: generate an RSA key, and store only its public part."""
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
    public_key = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    der = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    stored = _store_key_pair(account, request, public_key, hashlib.sha1(der).digest())  # noqa: S324 - EC2's
    return {**stored, "KeyMaterial": pem.decode()}


def import_key_pair(account: Account, request: Values) -> Values:
    """Handle ImportKeyPair. The fingerprint is that of `ssh-keygen -l -E md5`."""
    try:
        key_match = _PUBLIC_KEY.match(
            base64.b64decode(request["PublicKeyMaterial"]).decode("latin-1")
        )
        blob = base64.b64decode(key_match.group(1).split()[1]) if key_match else b""
    except ValueError:
        key_match = None
    if not key_match:
        raise Ec2Error("InvalidKey.Format", "Key is not in valid OpenSSH public key format")
    return _store_key_pair(account, request, key_match.group(1), hashlib.md5(blob).digest())  # noqa: S324


def describe_key_pairs(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeKeyPairs."""
    key_pairs = read_key_pairs(account)
    for key in ("KeyName", "KeyPairId"):
        key_pairs = select_by_key(
            key_pairs, key, request.get(f"{key}s", []), "InvalidKeyPair.NotFound"
        )
    return {"KeyPairs": apply_filters(key_pairs, request, {**_FILTERS, **TAG_FILTERS})}


def delete_key_pair(account: Account, request: Values) -> Values:
    """Handle DeleteKeyPair. As in EC2, an unknown key pair is not an error."""
    with account.lock:
        for key_pair in read_key_pairs(account):
            if any(key_pair[key] == request.get(key) for key in ("KeyName", "KeyPairId")):
                account.oned.call("one.document.delete", int(key_pair["KeyPairId"][4:], 16))
    return {"Return": True}
