"""The real apt, dnf, rpm, curl and squid, with a real proxy and an authority of the test's own.

127.0.0.1 is inside the site and 127.0.0.2 outside. The proxy connects from an address of its own,
by which the servers see who came through it.
"""

from __future__ import annotations

import os
import re
import shlex
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import click
import pytest
import testinfra
import yaml
from ansible_collections.b2ct.cloud.plugins.module_utils.package_access import apply
from ansible_collections.b2ct.cloud.plugins.modules import package_source, precheck
from click.testing import CliRunner

from b2ct.commands._options import site_argument
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive
from b2ct.image.bootstrap import with_proxy_and_cas
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.vendor.download import Client
from b2ct.vendor.route import downloads_for
from b2ct.verify.checks import test_base as checks
from tests.support.ansible.proxy_templates import run, template
from tests.support.debs import unpack, unpack_with_dependencies
from tests.support.sites.proxy import CA, PEM, load_with_ca, site_text_with
from tests.support.waiting import until

pytestmark = pytest.mark.slow
FROM_PROXY = "127.0.0.9"
NOTHING = {"proxy": "", "direct": [], "trust": [], "mirror": ""}


@dataclass
class Server:
    url: str = ""
    #: Whether it came through the proxy, and the path, of each request.
    seen: list[tuple[bool, str]] = field(default_factory=list)

    def ways(self) -> set[str]:
        found = {"proxy" if proxied else "direct" for proxied, _ in self.seen}
        self.seen.clear()
        return found


@dataclass
class World:
    proxy: str
    inside: Server
    outside: Server
    served: Path

    @property
    def settings(self) -> dict[str, Any]:
        return NOTHING | {"proxy": self.proxy, "direct": ["127.0.0.1"], "trust": [PEM]}


@contextmanager
def web(address: str, folder: Path) -> Iterator[Server]:
    server = Server()

    class Handler(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            server.seen.append((self.client_address[0] == FROM_PROXY, self.path))
            if not self.path.startswith("/to/"):
                return super().do_GET()
            self.send_response(302)
            self.send_header("Location", f"https://{self.path[4:]}")
            self.send_header("Content-Length", "0")
            return self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    CA.issue_cert(address).configure_cert(context)
    with ThreadingHTTPServer((address, 0), partial(Handler, directory=str(folder))) as http:
        http.socket = context.wrap_socket(http.socket, server_side=True)
        server.url = f"https://{address}:{http.server_port}"
        threading.Thread(target=http.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            http.shutdown()


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("tinyproxy"), "tinyproxy-bin")


@pytest.fixture
def world(programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    served = tmp_path / "served"
    served.mkdir()
    (served / "file").write_text("content")
    (served / "Packages").touch()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (tmp_path / "proxy.conf").write_text(f"Port {port}\nListen 127.0.0.1\nBind {FROM_PROXY}\n")
    argv = [programs / "usr/bin/tinyproxy", "-d", "-c", tmp_path / "proxy.conf"]
    with (
        web("127.0.0.1", served) as inside,
        web("127.0.0.2", served) as outside,
        subprocess.Popen(argv, stdout=subprocess.DEVNULL) as proxy,
    ):
        try:
            until("the proxy listens", lambda: listens(port))
            yield World(f"http://127.0.0.1:{port}", inside, outside, served)
        finally:
            proxy.kill()


def apt_update(root: Path, world: World, more: str = "") -> None:
    for folder in ("lists/partial", "etc/apt/apt.conf.d"):
        (root / folder).mkdir(parents=True, exist_ok=True)
    lines = (f"deb [trusted=yes] {one.url} ./\n" for one in (world.inside, world.outside))
    (root / "etc/apt/sources.list").write_text("".join(lines))
    (root / "apt.conf").write_text(
        f'Dir::Etc "{root}/etc/apt"; Dir::State::lists "{root}/lists"; Dir::Cache "{root}/lists";'
        f'Dir::State::status "/dev/null"; APT::Sandbox::User "root"; Acquire::Retries "0";{more}\n'
    )
    run("apt-get", "update", "--error-on=any", env=os.environ | {"APT_CONFIG": f"{root}/apt.conf"})


def test_apt_uses_the_proxy_only_for_the_outside_and_only_while_it_is_set(
    world: World, tmp_path: Path
) -> None:
    apply(world.settings, tmp_path)
    (authority,) = tmp_path.glob("usr/local/share/ca-certificates/*.crt")
    apt_update(tmp_path, world, f'Acquire::https::CaInfo "{authority}";')
    assert (world.inside.ways(), world.outside.ways()) == ({"direct"}, {"proxy"})
    apply(NOTHING | {"trust": [PEM]}, tmp_path)
    apt_update(tmp_path, world, f'Acquire::https::CaInfo "{authority}";')
    assert world.outside.ways() == {"direct"}


def release_package(folder: Path, version: int, url: str) -> Path:
    """Build a package with repositories as the vendors do: as configuration, with noreplace."""
    sections = "".join(
        f"[{name}]\nname={name}\nbaseurl={url}/vendor/\n  {url}/vendor2/\n"
        f"metadata_expire={version}\n\n"
        for name in ("baseos", "crb", "extras")
    )
    (folder / "vendor.repo").write_text(sections)
    (folder / "r.spec").write_text(
        f"Name: repos\nVersion: {version}\nRelease: 1\nSummary: r\nLicense: MIT\n"
        "BuildArch: noarch\nPrefix: /etc\n%description\n%install\n"
        f"install -Dm644 {folder}/vendor.repo %{{buildroot}}/etc/yum.repos.d/vendor.repo\n"
        "%files\n%config(noreplace) /etc/yum.repos.d/vendor.repo\n"
    )
    run("rpmbuild", "-bb", "--define", f"_topdir {folder}", folder / "r.spec")
    return folder / f"RPMS/noarch/repos-{version}-1.noarch.rpm"


def test_dnf_keeps_the_mirror_over_an_update_and_returns_to_the_vendor(
    world: World, tmp_path: Path
) -> None:
    (tmp_path / "debs").mkdir()
    debs = unpack_with_dependencies(tmp_path / "debs", "dnf")
    root = tmp_path / "root"
    run("createrepo_c", "-q", world.served)
    for folder in ("vendor", "own", "9/BaseOS/x86_64/os", "9/CRB/x86_64/os"):
        (world.served / folder).mkdir(parents=True)
        (world.served / folder / "repodata").symlink_to(world.served / "repodata")
    (root / "etc/dnf").mkdir(parents=True)
    (tmp_path / "ca.pem").write_text(PEM)
    main = f"[main]\nsslcacert={tmp_path}/ca.pem\nskip_if_unavailable=False\n"
    (root / "etc/dnf/dnf.conf").write_text(main)

    def update(version: int) -> None:
        package = release_package(tmp_path, version, world.outside.url)
        options = ("--dbpath", tmp_path / "db", "--nodeps", "--prefix", root / "etc")
        run("rpm", "-U", *options, package)

    def dnf() -> set[tuple[str, bool, str]]:
        world.inside.ways(), world.outside.ways()
        places = {"PYTHONPATH": f"{debs}/usr/lib/python3/dist-packages"}
        places["LD_LIBRARY_PATH"] = f"{debs}/usr/lib/x86_64-linux-gnu"
        run(
            *("unshare", "-r", "/usr/bin/python3", debs / "usr/bin/dnf-3", "--noplugins"),
            *(f"--installroot={root}", "--releasever=9", "--refresh", "makecache"),
            env=places,
        )
        return {
            (name, proxied, path.removesuffix("/repodata/repomd.xml"))
            for name in ("inside", "outside")
            for proxied, path in getattr(world, name).seen
            if path.endswith("repomd.xml")
        }

    update(1)
    vendors = (root / "etc/yum.repos.d/vendor.repo").read_text()
    settings = world.settings | {"mirror": f"{world.inside.url}/9", "ask_mirror": True}
    apply(settings, root)
    own = root / "etc/yum.repos.d/own.repo"
    params = {"gpg_key": "/key", "signed_metadata": False}
    own.write_bytes(package_source._dnf_files(params, own, f"{world.inside.url}/own", "")[own][0])
    update(2)
    assert apply(settings, root) == []
    assert dnf() == {
        ("inside", False, "/9/BaseOS/x86_64/os"),
        ("inside", False, "/9/CRB/x86_64/os"),
        ("inside", False, "/own"),
        ("outside", True, "/vendor"),  # extras, which the mirror lacks
    }
    apply(NOTHING, root)
    assert dnf() == {("outside", False, "/vendor"), ("inside", False, "/own")}
    assert (root / "etc/yum.repos.d/vendor.repo").read_text() == vendors
    assert (root / "etc/dnf/dnf.conf").read_text() == main


def test_the_precheck_takes_the_way_that_the_node_will_have(world: World) -> None:
    url = f"{world.inside.url}/to/{world.outside.url[8:]}/file"
    assert precheck.repository_error(url, 60, "", world.settings) == ""
    assert (world.inside.ways(), world.outside.ways()) == ({"direct"}, {"proxy"})
    assert "CERTIFICATE_VERIFY_FAILED" in precheck.repository_error(
        url, 60, "", {"proxy": world.proxy}
    )


def test_a_command_downloads_as_its_site_says(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    load_with_ca(tmp_path, site_text_with(f"proxy: {world.proxy}\n  trust: [ca.pem]"))
    url = f"{world.outside.url}/to/{world.inside.url[8:]}/file"

    @click.command()
    @site_argument
    def fetch(site: Path) -> None:
        click.echo(Client().get_small_file(url))

    assert CliRunner().invoke(fetch, [str(tmp_path)]).output == "content\n"
    assert (world.inside.ways(), world.outside.ways()) == ({"direct"}, {"proxy"})
    with pytest.raises(B2ctError, match="no trusted TLS"):
        Client().get_small_file(url)
    monkeypatch.setenv("https_proxy", "")
    assert CliRunner().invoke(fetch, [str(tmp_path)]).output == "content\n"
    assert world.outside.ways() == {"direct"}


def test_the_apt_of_an_image_has_the_proxy_and_the_image_has_not(
    world: World, tmp_path: Path
) -> None:
    load_with_ca(tmp_path, site_text_with(f"proxy: {world.proxy}\n  trust: [ca.pem]"))
    suites = ((world.inside.url, "a"), (world.outside.url, "b"))
    with downloads_for(lambda: load_site(tmp_path)):
        argv = with_proxy_and_cas(
            ["mmdebstrap", "a", "-", "-"], AptArchive(suites, b"", None), tmp_path
        )
    root = tmp_path / "root"
    (root / "etc/apt/apt.conf.d").mkdir(parents=True)
    setup, *customize, last = (word.partition("=")[2] for word in argv[1:-3])
    run("sh", "-c", setup, "hook", root)
    apt_update(root, world)
    assert (world.inside.ways(), world.outside.ways()) == ({"direct"}, {"proxy"})
    for hook in customize:
        run("sh", "-c", hook, "hook", root)
    inside = (root / "etc/apt/apt.conf.d/99b2ct-route").read_text()
    assert PEM in (root / re.findall(r'CaInfo "/(.*)"', inside)[0]).read_text()
    run("sh", "-c", last, "hook", root)
    assert [one.name for one in root.glob("etc/**/*") if one.is_file()] == ["sources.list"]


def test_check_mode_and_verify_name_what_this_machine_lacks(tmp_path: Path) -> None:
    variables = {"base_proxy": "http://127.0.0.1:9", "base_packages": ["dash", "b2ct-missing"]}
    tasks = [
        {"import_role": {"name": "b2ct.cloud.base", "tasks_from": "access"}},
        {"debug": {"var": "__base_access.files"}},
    ]
    own = variables | {"ansible_python_interpreter": sys.executable}
    play = {"hosts": "localhost", "gather_facts": False, "vars": own, "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    argv = (sys.executable, "-m", "ansible", "playbook", "play.yml", "--check")
    assert "/etc/apt/apt.conf.d/90b2ct-proxy" in run(*argv, cwd=tmp_path, stdin=subprocess.DEVNULL)
    host = testinfra.get_host("local://")
    checks.test_package_access(host, {})
    with pytest.raises(AssertionError, match=r"not as site\.yml says: .*90b2ct-proxy"):
        checks.test_package_access(host, variables)
    with pytest.raises(AssertionError, match="not installed: b2ct-missing;"):
        checks.test_further_packages(host, variables)


def test_the_curl_of_oned_has_the_proxy(world: World, tmp_path: Path) -> None:
    site = load_with_ca(tmp_path, site_text_with(f"proxy: {world.proxy}"))
    own = inventory(site).host_variables[next(iter(site.nodes))]
    variables = {name: value for name, value in own.items() if "_frontend_proxy" in name}
    source = "etc/systemd/system/opennebula-proxy.conf.j2"
    unit = template(tmp_path, "opennebula_frontend", source, variables)
    environment = dict(re.findall(r"(?m)^Environment=(\w+)=(\S+)$", unit))
    for server in (world.inside, world.outside):
        run("/usr/bin/curl", "-f", "--cacert", tmp_path / "ca.pem", server.url, env=environment)
    assert (world.inside.ways(), world.outside.ways()) == ({"direct"}, {"proxy"})


def test_squid_asks_its_parent_only_for_the_outside(programs: Path, tmp_path: Path) -> None:
    """In a network of its own, because the cache refuses servers on loopback."""
    (tmp_path / "debs").mkdir()
    debs = unpack_with_dependencies(tmp_path / "debs", "squid", "squid-common", "squid-langpack")
    site = load_with_ca(
        tmp_path,
        site_text_with("proxy: {url: 'http://192.0.2.8:8888', direct: [a.test, b.a.test]}"),
    )
    variables = {k: v for k, v in inventory(site).site_variables.items() if "squid_parent" in k}
    variables |= {
        "squid_further_hosts": ["10.20.0.5", "b.a.test", "192.0.2.80"],
        "squid_client_networks": ["10.20.0.0/24"],
        "squid_file_descriptors": 256,
        "__squid_size": 1 << 30,
        "__squid_chosen": {"user": "nobody", "cache": str(tmp_path), "logs": str(tmp_path)},
    }
    filled = template(tmp_path, "squid", "etc/squid/squid.conf.j2", variables)
    share = debs / "usr/share/squid"
    (tmp_path / "squid.conf").write_text(
        re.sub(r"(?m)^(cache_dir|cache_effective_user) .*", "", filled)
        + f"pid_filename none\nmime_table {share}/mime.conf\nicon_directory {share}/icons\n"
        f"error_directory {debs}/usr/share/squid-langpack/templates\nnetdb_filename none\n"
        f"unlinkd_program {debs}/usr/lib/squid/unlinkd\nhosts_file {tmp_path}/hosts\n"
        "dns_nameservers 127.0.0.1\n"
    )
    (tmp_path / "hosts").write_text("192.0.2.80 b.a.test\n")
    (tmp_path / "parent.conf").write_text("Port 8888\nListen 192.0.2.8\nBind 192.0.2.9\n")
    squid = next(debs.glob("usr/sbin/squid*"))
    script = f"""
        ip link set lo up
        for one in 192.0.2.8 192.0.2.9 192.0.2.80 10.20.0.5; do ip address add $one dev lo; done
        {programs}/usr/bin/tinyproxy -d -c parent.conf >/dev/null &
        {shlex.quote(sys.executable)} -m http.server 8080 >/dev/null 2>served &
        get() {{ curl -fsS -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused "$@"; }}
        get -x 192.0.2.8:8888 --retry-all-errors http://192.0.2.80:8080/parent.conf
        LD_LIBRARY_PATH={debs}/usr/lib/x86_64-linux-gnu \\
            unshare --map-user=1 {squid} -N -n b2ct{os.getpid()} -f squid.conf &
        for host in 10.20.0.5 b.a.test 192.0.2.80; do
            get -x 127.0.0.1:3128 "http://$host:8080/hosts?$host"
        done
    """
    run("unshare", "-rnmpf", "sh", "-ec", f"mount -t tmpfs shm /dev/shm\n{script}", cwd=tmp_path)
    seen = re.findall(r"(?m)^(\S+) .*/hosts\?(\S+)", (tmp_path / "served").read_text())
    assert [host for source, host in seen if source == "192.0.2.9"] == ["192.0.2.80"]
    assert len(seen) == 3
