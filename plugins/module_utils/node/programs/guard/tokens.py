"""The tokens of OpenNebula's services, as server_cipher_auth.rb and FireEdge make them."""

import base64
from pathlib import Path
from typing import Any

from ...serveradmin import password_hash


class Tokens:
    """Seals and opens tokens with the password that the services have at this moment."""

    def __init__(self, auth_file: str) -> None:
        from cryptography.hazmat.primitives import ciphers, padding

        self._file = Path(auth_file).with_name("sunstone_auth")
        self._ciphers = ciphers
        self._padding = padding.PKCS7(128)

    def _cipher(self) -> Any:  # noqa: ANN401 - the library is imported late
        key = password_hash(self._file).encode()
        ciphers = self._ciphers
        return ciphers.Cipher(ciphers.algorithms.AES(key[:32]), ciphers.modes.CBC(key[:16]))

    def seal(self, text: str) -> str:
        """Return the token for a text."""
        padder = self._padding.padder()
        encryptor = self._cipher().encryptor()
        padded = padder.update(text.encode()) + padder.finalize()
        return base64.b64encode(encryptor.update(padded) + encryptor.finalize()).decode()

    def open(self, token: bytes) -> bytes:
        """Return the text of a token; nothing if it is damaged."""
        unpadder = self._padding.unpadder()
        decryptor = self._cipher().decryptor()
        try:
            padded = decryptor.update(base64.b64decode(token, validate=True)) + decryptor.finalize()
            return bytes(unpadder.update(padded) + unpadder.finalize())
        except ValueError:
            return b""
