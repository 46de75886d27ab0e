"""Lines of the Squid cache's access log."""

from __future__ import annotations

import time

DESY_URL = "http://grid-cvmfs-one.desy.de:8000/cvmfs/belle.kek.jp/.cvmfspublished"
CERN_URL = "http://cvmfs-stratum-one.cern.ch:8000/cvmfs/belle.cern.ch/data/1f/22"


def log_line(result: str, url: str = CERN_URL, client: str = "10.30.1.1", age_s: float = 0) -> str:
    """Return a Squid access log line for a request made ``age_s`` seconds ago.

    ``result`` is Squid's result code and HTTP status, such as ``TCP_HIT/200``. A ``url`` without a
    slash is the ``host:port`` of a CONNECT request.
    """
    method = "GET" if "/" in url else "CONNECT"
    timestamp = time.time() - age_s
    return f"{timestamp:.3f}      3 {client} {result} 512 {method} {url} - HIER_NONE/- text/html\n"
