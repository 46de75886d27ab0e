"""Test capturing a system image: what is stored on success, and what remains after an error.

``ssh`` is a test double that answers like ``capture.sh``; tests/containers runs that script on a
real node.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image.capture import CapturedImage, capture, golden_node
from b2ct.image.store import stored_images
from b2ct.load import load_site
from b2ct.remote.connection import Connection
from iso_builder.progress import silent

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
CAPTURE_OUTPUT = """\
b2ct system almalinux 9
b2ct without site-key
  Installing       : bash-5.1.8-9.el9.x86_64                                1/2
  Installing       : kernel-core-5.14.0-503.el9.x86_64                      2/2
b2ct package bash 5.1.8-9.el9
b2ct package kernel-core 5.14.0-503.el9
b2ct unpacked 123456
b2ct archive 7
"""
SetSshReply = Callable[..., None]


@pytest.fixture(autouse=True)
def set_ssh_reply(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SetSshReply:
    """Install a fake ssh; return a function that sets its stdout, stderr and exit code."""
    folder = tmp_path / "bin"
    folder.mkdir()
    monkeypatch.setenv("PATH", f"{folder}:/usr/bin:/bin")
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))

    def set_reply(output: str, messages: str = "", code: int = 0) -> None:
        (folder / "output").write_text(output)
        (folder / "messages").write_text(messages)
        (folder / "ssh").write_text(
            f"#!/bin/sh\ncat {folder}/messages >&2\ncat {folder}/output\nexit {code}\n"
        )
        (folder / "ssh").chmod(0o755)

    return set_reply


def capture_control1(
    tmp_path: Path, progress: Callable[[str, int, int], None] = silent
) -> CapturedImage:
    """Capture the system image of the example site's control1, through the fake ssh."""
    site = load_site(EXAMPLE)
    node = golden_node(site, "control1")
    return capture(site, node, Connection("control1"), tmp_path, progress)


def store_entries(tmp_path: Path) -> list[str]:
    """Return the names in the image store, except the lock file."""
    return [path.name for path in (tmp_path / "store/images").iterdir() if path.name != ".lock"]


def test_capture_stores_image_and_manifest_and_replaces_older_image(
    set_ssh_reply: SetSshReply, tmp_path: Path
) -> None:
    """The fake ssh prints the node's report, followed by the 7 bytes of the archive."""
    set_ssh_reply(CAPTURE_OUTPUT + "archive")
    progress_calls = []
    captured = capture_control1(tmp_path, lambda *step: progress_calls.append(step))
    assert captured.left_out == ("site-key",)
    assert captured.image.system.read_text() == "archive"
    captured.image.check()
    manifest = captured.image.manifest
    assert manifest.packages == {"bash": "5.1.8-9.el9", "kernel-core": "5.14.0-503.el9"}
    assert (manifest.release, manifest.unpacked, manifest.size) == ("almalinux-9", 123456, 7)
    assert progress_calls == [
        ("installing the packages of control1 anew", 1, 2),
        ("installing the packages of control1 anew", 2, 2),
        ("copying the system of control1", 7, 7),
    ]
    (listed,) = json.loads(CliRunner().invoke(main, ["image", "list", "--json"]).stdout)
    assert listed["folder"] == str(captured.image.folder)
    set_ssh_reply(CAPTURE_OUTPUT + "another")
    newer = capture_control1(tmp_path).image
    assert stored_images() == (newer,), "it replaces the older one of the same node"


@pytest.mark.parametrize(
    ("output", "stderr", "exit_code", "reason"),
    [
        (
            CAPTURE_OUTPUT + "arch",
            "client_loop: send disconnect: Broken pipe\n",
            255,
            "Broken pipe",
        ),
        (CAPTURE_OUTPUT + "arch", "", 0, "the archive is incomplete"),
        ("b2ct system almalinux 9\n", "", 255, "the connection was lost"),
        ("", "Error: Unable to find a match: bash-0:5.1\n", 1, "Unable to find a match: bash"),
        (
            "b2ct system debian 13\n",
            "",
            0,
            "control1 runs debian 13, but site.yml says AlmaLinux 9",
        ),
        (
            CAPTURE_OUTPUT.replace("archive 7", "archive 4294967296"),
            "",
            0,
            "has 4.3 GB when packed",
        ),
    ],
)
def test_failed_capture_leaves_store_unchanged(
    set_ssh_reply: SetSshReply,
    tmp_path: Path,
    output: str,
    stderr: str,
    exit_code: int,
    reason: str,
) -> None:
    set_ssh_reply(CAPTURE_OUTPUT + "archive")
    old_image = capture_control1(tmp_path).image
    set_ssh_reply(output, stderr, exit_code)
    with pytest.raises(B2ctError, match=reason):
        capture_control1(tmp_path)
    assert store_entries(tmp_path) == [old_image.folder.name]
    old_image.check()


def test_capturing_debian_node_is_refused_with_hint_to_build() -> None:
    with pytest.raises(B2ctError, match="node3 is installed with Debian 13") as caught:
        golden_node(load_site(EXAMPLE), "node3")
    assert "b2ct image build SITE --release debian-13" in caught.value.hint


def test_capturing_unknown_node_is_refused() -> None:
    result = CliRunner().invoke(main, ["image", "capture", str(EXAMPLE), "control9"])
    assert (result.exit_code, "has no node control9" in result.output) == (2, True)
