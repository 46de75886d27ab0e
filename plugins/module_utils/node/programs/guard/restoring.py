"""What only the driver behind ``oneimage restore`` may send in a user's name.

oned has checked by then that the user may use the backup. The driver has a socket of its own, which
only root and oneadmin reach.
"""

import base64
import io
import re
import tarfile
import zlib

from .attributes import Violation

#: As tm_mad/lib/backup.rb writes them.
_BACKUP_VALUES = {
    "PATH": re.compile(r"(?!.*\.\.)(?:rsync|restic)(?:\+\w+)?://[\w./:,-]+", re.ASCII),
    "FROM_BACKUP_DS": re.compile("[0-9]{1,9}"),
    "BACKUP_JOB_ID": re.compile("[0-9]{1,9}"),
}
_TPM_MEMBER = re.compile(r"tpm(?:/\.?\w[\w.-]*)*", re.ASCII)
_MAX_TPM_BYTES = 4 << 20
_GZIP = 16 + zlib.MAX_WBITS


def is_from_backup(violation: Violation) -> bool:
    """Return whether a value is one that the restore driver takes from a backup."""
    pattern = _BACKUP_VALUES.get(violation.path)
    return bool(pattern and pattern.fullmatch(violation.value)) or is_saved_tpm_state(violation)


def is_saved_tpm_state(violation: Violation) -> bool:
    """Return whether a value is a TPM_STATE with nothing but plain files in the folder tpm.

    The KVM driver unpacks it in the VM's folder.
    """
    if violation.path != "TPM_STATE":
        return False
    unpacker = zlib.decompressobj(_GZIP)
    try:
        packed = base64.b64decode(violation.value.strip(), validate=True)
        unpacked = unpacker.decompress(packed, _MAX_TPM_BYTES)
        with tarfile.open(fileobj=io.BytesIO(unpacked), mode="r:") as archive:
            members = archive.getmembers()
            padding = unpacked[archive.offset :]
    except (ValueError, zlib.error, tarfile.TarError):
        return False
    # Unlike tarfile, GNU tar goes on after a damaged header or the end of a gzip stream.
    if not unpacker.eof or unpacker.unused_data or any(padding):
        return False
    return all(map(_is_plain_tpm_file, members))


def _is_plain_tpm_file(member: tarfile.TarInfo) -> bool:
    """Return whether a member is a file or folder below tpm, with a single header."""
    is_plain = member.type == tarfile.REGTYPE or (member.isdir() and not member.size)
    has_one_header = member.offset_data == member.offset + tarfile.BLOCKSIZE
    return is_plain and has_one_header and bool(_TPM_MEMBER.fullmatch(member.name))
