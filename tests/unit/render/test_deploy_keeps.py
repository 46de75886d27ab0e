"""The role base protects kept volumes of an installed server from older keys, with the real LVM."""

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
def deploy(server, tmp_path, monkeypatch):
    """Return a function that runs the role; it and the checks see only the server's disk."""
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(server.root / "lvm"))
    (tmp_path / "play.yml").write_text(PLAY)

    def run(volumes, *options):
        variables = {"base_keep_volumes": volumes, "ansible_python_interpreter": sys.executable}
        done = subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", "node1,", "-c", "local",
             "-e", json.dumps(variables), *options, tmp_path / "play.yml"],
            env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
            capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return "changed=0 " not in done.stdout

    return run


def verify(volumes):
    test_consents.test_kept_volumes_are_protected(HOST, {"base_keep_volumes": volumes}, pytest.fail)


def test_an_older_key_does_not_erase_a_volume_that_is_kept_now(server, deploy):
    older = preseed_keeping_images(volumes={"images": VOLUMES["images"] | {"keep": False}})
    server.insert(older)
    server.create_volume_group("b2ct-kickstart-old", "b2ct-unfinished", root=600, images=128)
    volumes = {"root": False, "images": True}
    with pytest.raises(AssertionError, match="images"):
        verify(volumes)
    assert deploy(volumes, "--check") and "b2ct-keep-images" not in server.lvm_state()[0]
    assert deploy(volumes)
    assert server.lvm_state()[0] == {"b2ct-site-example", "b2ct-kickstart-old", "b2ct-keep-images"}
    verify(volumes)
    assert not deploy(volumes)

    assert_install_refused(server, older, "Volume images has data to keep")
    assert server.read_marker_file() == "the data of a year"


def test_only_a_volume_that_site_yml_names_loses_its_protection(server, deploy):
    assert not deploy({"images": True}), "this server has no volume group"
    server.insert(preseed_keeping_images())
    server.create_volume_group("b2ct-keep-images", "b2ct-keep-renamed", images=128, renamed=64)
    with pytest.raises(AssertionError, match="images"):
        verify({"images": False})
    assert deploy({"images": False, "absent": True})
    assert server.lvm_state()[0] == {"b2ct-site-example", "b2ct-keep-renamed"}
    verify({"images": False})


def test_the_inventory_names_every_volume(tmp_path):
    (tmp_path / "site.yml").write_text(BASE)
    loaded = load_site(tmp_path)
    volumes = inventory(loaded).host_variables["node1"]["base_keep_volumes"]
    assert volumes and volumes == dict.fromkeys(loaded.resolved["node1"].volumes, False)


def test_a_further_volume_group_is_protected_too(server, deploy):
    server.insert(preseed_keeping_images())
    server.create_volume_group(root=600)
    for words in (
        ["vgcreate", "--addtag", "b2ct-unfinished", "b2ct_data", server.other],
        ["lvcreate", "--zero=n", "--size=8m", "--name=images", "b2ct_data"],
    ):
        subprocess.run(["lvm", *words], check=True, capture_output=True)
    volumes = {"root": False, "images": True}
    with pytest.raises(AssertionError, match="images"):
        verify(volumes)
    assert deploy(volumes)
    assert HOST.check_output("vgs --noheadings -o vg_tags b2ct_data").strip() == "b2ct-keep-images"
    assert server.lvm_state()[0] == {"b2ct-site-example"}
    verify(volumes)
    test_consents.test_the_installation_has_ended(HOST)
