"""Call oned for the workstation, so that the password stays here. Arguments: see ``OnedSession``.

Each line of input is a JSON list of a method and its arguments. Each line of output is a JSON list
of the outcome and the value or message.
"""

import json
import sys

from ..client import OneError, RefusedError, TooLargeError
from ..oned_session import OnedSession


def main() -> None:
    """Relay each JSON line of the input as a call to oned, and print its outcome."""
    session = OnedSession()
    for line in sys.stdin:
        try:
            answer = ["done", session.client.call(*json.loads(line))]
        except RefusedError as error:
            answer = ["refused", error.message]
        except TooLargeError as error:
            answer = ["too large", error.message]
        except OneError as error:
            answer = ["failed", error.message]
        print(json.dumps(answer), flush=True)
