"""List oned's authentication drivers, groups and LDAP users. Arguments: see ``OnedSession``."""

import json

from ..client import TooLargeError
from ..oned_session import OnedSession
from ..user_text import text_of


def main() -> None:
    """Print oned's auth drivers, its groups and the enabled LDAP users (``people``) as JSON."""
    oned = OnedSession().client
    config = oned.info("one.system.config")
    groups = oned.info("one.grouppool.info").findall("GROUP")
    try:
        users = oned.info("one.userpool.info").findall("USER[AUTH_DRIVER='ldap'][ENABLED='1']")
    except TooLargeError:  # the users are needed only for a warning
        users = []
    report = {
        "people": [text_of(user, "NAME") for user in users],
        "default": text_of(config, "DEFAULT_AUTH"),
        "drivers": text_of(config, "AUTH_MAD/AUTHN").split(","),
        "groups": {text_of(group, "NAME"): text_of(group, "ID") for group in groups},
    }
    print(json.dumps(report))
