"""Print as JSON what squid's log says of the last SECONDS, for all clients or those with ADDRESS.

Usage: SECONDS [ADDRESS...]. Clients write the URLs, so only a bounded part of the log is read, and
only a few plain names of servers are passed on.
"""

import json
import os
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from ..user_text import printable

LOG = Path(os.environ.get("B2CT_SQUID_LOG", "/var/log/squid/access.log"))
#: About 180,000 requests.
_MOST_BYTES = 32 << 20
_LONGEST_LINE = 1 << 16
_MOST_SERVERS = 5
#: The format ``squid``: time, duration, client, result/status, bytes, method, URL.
_REQUEST = re.compile(
    r"\S+ +\S+ (\S+) (TCP_\w+)/([0-9]{3}) \S+ \S+ "
    r"(?:(\w+)://)?(?:[^/\s]*@)?(\[[^\]]*\]|[^/:\s]*)[^/\s]*(\S*)"
)
_HOST = re.compile(r"[a-z0-9.:\[\]-]{1,253}")


def _lines(since: float) -> "Iterator[str]":
    """Iterate over the lines after a time, also in the log that was rotated last."""
    left = _MOST_BYTES
    oldest = b"%.3f" % since
    rotated = [LOG.with_name(LOG.name + ending) for ending in (".0", ".1")]
    for path in (LOG, *(one for one in rotated if one.exists() and one.stat().st_mtime > since)):
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            start = file.seek(max(size - left, 0))
            left -= size - start
            if start:
                file.readline(_LONGEST_LINE)
            while file.tell() < size:
                line = file.readline(_LONGEST_LINE)
                if not line:
                    break
                if line >= oldest:
                    yield line.decode("ascii", "replace")


def summary(seconds: float, addresses: "Sequence[str]" = ()) -> "dict[str, Any]":
    """Return the numbers of requests, hits and refusals, and the most often refused servers.

    Servers of CVMFS come first. ``cvmfs`` has the hits and refusals of its requests alone.

    :raises OSError: the log cannot be read.
    """
    counts = dict.fromkeys(("requests", "hits", "refusals"), 0)
    cvmfs = dict(counts)
    refused: Counter[str] = Counter()  # novermin
    of_cvmfs = set()
    for line in _lines(time.time() - seconds):
        found = _REQUEST.match(line)
        if not found or (addresses and found.group(1) not in addresses):
            continue
        _, result, status, scheme, host, path = found.groups()
        host = host.lower()
        is_cvmfs = path.startswith("/cvmfs/")
        # The questions of b2ct-metrics, and the refusal that b2ct verify asks for.
        if scheme == "cache_object" or "/squid-internal-" in path or host.endswith(".invalid"):
            continue
        # The CVMFS client leaves the cache after any 403, even one from the origin server.
        is_refused = "DENIED" in result or (is_cvmfs and status == "403")
        for one in (counts, cvmfs) if is_cvmfs else (counts,):
            one["requests"] += 1
            one["hits"] += "HIT" in result or "UNMODIFIED" in result
            one["refusals"] += is_refused
        if is_refused:
            name = host if _HOST.fullmatch(host) else "(no valid name)"
            refused[name] += 1
            of_cvmfs.update([name] if is_cvmfs else [])
    first = sorted(refused, key=lambda name: (name not in of_cvmfs, -refused[name], name))
    servers = {name: refused[name] for name in first[:_MOST_SERVERS]}
    return {**counts, "refused": servers, "cvmfs": cvmfs}


def main() -> int:
    """Print the summary, or why there is none."""
    try:
        print(json.dumps(summary(float(sys.argv[1]), sys.argv[2:])))
    except OSError as error:
        print(json.dumps({"error": printable(error)}))
    return 0
