"""Tests of wpad.dat, rendered from the role's template and run by pacparser, as in CVMFS."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pacparser
import pytest

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[3]
PROXIES = ["10.20.0.31:3128", "10.20.0.32:3128"]
CACHED_HOSTS = ["cvmfs-stratum-one.cern.ch", ".openhtc.io", "belle2db.sdcc.bnl.gov"]
PROXY_ORDERS = ("PROXY 10.20.0.31:3128; PROXY 10.20.0.32:3128; DIRECT",
                "PROXY 10.20.0.32:3128; PROXY 10.20.0.31:3128; DIRECT")  # fmt: skip

FindProxy = Callable[[str, str], str]


@pytest.fixture(scope="module")
def pac_script(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Render wpad.dat with Ansible and return its text."""
    folder = tmp_path_factory.mktemp("wpad")
    template = ROOT / "roles/wpad/templates/srv/b2ct/www/wpad.dat.j2"
    subprocess.run(
        [Path(sys.executable).parent / "ansible", "localhost", "-i", "localhost,", "-c", "local",
         "-e", json.dumps({"wpad_proxies": PROXIES, "wpad_hosts": CACHED_HOSTS}),
         "-e", json.dumps({"ansible_python_interpreter": sys.executable}),
         "-m", "ansible.builtin.template", "-a", f"src={template} dest={folder}/wpad.dat"],
        check=True, capture_output=True, cwd=folder,
    )  # fmt: skip
    return (folder / "wpad.dat").read_text()


@pytest.fixture
def find_proxy(pac_script: str) -> Iterator[FindProxy]:
    """Provide a function that returns the PAC result for a URL and a client address."""
    pacparser.init()
    pacparser.parse_pac_string(pac_script)

    def evaluate_pac(url: str, client: str = "10.20.0.21") -> str:
        pacparser.setmyip(client)
        return str(pacparser.find_proxy(url))

    yield evaluate_pac
    pacparser.cleanup()


@pytest.mark.parametrize(
    "url",
    [
        "http://cvmfs-stratum-one.cern.ch/cvmfs/belle.cern.ch/.cvmfspublished",
        "http://CVMFS-Stratum-One.cern.ch:8000/cvmfs/x",
        "http://s1cern-cvmfs.openhtc.io/cvmfs/x",
        "http://openhtc.io/",
        "http://belle2db.sdcc.bnl.gov/b2s/rest/v2/globalTags",
    ],
)
def test_http_urls_of_cached_hosts_use_the_proxies(url: str, find_proxy: FindProxy) -> None:
    assert find_proxy(url, "10.20.0.22") in PROXY_ORDERS


@pytest.mark.parametrize(
    "url",
    [
        "http://www.example.org/",
        "http://xopenhtc.io/",
        "http://cvmfs-stratum-one.cern.ch.evil.example/",
        "http://evil-cvmfs-stratum-one.cern.ch/",
        "https://cvmfs-stratum-one.cern.ch/",
        "ftp://cvmfs-stratum-one.cern.ch/",
    ],
)
def test_other_hosts_and_schemes_go_direct(url: str, find_proxy: FindProxy) -> None:
    assert find_proxy(url, "10.20.0.22") == "DIRECT"


def test_clients_are_spread_over_the_caches(find_proxy: FindProxy) -> None:
    """Neighbouring addresses get different orders. A malformed address still gets the proxies."""
    url = "http://cvmfs-stratum-one.cern.ch/"
    results = {find_proxy(url, f"10.20.0.{last_octet}") for last_octet in (21, 22)}
    assert results == set(PROXY_ORDERS)
    assert find_proxy(url, "2001:db8::zz") in PROXY_ORDERS
