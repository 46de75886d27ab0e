"""Read the signers of UEFI programs (Microsoft PE/COFF specification, section 5.7)."""

from __future__ import annotations

import struct
from dataclasses import dataclass

_CERT_TYPE_PKCS7 = 0x0002
_MAX_SIGNATURES = 8


@dataclass(frozen=True)
class EfiProgram:
    """Properties of a UEFI program. ``signers`` are common names, possibly none.

    The signatures are not verified here: the firmware does that.
    """

    is_program: bool
    is_signed: bool
    signers: tuple[str, ...] = ()


def _certificate_table(raw: bytes) -> bytes | None:
    """Return the attribute certificate table: empty without one, None if it is not a PE program."""
    if len(raw) < 64 or raw[:2] != b"MZ":
        return None
    (pe_offset,) = struct.unpack_from("<I", raw, 0x3C)
    if raw[pe_offset : pe_offset + 4] != b"PE\0\0" or pe_offset + 24 + 2 > len(raw):
        return None
    (magic,) = struct.unpack_from("<H", raw, pe_offset + 24)
    # The data directories follow the fixed fields of the PE32 (0x10B) or PE32+ optional header.
    fixed_fields_size = {0x10B: 96, 0x20B: 112}.get(magic, len(raw))
    directories_offset = pe_offset + 24 + fixed_fields_size
    if directories_offset + 5 * 8 > len(raw):
        return None
    (directory_count,) = struct.unpack_from("<I", raw, directories_offset - 4)
    if directory_count < 5:
        return b""
    # Each directory has eight bytes; the fifth locates the certificate table.
    offset, size = struct.unpack_from("<II", raw, directories_offset + 4 * 8)
    return raw[offset : offset + size] if size else b""


def _without_padding(blob: bytes) -> bytes:
    """Return a DER value without the padding that aligns its table entry to eight bytes.

    The value's length is read from its DER header. A blob without a long-form length (0x81 to 0x84)
    is returned unchanged.
    """
    if len(blob) < 2 or not 0x81 <= blob[1] <= 0x84:
        return blob
    length_bytes = blob[1] & 0x7F
    content_length = int.from_bytes(blob[2 : 2 + length_bytes], "big")
    return blob[: 2 + length_bytes + content_length]


def _signer_name(blob: bytes) -> str:
    """Return the common name of a PKCS #7 signature's leaf certificate; "" if unreadable.

    The leaf is the certificate that issued no other certificate in the signature.
    """
    # Imported here, because only an inspection reads signatures.
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import pkcs7

    try:
        certificates = pkcs7.load_der_pkcs7_certificates(_without_padding(blob))
    except (ValueError, TypeError):
        return ""
    issuers = {certificate.issuer for certificate in certificates}
    leaves = [
        certificate for certificate in certificates if certificate.subject not in issuers
    ] or certificates
    for leaf in leaves:
        for attribute in leaf.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME):
            return str(attribute.value)
    return ""


def read_program(raw: bytes) -> EfiProgram:
    """Return whether ``raw`` is a UEFI program, whether it is signed, and by whom."""
    table = _certificate_table(raw)
    if table is None:
        return EfiProgram(is_program=False, is_signed=False)
    signers = []
    signature_count = 0
    position = 0
    while position + 8 <= len(table) and signature_count < _MAX_SIGNATURES:
        length, _, certificate_type = struct.unpack_from("<IHH", table, position)
        if length < 8 or position + length > len(table):
            break
        if certificate_type == _CERT_TYPE_PKCS7:
            signature_count += 1
            signers.append(_signer_name(table[position + 8 : position + length]))
        position += -(-length // 8) * 8  # entries are aligned to eight bytes
    signer_names = tuple(name for name in signers if name)
    return EfiProgram(is_program=True, is_signed=signature_count > 0, signers=signer_names)
