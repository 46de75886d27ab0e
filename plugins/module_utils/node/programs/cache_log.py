"""Print a JSON summary of the last SECONDS of Squid's log, for all clients or given addresses.

Usage: SECONDS [ADDRESS...]. The URLs are untrusted client input, so only a bounded part of the log
is read, and only a few validated server names are printed.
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
_MAX_BYTES = 32 << 20
_MAX_LINE_BYTES = 1 << 16
_MAX_SERVERS = 5
#: The format ``squid``: time, duration, client, result/status, bytes, method, URL.
_REQUEST = re.compile(
    r"\S+ +\S+ (\S+) (TCP_\w+)/([0-9]{3}) \S+ \S+ "
    r"(?:(\w+)://)?(?:[^/\s]*@)?(\[[^\]]*\]|[^/:\s]*)[^/\s]*(\S*)"
)
_HOST = re.compile(r"[a-z0-9.:\[\]-]{1,253}")


def _lines_since(since: float) -> "Iterator[str]":
    """Yield Squid's log lines after a Unix time, including those in the last rotated log.

    At most the last ``_MAX_BYTES`` are read. Each line starts with its Unix time, so it can be
    compared as bytes.
    """
    byte_budget = _MAX_BYTES
    since_text = b"%.3f" % since
    rotated = [LOG.with_name(LOG.name + suffix) for suffix in (".0", ".1")]
    for path in (
        LOG,
        *(
            candidate
            for candidate in rotated
            if candidate.exists() and candidate.stat().st_mtime > since
        ),
    ):
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            start = file.seek(max(size - byte_budget, 0))
            byte_budget -= size - start
            if start:
                file.readline(_MAX_LINE_BYTES)
            while file.tell() < size:
                line = file.readline(_MAX_LINE_BYTES)
                if not line:
                    break
                if line >= since_text:
                    yield line.decode("ascii", "replace")


def summary(seconds: float, addresses: "Sequence[str]" = ()) -> "dict[str, Any]":
    """Return the numbers of requests, hits and refusals, and the most often refused servers.

    CVMFS servers are listed first. ``cvmfs`` has the same counts for CVMFS requests only.

    :raises OSError: the log cannot be read.
    """
    counts = dict.fromkeys(("requests", "hits", "refusals"), 0)
    cvmfs = dict(counts)
    refused: Counter[str] = Counter()  # novermin
    cvmfs_servers = set()
    for line in _lines_since(time.time() - seconds):
        match = _REQUEST.match(line)
        if not match or (addresses and match.group(1) not in addresses):
            continue
        _, result, status, scheme, host, path = match.groups()
        host = host.lower()
        is_cvmfs = path.startswith("/cvmfs/")
        # Skip the queries of b2ct-metrics, and the denied request that b2ct verify provokes.
        if scheme == "cache_object" or "/squid-internal-" in path or host.endswith(".invalid"):
            continue
        # The CVMFS client leaves the cache after any 403, even one from the origin server.
        is_refused = "DENIED" in result or (is_cvmfs and status == "403")
        for totals in (counts, cvmfs) if is_cvmfs else (counts,):
            totals["requests"] += 1
            totals["hits"] += "HIT" in result or "UNMODIFIED" in result
            totals["refusals"] += is_refused
        if is_refused:
            name = host if _HOST.fullmatch(host) else "(no valid name)"
            refused[name] += 1
            cvmfs_servers.update([name] if is_cvmfs else [])
    ranked = sorted(refused, key=lambda name: (name not in cvmfs_servers, -refused[name], name))
    servers = {name: refused[name] for name in ranked[:_MAX_SERVERS]}
    return {**counts, "refused": servers, "cvmfs": cvmfs}


def main() -> int:
    """Print the summary as JSON, or an ``error`` if the log cannot be read."""
    try:
        print(json.dumps(summary(float(sys.argv[1]), sys.argv[2:])))
    except OSError as error:
        print(json.dumps({"error": printable(error)}))
    return 0
