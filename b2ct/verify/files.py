"""Files on a node, as the checks see them."""

from testinfra.host import Host


def age_s(host: Host, path: str, remedy: str) -> int:
    """Return the seconds since a file was written, by the node's own clock."""
    age = host.run("at=$(stat --format=%%Y %s) && echo $(($(date +%%s) - at))", path)
    assert age.rc == 0, f"{path} is missing; {remedy}"
    return int(age.stdout)
