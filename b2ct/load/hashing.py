"""Password hashes for install media."""

from __future__ import annotations

import functools
import hashlib
import re
from typing import Final

#: sha512-crypt rounds: a guess takes about 40 ms, and all supported releases accept them.
CRYPT_ROUNDS: Final = 100_000
#: grub-mkpasswd-pbkdf2's own defaults (GRUB manual, "Invoking grub-mkpasswd-pbkdf2").
_GRUB_ROUNDS: Final = 10_000
_GRUB_BYTES: Final = 64
_SALT_ALPHABET: Final = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#: Complete crypt(5) hashes: yescrypt, sha512 and sha256. Install media accept no weaker ones.
CRYPT_HASH: Final = re.compile(
    r"""\$y\$[./\w]+\$[./\w]{0,86}\$[./\w]{43}
    | \$6\$(?:rounds=\d+\$)?[./\w+=-]{1,16}\$[./\w]{86}
    | \$5\$(?:rounds=\d+\$)?[./\w+=-]{1,16}\$[./\w]{43}""",
    re.VERBOSE | re.ASCII,
)
GRUB_HASH: Final = re.compile(r"grub\.pbkdf2\.sha512\.\d+\.[0-9A-Fa-f]+\.[0-9A-Fa-f]{128}")
#: Matches the start of any hash, including truncated and weak ones.
HASH_PREFIX: Final = re.compile(r"\$(?:[156]|2[aby]|y)\$[^$]+\$.{16}|grub\.pbkdf2\.")


def _salt_seed(site: str, account: str) -> bytes:
    """Return salt bytes derived from the names of a site and an account.

    The salt is not random, so that the same site renders the same install files each time.
    """
    return hashlib.sha512(f"b2ct\0{site}\0{account}".encode()).digest()


@functools.cache
def sha512_crypt(password: str, site: str, account: str) -> str:
    """Return the hash ``$6$…``, with a salt made of the site's and the account's names.

    A password that is a hash already is returned as it is.
    """
    if CRYPT_HASH.fullmatch(password):
        return password
    from passlib.hash import sha512_crypt as scheme

    salt = "".join(_SALT_ALPHABET[byte & 63] for byte in _salt_seed(site, account)[:16])
    hashed: str = scheme.using(salt=salt, rounds=CRYPT_ROUNDS).hash(password)
    return hashed


@functools.cache
def grub_pbkdf2(password: str, site: str) -> str:
    """Return the hash ``grub.pbkdf2.sha512.…``, with a salt made of the site's name.

    A password that is a GRUB hash already is returned as it is.
    """
    if GRUB_HASH.fullmatch(password):
        return password
    salt = _salt_seed(site, "bootloader")[:_GRUB_BYTES]
    digest = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, _GRUB_ROUNDS, _GRUB_BYTES)
    return f"grub.pbkdf2.sha512.{_GRUB_ROUNDS}.{salt.hex().upper()}.{digest.hex().upper()}"
