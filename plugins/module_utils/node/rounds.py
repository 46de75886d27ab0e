"""Programs that run beside oned, repeat one piece of work, and publish what is wrong.

`b2ct verify` and the alerts read the result of the last round.
"""

import json
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NoReturn

from .atomic import replace_file
from .client import OneError
from .user_text import printable

#: Those of the active front-end, and those of a node with the settings, whichever is active.
NAMES, STATIONARY = ("ec2", "machine-secrets", "jail", "ban-list", "vpn"), ("overflow",)
SETTINGS = "/etc/b2ct/{}.json"
#: The unit's RuntimeDirectory: it goes when the program is stopped.
STATE = "/run/b2ct-{}/state.json"
#: Seconds that a round may take.
_LONGEST_S = 600


def settings_of(name: str) -> Any:  # noqa: ANN401 - JSON
    """Return the settings of a program."""
    return json.loads(Path(SETTINGS.format(name)).read_text(encoding="utf-8"))


def repeat(name: str, work: "Callable[[], Iterable[str]]", pause_s: float) -> NoReturn:
    """Do the work, which yields its problems, until the program is stopped."""
    before: list[str] = []  # novermin
    while True:
        problems, pause = [], pause_s
        try:
            for problem in work():
                problems.append(printable(problem))
        except OneError as error:
            problems.append(printable(error.reason))
            pause = min(pause_s, 10)
        for problem in problems:
            if problem not in before:
                print(problem, file=sys.stderr)
        state = {"problems": problems, "due": time.time() + pause + _LONGEST_S}
        replace_file(Path(STATE.format(name)), json.dumps(state), 0o644)
        before = problems
        time.sleep(pause)


def problems_of(state: str, now: float) -> "list[str]":
    """Return what is wrong with a program, from the text of its state."""
    if not state:
        return ["it does not run, or has not ended its first round"]
    found = json.loads(state)
    return [*found["problems"], *["its last round has not ended"] * (now > found["due"])]
