"""Run OpenSSL, which validates all certificates, signatures and CRLs."""

import os
import re
import subprocess

OPENSSL_TIMEOUT_S = 60
#: Without these environment variables, OpenSSL would also trust the system's CAs.
NO_SYSTEM_CAS = {"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": os.devnull}


class RefusedError(Exception):
    """A login or a CRL is rejected."""


def openssl(failure: str, *args: object, stdin: bytes = b"", expect_stderr: bytes = b"") -> bytes:
    """Run OpenSSL and return its output; on failure, raise RefusedError with ``failure``.

    It also counts as a failure if standard error lacks ``expect_stderr``.
    """
    try:
        result = subprocess.run(
            ["openssl", *map(str, args)],
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, **NO_SYSTEM_CAS},
            timeout=OPENSSL_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise RefusedError(
            f"{failure}: OpenSSL has not ended within {OPENSSL_TIMEOUT_S} s"
        ) from None
    if result.returncode or expect_stderr not in result.stderr:
        verify_error = re.search(rb"depth lookup: ?([ -~]+)", result.stderr + result.stdout)
        raise RefusedError(f"{failure}: {verify_error[1].decode()}" if verify_error else failure)
    return result.stdout
