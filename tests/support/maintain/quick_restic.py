"""A real restic repository that opens fast: restic's own key derivation takes almost a second."""

from __future__ import annotations

import base64
import hashlib
import json
import os
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305


def create(restic):
    """Initialise a restic repository, and make it fast to open.

    restic's own key derivation takes almost a second per call. So its key file is replaced by one
    with minimal scrypt parameters, in the format of restic's doc/design.rst.
    """
    restic.run("init")
    salt = os.urandom(64)
    nonce = os.urandom(16)
    key = hashlib.scrypt(restic.password.encode(), salt=salt, n=2, r=1, p=1, dklen=64)
    master_key = restic.run("cat", "masterkey", "--no-lock").encode()
    ciphertext = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(master_key)
    mac_pad = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    sealed = {
        "salt": salt,
        "data": nonce + ciphertext + Poly1305.generate_tag(key[48:] + mac_pad, ciphertext),
    }
    encoded = {name: base64.b64encode(value).decode() for name, value in sealed.items()}
    key_file = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1} | encoded).encode()
    (old_key_file,) = Path(restic.repository, "keys").iterdir()
    old_key_file.with_name(hashlib.sha256(key_file).hexdigest()).write_bytes(key_file)
    old_key_file.unlink()
