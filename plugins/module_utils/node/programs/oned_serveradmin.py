"""Replace serveradmin's password. Arguments: see ``OnedSession``.

With the further argument "new", it changes the password in oned, and prints it. Without, it reads
that password from its input, and stores it on this standby.
"""

import sys
from pathlib import Path

from ..oned_session import OnedSession
from ..serveradmin import DRIVER, replace_password, write_password
from ..user_text import text_of

_SERVERADMIN_ID = 1
#: A site that an earlier release has deployed has server_cipher.
_DRIVERS_WITH_PASSWORD = (DRIVER, "server_cipher")


def main() -> None:
    """Change serveradmin's password in oned, or store the new password on a standby.

    With the argument ``new``, change it and print it. Without, read it from standard input and
    store it.
    """
    session = OnedSession()
    oned = session.client
    if not session.arguments:
        write_password(Path(oned.auth_file).parent, input())
        return
    user = oned.info("one.user.info", _SERVERADMIN_ID)
    if text_of(user, "AUTH_DRIVER") not in _DRIVERS_WITH_PASSWORD:
        sys.exit("serveradmin has a driver without a password; b2ct deploy gives it the guard's")
    print(replace_password(oned))
