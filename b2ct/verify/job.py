"""The job of checking one host, which the worker and the fixtures of the checks share."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import pytest
from testinfra.host import Host

from b2ct.model import Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import Hosts
from b2ct.verify.areas import Area


@dataclass(frozen=True)
class Job:
    """One host and the checks that concern it. ``epoch`` is when the verification began."""

    site: Site
    target: Target
    areas: tuple[Area, ...]
    fleet: Fleet
    host: Host
    epoch: float
    explain: bool = True
    old_checks: bool = True
    advice: bool = True
    #: Which of how many equal parts of the checks it runs.
    share: tuple[int, int] = 0, 1

    @contextlib.contextmanager
    def open(self, kind: type[Hosts], names: Iterable[str]) -> Iterator[Hosts]:
        """Open connections to several hosts, for checks that compare them.

        The connections are this job's own: another job could close shared ones.
        """
        with socket_folder() as sockets:
            connections = {name: self.fleet.connection_to(name) for name in names}
            yield kind(self.site, connections, sockets)


#: The property with which a check records a :class:`b2ct.opennebula.trial.report.Step`.
STEP = "step"
#: The property with which a check that passes records what the admin should know.
WARNING = "warning"
#: The property with which a check adds what it has found to its title, such as a version.
SUBJECT = "subject"
#: The property with which a check records a :class:`b2ct.verify.model.Trial`.
TRIAL = "trial"
#: The key under which the fixtures find the job.
JOB = pytest.StashKey[Job]()
