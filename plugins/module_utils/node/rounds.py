"""The main loop of helper services that run beside oned and publish their problems.

`b2ct verify` and the alerts read the result of the last round.
"""

import json
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NoReturn

from .atomic import replace_file
from .causes import Cause, Problem, of_program
from .client import OneError
from .user_text import printable

#: The first run on the active front-end. The stationary ones run on a node that has their settings,
#: whichever front-end is active.
FRONTEND_SERVICES = ("ec2", "machine-secrets", "jail", "ban-list", "vpn", "marketplace")
STATIONARY_SERVICES = ("overflow", "grid-bans")
SETTINGS_PATH = "/etc/b2ct/{}.json"
#: In the unit's RuntimeDirectory, so the file disappears when the service stops.
STATE = "/run/b2ct-{}/state.json"
#: A round that takes longer is reported as stuck.
_MAX_ROUND_S = 600


def settings_of(name: str) -> Any:  # noqa: ANN401 - JSON
    """Return a helper service's settings from its JSON file in /etc/b2ct."""
    return json.loads(Path(SETTINGS_PATH.format(name)).read_text(encoding="utf-8"))


def run_forever(name: str, work: "Callable[[], Iterable[str]]", pause_s: float) -> NoReturn:
    """Call ``work`` in a loop, and publish the problems that it yields in the state file.

    `b2ct verify` and the alerts read that file. A problem is logged only when it is new. A
    :class:`Problem` carries its own cause, and a plain string gets the service's default cause.
    After a OneError, the next round starts within 10 seconds.
    """
    previous_problems: list[Problem] = []  # novermin
    while True:
        problems = []
        next_pause_s = pause_s
        try:
            for problem in work():
                problems.append(Problem(printable(problem), of_program(name, problem)))
        except OneError as error:
            problems.append(Problem(printable(error.reason)))
            next_pause_s = min(pause_s, 10)
        for problem in problems:
            if problem not in previous_problems:
                print(problem, file=sys.stderr)
        replace_file(Path(STATE.format(name)), encode_state(problems, next_pause_s), 0o644)
        previous_problems = problems
        time.sleep(next_pause_s)


def encode_state(problems: "list[Problem]", pause_s: float) -> str:
    """Return the JSON for a helper service's state file, after one round of its work.

    It has the problems and their causes. ``due`` is the time after which the next round counts as
    stuck.
    """
    causes = [problem.cause.value for problem in problems]
    due = time.time() + pause_s + _MAX_ROUND_S
    return json.dumps({"problems": problems, "causes": causes, "due": due})


def problems_from_state(name: str, state_json: str, now: float) -> "list[Problem]":
    """Return the problems that a helper service has published in its state file.

    The service rewrites the file after each round of its work. It is also a problem if there is no
    file (``state_json`` is empty), or if the next round is overdue.
    """
    if not state_json:
        return [Problem("it does not run, or has not ended its first round")]
    published = json.loads(state_json)
    # The programs of earlier releases publish no causes.
    causes = published.get("causes") or [of_program(name, text) for text in published["problems"]]
    problems = [
        Problem(text, Cause(causes[index])) for index, text in enumerate(published["problems"])
    ]
    if now > published["due"]:
        problems.append(Problem("its last round has not ended"))
    return problems
