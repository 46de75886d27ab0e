"""Tests of the proxy settings with the real apt, dnf, rpm, curl and squid.

The tests run a real proxy and use their own CA. 127.0.0.1 is inside the site and 127.0.0.2 is
outside. The proxy connects from a separate address, so the web servers can tell which requests came
through it.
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
from b2ct.downloads.download import Client
from b2ct.downloads.route import downloads_for
from b2ct.errors import B2ctError
from b2ct.image.archive import AptArchive
from b2ct.image.bootstrap import with_proxy_and_cas
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.verify.checks import test_base as checks
from tests.support.ansible.proxy_templates import run, template
from tests.support.debs import unpack, unpack_with_dependencies
from tests.support.sites.proxy import CA, PEM, load_with_ca, site_text_with
from tests.support.waiting import until

pytestmark = pytest.mark.slow
PROXY_SOURCE_ADDRESS = "127.0.0.9"
EMPTY_SETTINGS = {"proxy": "", "direct": [], "trust": [], "mirror": ""}


@dataclass
class RecordingServer:
    url: str = ""
    #: For each request: whether it came through the proxy, and its path.
    requests: list[tuple[bool, str]] = field(default_factory=list)

    def pop_routes(self) -> set[str]:
        """Return how the requests arrived ("proxy", "direct"), and clear the request log."""
        routes = {"proxy" if proxied else "direct" for proxied, _ in self.requests}
        self.requests.clear()
        return routes


@dataclass
class ProxyTestbed:
    """A running proxy, and two HTTPS servers: one inside the site and one outside."""

    proxy: str
    inside: RecordingServer
    outside: RecordingServer
    served: Path

    @property
    def settings(self) -> dict[str, Any]:
        """Return package access settings that use the proxy except for 127.0.0.1."""
        return EMPTY_SETTINGS | {"proxy": self.proxy, "direct": ["127.0.0.1"], "trust": [PEM]}


@contextmanager
def https_server(address: str, folder: Path) -> Iterator[RecordingServer]:
    """Serve a folder over HTTPS and log requests; ``/to/X`` redirects to ``https://X``."""
    server = RecordingServer()

    class Handler(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            server.requests.append((self.client_address[0] == PROXY_SOURCE_ADDRESS, self.path))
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
    with ThreadingHTTPServer((address, 0), partial(Handler, directory=str(folder))) as httpd:
        httpd.socket = context.wrap_socket(httpd.socket, server_side=True)
        server.url = f"https://{address}:{httpd.server_port}"
        threading.Thread(target=httpd.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            httpd.shutdown()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def tinyproxy_root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Unpack the tinyproxy package and return its root directory."""
    return unpack(tmp_path_factory.mktemp("tinyproxy"), "tinyproxy-bin")


@pytest.fixture
def testbed(
    tinyproxy_root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[ProxyTestbed]:
    """Start tinyproxy and both HTTPS servers, with no proxy variables in the environment."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    served = tmp_path / "served"
    served.mkdir()
    (served / "file").write_text("content")
    (served / "Packages").touch()
    with socket.create_server(("127.0.0.1", 0)) as free_socket:
        port = free_socket.getsockname()[1]
    (tmp_path / "proxy.conf").write_text(
        f"Port {port}\nListen 127.0.0.1\nBind {PROXY_SOURCE_ADDRESS}\n"
    )
    argv = [tinyproxy_root / "usr/bin/tinyproxy", "-d", "-c", tmp_path / "proxy.conf"]
    with (
        https_server("127.0.0.1", served) as inside,
        https_server("127.0.0.2", served) as outside,
        subprocess.Popen(argv, stdout=subprocess.DEVNULL) as proxy,
    ):
        try:
            until("the proxy listens", lambda: is_listening(port))
            yield ProxyTestbed(f"http://127.0.0.1:{port}", inside, outside, served)
        finally:
            proxy.kill()


def apt_update(root: Path, world: ProxyTestbed, extra_config: str = "") -> None:
    """Run ``apt-get update`` in ``root`` with both test servers as sources."""
    for folder in ("lists/partial", "etc/apt/apt.conf.d"):
        (root / folder).mkdir(parents=True, exist_ok=True)
    lines = (f"deb [trusted=yes] {server.url} ./\n" for server in (world.inside, world.outside))
    (root / "etc/apt/sources.list").write_text("".join(lines))
    (root / "apt.conf").write_text(
        f'Dir::Etc "{root}/etc/apt"; Dir::State::lists "{root}/lists"; Dir::Cache "{root}/lists";'
        f'Dir::State::status "/dev/null"; APT::Sandbox::User "root";'
        f' Acquire::Retries "0";{extra_config}\n'
    )
    run("apt-get", "update", "--error-on=any", env=os.environ | {"APT_CONFIG": f"{root}/apt.conf"})


def test_apt_uses_proxy_only_for_outside_hosts_and_only_while_configured(
    testbed: ProxyTestbed, tmp_path: Path
) -> None:
    """``apply`` writes apt's settings: first with the proxy, then with only the CA."""
    apply(testbed.settings, tmp_path)
    (ca_file,) = tmp_path.glob("usr/local/share/ca-certificates/*.crt")
    apt_update(tmp_path, testbed, f'Acquire::https::CaInfo "{ca_file}";')
    assert (testbed.inside.pop_routes(), testbed.outside.pop_routes()) == ({"direct"}, {"proxy"})
    apply(EMPTY_SETTINGS | {"trust": [PEM]}, tmp_path)
    apt_update(tmp_path, testbed, f'Acquire::https::CaInfo "{ca_file}";')
    assert testbed.outside.pop_routes() == {"direct"}


def build_repo_rpm(folder: Path, version: int, url: str) -> Path:
    """Build an RPM that ships a .repo file as distributions do: ``%config(noreplace)``."""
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


def test_dnf_mirror_survives_repo_package_update_and_can_be_removed(
    testbed: ProxyTestbed, tmp_path: Path
) -> None:
    """Point dnf at the site's mirror, update the RPM that owns the .repo file, then undo it.

    ``apply`` writes the proxy and mirror settings below ``root`` and returns what it changed. The
    server inside the site is the mirror, and the one outside is the distribution's.
    """
    (tmp_path / "debs").mkdir()
    debs = unpack_with_dependencies(tmp_path / "debs", "dnf")
    root = tmp_path / "root"
    run("createrepo_c", "-q", testbed.served)
    for folder in ("vendor", "own", "9/BaseOS/x86_64/os", "9/CRB/x86_64/os"):
        (testbed.served / folder).mkdir(parents=True)
        (testbed.served / folder / "repodata").symlink_to(testbed.served / "repodata")
    (root / "etc/dnf").mkdir(parents=True)
    (tmp_path / "ca.pem").write_text(PEM)
    dnf_conf = f"[main]\nsslcacert={tmp_path}/ca.pem\nskip_if_unavailable=False\n"
    (root / "etc/dnf/dnf.conf").write_text(dnf_conf)

    def install_repo_rpm(version: int) -> None:
        package = build_repo_rpm(tmp_path, version, testbed.outside.url)
        options = ("--dbpath", tmp_path / "db", "--nodeps", "--prefix", root / "etc")
        run("rpm", "-U", *options, package)

    def fetched_repos() -> set[tuple[str, bool, str]]:
        """Run ``dnf makecache``; return (server, via proxy, path) for each repository."""
        testbed.inside.pop_routes(), testbed.outside.pop_routes()
        library_paths = {"PYTHONPATH": f"{debs}/usr/lib/python3/dist-packages"}
        library_paths["LD_LIBRARY_PATH"] = f"{debs}/usr/lib/x86_64-linux-gnu"
        run(
            *("unshare", "-r", "/usr/bin/python3", debs / "usr/bin/dnf-3", "--noplugins"),
            *(f"--installroot={root}", "--releasever=9", "--refresh", "makecache"),
            env=library_paths,
        )
        return {
            (name, proxied, path.removesuffix("/repodata/repomd.xml"))
            for name in ("inside", "outside")
            for proxied, path in getattr(testbed, name).requests
            if path.endswith("repomd.xml")
        }

    install_repo_rpm(1)
    original_repo_text = (root / "etc/yum.repos.d/vendor.repo").read_text()
    settings = testbed.settings | {"mirror": f"{testbed.inside.url}/9", "ask_mirror": True}
    apply(settings, root)
    own_repo = root / "etc/yum.repos.d/own.repo"
    params = {"gpg_key": "/key", "signed_metadata": False}
    own_repo.write_bytes(
        package_source._dnf_files(params, own_repo, f"{testbed.inside.url}/own", "")[own_repo][0]
    )
    install_repo_rpm(2)
    assert apply(settings, root) == []
    assert fetched_repos() == {
        ("inside", False, "/9/BaseOS/x86_64/os"),
        ("inside", False, "/9/CRB/x86_64/os"),
        ("inside", False, "/own"),
        ("outside", True, "/vendor"),  # extras, which the mirror lacks
    }
    apply(EMPTY_SETTINGS, root)
    assert fetched_repos() == {("outside", False, "/vendor"), ("inside", False, "/own")}
    assert (root / "etc/yum.repos.d/vendor.repo").read_text() == original_repo_text
    assert (root / "etc/dnf/dnf.conf").read_text() == dnf_conf


def test_precheck_uses_the_nodes_future_proxy_and_ca_settings(testbed: ProxyTestbed) -> None:
    """The precheck runs before the node has these settings, so it gets them as an argument.

    The server inside the site redirects to the one outside, and only that hop uses the proxy.
    Without the CA in the settings, the certificate is rejected.
    """
    url = f"{testbed.inside.url}/to/{testbed.outside.url[8:]}/file"
    assert precheck.repository_error(url, 60, "", testbed.settings) == ""
    assert (testbed.inside.pop_routes(), testbed.outside.pop_routes()) == ({"direct"}, {"proxy"})
    assert "CERTIFICATE_VERIFY_FAILED" in precheck.repository_error(
        url, 60, "", {"proxy": testbed.proxy}
    )


def test_command_downloads_with_proxy_and_ca_from_site_file(
    testbed: ProxyTestbed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The settings last only for the command, and ``https_proxy`` overrides the proxy."""
    load_with_ca(tmp_path, site_text_with(f"proxy: {testbed.proxy}\n  trust: [ca.pem]"))
    url = f"{testbed.outside.url}/to/{testbed.inside.url[8:]}/file"

    @click.command()
    @site_argument
    def fetch(site: Path) -> None:
        click.echo(Client().get_small_file(url))

    assert CliRunner().invoke(fetch, [str(tmp_path)]).output == "content\n"
    assert (testbed.inside.pop_routes(), testbed.outside.pop_routes()) == ({"direct"}, {"proxy"})
    with pytest.raises(B2ctError, match="no trusted TLS"):
        Client().get_small_file(url)
    monkeypatch.setenv("https_proxy", "")
    assert CliRunner().invoke(fetch, [str(tmp_path)]).output == "content\n"
    assert testbed.outside.pop_routes() == {"direct"}


def test_image_build_uses_proxy_but_leaves_no_proxy_settings_in_image(
    testbed: ProxyTestbed, tmp_path: Path
) -> None:
    """Run mmdebstrap's hooks by hand, in order, on an empty root directory.

    The one file that remains, sources.list, was written by the test's ``apt_update``.
    """
    load_with_ca(tmp_path, site_text_with(f"proxy: {testbed.proxy}\n  trust: [ca.pem]"))
    suites = ((testbed.inside.url, "a"), (testbed.outside.url, "b"))
    with downloads_for(lambda: load_site(tmp_path)):
        argv = with_proxy_and_cas(
            ["mmdebstrap", "a", "-", "-"], AptArchive(suites, b"", None), tmp_path
        )
    root = tmp_path / "root"
    (root / "etc/apt/apt.conf.d").mkdir(parents=True)
    setup_hook, *customize_hooks, cleanup_hook = (option.partition("=")[2] for option in argv[1:-3])
    run("sh", "-c", setup_hook, "hook", root)
    apt_update(root, testbed)
    assert (testbed.inside.pop_routes(), testbed.outside.pop_routes()) == ({"direct"}, {"proxy"})
    for hook in customize_hooks:
        run("sh", "-c", hook, "hook", root)
    apt_conf = (root / "etc/apt/apt.conf.d/99b2ct-route").read_text()
    assert PEM in (root / re.findall(r'CaInfo "/(.*)"', apt_conf)[0]).read_text()
    run("sh", "-c", cleanup_hook, "hook", root)
    assert [path.name for path in root.glob("etc/**/*") if path.is_file()] == ["sources.list"]


def test_check_mode_and_verify_report_missing_proxy_file_and_package(tmp_path: Path) -> None:
    """The test host has neither apt's proxy file nor the package ``b2ct-missing``.

    The base role in check mode reports the file, and the `b2ct verify` checks report both.
    """
    variables = {"base_proxy": "http://127.0.0.1:9", "base_packages": ["dash", "b2ct-missing"]}
    tasks = [
        {"import_role": {"name": "b2ct.cloud.base", "tasks_from": "access"}},
        {"debug": {"var": "__base_access.files"}},
    ]
    play_vars = variables | {"ansible_python_interpreter": sys.executable}
    play = {"hosts": "localhost", "gather_facts": False, "vars": play_vars, "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    argv = (sys.executable, "-m", "ansible", "playbook", "play.yml", "--check")
    assert "/etc/apt/apt.conf.d/90b2ct-proxy" in run(*argv, cwd=tmp_path, stdin=subprocess.DEVNULL)
    host = testinfra.get_host("local://")
    checks.test_package_access(host, {})
    with pytest.raises(AssertionError, match=r"not as site\.yml says: .*90b2ct-proxy"):
        checks.test_package_access(host, variables)
    with pytest.raises(AssertionError, match="not installed: b2ct-missing;"):
        checks.test_further_packages(host, variables)


def test_curl_in_oned_environment_uses_proxy_only_for_outside_hosts(
    testbed: ProxyTestbed, tmp_path: Path
) -> None:
    site = load_with_ca(tmp_path, site_text_with(f"proxy: {testbed.proxy}"))
    host_vars = inventory(site).host_variables[next(iter(site.nodes))]
    variables = {name: value for name, value in host_vars.items() if "_frontend_proxy" in name}
    source = "etc/systemd/system/opennebula-proxy.conf.j2"
    unit = template(tmp_path, "opennebula_frontend", source, variables)
    environment = dict(re.findall(r"(?m)^Environment=(\w+)=(\S+)$", unit))
    for server in (testbed.inside, testbed.outside):
        run("/usr/bin/curl", "-f", "--cacert", tmp_path / "ca.pem", server.url, env=environment)
    assert (testbed.inside.pop_routes(), testbed.outside.pop_routes()) == ({"direct"}, {"proxy"})


def test_squid_uses_parent_proxy_only_for_outside_hosts(
    tinyproxy_root: Path, tmp_path: Path
) -> None:
    """Squid runs in a network namespace, because it refuses servers on loopback.

    The parent proxy connects from 192.0.2.9, so the web server's log shows which requests used it.
    10.20.0.5 is in a network of the site and b.a.test is listed as ``direct``, so only 192.0.2.80
    is outside.
    """
    (tmp_path / "debs").mkdir()
    debs = unpack_with_dependencies(tmp_path / "debs", "squid", "squid-common", "squid-langpack")
    site = load_with_ca(
        tmp_path,
        site_text_with("proxy: {url: 'http://192.0.2.8:8888', direct: [a.test, b.a.test]}"),
    )
    variables = {
        name: value
        for name, value in inventory(site).site_variables.items()
        if "squid_parent" in name
    }
    variables |= {
        "squid_further_hosts": ["10.20.0.5", "b.a.test", "192.0.2.80"],
        "squid_client_networks": ["10.20.0.0/24"],
        "squid_file_descriptors": 256,
        "__squid_size": 1 << 30,
        "__squid_chosen": {"user": "nobody", "cache": str(tmp_path), "logs": str(tmp_path)},
    }
    squid_conf = template(tmp_path, "squid", "etc/squid/squid.conf.j2", variables)
    share = debs / "usr/share/squid"
    (tmp_path / "squid.conf").write_text(
        re.sub(r"(?m)^(cache_dir|cache_effective_user) .*", "", squid_conf)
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
        {tinyproxy_root}/usr/bin/tinyproxy -d -c parent.conf >/dev/null &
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
    requests = re.findall(r"(?m)^(\S+) .*/hosts\?(\S+)", (tmp_path / "served").read_text())
    assert [host for source, host in requests if source == "192.0.2.9"] == ["192.0.2.80"]
    assert len(requests) == 3
