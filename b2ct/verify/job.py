"""The Job: the data for checking one host, shared by the worker and the checks' fixtures."""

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
    """The host under test (``target``), and the check files (``areas``) to run on it.

    ``host`` is testinfra's connection to it, ``fleet`` the whole inventory, and ``epoch`` the
    verification's start time. :class:`b2ct.verify.engine.Limits` explains the two flags.
    """

    site: Site
    target: Target
    areas: tuple[Area, ...]
    fleet: Fleet
    host: Host
    epoch: float
    explain: bool = True
    advice: bool = True
    #: (index, count): the checks are split into ``count`` equal shards, and this job runs one.
    share: tuple[int, int] = 0, 1

    @contextlib.contextmanager
    def open(self, hosts_class: type[Hosts], names: Iterable[str]) -> Iterator[Hosts]:
        """Open connections to several hosts, for checks that compare them.

        This job gets its own connections, because another job could close shared ones.
        """
        with socket_folder() as sockets:
            connections = {name: self.fleet.connection_to(name) for name in names}
            yield hosts_class(self.site, connections, sockets)


#: The pytest property under which a check records a :class:`b2ct.opennebula.trial.report.Step`.
STEP = "step"
#: The pytest property under which a passing check records a warning for the admin.
WARNING = "warning"
#: The pytest property with which a check appends a finding, such as a version, to its title.
SUBJECT = "subject"
#: The pytest property under which a check records a :class:`b2ct.verify.model.Trial`.
TRIAL = "trial"
#: The key of the Job in pytest's stash, where the fixtures look it up.
JOB = pytest.StashKey[Job]()
