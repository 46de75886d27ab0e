"""Tests of preseed files: golden files per release and node kind, and rules for all of them."""

from __future__ import annotations

import re
import shutil
import subprocess

import pytest

from b2ct import __version__
from b2ct.data import data_folder
from b2ct.errors import B2ctError
from b2ct.load.vault import Secrets
from b2ct.model import RELEASES, ReleaseId
from b2ct.render import render_all, render_node, render_site
from b2ct.render.environment import SCRIPT_MARK, carried, raw
from tests.support.installers.preseed import HASH, RootOnlyHashes, debian_site, embedded_script

pytestmark = pytest.mark.integration

RELEASE_IDS = (ReleaseId.DEBIAN_12, ReleaseId.DEBIAN_13)
#: Script parts that are the same in every preseed. The golden files show only their names.
_SHARED_PARTS = sorted(
    path.relative_to(data_folder("kickstart_templates"))
    for folder in ("pre", "debian")
    for path in (data_folder("kickstart_templates") / "partials" / folder).glob("*.sh")
)


def shortened(text):
    """Replace the shared script parts with their names, and the version with a marker."""
    for name in _SHARED_PARTS:
        part = carried((data_folder("kickstart_templates") / name).read_text())
        if part in text:
            text = text.replace(part, f"[{name}]\n")
    return text.replace(__version__, "<version>")


@pytest.mark.parametrize(
    ("kind", "node"), [("control", "control1"), ("hypervisor", "node1"), ("site", None)]
)
def test_preseed_matches_golden_file(kind, node, compare_golden):
    """The Debian 13 file is a diff against Debian 12. ``node`` None is the whole site's preseed."""
    texts = []
    for release in RELEASE_IDS:
        site = debian_site(release)
        if node is None:
            rendered = render_site(site, RELEASES[release], RootOnlyHashes())
        else:
            rendered = render_all(site, RootOnlyHashes(), [node])[0]
        texts.append(shortened(rendered.text))
        assert texts[-1].count("[partials/") >= 12, "the script lacks shared parts as they stand"
    compare_golden(f"preseed/debian-12-{kind}.preseed", texts[0])
    compare_golden(f"preseed/debian-13-{kind}.diff", texts[1], texts[0])


@pytest.fixture(scope="module")
def site_script():
    return embedded_script(
        render_site(debian_site(ReleaseId.DEBIAN_13), RELEASES["debian-13"], RootOnlyHashes()).text
    )


@pytest.mark.parametrize("shell", ["dash", "busybox sh", "bash --posix"])
def test_preseed_script_has_valid_syntax_in_every_shell(site_script, shell):
    result = subprocess.run(
        [*shell.split(), "-n"], check=False, input=site_script, text=True, capture_output=True
    )
    assert (result.returncode, result.stderr) == (0, "")


def test_preseed_script_passes_shellcheck(site_script, tmp_path):
    assert shutil.which("shellcheck")
    file = tmp_path / "script"
    # Variables are set in one script part and used in another. The $ tokens in the recipe belong to
    # partman.
    file.write_text("#!/bin/sh\n# shellcheck disable=SC2016,SC2034,SC2317\n" + site_script)
    result = subprocess.run(
        ["shellcheck", "-s", "sh", file], check=False, capture_output=True, text=True
    )
    assert result.stdout == ""


def test_initrd_script_passes_shellcheck(tmp_path):
    """Two warnings are disabled, because the script's variables are set elsewhere.

    The initrd's init sets ``rootmnt``, and a sourced file sets the image's variables.
    """
    text = raw("partials/image/initrd.sh")
    file = tmp_path / "script"
    file.write_text("#!/bin/sh\n# shellcheck disable=SC2154,SC1091\n" + text)
    result = subprocess.run(
        ["shellcheck", "-s", "sh", file], check=False, capture_output=True, text=True
    )
    assert result.stdout == ""


def test_embedded_script_is_not_parsed_as_debconf_answers():
    """The preseed carries its shell script in comment lines.

    The installer's debconf-set-selections (preseed-common) drops comment lines first. All that
    remains must be ``d-i`` answers, none continued with a backslash.
    """
    text = render_all(debian_site(ReleaseId.DEBIAN_13), Secrets("site"), ["node1"])[0].text
    answer_lines = [line for line in text.splitlines() if not re.match(r"#|\s*$", line)]
    assert answer_lines and all(line.startswith("d-i ") for line in answer_lines)
    assert not [line for line in answer_lines if line.endswith("\\")]


def test_password_hash_is_only_in_script_not_in_debconf_answers():
    """The installer saves its debconf answers, so a hash among them would be left behind."""
    text = render_all(debian_site(ReleaseId.DEBIAN_12), RootOnlyHashes(), ["control1"])[0].text
    assert [line for line in text.splitlines() if HASH in line] == [f"{SCRIPT_MARK}root:{HASH}"]


def test_early_command_extracts_embedded_script_under_busybox(tmp_path):
    """Run the preseed's own ``early_command`` in the shell that the installer uses."""
    text = render_all(debian_site(ReleaseId.DEBIAN_13), Secrets("site"), ["node1"])[0].text
    command = next(line for line in text.splitlines() if "preseed/early_command" in line)
    command = command.split(" string ", 1)[1].partition(" && sh ")[0]
    command = command.replace("/tmp/b2ct", f"{tmp_path}/b2ct").replace(
        "/preseed.cfg", f"{tmp_path}/p"
    )
    (tmp_path / "p").write_text(text)
    subprocess.run(["busybox", "sh", "-c", command], check=True)
    assert (tmp_path / "b2ct/script").read_text() == embedded_script(text)


VOLUMES = {"root": {"size": "20GiB", "mount": "/"}, "swap": {"purpose": "swap", "size": "4GiB"}}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ["mirror/protocol select https", "mirror/https/directory string /debian"]),
        (
            {"install__mirrors": {"debian-13": {"url": "http://mirror.example.org:8080/deb/"}}},
            [
                "mirror/protocol select http",
                "mirror/http/hostname string mirror.example.org:8080",
                "mirror/http/directory string /deb",
            ],
        ),
        (
            {
                "install__mirrors": {
                    "debian-13": {
                        "url": "http://mirror.example.org/debian",
                        "security": "http://mirror.example.org/security",
                    }
                }
            },
            [
                "local0/repository string http://mirror.example.org/security trixie-security",
                "'URIs: http://mirror.example.org/security'",
            ],
        ),
        ({"site__keyboard": "de-nodeadkeys"}, ["xkb-keymap select de", 'XKBVARIANT="nodeadkeys"']),
        ({"site__keyboard": "fr"}, ["xkb-keymap select fr(latin9)"]),
        ({"site__language": "it_IT"}, ["debian-installer/locale string it_IT.UTF-8"]),
        ({"install__packages": ["tmux"]}, [" sudo tmux xfsprogs"]),
        ({"install__serial_console": None}, ["debian-installer/add-kernel-opts string\n"]),
        (
            {"nodes__node1__addresses": {"service": "dhcp"}},
            ["'dhcp @{nic:eno1}'", "'DHCP=ipv4'", "'UseDNS=no'", "'127.0.1.1 node1."],
        ),
        (
            {"networks__service__vlan": 20},
            [
                "'vlan @{nic:eno1} 20'",
                "'address @<@{nic:eno1}.20> 10.20.0.21/24'",
                "'VLAN=eno1.20'",
            ],
        ),
        (
            {"nodes__node1__attach": {"service": {"device": "bond0"}}},
            ["'bond bond0 802.3ad @{nic:ens1f0} @{nic:ens1f1}'", "'LACPTransmitRate=fast'"],
        ),
        (
            {
                "networks__service__vlan": 20,
                "nodes__node1__attach": {"service": {"device": "bond0"}},
            },
            ["'vlan bond0 20'", "'address bond0.20 10.20.0.21/24'", "'VLAN=bond0.20'"],
        ),
        # If no volume has the size "rest", the last volume must not get the remaining space.
        (
            {"nodes__node1__volumes": VOLUMES, "hardware__hypervisor__volumes": {}},
            ["guided_size string 25770 MB"],
        ),
    ],
)
def test_site_settings_appear_in_preseed(changes, expected):
    """A key of ``changes`` is a path in site.yml, with ``__`` between its parts."""
    text = render_all(debian_site(ReleaseId.DEBIAN_13, **changes), Secrets("site"), ["node1"])[
        0
    ].text
    for snippet in expected:
        assert snippet in text


def test_partman_volume_size_is_rounded_up_to_whole_extents():
    volumes = {**VOLUMES, "odd": {"size": "1025MiB", "mount": "/srv", "purpose": "data"}}
    site = debian_site(ReleaseId.DEBIAN_13, hardware__hypervisor__volumes=volumes)
    text = render_node(site, site.resolved["node1"], Secrets("site")).text
    # 1025 MiB round up to 257 extents of 4 MiB, or 1,077,936,128 bytes. partman rounds down to
    # whole extents.
    assert " 1078 1078 1078 ext4 $lvmok{ } in_vg{ b2ct } lv_name{ odd } " in text


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"nodes__node1__disk": None, "hardware__hypervisor__disk": None}, "has no install disk"),
        ({"nodes__node1__addresses": {}}, "has no address on the service network"),
        ({"hardware__hypervisor__volumes": {"a": {"size": "1GiB", "mount": "/a"}}}, "mounted on /"),
    ],
)
def test_node_without_disk_address_or_root_volume_is_refused(changes, message):
    site = debian_site(ReleaseId.DEBIAN_13, **changes)
    with pytest.raises(B2ctError, match=message):
        render_node(site, site.resolved["node1"], Secrets("site"))
