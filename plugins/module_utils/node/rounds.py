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
from .causes import Cause, Problem, of_program
from .client import OneError
from .user_text import printable

#: Those of the active front-end, and those of a node with the settings, whichever is active.
NAMES = ("ec2", "machine-secrets", "jail", "ban-list", "vpn", "marketplace")
STATIONARY = ("overflow", "grid-bans")
SETTINGS = "/etc/b2ct/{}.json"
#: The unit's RuntimeDirectory: it goes when the program is stopped.
STATE = "/run/b2ct-{}/state.json"
#: Seconds that a round may take.
_LONGEST_S = 600


def settings_of(name: str) -> Any:  # noqa: ANN401 - JSON
    """Return the settings of a program."""
    return json.loads(Path(SETTINGS.format(name)).read_text(encoding="utf-8"))


def repeat(name: str, work: "Callable[[], Iterable[str]]", pause_s: float) -> NoReturn:
    """Do the work, which yields its problems, until the program is stopped.

    A :class:`Problem` has a cause of its own; a plain sentence has that of the program.
    """
    before: list[Problem] = []  # novermin
    while True:
        problems = []
        pause = pause_s
        try:
            for problem in work():
                problems.append(Problem(printable(problem), of_program(name, problem)))
        except OneError as error:
            problems.append(Problem(printable(error.reason)))
            pause = min(pause_s, 10)
        for problem in problems:
            if problem not in before:
                print(problem, file=sys.stderr)
        replace_file(Path(STATE.format(name)), state_of(problems, pause), 0o644)
        before = problems
        time.sleep(pause)


def state_of(problems: "list[Problem]", pause_s: float) -> str:
    """Return the text that publishes the result of a round."""
    causes = [problem.cause.value for problem in problems]
    due = time.time() + pause_s + _LONGEST_S
    return json.dumps({"problems": problems, "causes": causes, "due": due})


def problems_of(name: str, state: str, now: float) -> "list[Problem]":
    """Return what is wrong with a program, from the text of its state."""
    if not state:
        return [Problem("it does not run, or has not ended its first round")]
    found = json.loads(state)
    # The programs of earlier releases publish no causes.
    causes = found.get("causes") or [of_program(name, text) for text in found["problems"]]
    problems = [Problem(text, Cause(causes[at])) for at, text in enumerate(found["problems"])]
    return problems + [Problem("its last round has not ended")] * (now > found["due"])
