"""Which keys of a vendor's file become trusted: with a real gpg, and with Ansible's module."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import trustme
from ansible_collections.b2ct.cloud.plugins.module_utils.openpgp import KeyFileError, extract

from tests.support.doubles.web_server import WebServer, serve
from tests.support.keys import Key, KeyMaker

pytestmark = pytest.mark.integration

MADE_AT = "20200101T000000"


@dataclass(frozen=True)
class Keys:
    maker: KeyMaker
    vendor: Key
    stranger: Key

    def binary(self, *fingerprints: str) -> bytes:
        return self.maker.gpg("--export", *fingerprints)


@pytest.fixture(scope="module")
def keys() -> Iterator[Keys]:
    maker = KeyMaker()
    try:
        yield Keys(maker, maker.make("vendor@example.org"), maker.make("stranger@example.org"))
    finally:
        maker.close()


def commented(key: bytes) -> bytes:
    """Add a header as old programs write it, without the space after the colon's words."""
    head, _, rest = key.partition(b"\n")
    return head + b"\nVersion: GnuPG v1\nComment:\n" + rest


def trusted(folder: Path, key_file: bytes) -> list[str]:
    """Return the primary keys that gpg sees in a file."""
    (folder / "seen").write_bytes(key_file)
    listing = subprocess.run(
        ["gpg", "--homedir", str(folder), "--with-colons", "--show-keys", str(folder / "seen")],
        check=True, capture_output=True, text=True,
    ).stdout.splitlines()  # fmt: skip
    return [
        listing[at + 1].split(":")[9] for at, line in enumerate(listing) if line.startswith("pub:")
    ]


@pytest.mark.parametrize(
    "form",
    ["alone", "binary", "both binary", "both in a block", "two blocks", "other order", "comment",
     "comment of the other", "CRLF", "text around"],
)  # fmt: skip
def test_only_the_expected_key_is_taken(keys: Keys, tmp_path: Path, form: str) -> None:
    vendor = keys.vendor.public
    stranger = keys.stranger.public
    data = {
        "alone": vendor,
        "binary": keys.binary(keys.vendor.fingerprint),
        "both binary": keys.binary(),
        "both in a block": keys.maker.gpg("--armor", "--export"),
        "two blocks": vendor + stranger,
        "other order": stranger + b"\n" + vendor,
        "comment": commented(vendor) + stranger,
        "comment of the other": vendor + commented(stranger),
        "CRLF": (stranger + vendor).replace(b"\n", b"\r\n"),
        "text around": b"Our keys:\n\n" + vendor + b"\nand the old one\n\n" + stranger,
    }[form]
    found = extract(data, keys.vendor.fingerprint)
    assert found.startswith(b"-----BEGIN PGP PUBLIC KEY BLOCK-----\n")
    assert trusted(tmp_path, found) == [keys.vendor.fingerprint]
    assert extract(found, keys.vendor.fingerprint) == found, "a second run changes nothing"


def test_a_key_that_carries_the_expected_one_as_its_subkey(tmp_path: Path) -> None:
    """gpg finds a key by its subkeys, too: it exports both."""
    maker = KeyMaker()
    try:
        frozen = MADE_AT + "!"
        vendor, stranger = (
            maker.make(name, clock=frozen) for name in ("vendor@example.org", "evil@example.org")
        )
        listing = maker.gpg("--with-colons", "--with-keygrip", "--list-keys", vendor.fingerprint)
        grip = next(x for x in listing.decode().splitlines() if x.startswith("grp:")).split(":")[9]
        maker.gpg(
            *("--expert", "--pinentry-mode", "loopback", "--passphrase", "", "--command-fd", "0"),
            *("--edit-key", stranger.fingerprint),
            data=f"addkey\n13\n{grip}\nq\n0\nsave\n".encode(),
            clock=frozen,
        )
        carrier = maker.gpg("--export", vendor.fingerprint)
        assert sorted(trusted(tmp_path, carrier)) == sorted(
            [vendor.fingerprint, stranger.fingerprint]
        )
        with pytest.raises(KeyFileError, match="as a subkey of another key"):
            extract(carrier, vendor.fingerprint)
    finally:
        maker.close()


@pytest.mark.parametrize("data", [b"", b"<html>404</html>", b"\x99\x01", b"-----BEGIN PGP"])
def test_no_key(data: bytes) -> None:
    with pytest.raises(KeyFileError, match="contains no OpenPGP public key"):
        extract(data, "A" * 40)


def test_a_cut_key(keys: Keys) -> None:
    with pytest.raises(KeyFileError):
        extract(keys.binary(keys.vendor.fingerprint)[:100], keys.vendor.fingerprint)


# --- the module --------------------------------------------------------------------------------


@dataclass
class Machine:
    """A machine that fetches the vendor's key file with Ansible."""

    folder: Path
    server: WebServer
    fingerprint: str
    path: str = os.environ["PATH"]

    @property
    def dest(self) -> Path:
        return self.folder / "vendor.asc"

    def run(self, *, check: bool = False) -> dict[str, Any]:
        """Run the module as Ansible does on a machine; give its answer."""
        arguments = {
            "url": f"{self.server.url}/key",
            "fingerprint": self.fingerprint,
            "dest": str(self.dest),
            "_ansible_check_mode": check,
        }
        done = subprocess.run(
            [sys.executable, "-m", "ansible_collections.b2ct.cloud.plugins.modules.openpgp_key"],
            input=json.dumps({"ANSIBLE_MODULE_ARGS": arguments}),
            capture_output=True, text=True, check=False,
            env={**os.environ, "PATH": self.path, "SSL_CERT_FILE": str(self.folder / "ca.pem")},
        )  # fmt: skip
        assert done.stdout, done.stderr
        return json.loads(done.stdout)


@pytest.fixture
def machine(tmp_path: Path, keys: Keys) -> Iterator[Machine]:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("localhost").configure_cert(context)
    with serve(context) as server:
        yield Machine(tmp_path, server, keys.vendor.fingerprint)


def test_the_module_trusts_one_key(machine: Machine, keys: Keys, tmp_path: Path) -> None:
    machine.server.put("/key", keys.vendor.public + commented(keys.stranger.public))
    assert machine.run(check=True)["changed"] is True
    assert not machine.dest.exists()
    assert machine.run()["changed"] is True
    assert trusted(tmp_path, machine.dest.read_bytes()) == [keys.vendor.fingerprint]
    assert machine.run()["changed"] is False


def test_what_an_older_version_let_in_goes(machine: Machine, keys: Keys, tmp_path: Path) -> None:
    """The server is not needed for that."""
    machine.dest.write_bytes(keys.vendor.public + commented(keys.stranger.public))
    assert machine.run()["changed"] is True
    assert trusted(tmp_path, machine.dest.read_bytes()) == [keys.vendor.fingerprint]
    assert machine.server.asked == []


def test_another_key_is_refused(machine: Machine, keys: Keys) -> None:
    machine.server.put("/key", keys.stranger.public)
    told = machine.run()["msg"]
    assert "is expected: either the owner has a new key" in told
    assert keys.stranger.fingerprint in told
    assert not machine.dest.exists()


def test_without_gpg(machine: Machine) -> None:
    """A new machine gets it from the role; in check mode it is not there yet."""
    machine.path = str(machine.folder)
    assert machine.run(check=True)["changed"] is True
    assert "gpg is not installed" in machine.run()["msg"]
