"""Lines of the cache's log."""

from __future__ import annotations

import time

DESY = "http://grid-cvmfs-one.desy.de:8000/cvmfs/belle.kek.jp/.cvmfspublished"
CERN = "http://cvmfs-stratum-one.cern.ch:8000/cvmfs/belle.cern.ch/data/1f/22"


def log_line(result: str, url: str = CERN, client: str = "10.30.1.1", age_s: float = 0) -> str:
    method = "GET" if "/" in url else "CONNECT"
    when = time.time() - age_s
    return f"{when:.3f}      3 {client} {result} 512 {method} {url} - HIER_NONE/- text/html\n"
