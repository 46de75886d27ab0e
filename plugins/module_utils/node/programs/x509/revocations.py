"""Parse a CRL's fields and extensions (RFC 5280, 5.2 and 5.3) from OpenSSL's text output."""

import re
import ssl
import time
from pathlib import Path

from .tool import RefusedError, openssl

#: Captures an extension's name, whether it is critical, and its value.
_EXTENSION = re.compile(r"(?m)^ {12}(\S.*): (critical)? *\n((?: {13}.*\n|\n)*)")
_SCOPE_EXTENSION = "X509v3 Issuing Distribution Point"
_MAY_BE_CRITICAL = (_SCOPE_EXTENSION, "X509v3 Authority Key Identifier")
#: Markers of a partial CRL: a certificate that it does not list may still be revoked.
_PARTIAL_CRL_MARKERS = {
    "X509v3 Delta CRL Indicator": "has only the changes since another one",
    "X509v3 Certificate Issuer": "is indirect",
    "Indirect CRL": "is indirect",
    "Only Some Reasons": "has only some reasons",
    "Only CA Certificates": "is not for users",
    "Only Attribute Certificates": "is not for users",
}


class RevocationList:
    """A complete CRL with a verified signature of its CA.

    :raises RefusedError: the CRL is partial, or the CA has not signed it.
    """

    def __init__(self, pem: bytes, ca_file: Path, max_age_s: float) -> None:
        """Verify a PEM CRL's signature, and read its dates, number and distribution point.

        Raise RefusedError if the CRL is partial, or has a critical extension that is not supported.
        """
        args = ("crl", "-noout", "-text", "-lastupdate", "-nextupdate", "-crlnumber")
        failure = "the CRL is not signed by this CA"
        # OpenSSL 1.1 and 3.0 exit with 0 after a wrong signature.
        output = openssl(failure, *args, "-CAfile", ca_file, stdin=pem, expect_stderr=b"verify OK")
        self._text = output.decode(errors="replace")
        fields = dict(re.findall(r"(?m)^(lastUpdate|nextUpdate|crlNumber)=(.*)", self._text))
        self.issued_at = ssl.cert_time_to_seconds(fields["lastUpdate"])
        #: The earlier of ``nextUpdate`` and the end of the maximum age.
        self.expires_at = self.issued_at + max_age_s
        if fields["nextUpdate"] != "NONE":
            self.expires_at = min(self.expires_at, ssl.cert_time_to_seconds(fields["nextUpdate"]))
        self.crl_number = 0 if "NONE" in fields["crlNumber"] else int(fields["crlNumber"], 16)
        #: If set, OpenSSL uses the CRL only for certificates that name this distribution point.
        self.distribution_point = ""
        for name, critical, value in (match.groups() for match in _EXTENSION.finditer(self._text)):
            searched_text = name + value if name == _SCOPE_EXTENSION else name
            faults = [
                fault for marker, fault in _PARTIAL_CRL_MARKERS.items() if marker in searched_text
            ]
            if critical and name not in _MAY_BE_CRITICAL:
                faults.append(f"has the critical extension {name}")
            if faults:
                raise RefusedError(f"the revocation list {faults[0]}; publish the whole list")
            if name == _SCOPE_EXTENSION:
                self.distribution_point = " ".join(
                    value.replace("Only User Certificates", "").split()
                )

    def _serials(self) -> "set[str]":
        return set(re.findall(r"(?m)^ {4}Serial Number: (\S+)", self._text))

    def downgrade_from(self, stored: "RevocationList") -> str:
        """Return why this CRL must not replace the stored one, or "" if it may.

        It must not be older, or limited to another distribution point. With the same date and no
        higher number, it counts as older if it lacks a serial that the stored one revokes.
        """
        # Once the stored CRL has expired, the CA may have restarted its numbering or moved its CRL.
        stored_is_valid = stored.expires_at >= time.time()
        if stored_is_valid and self.distribution_point not in ("", stored.distribution_point):
            return "a list for other certificates"
        is_older = self.issued_at < stored.issued_at or (
            stored_is_valid and self.crl_number < stored.crl_number
        )
        if self.issued_at == stored.issued_at and self.crl_number <= stored.crl_number:
            is_older = is_older or not self._serials() >= stored._serials()
        return "an older list" if is_older else ""
