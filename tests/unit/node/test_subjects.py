"""The parser of subject DNs reads what the real OpenSSL prints."""

import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import given
from hypothesis import strategies as st

from b2ct.shared.node.subjects import read_subject
from tests.support.pki import days_from_now

SUBJECT_PARTS = (
    ("C", "IT"),
    ("O", 'Lab, Inc. "x" #2'),
    ("OU", "R+D; <a>"),
    ("CN", "Niccolò 漢 host/se01.example.org"),
    ("emailAddress", "ada@example.org"),
)


@pytest.fixture(scope="module")
def certificate():
    """Return a self-signed PEM certificate whose subject is ``SUBJECT_PARTS``."""
    names = x509.NameOID
    oids = (names.COUNTRY_NAME, names.ORGANIZATION_NAME, names.ORGANIZATIONAL_UNIT_NAME,
            names.COMMON_NAME, names.EMAIL_ADDRESS)  # fmt: skip
    name = x509.Name(map(x509.NameAttribute, oids, dict(SUBJECT_PARTS).values()))
    key = Ed25519PrivateKey.generate()
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, days_from_now(0), days_from_now(1)
    )
    return builder.sign(key, None).public_bytes(Encoding.PEM)


@pytest.mark.parametrize(
    "nameopt",
    [
        *("", "compat", "oneline", "oneline,-esc_msb", "oneline,show_type", "oneline,dump_all"),
        *("RFC2253", "RFC2253,oid", "RFC2253,lname", "RFC2253,dump_all", "multiline", "utf8"),
        *("utf8,sep_semi_plus_space", "utf8,sep_multiline,dn_rev"),
    ],
)
def test_every_openssl_nameopt_format_parses_to_the_same_attributes(certificate, nameopt):
    argv = ["openssl", "x509", "-noout", "-subject", *(["-nameopt", nameopt] if nameopt else [])]
    output = subprocess.check_output(argv, input=certificate).decode()
    assert read_subject(output).parts == SUBJECT_PARTS


@pytest.mark.parametrize(
    ("text", "common_name"),
    [
        (r"/CN=LAB\ada", r"LAB\ada"),
        (r"/CN=Zo\xEB", "Zoë"),
        (r"/CN=\x00Z\x00o\x00\xEB", "Zoë"),
        ("/CN=host/se01", "host/se01"),
    ],
)
def test_legacy_slash_notation_with_hex_escapes_is_decoded(text, common_name):
    """OpenSSL 1 prints this notation; old certificates use Latin-1 or UTF-16."""
    assert read_subject(text).parts == (("CN", common_name),)


@given(st.lists(st.sampled_from([*'/=,+"\\# \nxUW0F', "CN=", r"\x00", "é"])).map("".join))
def test_arbitrary_text_parses_to_a_nonempty_subject_or_raises_value_error(text):
    try:
        subject = read_subject(text)
    except ValueError:
        return
    assert any(value for _, value in subject.parts)
