"""Alternately time a trivial command on all nodes and the status. Argument: a site.yml.

Each has new connections. b2ct's start-up is excluded, because it varies by more than either takes.
"""

import sys
import time
from pathlib import Path

from b2ct.load import VaultOptions, read_site
from b2ct.maintain.site import Login, open_site
from b2ct.maintain.status import status


def trivial_command(running):
    results = running.hosts.run_each(dict.fromkeys(running.site.nodes, "true"))
    assert not any(result.code for result in results.values())


for work in (trivial_command, status) * 5:
    with open_site(read_site(Path(sys.argv[1])), VaultOptions(), Login()) as running_site:
        started_at = time.monotonic()
        work(running_site)
        print(time.monotonic() - started_at)
