"""A real repository of restic that opens at once: its own keys take most of a second."""

from __future__ import annotations

import base64
import hashlib
import json
import os
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305


def create(restic):
    """Create it, and replace its key file as restic's doc/design.rst describes."""
    restic.run("init")
    salt = os.urandom(64)
    nonce = os.urandom(16)
    key = hashlib.scrypt(restic.password.encode(), salt=salt, n=2, r=1, p=1, dklen=64)
    master = restic.run("cat", "masterkey", "--no-lock").encode()
    data = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(master)
    pad = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    sealed = {"salt": salt, "data": nonce + data + Poly1305.generate_tag(key[48:] + pad, data)}
    texts = {name: base64.b64encode(value).decode() for name, value in sealed.items()}
    text = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1} | texts).encode()
    (old,) = Path(restic.repository, "keys").iterdir()
    old.with_name(hashlib.sha256(text).hexdigest()).write_bytes(text)
    old.unlink()
