"""Compares the properties of nodes with the requirements, and returns the problems."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

#: The distributions that belong to a family.
_FAMILIES = {
    "el": {"rhel", "centos", "almalinux", "rocky", "fedora"},
    "debian": {"debian"},
}
_FAMILY_NAMES = {"el": "Enterprise Linux", "debian": "Debian"}

_LOGIN = "name its user:password of vault.yml in site.yml, as repository_login or login"
_PROXY = "have the proxy admit this node and that server, or list it in site.proxy.direct"
#: What to do about the answer of a repository.
_REMEDIES = {
    "HTTP 401": _LOGIN,
    "HTTP 403": f"check its address; if it needs credentials, {_LOGIN}",
    "HTTP 404": "correct its address in site.yml, or opennebula.version, or the node's release",
    "HTTP 407": _PROXY,
    "Tunnel connection failed": _PROXY,
    "CERTIFICATE_VERIFY_FAILED": "check the clock; add its CA to site.trust of site.yml",
    "": "allow it in the site's firewall, or set a mirror in site.yml, or site.proxy",
}


def problem(what: str, remedy: str) -> dict[str, str]:
    """Return a problem in the form in which Ansible transports it."""
    return {"what": what, "remedy": remedy}


def find_problems(seen: Mapping[str, Any], required: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return the problems of a node, from its properties and the module's options."""
    return [
        *_release(seen, required),
        *_network(seen),
        *_ports(seen, required),
        *_size(seen, required),
    ]


def too_new(ansible: str, required: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return a problem if this ansible-core can no longer manage a node's packages."""
    before = str(required.get("ansible_before") or "")
    if not before or _parts(ansible) < _parts(before):
        return []
    name = f"{_FAMILY_NAMES.get(required.get('family') or '', 'its release')}"
    release = f"{name} {required.get('major') or ''}".strip()
    major, _, minor = before.partition(".")
    last = f"{major}.{int(minor) - 1}"
    return [
        problem(
            f"ansible-core {ansible} cannot manage the packages of {release}",
            f"install an older one beside b2ct: pip install 'ansible-core~={last}.0'; or install"
            " a newer release on the node",
        )
    ]


def _parts(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split(".")[:2])


def _release(seen: Mapping[str, Any], required: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    found = seen["release"]
    known = {found.get("ID", ""), *found.get("ID_LIKE", "").split()}
    family = required.get("family") or ""
    major = int(required.get("major") or 0)
    name = found.get("PRETTY_NAME") or "an unknown system"
    remedy = "reinstall the node, or correct its release in site.yml"
    if family and known.isdisjoint(_FAMILIES[family]):
        yield problem(f"it runs {name}, not {_FAMILY_NAMES[family]} {major or ''}".strip(), remedy)
    elif major and found.get("VERSION_ID", "").partition(".")[0] != str(major):
        yield problem(f"it runs {name}, not {_FAMILY_NAMES.get(family, 'release')} {major}", remedy)


def _network(seen: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    for name, why in sorted(seen["unresolved"].items()):
        yield problem(
            f"the name {name} does not resolve: {why}",
            "correct the name, or dns.servers in site.yml, or the DNS",
        )
    for client, subnet in sorted(seen.get("cut_off", {}).items()):
        yield problem(
            f"routing {subnet} into the VPN would cut off the SSH client {client}",
            "give the VPN another subnet (vpn.workers.subnet, or the peer's subnets)",
        )
    for url, why in sorted(seen["silent"].items()):
        yield problem(
            f"the repository {url} cannot be reached: {why}",
            next(remedy for sign, remedy in _REMEDIES.items() if sign in why),
        )


def _ports(seen: Mapping[str, Any], required: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    for row in required.get("ports") or ():
        key = f"{row.get('protocol') or 'tcp'}/{row['port']}"
        programs = set(row.get("programs") or ())
        foreign = set(seen["taken"].get(key, ())) - programs
        if programs & set(seen["hidden"]):
            foreign.discard("?")  # the expected program runs, but its sockets cannot be read
        if foreign:
            who = " and ".join(sorted(foreign - {"?"})) or "a program whose name cannot be read"
            meant = " or ".join(row.get("programs") or ()) or "a service of the site"
            yield problem(
                f"port {key} is taken by {who}", f"stop or move it: the port is for {meant}"
            )


def _size(seen: Mapping[str, Any], required: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    for path in seen["not_mounted"]:
        yield problem(
            f"nothing is mounted on {path}",
            "mount the volume of site.yml (see lsblk and /etc/fstab)",
        )
    for path in seen["no_device"]:
        yield problem(
            f"the volume {path} does not exist",
            "create it as described in site.yml (see lvs), or correct site.yml",
        )
    if required.get("virtualization") and not seen["virtualization"]:
        yield problem(
            "its CPU does not support virtualization (neither vmx nor svm)",
            "switch on VT-x or AMD-V in the firmware set-up; in a virtual machine, nested"
            " virtualization on its host",
        )
    least = int(required.get("memory_mb") or 0)
    if seen["memory_mb"] < least:
        yield problem(
            f"it has {seen['memory_mb']} MiB of memory, {least} MiB are needed",
            "add memory, or give the role to another node",
        )
    for path, room in sorted((required.get("free_mb") or {}).items()):
        if seen["free_mb"][path] < int(room):
            yield problem(
                f"{seen['free_mb'][path]} MiB are free for {path}, {room} MiB are needed",
                "free some space, or enlarge the volume",
            )


def clocks(found: Mapping[str, Sequence[float]], limit: float) -> dict[str, list[dict[str, str]]]:
    """Return the problems of the nodes' clocks by host.

    :param found: by host, the least and the greatest seconds that its clock may be ahead of the
        controller's; the difference is the time that the measurement took.
    """
    problems: dict[str, list[dict[str, str]]] = {}
    remedy = "set the clock (chronyc makestep), and check time_servers in site.yml"
    for host, (least, most) in sorted(found.items()):
        off = least if least > limit else most if most < -limit else 0.0
        if off:
            difference = f"its clock is {abs(off):.1f} s {'ahead of' if off > 0 else 'behind'}"
            problems.setdefault(host, []).append(problem(f"{difference} the controller's", remedy))
    if problems or not found:
        return problems
    # Two nodes may differ too much although each is close enough to the controller.
    first = max(found, key=lambda host: found[host][0])
    last = min(found, key=lambda host: found[host][1])
    apart = found[first][0] - found[last][1]
    if apart > limit:
        difference = f"its clock is {apart:.1f} s ahead of that of {last}"
        problems[first] = [problem(difference, remedy)]
    return problems
