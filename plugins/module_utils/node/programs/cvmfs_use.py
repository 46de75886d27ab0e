"""Check that this host's CVMFS client uses the site's caches. It needs root.

Usage: servers|mounts|node-mounts CACHES REPOSITORY..., where CACHES are URLs, separated by commas.
Prints JSON: ``problems``, and ``failovers`` for repositories that have switched proxy since they
were mounted. With node-mounts, such a repository may bypass the caches.
"""

import http.client
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from ..commands import capture
from ..user_text import printable

_COMMAND_TIMEOUT_S = 120
_HTTP_TIMEOUT_S = 20
#: Reads the beginning of a file near the top of a repository, if there is one.
_READ_TEST_SCRIPT = """
find "$0/" -maxdepth 3 -type f -size +0 -exec head -c 4096 {} + -quit >/dev/null
mountpoint "$0"
"""


class ClientError(Exception):
    """A command of the CVMFS client has failed."""


def _run(*argv: str) -> str:
    """Run a command and return its output; raise ClientError if it fails or times out."""
    try:
        result = capture(
            argv,
            env={**os.environ, "LC_ALL": "C"},
            stdin=subprocess.DEVNULL,
            stderr=subprocess.STDOUT,
            timeout=_COMMAND_TIMEOUT_S,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ClientError(f"{argv[0]}: {error}") from None
    if result.returncode:
        raise ClientError(" ".join(result.stdout.split())[-200:])
    return result.stdout


def _repository_config(name: str) -> str:
    """Return a CVMFS repository's settings.

    ``cvmfs_config showconfig`` shows the same, but starts about a thousand processes.
    """
    return _run("cvmfs2", "-o", "parse", name, "/")


def _value_after(text: str, prefix: str) -> str:
    """Return the value after the regex ``prefix`` on the first matching line, or ``""``."""
    match = re.search(f"(?m)^{prefix}['\"]?([^'\"\\s|]*)", text)
    return match.group(1) if match else ""


def _probe_cache(cache: str, url: str) -> str:
    """Fetch a server's CVMFS manifest through a cache; return the HTTP status or the error."""
    connection = http.client.HTTPConnection(urlsplit(cache).netloc, timeout=_HTTP_TIMEOUT_S)
    try:
        connection.request("GET", f"{url}/.cvmfspublished", headers={"Cache-Control": "no-cache"})
        return str(connection.getresponse().status)
    except (OSError, http.client.HTTPException) as error:
        return str(error)
    finally:
        connection.close()


def check_servers(caches: "Sequence[str]", repositories: "Sequence[str]") -> "Iterator[str]":
    """Probe every server of every repository through each cache, and yield the problems.

    A trial mount is not enough, because it can succeed by luck.
    """
    configs = {name: _repository_config(name) for name in repositories}
    for name in {
        _value_after(config, "CVMFS_CONFIG_REPOSITORY=") for config in configs.values()
    } - {""}:
        configs[name] = _repository_config(name)
    probes = []
    for name, config in configs.items():
        server_urls = _value_after(config, "CVMFS_SERVER_URL=").replace("@fqrn@", name)
        urls = re.findall("[^;,]+", server_urls.replace("@org@", name.partition(".")[0]))
        probes += [(cache, name, url) for cache in caches for url in urls]
        if not urls:
            yield f"the client knows no server of {name}"
    with ThreadPoolExecutor(64) as pool:
        statuses = dict(
            zip(probes, pool.map(lambda probe: _probe_cache(probe[0], probe[2]), probes))
        )
    for cache in caches:
        results = [
            (name, url, status) for (proxy, name, url), status in statuses.items() if proxy == cache
        ]
        refused = sorted({urlsplit(url).netloc for _, url, status in results if status == "403"})
        if refused:
            yield f"{cache} refuses {', '.join(refused)}: add the hosts to squid.destinations"
        served = {name for name, _, status in results if status in ("200", "403")}
        for name, status in {
            name: status for name, _, status in results if name not in served
        }.items():
            yield f"no server of {name} answers through {cache} ({status})"


def check_mount(
    caches: "Sequence[str]", name: str, failovers: "dict[str, int]", may_fail_over: bool
) -> "Iterator[str]":
    """Read from a repository, and yield a problem unless its client uses one of the caches.

    The number of proxy failovers is stored in ``failovers``. That number alone would miss a client
    that has never had a proxy.
    """
    try:
        _run("sh", "-ec", _READ_TEST_SCRIPT, f"/cvmfs/{name}")
        if not caches:
            return
        # The same as the attribute "proxy" of the repository.
        proxy = _value_after(
            _run("cvmfs_talk", "-i", name, "proxy", "info"), r"Active proxy: \[\d+\] "
        )
        counters = _run("cvmfs_talk", "-i", name, "internal", "affairs")
    except ClientError as error:
        yield f"{name} cannot be read: {error}"
        return
    count = _value_after(counters, r"download\.n_proxy_failover\|")
    if not count.isdecimal():
        yield f"the client of {name} does not tell its failovers"
    elif int(count):
        failovers[name] = int(count)
    if proxy not in caches and not (may_fail_over and name in failovers):
        yield f"{name} goes past the cache: its proxy is {proxy or 'DIRECT'}"


def main() -> int:
    """Run the requested check, and print its problems and failovers as JSON."""
    mode, cache_urls, *repositories = sys.argv[1:]
    caches = re.findall("[^,]+", cache_urls)
    failovers: dict[str, int] = {}  # novermin
    try:
        if mode == "servers":
            problems = list(check_servers(caches, repositories))
        else:
            problems = []
            for name in repositories:
                problems += check_mount(caches, name, failovers, mode == "node-mounts")
    except ClientError as error:
        problems = [str(error)]
    print(json.dumps({"problems": list(map(printable, problems)), "failovers": failovers}))
    return 0
