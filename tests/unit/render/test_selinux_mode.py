"""Tests that ``install.selinux`` reaches the installer and the base role, with a warning."""

from __future__ import annotations

from b2ct.inventory.roles.base import host_variables
from b2ct.load import read_site
from b2ct.render import render_node
from b2ct.render.el import problems
from tests.support.installers.cases import RootAndAdminHashes
from tests.support.sites.site_texts import BASE, notes_of

PERMISSIVE = BASE.replace("\ninstall:\n", "\ninstall:\n  selinux: permissive\n")


def test_permissive_selinux_reaches_kickstart_and_role_with_warning(tmp_path):
    (note,) = [note for note in notes_of(tmp_path, PERMISSIVE) if "install.selinux" in note]
    assert "confines neither services nor VMs" in note
    site = read_site(tmp_path).site
    node = site.resolved["node1"]
    kickstart = render_node(site, node, RootAndAdminHashes())
    assert "\nselinux --permissive\n" in kickstart.text and not problems(kickstart)
    assert host_variables(site, node)["base_selinux"] == "permissive"


def test_deploy_leaves_selinux_mode_alone_when_not_set(tmp_path):
    assert not [note for note in notes_of(tmp_path, BASE) if "selinux" in note.lower()]
    site = read_site(tmp_path).site
    assert "base_selinux" not in host_variables(site, site.resolved["node1"])
