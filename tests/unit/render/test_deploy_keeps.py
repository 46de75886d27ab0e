"""Tests, with the real LVM, that the base role protects kept volumes from older USB keys."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import testinfra

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.verify.checks import test_consents
from tests.support.ansible.fast_ansible import FAST
from tests.support.installers.kept_volumes import (
    VOLUMES,
    assert_install_refused,
    preseed_keeping_images,
    pytestmark,
    server,
)
from tests.support.sites.site_texts import BASE

__all__ = ["pytestmark", "server"]

PLAY = """\
- hosts: all
  gather_facts: false
  tasks: [import_role: {name: b2ct.cloud.base, tasks_from: volumes}]
"""
HOST = testinfra.get_host("local://")


@pytest.fixture
def run_base_role(server, tmp_path, monkeypatch):
    """Provide a function that runs the role and returns whether it changed anything.

    LVM sees only the test server's disk, both in the role and in the verify checks.
    """
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(server.root / "lvm"))
    (tmp_path / "play.yml").write_text(PLAY)

    def run(volumes, *options):
        variables = {"base_keep_volumes": volumes, "ansible_python_interpreter": sys.executable}
        result = subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", "node1,", "-c", "local",
             "-e", json.dumps(variables), *options, tmp_path / "play.yml"],
            env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
            capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert result.returncode == 0, result.stdout + result.stderr
        return "changed=0 " not in result.stdout

    return run


def verify_keep_tags(volumes):
    """Run the verify check of the keep tags; ``volumes`` maps each name to its ``keep``."""
    test_consents.test_kept_volumes_are_protected(HOST, {"base_keep_volumes": volumes}, pytest.fail)


def test_older_usb_key_does_not_erase_volume_marked_keep_later(server, run_base_role):
    """The USB key was built before site.yml gave the volume ``images`` ``keep: true``.

    The base role tags the volume group with ``b2ct-keep-images``, and the installer on the old USB
    key respects that tag. ``volumes`` maps each volume to its ``keep``, and ``lvm_state()[0]`` is
    the set of tags.
    """
    older_site = preseed_keeping_images(volumes={"images": VOLUMES["images"] | {"keep": False}})
    server.insert(older_site)
    server.create_volume_group("b2ct-kickstart-old", "b2ct-unfinished", root=600, images=128)
    volumes = {"root": False, "images": True}
    with pytest.raises(AssertionError, match="images"):
        verify_keep_tags(volumes)
    assert run_base_role(volumes, "--check") and "b2ct-keep-images" not in server.lvm_state()[0]
    assert run_base_role(volumes)
    assert server.lvm_state()[0] == {"b2ct-site-example", "b2ct-kickstart-old", "b2ct-keep-images"}
    verify_keep_tags(volumes)
    assert not run_base_role(volumes)

    assert_install_refused(server, older_site, "Volume images has data to keep")
    assert server.read_marker_file() == "the data of a year"


def test_keep_tag_is_removed_only_from_volumes_listed_in_site_file(server, run_base_role):
    """``images`` now has ``keep: false`` and loses its tag. ``renamed`` is unlisted and keeps it.

    ``lvm_state()[0]`` is the set of the volume group's tags.
    """
    assert not run_base_role({"images": True}), "this server has no volume group"
    server.insert(preseed_keeping_images())
    server.create_volume_group("b2ct-keep-images", "b2ct-keep-renamed", images=128, renamed=64)
    with pytest.raises(AssertionError, match="images"):
        verify_keep_tags({"images": False})
    assert run_base_role({"images": False, "absent": True})
    assert server.lvm_state()[0] == {"b2ct-site-example", "b2ct-keep-renamed"}
    verify_keep_tags({"images": False})


def test_base_keep_volumes_lists_every_volume_of_the_node(tmp_path):
    """The variable maps each volume to its ``keep`` setting, which is false by default."""
    (tmp_path / "site.yml").write_text(BASE)
    loaded_site = load_site(tmp_path)
    volumes = inventory(loaded_site).host_variables["node1"]["base_keep_volumes"]
    assert volumes and volumes == dict.fromkeys(loaded_site.resolved["node1"].volumes, False)


def test_volume_in_additional_volume_group_gets_keep_tag_too(server, run_base_role):
    """The tag goes on the volume's own group, b2ct_data, which also loses ``b2ct-unfinished``."""
    server.insert(preseed_keeping_images())
    server.create_volume_group(root=600)
    for lvm_args in (
        ["vgcreate", "--addtag", "b2ct-unfinished", "b2ct_data", server.other],
        ["lvcreate", "--zero=n", "--size=8m", "--name=images", "b2ct_data"],
    ):
        subprocess.run(["lvm", *lvm_args], check=True, capture_output=True)
    volumes = {"root": False, "images": True}
    with pytest.raises(AssertionError, match="images"):
        verify_keep_tags(volumes)
    assert run_base_role(volumes)
    assert HOST.check_output("vgs --noheadings -o vg_tags b2ct_data").strip() == "b2ct-keep-images"
    assert server.lvm_state()[0] == {"b2ct-site-example"}
    verify_keep_tags(volumes)
    test_consents.test_the_installation_has_ended(HOST)
