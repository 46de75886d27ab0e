"""Capturing a system image: what reaches the store, and what an error leaves there.

``ssh`` is a stand-in that answers like ``capture.sh``; tests/containers runs that on a real node.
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
ANSWER = """\
b2ct system almalinux 9
b2ct without site-key
  Installing       : bash-5.1.8-9.el9.x86_64                                1/2
  Installing       : kernel-core-5.14.0-503.el9.x86_64                      2/2
b2ct package bash 5.1.8-9.el9
b2ct package kernel-core 5.14.0-503.el9
b2ct unpacked 123456
b2ct archive 7
"""
Ssh = Callable[..., None]


@pytest.fixture(autouse=True)
def ssh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Ssh:
    """Return a function that sets the answer of ssh: its output, its messages, its exit code."""
    folder = tmp_path / "bin"
    folder.mkdir()
    monkeypatch.setenv("PATH", f"{folder}:/usr/bin:/bin")
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))

    def answer(output: str, messages: str = "", code: int = 0) -> None:
        (folder / "output").write_text(output)
        (folder / "messages").write_text(messages)
        (folder / "ssh").write_text(
            f"#!/bin/sh\ncat {folder}/messages >&2\ncat {folder}/output\nexit {code}\n"
        )
        (folder / "ssh").chmod(0o755)

    return answer


def captured(tmp_path: Path, progress: Callable[[str, int, int], None] = silent) -> CapturedImage:
    site = load_site(EXAMPLE)
    node = golden_node(site, "control1")
    return capture(site, node, Connection("control1"), tmp_path, progress)


def left(tmp_path: Path) -> list[str]:
    return [path.name for path in (tmp_path / "store/images").iterdir() if path.name != ".lock"]


def test_the_store_has_the_image_and_its_manifest(ssh: Ssh, tmp_path: Path) -> None:
    ssh(ANSWER + "archive")
    seen = []
    made = captured(tmp_path, lambda *step: seen.append(step))
    assert made.left_out == ("site-key",)
    assert made.image.system.read_text() == "archive"
    made.image.check()
    manifest = made.image.manifest
    assert manifest.packages == {"bash": "5.1.8-9.el9", "kernel-core": "5.14.0-503.el9"}
    assert (manifest.release, manifest.unpacked, manifest.size) == ("almalinux-9", 123456, 7)
    assert seen == [
        ("installing the packages of control1 anew", 1, 2),
        ("installing the packages of control1 anew", 2, 2),
        ("copying the system of control1", 7, 7),
    ]
    (listed,) = json.loads(CliRunner().invoke(main, ["image", "list", "--json"]).stdout)
    assert listed["folder"] == str(made.image.folder)
    ssh(ANSWER + "another")
    newer = captured(tmp_path).image
    assert stored_images() == (newer,), "it replaces the older one of the same node"


@pytest.mark.parametrize(
    ("output", "messages", "code", "reason"),
    [
        (ANSWER + "arch", "client_loop: send disconnect: Broken pipe\n", 255, "Broken pipe"),
        (ANSWER + "arch", "", 0, "the archive is incomplete"),
        ("b2ct system almalinux 9\n", "", 255, "the connection was lost"),
        ("", "Error: Unable to find a match: bash-0:5.1\n", 1, "Unable to find a match: bash"),
        (
            "b2ct system debian 13\n",
            "",
            0,
            "control1 runs debian 13, but site.yml says AlmaLinux 9",
        ),
        (ANSWER.replace("archive 7", "archive 4294967296"), "", 0, "has 4.3 GB when packed"),
    ],
)
def test_an_error_leaves_the_store_as_it_was(
    ssh: Ssh, tmp_path: Path, output: str, messages: str, code: int, reason: str
) -> None:
    ssh(ANSWER + "archive")
    before = captured(tmp_path).image
    ssh(output, messages, code)
    with pytest.raises(B2ctError, match=reason):
        captured(tmp_path)
    assert left(tmp_path) == [before.folder.name]
    before.check()


def test_debian_is_built_instead() -> None:
    with pytest.raises(B2ctError, match="node3 is installed with Debian 13") as caught:
        golden_node(load_site(EXAMPLE), "node3")
    assert "b2ct image build SITE --release debian-13" in caught.value.hint


def test_an_unknown_node_is_named() -> None:
    done = CliRunner().invoke(main, ["image", "capture", str(EXAMPLE), "control9"])
    assert (done.exit_code, "has no node control9" in done.output) == (2, True)
