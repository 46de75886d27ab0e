"""oned's auth driver b2ct_ldap: passes a first login to the LDAP driver if the name is plain.

OpenNebula's LDAP driver decodes % escapes, compares names in Unicode lower case, and also accepts a
distinguished name. But it names the new account after the name as entered, so one person could get
several accounts. The account gets the driver ldap, for which ldap_auth.conf has the same rule.
"""

import re
import subprocess
import sys

from ..user_text import UnreadableError, read_xml, text_of

LDAP_DRIVER = "/var/lib/one/remotes/auth/ldap/authenticate"
#: The characters that oned allows in a name and the LDAP driver does not escape, except the = of a
#: distinguished name. Capitals are safe: the driver names the account in lower case.
PLAIN_NAME = re.compile(r"[A-Za-z0-9_.@+!()*,?~\[\]-]+")


def has_plain_name(request: bytes) -> bool:
    """Return whether the user name in oned's auth request can map to only one account.

    The LDAP driver also accepts % escapes, Unicode case variants and distinguished names. With
    those, one person could get several accounts.
    """
    try:
        return bool(PLAIN_NAME.fullmatch(text_of(read_xml(request.decode()), "USERNAME")))
    except (UnreadableError, UnicodeError):
        return False


def main() -> int:
    """Read oned's auth request from standard input; pass it on if the name is plain."""
    request = sys.stdin.buffer.read()
    if not has_plain_name(request):
        print("a name of the directory must be plain ASCII, without % or =", file=sys.stderr)
        return 1
    return subprocess.run([LDAP_DRIVER], input=request, check=False).returncode
