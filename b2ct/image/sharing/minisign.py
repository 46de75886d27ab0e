"""Create and verify signatures with the program minisign."""

from __future__ import annotations

import base64
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from b2ct.downloads.proof import read_small_file
from b2ct.downloads.signature import SignatureError
from b2ct.errors import B2ctError
from b2ct.model.types import MINISIGN_KEY
from b2ct.system.process import tied

#: The environment variable with the password of the secret key.
_UNLOCK_VARIABLE: Final = "B2CT_MINISIGN_PASSWORD"
#: The file descriptor of standard error.
_STDERR: Final = 2


def public_key(secret_key_file: Path) -> str:
    """Return the public key of a secret key, read from the ``.pub`` file beside it."""
    public_key_file = secret_key_file.with_suffix(".pub")
    for path in (secret_key_file, public_key_file):
        if not path.is_file():
            raise B2ctError(
                f"there is no key {path}",
                f"create the keys: minisign -G -s {secret_key_file} -p {public_key_file}; of an"
                " existing secret key, -R instead of -G creates the .pub file again",
            )
    match = re.search(
        MINISIGN_KEY, read_small_file(public_key_file).decode("ascii", "replace"), re.MULTILINE
    )
    if match is None:
        raise B2ctError(
            f"{public_key_file} is not a minisign public key", "name the right key with --key"
        )
    return match[0]


def key_id(text: str) -> str:
    """Return the key ID in a base64 public key or signature line, as minisign shows it."""
    return f"{int.from_bytes(base64.b64decode(text)[2:10], 'little'):016X}"


def sign(document: bytes, name: str, secret_key_file: Path) -> bytes:
    """Return the signature on a document; its trusted comment is ``file:NAME``.

    minisign asks for the key's password, unless the environment has it.
    """
    password = os.environ.get(_UNLOCK_VARIABLE)
    with tempfile.TemporaryDirectory(prefix="b2ct-minisign-") as temporary:
        file = Path(temporary, name)
        signature = Path(temporary, "signature")
        file.write_bytes(document)
        argv = [
            _minisign_path(),
            "-S",
            "-s",
            str(secret_key_file),
            "-m",
            str(file),
            "-x",
            str(signature),
        ]
        result = subprocess.run(
            tied([*argv, "-t", f"file:{name}"]),
            input=None if password is None else f"{password}\n".encode(),
            stdout=_STDERR,
            check=False,
        )
        if result.returncode:
            raise B2ctError(
                f"minisign has not signed with {secret_key_file}: see its message above",
                f"it asks for the key's password in a terminal; scripts set {_UNLOCK_VARIABLE}",
            )
        return signature.read_bytes()


def verify(document: bytes, signature: bytes, trusted_key: str, origin: str) -> None:
    """Raise :class:`SignatureError` unless the key signed the document and its comment."""
    with tempfile.TemporaryDirectory(prefix="b2ct-minisign-") as temporary:
        file = Path(temporary, "list")
        file.write_bytes(document)
        file.with_suffix(".minisig").write_bytes(signature)
        argv = [_minisign_path(), "-V", "-q", "-P", trusted_key, "-m", str(file)]
        if subprocess.run(argv, capture_output=True, check=False).returncode:
            raise SignatureError(
                f"the signature on {origin} is wrong: the list was changed after it was signed",
                "use nothing from there, and tell the publisher",
            )


def _minisign_path() -> str:
    path = shutil.which("minisign")
    if path is None:
        raise B2ctError("the program minisign is missing", "install it: apt install minisign")
    return path
