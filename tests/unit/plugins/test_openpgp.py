"""Only the expected key of a repository's key file is trusted; tested with gpg and the module."""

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

from b2ct.shared.openpgp import KeyFileError, extract
from tests.support.doubles.web_server import WebServer, serve
from tests.support.keys import Key, KeyMaker

pytestmark = pytest.mark.integration

CREATED_AT = "20200101T000000"


@dataclass(frozen=True)
class SampleKeys:
    maker: KeyMaker
    vendor: Key
    stranger: Key

    def binary(self, *fingerprints: str) -> bytes:
        """Export these keys, or all keys, in binary form."""
        return self.maker.gpg("--export", *fingerprints)


@pytest.fixture(scope="module")
def keys() -> Iterator[SampleKeys]:
    maker = KeyMaker()
    try:
        yield SampleKeys(
            maker, maker.make("vendor@example.org"), maker.make("stranger@example.org")
        )
    finally:
        maker.close()


def with_armor_headers(key: bytes) -> bytes:
    """Add armor headers as old programs write them, including a bare ``Comment:``."""
    first_line, _, remainder = key.partition(b"\n")
    return first_line + b"\nVersion: GnuPG v1\nComment:\n" + remainder


def primary_fingerprints(folder: Path, key_file: bytes) -> list[str]:
    """Return the fingerprints of the primary keys that gpg finds in a key file."""
    (folder / "seen").write_bytes(key_file)
    listing = subprocess.run(
        ["gpg", "--homedir", str(folder), "--with-colons", "--show-keys", str(folder / "seen")],
        check=True, capture_output=True, text=True,
    ).stdout.splitlines()  # fmt: skip
    return [
        listing[index + 1].split(":")[9]
        for index, line in enumerate(listing)
        if line.startswith("pub:")
    ]


@pytest.mark.parametrize(
    "layout",
    ["alone", "binary", "both binary", "both in a block", "two blocks", "other order", "comment",
     "comment of the other", "CRLF", "text around"],
)  # fmt: skip
def test_only_the_expected_key_is_extracted_from_any_file_layout(
    keys: SampleKeys, tmp_path: Path, layout: str
) -> None:
    vendor = keys.vendor.public
    stranger = keys.stranger.public
    data = {
        "alone": vendor,
        "binary": keys.binary(keys.vendor.fingerprint),
        "both binary": keys.binary(),
        "both in a block": keys.maker.gpg("--armor", "--export"),
        "two blocks": vendor + stranger,
        "other order": stranger + b"\n" + vendor,
        "comment": with_armor_headers(vendor) + stranger,
        "comment of the other": vendor + with_armor_headers(stranger),
        "CRLF": (stranger + vendor).replace(b"\n", b"\r\n"),
        "text around": b"Our keys:\n\n" + vendor + b"\nand the old one\n\n" + stranger,
    }[layout]
    extracted = extract(data, keys.vendor.fingerprint)
    assert extracted.startswith(b"-----BEGIN PGP PUBLIC KEY BLOCK-----\n")
    assert primary_fingerprints(tmp_path, extracted) == [keys.vendor.fingerprint]
    assert extract(extracted, keys.vendor.fingerprint) == extracted, "a second run changes nothing"


def test_foreign_key_that_has_the_expected_key_as_a_subkey_is_refused(tmp_path: Path) -> None:
    """gpg also matches a fingerprint against subkeys, so it exports both keys.

    gpg's menu item 13 adds an existing key as a subkey. The frozen clock gives it the same creation
    time, and so the same fingerprint.
    """
    maker = KeyMaker()
    try:
        frozen_clock = CREATED_AT + "!"
        vendor, stranger = (
            maker.make(name, clock=frozen_clock)
            for name in ("vendor@example.org", "evil@example.org")
        )
        listing = maker.gpg("--with-colons", "--with-keygrip", "--list-keys", vendor.fingerprint)
        keygrip = next(
            line for line in listing.decode().splitlines() if line.startswith("grp:")
        ).split(":")[9]
        maker.gpg(
            *("--expert", "--pinentry-mode", "loopback", "--passphrase", "", "--command-fd", "0"),
            *("--edit-key", stranger.fingerprint),
            data=f"addkey\n13\n{keygrip}\nq\n0\nsave\n".encode(),
            clock=frozen_clock,
        )
        exported_keys = maker.gpg("--export", vendor.fingerprint)
        assert sorted(primary_fingerprints(tmp_path, exported_keys)) == sorted(
            [vendor.fingerprint, stranger.fingerprint]
        )
        with pytest.raises(KeyFileError, match="as a subkey of another key"):
            extract(exported_keys, vendor.fingerprint)
    finally:
        maker.close()


@pytest.mark.parametrize("data", [b"", b"<html>404</html>", b"\x99\x01", b"-----BEGIN PGP"])
def test_file_without_a_public_key_is_refused(data: bytes) -> None:
    with pytest.raises(KeyFileError, match="contains no OpenPGP public key"):
        extract(data, "A" * 40)


def test_truncated_key_is_refused(keys: SampleKeys) -> None:
    with pytest.raises(KeyFileError):
        extract(keys.binary(keys.vendor.fingerprint)[:100], keys.vendor.fingerprint)


# --- the module --------------------------------------------------------------------------------


@dataclass
class KeyFetchingNode:
    """A node that fetches a repository's key file with the openpgp_key module."""

    folder: Path
    server: WebServer
    fingerprint: str
    path: str = os.environ["PATH"]

    @property
    def dest(self) -> Path:
        return self.folder / "vendor.asc"

    def run(self, *, check: bool = False) -> dict[str, Any]:
        """Run the module as Ansible does on a node, and return its result."""
        arguments = {
            "url": f"{self.server.url}/key",
            "fingerprint": self.fingerprint,
            "dest": str(self.dest),
            "_ansible_check_mode": check,
        }
        process = subprocess.run(
            [sys.executable, "-m", "ansible_collections.b2ct.cloud.plugins.modules.openpgp_key"],
            input=json.dumps({"ANSIBLE_MODULE_ARGS": arguments}),
            capture_output=True, text=True, check=False,
            env={**os.environ, "PATH": self.path, "SSL_CERT_FILE": str(self.folder / "ca.pem")},
        )  # fmt: skip
        assert process.stdout, process.stderr
        return json.loads(process.stdout)


@pytest.fixture
def node(tmp_path: Path, keys: SampleKeys) -> Iterator[KeyFetchingNode]:
    ca = trustme.CA()
    ca.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    with serve(context) as server:
        yield KeyFetchingNode(tmp_path, server, keys.vendor.fingerprint)


def test_module_installs_only_the_expected_key_and_is_idempotent(
    node: KeyFetchingNode, keys: SampleKeys, tmp_path: Path
) -> None:
    node.server.put("/key", keys.vendor.public + with_armor_headers(keys.stranger.public))
    assert node.run(check=True)["changed"] is True
    assert not node.dest.exists()
    assert node.run()["changed"] is True
    assert primary_fingerprints(tmp_path, node.dest.read_bytes()) == [keys.vendor.fingerprint]
    assert node.run()["changed"] is False


def test_extra_key_in_the_installed_file_is_removed_without_a_download(
    node: KeyFetchingNode, keys: SampleKeys, tmp_path: Path
) -> None:
    """An older b2ct installed the whole key file, including a foreign key."""
    node.dest.write_bytes(keys.vendor.public + with_armor_headers(keys.stranger.public))
    assert node.run()["changed"] is True
    assert primary_fingerprints(tmp_path, node.dest.read_bytes()) == [keys.vendor.fingerprint]
    assert node.server.asked == []


def test_module_refuses_a_key_with_another_fingerprint(
    node: KeyFetchingNode, keys: SampleKeys
) -> None:
    node.server.put("/key", keys.stranger.public)
    message = node.run()["msg"]
    assert "is expected: either the owner has a new key" in message
    assert keys.stranger.fingerprint in message
    assert not node.dest.exists()


def test_missing_gpg_fails_the_module_except_in_check_mode(node: KeyFetchingNode) -> None:
    """The role installs gpg on a new node, so in check mode it is not there yet."""
    node.path = str(node.folder)
    assert node.run(check=True)["changed"] is True
    assert "gpg is not installed" in node.run()["msg"]
