"""Helpers with which the checks inspect files on a node."""

from testinfra.host import Host


def age_s(host: Host, path: str, remedy: str) -> int:
    """Return the seconds since a file was written, by the node's own clock.

    If the file is missing, the check fails with ``remedy`` as its hint.
    """
    result = host.run("at=$(stat --format=%%Y %s) && echo $(($(date +%%s) - at))", path)
    assert result.rc == 0, f"{path} is missing; {remedy}"
    return int(result.stdout)
