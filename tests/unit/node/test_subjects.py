"""The parser of subject DNs reads what the real OpenSSL prints."""

import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import given
from hypothesis import strategies as st

from b2ct.node.subjects import read_subject
from tests.support.pki import days_from_now

PARTS = (
    ("C", "IT"),
    ("O", 'Lab, Inc. "x" #2'),
    ("OU", "R+D; <a>"),
    ("CN", "Niccolò 漢 host/se01.example.org"),
    ("emailAddress", "ada@example.org"),
)


@pytest.fixture(scope="module")
def certificate():
    names = x509.NameOID
    oids = (names.COUNTRY_NAME, names.ORGANIZATION_NAME, names.ORGANIZATIONAL_UNIT_NAME,
            names.COMMON_NAME, names.EMAIL_ADDRESS)  # fmt: skip
    name = x509.Name(map(x509.NameAttribute, oids, dict(PARTS).values()))
    key = Ed25519PrivateKey.generate()
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, days_from_now(0), days_from_now(1)
    )
    return builder.sign(key, None).public_bytes(Encoding.PEM)


@pytest.mark.parametrize(
    "option",
    [
        *("", "compat", "oneline", "oneline,-esc_msb", "oneline,show_type", "oneline,dump_all"),
        *("RFC2253", "RFC2253,oid", "RFC2253,lname", "RFC2253,dump_all", "multiline", "utf8"),
        *("utf8,sep_semi_plus_space", "utf8,sep_multiline,dn_rev"),
    ],
)
def test_each_form_gives_the_same_parts(certificate, option):
    argv = ["openssl", "x509", "-noout", "-subject", *(["-nameopt", option] if option else [])]
    printed = subprocess.check_output(argv, input=certificate).decode()
    assert read_subject(printed).parts == PARTS


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (r"/CN=LAB\ada", r"LAB\ada"),
        (r"/CN=Zo\xEB", "Zoë"),
        (r"/CN=\x00Z\x00o\x00\xEB", "Zoë"),
        ("/CN=host/se01", "host/se01"),
    ],
)
def test_old_certificates_and_the_output_of_openssl_1(text, name):
    assert read_subject(text).parts == (("CN", name),)


@given(st.lists(st.sampled_from([*'/=,+"\\# \nxUW0F', "CN=", r"\x00", "é"])).map("".join))
def test_any_other_text_is_refused_with_a_value_error(text):
    try:
        subject = read_subject(text)
    except ValueError:
        return
    assert any(value for _, value in subject.parts)
