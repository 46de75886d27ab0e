"""The check of new images, with the real qemu-img; real_images.py adds oned and its drivers."""

import gzip
import http.server
import io
import json
import socket
import subprocess
import threading
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.data import role_program
from b2ct.shared.node import upload_folder
from b2ct.shared.node.disk_headers import DamagedError
from b2ct.shared.node.programs.guard import importing
from b2ct.shared.node.programs.guard.values import RejectionError
from b2ct.shared.node.programs.storage_step import download, download_rules, image_files
from b2ct.shared.node.programs.storage_step.download_rules import DownloadRules
from b2ct.shared.node.programs.storage_step.hosts import StepError
from b2ct.shared.node.programs.storage_step.image_sources import Transfer
from tests.support.node.allow_list import filtered_arguments
from tests.support.node.node_programs import install_program

MIB = 1 << 20
RULES = DownloadRules(
    ["12.0.0.0/24", "2a00:1::/64"], ["10.1.0.0/16", "mirror.example.org", "https://front/market/"]
)
ACTION = fromstring("<A><IMAGE/><DATASTORE/></A>")


def create(path, *options, size="3M"):
    subprocess.run(["qemu-img", "create", "-q", *options, path, size], check=True)
    return path


@pytest.mark.parametrize("disk_format", ["raw", "qcow2", "vmdk", "vdi", "vhdx", "vpc"])
def test_header_gives_the_format_and_size_that_qemu_sees(tmp_path, disk_format):
    file = create(tmp_path / "disk", "-f", disk_format)
    size = image_files.virtual_size(file, disk_format)
    assert image_files.inspect(file) == (disk_format, size, "")


@pytest.mark.parametrize(
    "options",
    [
        "-f qcow2 -b base -F vmdk",
        "-f qcow2 -o data_file=data",
        "-f qcow -b base -F vmdk",
        "-f qed -b base -F vmdk",
        "-f vmdk -b base -F vmdk",
        "-f vmdk -o subformat=monolithicFlat",
        "-f vmdk -o subformat=twoGbMaxExtentSparse",
        "-f parallels",
    ],
)
def test_dependent_disk_or_other_format_is_refused(tmp_path, monkeypatch, options):
    monkeypatch.chdir(tmp_path)
    create("base", "-f", "vmdk")
    with pytest.raises((StepError, DamagedError), match=r"other files|Use a raw|no version 1"):
        image_files.inspect(create(Path("disk"), *options.split()))


def test_decompression_stops_at_the_limit(tmp_path):
    stream = io.BufferedReader(io.BytesIO(gzip.compress(b"x" * 8 * MIB)))
    assert not image_files.store(image_files.decompressed(stream), tmp_path / "disk", MIB)
    assert (tmp_path / "disk").stat().st_size < 2 * MIB


def test_download_that_ends_early_is_refused():
    with pytest.raises(StepError, match="after 3 of 5 bytes"):
        Transfer(io.BytesIO(b"abc"), ACTION, MIB).verify(5)


@pytest.mark.parametrize(
    "address",
    [
        *("127.0.0.1", "0.0.0.0", "169.254.0.9", "10.2.0.1", "100.64.0.1", "224.0.0.1"),
        *("::1", "::", "fe80::1", "fd00::1", "::ffff:11.0.0.1", "64:ff9b::a00:1", "2002:a00:1::"),
        *("12.0.0.7", "2a00:1::7"),
    ],
)
def test_address_inside_the_site_or_not_public_is_closed(address):
    assert not RULES.admits(address)


@pytest.mark.parametrize("address", ["11.0.0.1", "2a00:2::1", "10.1.2.3"])
def test_public_or_listed_address_is_open(address):
    assert RULES.admits(address)


@pytest.mark.parametrize(
    ("url", "is_named"),
    [
        ("http://Mirror.example.org:8080/a", True),
        ("https://front:443/market/a", True),
        ("https://front/market/%2e%2e/RPC2", False),
        ("https://front/marketing", False),
        ("https://front:2616/market/a", False),
        ("http://mirror.example.org@front/a", False),
    ],
)
def test_source_names_only_its_host_or_folder(url, is_named):
    assert RULES.names(urlsplit(url)) == is_named


def test_subnets_of_the_front_end_are_closed_without_any_setting(tmp_path, monkeypatch):
    (tmp_path / "settings").write_text(json.dumps({"networks": [], "sources": []}))
    monkeypatch.setattr(download_rules, "SETTINGS_FILE", tmp_path / "settings")
    monkeypatch.setattr(
        download_rules, "run_on", lambda *_: "2: eth0  inet 11.0.0.5/24 scope global"
    )
    rules = DownloadRules.of_site()
    assert (rules.admits("11.0.0.9"), rules.admits("11.0.1.9")) == (False, True)


def test_proxy_gets_only_the_checked_address(monkeypatch):
    """The proxy is a server on loopback that fetches nothing."""
    requests = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append((self.path, self.headers["Host"]))
            self.send_response(302)
            self.send_header("Location", "http://inside.example.org/")
            self.end_headers()

    def resolve(host):
        if host == "unknown.example.org":
            raise socket.gaierror
        return ["11.0.0.1"] if host == "outside.example.org" else ["11.0.0.1", "12.0.0.7"]

    monkeypatch.setattr(download, "resolve", resolve)
    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("no_proxy", "")
        with pytest.raises(StepError, match=r"inside\.example\.org is not a public address"):
            download.open_url("http://outside.example.org/disk", RULES)
        with pytest.raises(StepError, match="cannot resolve"):
            download.open_url("http://unknown.example.org/disk", RULES)
    assert requests == [("http://11.0.0.1:80/disk", "outside.example.org")]


def test_qemu_img_takes_a_recorded_raw_disk_for_raw(tmp_path):
    """The disk begins like an overlay of a marker file. Without a record, qemu-img follows it."""
    program = install_program(
        "recorded_format", tmp_path / "qemu-img", {"/run/lock/one": str(tmp_path)}
    )
    marker = tmp_path / "marker"
    marker.write_bytes(b"marker".ljust(3 * MIB, b"\0"))
    (tmp_path / "7").mkdir()
    disk = create(tmp_path / "7/disk.0", "-f", "qcow2", "-b", marker, "-F", "raw")

    def copy(*options):
        argv = [program, *options, "convert", "-m", "4", "-O", "raw", disk, tmp_path / "copy"]
        subprocess.run(argv, check=True)
        return (tmp_path / "copy").read_bytes()

    assert copy().startswith(b"marker")
    assert copy("--b2ct-assume", "raw").startswith(disk.read_bytes())
    subprocess.run([program, "--b2ct-record", "7.disk.0=raw"], check=True)
    assert copy().startswith(disk.read_bytes())
    info = subprocess.check_output([program, "info", "--output", "json", "--force-share", disk])
    assert json.loads(info)["format"] == "raw"


def check_path(path):
    filtered_arguments("image.allocate", f'NAME=a path="{path}"', 1)


@pytest.mark.parametrize("path", ["/var/tmp/disk", f"/var/lib/one/datastores/1/{'a' * 32}", "disk"])
def test_filter_refuses_a_file_that_is_no_upload(path):
    check_path(f"{upload_folder.TMPDIR_LINK}/{'a' * 32}")
    with pytest.raises(RejectionError, match="a file that you upload"):
        check_path(path)


@pytest.mark.parametrize("is_routed", [True, False])
def test_filter_refuses_imports_while_the_driver_is_not_routed(tmp_path, monkeypatch, is_routed):
    driver = tmp_path / "one_datastore.rb"
    driver.write_text("echo; read -r end")
    monkeypatch.setattr(importing, "_DATASTORE_DRIVER", bytes(driver))
    drop_in = role_program("opennebula_frontend", "opennebula.service.d/b2ct-storage.conf")
    options = drop_in.partition("RUBYOPT=")[2].partition('"')[0]
    environment = {"RUBYOPT": options if is_routed else options.split()[0]}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["/bin/sh", driver], env=environment, **pipes) as process:
        process.stdout.readline()
        if is_routed:
            check_path("https://example.org/disk")
        else:
            with pytest.raises(RejectionError, match="without b2ct's check"):
                check_path("https://example.org/disk")


def test_upload_must_fit_beside_those_that_wait(tmp_path, monkeypatch):
    monkeypatch.setattr(upload_folder, "TMPDIR_LINK", tmp_path)
    (tmp_path / ("a" * 32)).write_bytes(bytes(600))
    answers = [importing.has_room(b"1000", length) for length in (b"400", b"401", b"")]
    assert answers == [True, False, False]
