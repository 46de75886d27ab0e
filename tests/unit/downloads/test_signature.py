"""Tests of OpenPGP verification: only the distribution's key, and only the signed text, count."""

from __future__ import annotations

import pytest

from b2ct.downloads import signature
from b2ct.downloads.signature import SignatureError, extract_key, verify
from tests.support.keys import Key, KeyMaker

CHECKSUM_LIST = b"SHA256 (a.iso) = " + b"0" * 64 + b"\n"


def keyring_for(key: Key) -> bytes:
    """Return a keyring that contains only this public key."""
    return extract_key(key.public, key.fingerprint, "the key file")


@pytest.mark.parametrize("armour", [True, False])
def test_detached_signature_is_verified_armoured_or_binary(
    key_maker: KeyMaker, vendor_key: Key, armour: bool
) -> None:
    signed = verify(
        CHECKSUM_LIST,
        key_maker.detach_sign(vendor_key, CHECKSUM_LIST, armour=armour),
        keyring_for(vendor_key),
        vendor_key.fingerprint,
    )
    assert signed.content == CHECKSUM_LIST


def test_clearsigned_document_yields_only_the_signed_text(
    key_maker: KeyMaker, vendor_key: Key
) -> None:
    document = key_maker.clearsign(vendor_key, CHECKSUM_LIST)
    extra = b"SHA256 (evil.iso) = " + b"1" * 64 + b"\n"
    signed = verify(extra + document + extra, None, keyring_for(vendor_key), vendor_key.fingerprint)
    assert signed.content.strip() == CHECKSUM_LIST.strip()


def test_a_signing_subkey_counts_as_its_primary_key(key_maker: KeyMaker) -> None:
    key = key_maker.make("Subkey <sub@example.org>", subkey=True)
    assert verify(
        key_maker.clearsign(key, CHECKSUM_LIST), None, keyring_for(key), key.fingerprint
    ).content


def test_tampered_text_fails_inline_and_detached_verification(
    key_maker: KeyMaker, vendor_key: Key
) -> None:
    forged = key_maker.clearsign(vendor_key, CHECKSUM_LIST).replace(b"000", b"001", 1)
    with pytest.raises(SignatureError, match="is wrong: it was changed"):
        verify(forged, None, keyring_for(vendor_key), vendor_key.fingerprint)
    with pytest.raises(SignatureError, match="is wrong: it was changed"):
        verify(
            CHECKSUM_LIST + b"x",
            key_maker.detach_sign(vendor_key, CHECKSUM_LIST),
            keyring_for(vendor_key),
            vendor_key.fingerprint,
        )


def test_signature_by_other_key_is_refused_naming_both_fingerprints(
    key_maker: KeyMaker, vendor_key: Key, stranger_key: Key
) -> None:
    with pytest.raises(SignatureError) as caught:
        verify(
            key_maker.clearsign(stranger_key, CHECKSUM_LIST),
            None,
            keyring_for(vendor_key),
            vendor_key.fingerprint,
            origin="L",
        )
    assert stranger_key.fingerprint in caught.value.message
    assert f"{vendor_key.fingerprint} is expected" in caught.value.message


@pytest.mark.parametrize("junk", [b"", CHECKSUM_LIST, b"<html>Login</html>", bytes(range(256))])
def test_data_without_a_signature_is_refused(vendor_key: Key, junk: bytes) -> None:
    with pytest.raises(SignatureError, match="no signature that gpgv understands"):
        verify(junk, None, keyring_for(vendor_key), vendor_key.fingerprint)
    with pytest.raises(SignatureError, match="no signature that gpgv understands"):
        verify(CHECKSUM_LIST, junk, keyring_for(vendor_key), vendor_key.fingerprint)


def test_extract_key_refuses_wrong_fingerprint_or_non_key_data(
    vendor_key: Key, stranger_key: Key
) -> None:
    with pytest.raises(SignatureError) as caught:
        extract_key(stranger_key.public, vendor_key.fingerprint, "K")
    assert caught.value.message.startswith(f"K holds the key {stranger_key.fingerprint}")
    with pytest.raises(SignatureError, match="K is not an OpenPGP public key"):
        extract_key(b"<html>", vendor_key.fingerprint, "K")


def test_extract_key_takes_only_the_requested_key_from_a_file(
    key_maker: KeyMaker, vendor_key: Key, stranger_key: Key
) -> None:
    both_keys = key_maker.gpg(
        "--armor", "--export", vendor_key.fingerprint, stranger_key.fingerprint
    )
    keyring = extract_key(both_keys, vendor_key.fingerprint, "K")
    assert verify(
        key_maker.clearsign(vendor_key, CHECKSUM_LIST), None, keyring, vendor_key.fingerprint
    ).content
    with pytest.raises(SignatureError, match="is signed by"):
        verify(
            key_maker.clearsign(stranger_key, CHECKSUM_LIST),
            None,
            keyring,
            stranger_key.fingerprint,
        )


def test_users_own_gnupg_keyring_is_ignored(
    key_maker: KeyMaker, vendor_key: Key, stranger_key: Key, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user's GnuPG home has the signer's key, but the keyring passed to ``verify`` does not."""
    monkeypatch.setenv("GNUPGHOME", str(key_maker.home))
    with pytest.raises(SignatureError, match="is signed by"):
        verify(
            key_maker.clearsign(stranger_key, CHECKSUM_LIST),
            None,
            keyring_for(vendor_key),
            stranger_key.fingerprint,
        )


def test_signature_by_expired_key_needs_accept_expired(
    key_maker: KeyMaker, expired_key: Key
) -> None:
    document = key_maker.clearsign(expired_key, CHECKSUM_LIST, clock="20200101T120000")
    with pytest.raises(SignatureError, match="expired on 2020-01-02"):
        verify(document, None, keyring_for(expired_key), expired_key.fingerprint)
    signed = verify(
        document, None, keyring_for(expired_key), expired_key.fingerprint, accept_expired=True
    )
    assert signed.content.strip() == CHECKSUM_LIST.strip()


FINGERPRINT = "A" * 40
VALIDSIG_LINE = f"[GNUPG:] VALIDSIG {FINGERPRINT} 2020-01-01 %d 0 4 0 22 8 01 {FINGERPRINT}\n"


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (f"[GNUPG:] REVKEYSIG {FINGERPRINT[:16]} x\n" + VALIDSIG_LINE % 5, "revoked key"),
        (
            f"[GNUPG:] EXPSIG {FINGERPRINT[:16]} x\n" + VALIDSIG_LINE % 5,
            "signature on L has expired",
        ),
        (
            f"[GNUPG:] KEYEXPIRED 9\n[GNUPG:] EXPKEYSIG {FINGERPRINT[:16]} x\n" + VALIDSIG_LINE % 9,
            "expired on 1970-01-01",
        ),
        (VALIDSIG_LINE % 5, "does not accept the signature on L"),
        (f"gpgv: [GNUPG:] GOODSIG {FINGERPRINT[:16]} x\n", "no signature that gpgv understands"),
    ],
)
def test_revoked_expired_or_incomplete_gpgv_status_is_refused(status: str, message: str) -> None:
    """``accept_expired`` covers only a signature made before its key expired.

    The numbers 5 and 9 are Unix times. "L" is the name of the signed file.
    """
    with pytest.raises(SignatureError, match=message):
        signature._signing_time(status, FINGERPRINT, accept_expired=True, origin="L")


def test_missing_gpg_is_reported_with_install_hint(
    vendor_key: Key, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(Exception, match="the program gpg is missing") as caught:
        keyring_for(vendor_key)
    assert "apt install gpg gpgv" in getattr(caught.value, "hint", "")
