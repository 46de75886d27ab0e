"""How long a cloud is paused after its workers have failed."""

from typing import NamedTuple

from ...slurm import FULL_CLOUD_PAUSE_S

MAX_PAUSE_S = 7200
#: A worker that has not joined after this time is removed, however long Slurm would wait.
JOIN_TIMEOUT_S = 7200
#: After a failed probe VM, the pause is this many times its lifetime. So probes run for at most a
#: sixth of the time; with JOIN_TIMEOUT_S, for less than six hours in any day.
_PAUSE_PER_LIFETIME = 5


class Backoff(NamedTuple):
    """Counts failed rounds since a worker last joined. After a failure, only one VM is tried."""

    rounds: int = 0
    #: When the last round failed, and when the next one may begin.
    since: float = 0
    until: float = 0
    reason: str = ""

    def after_failure(self, started_at: float, now: float, reason: str) -> "Backoff":
        """Return the new back-off after a VM that was launched at ``started_at`` has failed.

        VMs that ran together count as one failed round. Each new round doubles the pause, up to a
        limit. From the second round on, the pause is also at least a multiple of the failed VM's
        lifetime.
        """
        if self.rounds and started_at < self.since:
            return self._replace(until=max(self.until, now + FULL_CLOUD_PAUSE_S))
        pause_s: float = min(FULL_CLOUD_PAUSE_S * 2**self.rounds, MAX_PAUSE_S)  # novermin
        if self.rounds:
            pause_s = max(pause_s, min(now - started_at, JOIN_TIMEOUT_S) * _PAUSE_PER_LIFETIME)
        return Backoff(self.rounds + 1, now, now + pause_s, reason)
