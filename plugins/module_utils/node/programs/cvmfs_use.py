"""Try whether the CVMFS client of this machine uses the site's caches. It needs root.

Usage: servers|mounts CACHES REPOSITORY..., where CACHES are URLs, separated by commas. Prints JSON:
``problems``, and ``failovers`` for repositories that have left a proxy since they were mounted.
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

from ..user_text import printable

_COMMAND_S = 120
_ANSWER_S = 20
#: Reads the beginning of a file near the top of a repository, if there is one.
_READ = """
find "$0/" -maxdepth 3 -type f -size +0 -exec head -c 4096 {} + -quit >/dev/null
mountpoint "$0"
"""


class ClientError(Exception):
    """A command of the client has failed."""


def _run(*words: str) -> str:
    try:
        done = subprocess.run(
            words,
            env={**os.environ, "LC_ALL": "C"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=_COMMAND_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ClientError(f"{words[0]}: {error}") from None
    text = done.stdout.decode(errors="replace")
    if done.returncode:
        raise ClientError(" ".join(text.split())[-200:])
    return text


def _settings(name: str) -> str:
    """Return what ``cvmfs_config showconfig`` shows, without the thousand processes of that."""
    return _run("cvmfs2", "-o", "parse", name, "/")


def _value(text: str, before: str) -> str:
    """Return the value on the first line that starts with ``before``, or an empty string."""
    found = re.search(f"(?m)^{before}['\"]?([^'\"\\s|]*)", text)
    return found.group(1) if found else ""


def _answer(cache: str, url: str) -> str:
    """Return the status with which a cache answers, or why it does not."""
    connection = http.client.HTTPConnection(urlsplit(cache).netloc, timeout=_ANSWER_S)
    try:
        connection.request("GET", f"{url}/.cvmfspublished", headers={"Cache-Control": "no-cache"})
        return str(connection.getresponse().status)
    except (OSError, http.client.HTTPException) as error:
        return str(error)
    finally:
        connection.close()


def servers(caches: "Sequence[str]", repositories: "Sequence[str]") -> "Iterator[str]":
    """Ask each cache for every server of every repository: a trial mount can pass by luck."""
    shown = {name: _settings(name) for name in repositories}
    for name in {_value(text, "CVMFS_CONFIG_REPOSITORY=") for text in shown.values()} - {""}:
        shown[name] = _settings(name)
    asked = []
    for name, text in shown.items():
        listed = _value(text, "CVMFS_SERVER_URL=").replace("@fqrn@", name)
        urls = re.findall("[^;,]+", listed.replace("@org@", name.partition(".")[0]))
        asked += [(cache, name, url) for cache in caches for url in urls]
        if not urls:
            yield f"the client knows no server of {name}"
    with ThreadPoolExecutor(64) as pool:
        answers = dict(zip(asked, pool.map(lambda one: _answer(one[0], one[2]), asked)))
    for cache in caches:
        own = [(name, url, said) for (one, name, url), said in answers.items() if one == cache]
        refused = sorted({urlsplit(url).netloc for _, url, said in own if said == "403"})
        if refused:
            yield f"{cache} refuses {', '.join(refused)}: add the hosts to squid.destinations"
        served = {name for name, _, said in own if said in ("200", "403")}
        for name, said in {name: said for name, _, said in own if name not in served}.items():
            yield f"no server of {name} answers through {cache} ({said})"


def mount(caches: "Sequence[str]", name: str, failovers: "dict[str, int]") -> "Iterator[str]":
    """Read from a repository, and ask at once which proxy its client uses.

    The count of failovers alone would miss a client that has never had a proxy.
    """
    try:
        _run("sh", "-ec", _READ, f"/cvmfs/{name}")
        if not caches:
            return
        # The same as the attribute "proxy" of the repository.
        proxy = _value(_run("cvmfs_talk", "-i", name, "proxy", "info"), r"Active proxy: \[\d+\] ")
        counters = _run("cvmfs_talk", "-i", name, "internal", "affairs")
    except ClientError as error:
        yield f"{name} cannot be read: {error}"
        return
    if proxy not in caches:
        yield f"{name} goes past the cache: its proxy is {proxy or 'DIRECT'}"
    count = _value(counters, r"download\.n_proxy_failover\|")
    if not count.isdecimal():
        yield f"the client of {name} does not tell its failovers"
    elif int(count):
        failovers[name] = int(count)


def main() -> int:
    """Print what is wrong."""
    what, listed, *names = sys.argv[1:]
    caches = re.findall("[^,]+", listed)
    failovers: dict[str, int] = {}  # novermin
    try:
        if what == "servers":
            problems = list(servers(caches, names))
        else:
            problems = [line for name in names for line in mount(caches, name, failovers)]
    except ClientError as error:
        problems = [str(error)]
    print(json.dumps({"problems": list(map(printable, problems)), "failovers": failovers}))
    return 0
