"""The tokens of OpenNebula's services, as server_cipher_auth.rb and FireEdge create them."""

import base64
from pathlib import Path
from typing import Any

from ...serveradmin import password_hash


class Tokens:
    """Encrypts and decrypts service tokens with serveradmin's current password."""

    def __init__(self, auth_file: str) -> None:
        from cryptography.hazmat.primitives import ciphers, padding

        self._file = Path(auth_file).with_name("sunstone_auth")
        self._ciphers = ciphers
        self._padding = padding.PKCS7(128)

    def _cipher(self) -> Any:  # noqa: ANN401 - the library is imported late
        """Return the AES-CBC cipher whose key and IV come from the current password's hash."""
        key = password_hash(self._file).encode()
        ciphers = self._ciphers
        return ciphers.Cipher(ciphers.algorithms.AES(key[:32]), ciphers.modes.CBC(key[:16]))

    def seal(self, text: str) -> str:
        """Encrypt a text, and return it as a base64 token."""
        padder = self._padding.padder()
        encryptor = self._cipher().encryptor()
        padded = padder.update(text.encode()) + padder.finalize()
        return base64.b64encode(encryptor.update(padded) + encryptor.finalize()).decode()

    def open(self, token: bytes) -> bytes:
        """Decrypt a token; return empty bytes if it is damaged."""
        unpadder = self._padding.unpadder()
        decryptor = self._cipher().decryptor()
        try:
            padded = decryptor.update(base64.b64decode(token, validate=True)) + decryptor.finalize()
            return bytes(unpadder.update(padded) + unpadder.finalize())
        except ValueError:
            return b""
