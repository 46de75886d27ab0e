"""Work that is planned first, and then done step by step.

Each step looks at the site before it changes it, so after an interruption the same command goes
on. Until then, the work's job is in the site's record, where all other commands see it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from b2ct.errors import B2ctError, Interrupted
from b2ct.opennebula.vms.placement import Move
from b2ct.remote.record import Job
from b2ct.text.console import say


@dataclass(frozen=True)
class Step:
    """``do`` raises B2ctError, or returns problems; either fails the work.

    :param only_if: asked right before it; it returns the reasons against the step.
    :param looks: it changes nothing, so it neither begins a job nor keeps one unfinished.
    :param job: if it is not that of the work.
    :param is_final: its job begins when that of the work ends.
    """

    title: str
    do: Callable[[], Iterable[str] | None]
    details: Sequence[Move | str] = ()
    only_if: Callable[[], Iterable[str]] = tuple
    looks: bool = False
    job: Job | None = None
    is_final: bool = False


@dataclass
class Work:
    """A plan, and how far it has got.

    With ``obstacles`` it is not begun; ``remedy`` says what to do about them. ``notes`` are what
    the admin should know. Work that ``goes_on`` does all of its steps, even after one has failed.
    A job is begun before its first step and ended after its last one, unless the work ``lasts``.
    ``success`` is the last line once all steps are done.
    """

    steps: list[Step] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    remedy: str = "remove the causes, and run the command again"
    notes: list[str] = field(default_factory=list)
    goes_on: bool = False
    job: Job | None = None
    lasts: bool = False
    success: str = "Done."
    #: How many steps are done, and why the next one has failed.
    done: int = 0
    problems: list[str] = field(default_factory=list)
    _succeeded: set[int] = field(default_factory=set)

    @property
    def good(self) -> bool:
        """Whether nothing is in the way, and nothing has failed."""
        return not self.obstacles and not self.problems

    def perform(self) -> None:
        """Show the plan, and do the steps until one fails."""
        if self.steps:
            say(self._plan().rstrip())
        elif self.job and not self.lasts:
            self.job.end()
        for number, step in enumerate(self.steps):
            earlier = len(self.problems)
            say(f"[{number + 1}/{len(self.steps)}] {step.title}")
            try:
                self.problems += self._do(step, self.steps[number + 1 :])
            except B2ctError as error:
                self.problems.append("; ".join(filter(None, (error.message, error.hint))))
            except KeyboardInterrupt:
                say(
                    self._notes()
                    + "Interrupted. What was begun on the nodes goes on; run the command again."
                )
                raise Interrupted from None
            if not self.problems:
                self.done += 1
            elif not self.goes_on:
                return
            if len(self.problems) == earlier:
                self._succeeded.add(number)

    def _do(self, step: Step, later: Sequence[Step]) -> list[str]:
        job = step.job or self.job
        if job and job.is_begun:
            job.at(step.title)
        if reasons := list(step.only_if()):
            return reasons
        if job and not job.is_begun and not step.looks:
            job.at(step.title)
        problems = list(step.do() or ())
        is_last = all(one.looks for one in later if (one.job or self.job) == job)
        if job and is_last and not (problems or self.problems or self.lasts):
            final = next((one for one in later if one.is_final), None)
            if final:
                job.end(final.job, final.title)
            else:
                job.end()
        return problems

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        steps = [
            {
                "step": step.title,
                "done": number < self.done or number in self._succeeded,
                "moves": [one.as_json() for one in step.details if isinstance(one, Move)],
                "details": [str(one) for one in step.details],
            }
            for number, step in enumerate(self.steps)
        ]
        texts = {"obstacles": self.obstacles, "notes": self.notes, "problems": self.problems}
        return {"good": self.good, "steps": steps, **texts}

    def as_text(self) -> str:
        """Return the plan; or the result, if it was begun."""
        if self.problems:
            how = "Failed" if self.goes_on else "Stopped"
            if self.done < len(self.steps):
                position = f" at step {self.done + 1}: {self.steps[self.done].title}"
            else:
                position = ":"
            lines = [f"{self._notes()}{how}{position}"]
            lines += [f"  {problem}" for problem in self.problems]
            return "\n".join([*lines, "Remove the cause, and run the command again.\n"])
        if self.done:
            return f"{self._notes()}{self.success}\n"
        last = "Nothing was changed." if self.steps or self.obstacles else "There is nothing to do."
        return f"{self._plan()}{last}\n"

    def _notes(self) -> str:
        return "".join(f"note: {note}\n" for note in self.notes)

    def _plan(self) -> str:
        lines = []
        for number, step in enumerate(self.steps, 1):
            lines += [f"{number}. {step.title}", *(f"     {one}" for one in step.details)]
        lines += [f"note: {note}" for note in self.notes]
        lines += [f"in the way: {obstacle}" for obstacle in self.obstacles]
        return "".join(f"{line}\n" for line in lines)
