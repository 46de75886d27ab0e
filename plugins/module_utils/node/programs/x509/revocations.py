"""What a revocation list says of itself (RFC 5280, 5.2 and 5.3), as OpenSSL prints it."""

import re
import ssl
import time
from pathlib import Path

from .tool import RefusedError, openssl

#: The name of an extension, whether it is critical, and its value.
_EXTENSION = re.compile(r"(?m)^ {12}(\S.*): (critical)? *\n((?: {13}.*\n|\n)*)")
_SCOPE = "X509v3 Issuing Distribution Point"
_MAY_BE_CRITICAL = (_SCOPE, "X509v3 Authority Key Identifier")
#: A certificate that such a list lacks may be revoked all the same.
_PARTIAL = {
    "X509v3 Delta CRL Indicator": "has only the changes since another one",
    "X509v3 Certificate Issuer": "is indirect",
    "Indirect CRL": "is indirect",
    "Only Some Reasons": "has only some reasons",
    "Only CA Certificates": "is not for users",
    "Only Attribute Certificates": "is not for users",
}


class Revocations:
    """A whole list that an authority has signed.

    :raises RefusedError: it is not.
    """

    def __init__(self, pem: bytes, authority: Path, max_age_s: float) -> None:
        words = ("crl", "-noout", "-text", "-lastupdate", "-nextupdate", "-crlnumber")
        failure = "the CRL is not signed by this CA"
        # OpenSSL 1.1 and 3.0 exit with 0 after a wrong signature.
        printed = openssl(failure, *words, "-CAfile", authority, given=pem, says=b"verify OK")
        self._text = printed.decode(errors="replace")
        facts = dict(re.findall(r"(?m)^(lastUpdate|nextUpdate|crlNumber)=(.*)", self._text))
        self.made = ssl.cert_time_to_seconds(facts["lastUpdate"])
        #: Until when it may be used.
        self.end = self.made + max_age_s
        if facts["nextUpdate"] != "NONE":
            self.end = min(self.end, ssl.cert_time_to_seconds(facts["nextUpdate"]))
        self.number = 0 if "NONE" in facts["crlNumber"] else int(facts["crlNumber"], 16)
        #: If it has one, OpenSSL uses the list only for certificates that name this address.
        self.address = ""
        for name, critical, value in (one.groups() for one in _EXTENSION.finditer(self._text)):
            marks = name + value if name == _SCOPE else name
            faults = [fault for mark, fault in _PARTIAL.items() if mark in marks]
            if critical and name not in _MAY_BE_CRITICAL:
                faults.append(f"has the critical extension {name}")
            if faults:
                raise RefusedError(f"the revocation list {faults[0]}; publish the whole list")
            if name == _SCOPE:
                self.address = " ".join(value.replace("Only User Certificates", "").split())

    def _serials(self) -> "set[str]":
        return set(re.findall(r"(?m)^ {4}Serial Number: (\S+)", self._text))

    def worse_than(self, stored: "Revocations") -> str:
        """Return what this list is, if it must not replace the stored one."""
        # After its end, an authority may have begun to count anew, or have moved its list.
        is_in_use = stored.end >= time.time()
        if is_in_use and self.address not in ("", stored.address):
            return "a list for other certificates"
        is_older = self.made < stored.made or (is_in_use and self.number < stored.number)
        if self.made == stored.made and self.number <= stored.number:
            is_older = is_older or not self._serials() >= stored._serials()
        return "an older list" if is_older else ""
