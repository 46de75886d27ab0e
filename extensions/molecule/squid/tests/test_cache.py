"""A client fetches through two Squid caches; unlisted clients and destinations are refused."""

from __future__ import annotations

import json
import subprocess
import threading
import uuid
from collections.abc import Callable
from pathlib import Path

import pacparser
import pytest
import testinfra
from testinfra.host import Host

from tests.containers.places import SCENARIOS

CACHES = {"cache1": "10.189.0.31:3128", "cache2": "10.189.0.32:3128"}
ORIGIN_URL = "http://stratum-one.example.org:8000"
UNLISTED_ADDRESS = "192.0.2.66"
Connect = Callable[[str], Host]


@pytest.fixture(scope="module")
def connect_to() -> Connect:
    """Return a function that connects to a container by name."""
    return lambda name: testinfra.get_host(f"podman://{name}")


@pytest.fixture(scope="module")
def client(connect_to: Connect) -> Host:
    return connect_to("node1")


def fetch(client: Host, cache: str, url: str, source: str = "") -> str:
    """Fetch a URL through a cache; return the status and cache result, such as "200 HIT"."""
    fields = client.check_output(f"/usr/local/bin/fetch {CACHES[cache]} {url} {source}").split()
    return " ".join(fields[:2])


def origin_requests(client: Host, path: str) -> int:
    """Return how many requests for a path have reached the origin server."""
    return client.file("/run/asked").content_string.splitlines().count(path)


@pytest.fixture
def path() -> str:
    """Return the URL path of an object that nobody has fetched yet."""
    return f"/cvmfs/belle.example.org/data/{uuid.uuid4()}"


@pytest.mark.parametrize("cache", CACHES)
def test_the_second_fetch_is_a_hit(client: Host, cache: str, path: str) -> None:
    assert fetch(client, cache, ORIGIN_URL + path) == "200 MISS"
    assert fetch(client, cache, ORIGIN_URL + path) == "200 HIT"
    assert origin_requests(client, path) == 1


@pytest.mark.parametrize(("first", "second"), [("cache1", "cache2"), ("cache2", "cache1")])
def test_cache_fetches_missing_object_from_its_sibling(
    client: Host, connect_to: Connect, first: str, second: str, path: str
) -> None:
    assert fetch(client, first, ORIGIN_URL + path) == "200 MISS"
    assert fetch(client, second, ORIGIN_URL + path).startswith("200")
    assert origin_requests(client, path) == 1
    log = connect_to(second).check_output(f"grep {path} /var/log/squid/access.log")
    assert "SIBLING_HIT/" in log
    # The second cache keeps its own copy, so the site can go on with one cache.
    assert fetch(client, second, ORIGIN_URL + path) == "200 HIT"


def test_vm_image_is_cached_after_first_fetch(client: Host) -> None:
    path = f"/image/{uuid.uuid4()}"
    url = f"http://images.example.org:8000{path}"
    assert fetch(client, "cache1", url) == "200 MISS"
    assert fetch(client, "cache1", url) == "200 HIT"
    assert origin_requests(client, path) == 1


def test_concurrent_requests_collapse_into_one_origin_fetch(client: Host) -> None:
    path = f"/slow/{uuid.uuid4()}"
    responses: list[str] = []
    threads = [
        threading.Thread(
            target=lambda: responses.append(fetch(client, "cache1", ORIGIN_URL + path))
        )
        for _ in range(5)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert [response[:3] for response in responses] == ["200"] * 5
    assert origin_requests(client, path) == 1


@pytest.mark.parametrize("cache", CACHES)
def test_client_outside_allowed_networks_is_refused(client: Host, cache: str, path: str) -> None:
    assert fetch(client, cache, ORIGIN_URL + path, UNLISTED_ADDRESS).startswith("403")
    assert origin_requests(client, path) == 0


@pytest.mark.parametrize("cache", CACHES)
@pytest.mark.parametrize(
    "url",
    [
        "http://elsewhere.example.org:8000/x",  # not listed, although it is the same server
        "http://10.189.0.21:8000/x",  # a listed server, but by IP address
        "http://stratum-one.example.org:8001/x",  # another port
        "http://127.0.0.1:8000/x",
        "http://stratum-one.example.org.evil.invalid:8000/x",
        "connect:stratum-one.example.org:443",  # no CONNECT to CVMFS repositories
        "connect:packages.example.org:22",
        "connect:elsewhere.example.org:443",
    ],
)
def test_unlisted_destination_is_refused(client: Host, cache: str, url: str) -> None:
    assert fetch(client, cache, url).startswith("403")


def test_connect_to_package_host_is_allowed(client: Host) -> None:
    # Nothing listens there, so Squid returns 503. A refusal would be 403.
    assert fetch(client, "cache1", "connect:packages.example.org:443").startswith("503")


def test_destination_with_leading_dot_allows_its_subdomains(client: Host, path: str) -> None:
    assert fetch(client, "cache1", "http://a.openhtc.example.org:8000" + path).startswith("200")


def test_a_reload_keeps_what_is_cached(client: Host, connect_to: Connect, path: str) -> None:
    fetch(client, "cache1", ORIGIN_URL + path)
    connect_to("cache1").check_output("systemctl reload squid")
    assert fetch(client, "cache1", ORIGIN_URL + path) == "200 HIT"


def test_a_restart_is_short_and_keeps_what_is_cached(
    client: Host, connect_to: Connect, path: str
) -> None:
    fetch(client, "cache2", ORIGIN_URL + path)
    restart_s = connect_to("cache2").check_output(
        "begin=$(date +%s); systemctl restart squid; echo $(($(date +%s) - begin))"
    )
    assert int(restart_s) < 15
    assert fetch(client, "cache2", ORIGIN_URL + path) == "200 HIT"


def test_logrotate_does_not_restart_squid(connect_to: Connect) -> None:
    cache = connect_to("cache1")
    before = cache.check_output("systemctl show --property=MainPID --value squid")
    cache.check_output("logrotate --force /etc/logrotate.d/squid")
    assert cache.file("/var/log/squid/access.log.1").exists
    assert cache.check_output("systemctl show --property=MainPID --value squid") == before


@pytest.mark.parametrize("control", ["control1", "control2"])
def test_wpad_file_selects_both_caches_for_listed_hosts_only(
    connect_to: Connect, client: Host, control: str
) -> None:
    address = {"control1": "10.189.0.11", "control2": "10.189.0.12"}[control]
    script = client.check_output(
        'python3 -c "import urllib.request as u;'
        f" r = u.Request('http://{address}/wpad.dat', headers={{'Host': 'wpad'}});"
        ' print(u.urlopen(r).read().decode())"'
    )
    pacparser.init()
    pacparser.parse_pac_string(script)
    pacparser.setmyip("10.189.0.21")
    proxies = pacparser.find_proxy(ORIGIN_URL + "/cvmfs/x", "stratum-one.example.org")
    direct = pacparser.find_proxy("http://elsewhere.example.org/", "elsewhere.example.org")
    pacparser.cleanup()
    assert sorted(proxies.split("; ")) == [
        "DIRECT",
        *(f"PROXY {cache}" for cache in CACHES.values()),
    ]
    assert direct == "DIRECT"


INVALID_SETTINGS: tuple[tuple[dict[str, object], str], ...] = (
    ({"squid_cache_size": 10**15}, "is not possible on"),
    ({"squid_client_networks": ["0.0.0.0/0"]}, "An open proxy is abused within hours"),
    ({"squid_client_networks": ["all"]}, "An open proxy is abused within hours"),
    ({"squid_client_networks": ["::/0"]}, "An open proxy is abused within hours"),
    ({"squid_client_networks": []}, "No client could use the cache"),
    ({"squid_stratum_ones": [".org"]}, ".org is not a host name"),
    ({"squid_file_descriptors": 1024}, "are too few"),
    ({"squid_flavour": "frontier"}, "frontier squid is not packaged for Debian"),
)


def test_role_refuses_invalid_settings_before_any_change(tmp_path: Path) -> None:
    """Each case is an inventory alias of cache1, so that one Ansible run tries them all."""
    listing = subprocess.run(
        ["ansible-inventory", "--inventory", str(SCENARIOS / "squid/inventory"), "--host=cache1"],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    cache_vars = json.loads(listing.stdout)
    hosts = {
        f"case{index}": {**cache_vars, **overrides}
        for index, (overrides, _) in enumerate(INVALID_SETTINGS)
    }
    inventory = tmp_path / "cases.json"
    inventory.write_text(json.dumps({"cache": {"hosts": hosts}}))
    result = subprocess.run(
        ["ansible-playbook", "--inventory", str(inventory),
         str(SCENARIOS / "squid/converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    output = " ".join(result.stdout.split())
    for index, (_, message) in enumerate(INVALID_SETTINGS):
        case_output = output.partition(f"fatal: [case{index}]: FAILED!")[2].partition("fatal: [")[0]
        assert message in case_output.partition("TASK [")[0], f"case {index}: {result.stdout}"
        recap = next(
            line for line in result.stdout.splitlines() if line.startswith(f"case{index} ")
        )
        assert "changed=0" in recap
        assert "failed=1" in recap


@pytest.mark.parametrize("cache", CACHES)
def test_deployment_avoids_30_second_shutdown_of_packaged_squid(
    connect_to: Connect, cache: str
) -> None:
    """With the package's default settings, Squid waits 30 seconds at each stop and logs that."""
    log = connect_to(cache).check_output("cat /var/log/squid/cache.log*")
    assert "Accepting HTTP Socket connections" in log
    assert "Waiting 30 seconds" not in log
