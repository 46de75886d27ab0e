"""Operations that are planned first, and then performed step by step.

Each step inspects the site before it changes it, so rerunning a command resumes it after an
interruption. Until then, its job stays in the site's record, where all other commands see it.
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
    """One step of a plan. It fails if ``do`` raises B2ctError or returns problems.

    ``precheck`` runs right before the step, and returns reasons not to run it. A ``read_only`` step
    changes nothing, so it neither starts a job nor keeps one unfinished. ``job`` overrides the
    plan's job. The job of an ``is_final`` step starts when the plan's job ends.
    """

    title: str
    do: Callable[[], Iterable[str] | None]
    details: Sequence[Move | str] = ()
    precheck: Callable[[], Iterable[str]] = tuple
    read_only: bool = False
    job: Job | None = None
    is_final: bool = False


@dataclass
class Work:
    """The planned steps of an operation, and their progress.

    A plan with ``obstacles`` is not started; ``remedy`` says what to do about them. ``notes`` are
    information for the admin. With ``continue_on_error``, all steps run even after one has failed.

    A job starts before its first step and ends after its last one, unless ``keeps_job_open``.
    ``success`` is the last line of the output once all steps are done.
    """

    steps: list[Step] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    remedy: str = "remove the causes, and run the command again"
    notes: list[str] = field(default_factory=list)
    continue_on_error: bool = False
    job: Job | None = None
    keeps_job_open: bool = False
    success: str = "Done."
    #: The number of steps that are done, and why the next one failed.
    done: int = 0
    problems: list[str] = field(default_factory=list)
    _succeeded: set[int] = field(default_factory=set)

    @property
    def good(self) -> bool:
        """Whether there are no obstacles, and no step has failed."""
        return not self.obstacles and not self.problems

    def perform(self) -> None:
        """Show the plan and run its steps; stop at a failure unless ``continue_on_error``.

        A plan without steps only ends its job. ``done`` counts the steps before the first failure,
        and ``_succeeded`` also has those that succeed after it.
        """
        if self.steps:
            say(self._plan_text().rstrip())
        elif self.job and not self.keeps_job_open:
            self.job.end()
        for index, step in enumerate(self.steps):
            problems_before = len(self.problems)
            say(f"[{index + 1}/{len(self.steps)}] {step.title}")
            try:
                self.problems += self._run_step(step, self.steps[index + 1 :])
            except B2ctError as error:
                self.problems.append("; ".join(filter(None, (error.message, error.hint))))
            except KeyboardInterrupt:
                say(
                    self._notes_text()
                    + "Interrupted. What was begun on the nodes goes on; run the command again."
                )
                raise Interrupted from None
            if not self.problems:
                self.done += 1
            elif not self.continue_on_error:
                return
            if len(self.problems) == problems_before:
                self._succeeded.add(index)

    def _run_step(self, step: Step, later_steps: Sequence[Step]) -> list[str]:
        """Run a step after its precheck, starting or ending its job; return the problems.

        The job is the operation's entry in the record on the nodes. ``job.at`` records the current
        step, and starts the job if needed. The job ends once its last changing step has succeeded
        without any earlier failure. A later ``is_final`` step's job then starts in the same write.
        """
        job = step.job or self.job
        if job and job.is_started:
            job.at(step.title)
        if reasons := list(step.precheck()):
            return reasons
        if job and not job.is_started and not step.read_only:
            job.at(step.title)
        problems = list(step.do() or ())
        is_last_change = all(
            other.read_only for other in later_steps if (other.job or self.job) == job
        )
        if job and is_last_change and not (problems or self.problems or self.keeps_job_open):
            final_step = next((other for other in later_steps if other.is_final), None)
            if final_step:
                job.end(final_step.job, final_step.title)
            else:
                job.end()
        return problems

    def as_json(self) -> dict[str, Any]:
        """Return the plan and its progress as JSON data."""
        steps = []
        for index, step in enumerate(self.steps):
            is_done = index < self.done or index in self._succeeded
            moves = [detail.as_json() for detail in step.details if isinstance(detail, Move)]
            details = [str(detail) for detail in step.details]
            steps.append({"step": step.title, "done": is_done, "moves": moves, "details": details})
        messages = {"obstacles": self.obstacles, "notes": self.notes, "problems": self.problems}
        return {"good": self.good, "steps": steps, **messages}

    def as_text(self) -> str:
        """Return the result as text, or the plan if no step has run."""
        if self.problems:
            outcome = "Failed" if self.continue_on_error else "Stopped"
            if self.done < len(self.steps):
                position = f" at step {self.done + 1}: {self.steps[self.done].title}"
            else:
                position = ":"
            lines = [f"{self._notes_text()}{outcome}{position}"]
            lines += [f"  {problem}" for problem in self.problems]
            return "\n".join([*lines, "Remove the cause, and run the command again.\n"])
        if self.done:
            return f"{self._notes_text()}{self.success}\n"
        last_line = (
            "Nothing was changed." if self.steps or self.obstacles else "There is nothing to do."
        )
        return f"{self._plan_text()}{last_line}\n"

    def _notes_text(self) -> str:
        return "".join(f"note: {note}\n" for note in self.notes)

    def _plan_text(self) -> str:
        """Return the numbered steps, the notes and the obstacles as text."""
        lines = []
        for number, step in enumerate(self.steps, 1):
            lines += [f"{number}. {step.title}", *(f"     {detail}" for detail in step.details)]
        lines += [f"note: {note}" for note in self.notes]
        lines += [f"in the way: {obstacle}" for obstacle in self.obstacles]
        return "".join(f"{line}\n" for line in lines)
