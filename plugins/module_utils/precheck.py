"""Compare the facts of nodes with the site's requirements, and return the problems."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

#: The distributions that belong to a family.
_FAMILIES = {
    "el": {"rhel", "centos", "almalinux", "rocky", "fedora"},
    "debian": {"debian"},
}
_FAMILY_NAMES = {"el": "Enterprise Linux", "debian": "Debian"}

_LOGIN_REMEDY = "name its user:password of vault.yml in site.yml, as repository_login or login"
_PROXY_REMEDY = "have the proxy admit this node and that server, or list it in site.proxy.direct"
#: The remedy for a repository's error, by a substring of the error message.
_REMEDIES = {
    "HTTP 401": _LOGIN_REMEDY,
    "HTTP 403": f"check its address; if it needs credentials, {_LOGIN_REMEDY}",
    "HTTP 404": "correct its address in site.yml, or opennebula.version, or the node's release",
    "HTTP 407": _PROXY_REMEDY,
    "Tunnel connection failed": _PROXY_REMEDY,
    "CERTIFICATE_VERIFY_FAILED": "check the clock; add its CA to site.trust of site.yml",
    "": "allow it in the site's firewall, or set a mirror in site.yml, or site.proxy",
}


def problem(description: str, remedy: str) -> dict[str, str]:
    """Return a problem and its remedy as a dictionary, which a module result can carry."""
    return {"what": description, "remedy": remedy}


def find_problems(facts: Mapping[str, Any], required: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return the ways in which a node misses the site's requirements, each with a remedy.

    ``facts`` is what the precheck module has measured on the node, and ``required`` holds that
    module's options.
    """
    return [
        *release_problems(facts, required),
        *_network_problems(facts),
        *_port_problems(facts, required),
        *_hardware_problems(facts, required),
    ]


def ansible_version_problems(
    ansible_version: str, required: Mapping[str, Any]
) -> list[dict[str, str]]:
    """Return a problem if this ansible-core is too new to manage a node's packages."""
    first_unsupported = str(required.get("ansible_before") or "")
    if not first_unsupported or _major_minor(ansible_version) < _major_minor(first_unsupported):
        return []
    family_name = f"{_FAMILY_NAMES.get(required.get('family') or '', 'its release')}"
    release = f"{family_name} {required.get('major') or ''}".strip()
    major, _, minor = first_unsupported.partition(".")
    last_supported = f"{major}.{int(minor) - 1}"
    return [
        problem(
            f"ansible-core {ansible_version} cannot manage the packages of {release}",
            f"install an older one beside b2ct: pip install 'ansible-core~={last_supported}.0';"
            " or install a newer release on the node",
        )
    ]


def _major_minor(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split(".")[:2])


def release_problems(
    facts: Mapping[str, Any], required: Mapping[str, Any]
) -> Iterator[dict[str, str]]:
    """Yield a problem if the node's distribution or major release is not the required one."""
    os_release = facts["release"]
    distribution_ids = {os_release.get("ID", ""), *os_release.get("ID_LIKE", "").split()}
    family = required.get("family") or ""
    major = int(required.get("major") or 0)
    name = os_release.get("PRETTY_NAME") or "an unknown system"
    remedy = "reinstall the node, or correct its release in site.yml"
    if family and distribution_ids.isdisjoint(_FAMILIES[family]):
        yield problem(f"it runs {name}, not {_FAMILY_NAMES[family]} {major or ''}".strip(), remedy)
    elif major and os_release.get("VERSION_ID", "").partition(".")[0] != str(major):
        yield problem(f"it runs {name}, not {_FAMILY_NAMES.get(family, 'release')} {major}", remedy)


def _network_problems(facts: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    """Yield problems with DNS names, VPN routes and unreachable repositories.

    ``facts`` are the precheck's measurements on the node. ``cut_off`` maps an SSH client to the VPN
    subnet that contains it, and ``silent`` maps an unreachable repository's URL to the error.
    """
    for name, reason in sorted(facts["unresolved"].items()):
        yield problem(
            f"the name {name} does not resolve: {reason}",
            "correct the name, or dns.servers in site.yml, or the DNS",
        )
    for client, subnet in sorted(facts.get("cut_off", {}).items()):
        yield problem(
            f"routing {subnet} into the VPN would cut off the SSH client {client}",
            "give the VPN another subnet (vpn.workers.subnet, or the peer's subnets)",
        )
    for url, reason in sorted(facts["silent"].items()):
        yield problem(
            f"the repository {url} cannot be reached: {reason}",
            next(remedy for error_text, remedy in _REMEDIES.items() if error_text in reason),
        )


def _port_problems(
    facts: Mapping[str, Any], required: Mapping[str, Any]
) -> Iterator[dict[str, str]]:
    """Yield a problem for each required port on which an unexpected program listens.

    ``facts["taken"]`` has the programs that listen on each port, with "?" for one whose name cannot
    be read. ``facts["hidden"]`` has the running programs whose sockets cannot be read.
    """
    for port_spec in required.get("ports") or ():
        key = f"{port_spec.get('protocol') or 'tcp'}/{port_spec['port']}"
        expected_programs = set(port_spec.get("programs") or ())
        other_programs = set(facts["taken"].get(key, ())) - expected_programs
        if expected_programs & set(facts["hidden"]):
            other_programs.discard("?")  # the expected program runs, but its sockets cannot be read
        if other_programs:
            occupant = (
                " and ".join(sorted(other_programs - {"?"}))
                or "a program whose name cannot be read"
            )
            intended_for = " or ".join(port_spec.get("programs") or ()) or "a service of the site"
            yield problem(
                f"port {key} is taken by {occupant}",
                f"stop or move it: the port is for {intended_for}",
            )


def _hardware_problems(
    facts: Mapping[str, Any], required: Mapping[str, Any]
) -> Iterator[dict[str, str]]:
    """Yield problems with mounts, volumes, NICs, CPU virtualization, memory and free space."""
    for path in facts["not_mounted"]:
        yield problem(
            f"nothing is mounted on {path}",
            "mount the volume of site.yml (see lsblk and /etc/fstab)",
        )
    for path in facts["no_device"]:
        yield problem(
            f"the volume {path} does not exist",
            "create it as described in site.yml (see lvs), or correct site.yml",
        )
    for nic, name in facts.get("misnamed", {}).items():
        yield problem(
            f"its NIC {nic} is called {name}, and the firewall or a service needs the real name",
            f"in site.yml, write {name} for {nic} in this node's macs and hardware profile",
        )
    if required.get("virtualization") and not facts["virtualization"]:
        yield problem(
            "its CPU does not support virtualization (neither vmx nor svm)",
            "switch on VT-x or AMD-V in the firmware set-up; in a virtual machine, nested"
            " virtualization on its host",
        )
    required_memory_mb = int(required.get("memory_mb") or 0)
    if facts["memory_mb"] < required_memory_mb:
        yield problem(
            f"it has {facts['memory_mb']} MiB of memory, {required_memory_mb} MiB are needed",
            "add memory, or give the role to another node",
        )
    for path, required_free_mb in sorted((required.get("free_mb") or {}).items()):
        if facts["free_mb"][path] < int(required_free_mb):
            yield problem(
                f"{facts['free_mb'][path]} MiB are free for {path}, {required_free_mb} MiB"
                " are needed",
                "free some space, or enlarge the volume",
            )


def clock_problems(
    offsets: Mapping[str, Sequence[float]], max_skew_s: float
) -> dict[str, list[dict[str, str]]]:
    """Return the problems of the nodes' clocks by host.

    :param offsets: by host, the lower and upper bound in seconds of how far its clock is ahead of
    the controller's. The bounds differ by the time that the measurement took.
    """
    problems: dict[str, list[dict[str, str]]] = {}
    remedy = "set the clock (chronyc makestep), and check time_servers in site.yml"
    for host, (lower, upper) in sorted(offsets.items()):
        skew_s = lower if lower > max_skew_s else upper if upper < -max_skew_s else 0.0
        if skew_s:
            difference = (
                f"its clock is {abs(skew_s):.1f} s {'ahead of' if skew_s > 0 else 'behind'}"
            )
            problems.setdefault(host, []).append(problem(f"{difference} the controller's", remedy))
    if problems or not offsets:
        return problems
    # Two nodes may differ too much although each is close enough to the controller.
    most_ahead = max(offsets, key=lambda host: offsets[host][0])
    most_behind = min(offsets, key=lambda host: offsets[host][1])
    spread_s = offsets[most_ahead][0] - offsets[most_behind][1]
    if spread_s > max_skew_s:
        difference = f"its clock is {spread_s:.1f} s ahead of that of {most_behind}"
        problems[most_ahead] = [problem(difference, remedy)]
    return problems
