"""Make the calls that remove a leftover from OpenNebula.

Arguments: those of ``OnedSession``, then a JSON list of methods, each with its arguments.
"""

import json
import sys
import time

from ..client import NO_EXISTS, Client, RefusedError
from ..oned_session import OnedSession

DELETION_TIMEOUT_S = 300
_ERROR_STATE = "5"


def _wait_until_deleted(oned: Client, info_method: str, object_id: int) -> None:
    """Wait until oned has deleted an object; exit on an error or a timeout.

    oned deletes images and networks in the background, where the deletion can still fail.
    """
    deadline = time.monotonic() + DELETION_TIMEOUT_S
    while True:
        try:
            element = oned.info(info_method, object_id)
        except RefusedError as error:
            if error.code == NO_EXISTS:
                return
            raise
        if element.findtext("STATE") == _ERROR_STATE or time.monotonic() > deadline:
            sys.exit(element.findtext("TEMPLATE/ERROR") or "it still exists")
        time.sleep(0.2)


def main() -> None:
    """Make the oned calls that remove a leftover object, and stop at the first that fails.

    The argument is a JSON list of [method, arguments] pairs. Each deletion is awaited.
    """
    session = OnedSession()
    for method, arguments in json.loads(session.arguments[0]):
        session.client.call(method, *arguments)
        if method.endswith(".delete"):
            _wait_until_deleted(session.client, method.replace(".delete", ".info"), arguments[0])
