"""Checks of the role ``squid``: the cache works, serves only the site, and fits on its disk."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.derived.stratum_ones import host_of, site_server_urls
from b2ct.model.ports import SQUID_SNMP_PORT
from b2ct.shared.node.causes import Cause
from b2ct.verify import clients
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("cache",)
UNITS = ("squid", "frontier-squid")


@pytest.fixture(scope="module")
def flavour(variables: Mapping[str, Any]) -> str:
    """Return the name of Squid's service: ``squid`` or ``frontier-squid``."""
    return "frontier-squid" if variables["squid_flavour"] == "frontier" else "squid"


@pytest.fixture(scope="module")
def settings(host: Host, flavour: str) -> list[tuple[str, str]]:
    """Return Squid's configuration as (directive, value) pairs, in file order.

    With frontier-squid, b2ct's settings are in b2ct.conf instead of squid.conf.
    """
    name = "b2ct.conf" if flavour == "frontier-squid" else "squid.conf"
    text = host.check_output("cat /etc/squid/%s", name)
    directives = []
    for line in map(str.strip, text.splitlines()):
        if line and not line.startswith("#"):
            directive, _, value = line.partition(" ")
            directives.append((directive, value.strip()))
    return directives


def _directive_values(settings: list[tuple[str, str]], key: str) -> list[str]:
    return [value for name, value in settings if name == key]


def test_runs(host: Host, flavour: str) -> None:
    """Squid runs, and starts at boot."""
    assert host.service(flavour).is_running, f"start it: systemctl start {flavour}"
    assert host.service(flavour).is_enabled, f"enable it: systemctl enable {flavour}"


def test_listens(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid listens on its port."""
    port = variables["squid_port"]
    sockets = host.check_output("ss --no-header --listening --tcp --numeric")
    assert re.search(rf":{port}\s", sockets), f"nothing listens on TCP {port}"


def test_configuration_is_accepted(host: Host, flavour: str) -> None:
    """Squid accepts its configuration file."""
    name = "b2ct.conf" if flavour == "frontier-squid" else "squid.conf"
    result = host.run("squid -k parse -f /etc/squid/%s 2>&1", name)
    assert result.rc == 0, result.stdout[-500:]


def test_closed_to_the_world(settings: list[tuple[str, str]]) -> None:
    """Squid has no rule that allows everybody, and denies by default."""
    rules = _directive_values(settings, "http_access")
    assert rules, "squid.conf has no http_access rules"
    assert rules[-1] == "deny all", f"the last rule is: {rules[-1]}"
    deny_rule = next((rule for rule in rules if rule.startswith("deny !b2ct_clients")), None)
    assert deny_rule is not None, "no rule denies hosts that are not clients"
    earlier_allows = [rule for rule in rules[: rules.index(deny_rule)] if rule.startswith("allow")]
    assert earlier_allows == ["allow localhost manager"], (
        f"allowed before the rule for clients: {earlier_allows}"
    )
    allow_all_rules = [rule for rule in rules if rule in ("allow all", "allow localnet")]
    assert allow_all_rules == [], f"these rules allow everybody: {allow_all_rules}"


def test_clients_are_those_of_the_site(
    settings: list[tuple[str, str]], variables: Mapping[str, Any]
) -> None:
    """Squid accepts the configured client networks, and no others."""
    networks = {
        value.split()[-1]
        for value in _directive_values(settings, "acl")
        if _acl_has_name(value, "b2ct_clients")
    }
    assert networks == set(variables["squid_client_networks"])


def _acl_has_name(acl: str, name: str) -> bool:
    return acl.split(maxsplit=1)[0] == name


def test_refuses_other_hosts(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid refuses to fetch from a host that is not on its lists."""
    name = "not-listed.invalid"
    port = str(variables["squid_port"])
    response = clients.run(host, clients.PLAIN_HTTP, port, "GET", name, f"http://{name}/")
    status = response.split()[0]
    assert status == "403", f"it answers {status} instead of 403"


def test_fetches(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid gets an answer from a host on its lists."""
    kinds = ("stratum_ones", "conditions_servers", "package_hosts", "image_hosts", "further_hosts")
    names = []
    for kind in kinds:
        # An entry with a leading dot is a domain.
        host_names = [entry for entry in variables[f"squid_{kind}"] if entry[0] != "."]
        names += host_names[:2]
    if not names:
        pytest.skip("its lists have only domains")
    ports = variables["squid_destination_ports"][:2]
    hosts = [f"[{name}]" if ":" in name else name for name in names]
    urls = [f"http://{name}:{port}/" for name in hosts for port in ports]
    proxy = f"127.0.0.1:{variables['squid_port']}"
    answers = clients.run(host, clients.THROUGH_PROXY, proxy, "HEAD", *urls).splitlines()
    if any(answer.split()[1] == "server" for answer in answers):
        return
    denied = all("ERR_ACCESS_DENIED" in answer for answer in answers)
    offline = variables.get("b2ct_lab") or host.run("timeout 20 getent hosts %s", names[0]).rc != 0
    if offline and not denied:
        pytest.skip(f"this node does not reach {names[0]}, so it cannot be tried")
    message = f"{urls[0]}: {answers[0]}; does a firewall block the cache's connections?"
    raise CheckError(message, Cause.SITE if denied else Cause.OUTSIDE)


def test_allows_all_cvmfs_servers(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """Squid refuses no server of the site's CVMFS repositories."""
    urls = [
        f"{url}/.cvmfspublished"
        for server_urls in site_server_urls(job.site).values()
        for url in server_urls
    ]
    if not urls:
        pytest.skip("the site has no repository whose servers b2ct knows")
    proxy = f"127.0.0.1:{variables['squid_port']}"
    answers = clients.run(host, clients.THROUGH_PROXY, proxy, "HEAD", *urls).splitlines()
    assert not all("refused" in answer for answer in answers), f"no connection: {answers[0]}"
    host_answers = list(zip(map(host_of, urls), answers, strict=True))
    refused = sorted({name for name, answer in host_answers if answer.startswith("403 squid")})
    assert refused == [], (
        f"it refuses {', '.join(refused)}, so clients go past it;"
        " follow the notes of b2ct check about cvmfs, and deploy the stage cache"
    )
    blocked = sorted({name for name, answer in host_answers if answer.startswith("403 ")})
    assert blocked == [], (
        f"it allows {', '.join(blocked)}, but gets 403 from there, so clients go past it;"
        " does a firewall or a proxy filter the cache's requests?"
    )


def test_cache_fits_its_disk(host: Host, settings: list[tuple[str, str]]) -> None:
    """The disk cache fits on its partition."""
    (cache_dir,) = _directive_values(settings, "cache_dir")
    _, folder, cache_mib, *_ = cache_dir.split()
    partition_mib = host.check_output("df --block-size=1M --output=size %s", folder).split()[-1]
    assert int(cache_mib) <= int(partition_mib) * 0.8, (
        f"{cache_mib} MiB of cache on a partition of {partition_mib} MiB: make squid: size: smaller"
    )


def test_partition_is_not_full(host: Host, settings: list[tuple[str, str]]) -> None:
    """The partitions of the cache and of the logs have free space."""
    (cache_dir,) = _directive_values(settings, "cache_dir")
    for folder in (cache_dir.split()[1], "/var/log/squid"):
        used = host.check_output("df --output=pcent %s", folder).split()[-1]
        assert int(used.rstrip("%")) < 95, f"the partition of {folder} is {used} full"


def test_file_descriptors(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid can open the configured number of files and connections, at least 8192."""
    pids = host.check_output("pgrep --full 'squid-1\\)|squid.*--kid'").split()
    assert pids, "no squid process is found"
    limits = host.check_output("cat /proc/%s/limits", pids[0])
    limit = re.search(r"^Max open files\s+(\d+)", limits, re.M)
    assert limit is not None
    assert int(limit[1]) >= max(8192, int(variables["squid_file_descriptors"])), limit[0]


def test_snmp_is_for_monitors_only(
    host: Host, settings: list[tuple[str, str]], variables: Mapping[str, Any]
) -> None:
    """Squid's SNMP answers this node and the configured monitors only."""
    assert _directive_values(settings, "snmp_access")[-1] == "deny all"
    sockets = host.check_output("ss --no-header --listening --udp --numeric")
    (line,) = [line for line in sockets.splitlines() if re.search(rf":{SQUID_SNMP_PORT}\s", line)]
    if not variables["squid_monitors"]:
        assert f"127.0.0.1:{SQUID_SNMP_PORT}" in line, (
            f"SNMP listens to the network: {line.split()[3]}"
        )


def test_siblings(settings: list[tuple[str, str]], variables: Mapping[str, Any]) -> None:
    """Squid asks the other caches of the site first."""
    peers = {value.split()[0].strip("[]") for value in _directive_values(settings, "cache_peer")}
    assert peers == set(variables["squid_siblings"])


def test_logs_are_rotated(host: Host, flavour: str) -> None:
    """Squid's logs are rotated."""
    if flavour == "frontier-squid":
        assert host.file("/etc/cron.d/frontier-squid.cron").exists
        return
    result = host.run("logrotate --debug /etc/logrotate.d/squid 2>&1")
    assert result.rc == 0, result.stdout[-300:]
    assert "error" not in result.stdout.lower(), result.stdout[-300:]
