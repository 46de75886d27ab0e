"""Test that every kickstart script passes shellcheck and parses in bash, dash and BusyBox."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Kind, Site
from b2ct.render import render_site
from tests.support.installers.cases import EL_RELEASES, rendered_kickstart
from tests.support.installers.script_lint import extract_scripts, shellcheck

pytestmark = pytest.mark.integration


def test_complete_scripts_pass_shellcheck(tmp_path, site_data):
    """This kickstart includes the optional code for unknown servers and for several disks."""
    site_data["hardware"]["control"]["disk"] = {"raid": 1, "rule": {"type": "ssd"}, "count": 2}
    site = Site.model_validate(site_data)
    kickstart = render_site(site, site.resolved["control1"].release, Secrets("site"))
    assert "\nis_group_kept() {" in kickstart.text
    shellcheck(*extract_scripts(kickstart, tmp_path))


@pytest.mark.parametrize("release", EL_RELEASES)
@pytest.mark.parametrize("kind", [*Kind, None])
def test_scripts_of_each_release_pass_shellcheck_and_parse(release, kind, tmp_path):
    """The code of %pre is the same everywhere, so shellcheck gets only its data section."""
    pre, *other_scripts = extract_scripts(rendered_kickstart(release, kind), tmp_path)
    text = pre.read_text()
    pre_data = tmp_path / "data.sh"
    pre_data.write_text(
        "# shellcheck disable=SC2034\n"
        + text[text.index("VERSION=") : text.index("# --- Paths, messages")]
    )
    shellcheck(pre_data, *other_scripts)
    for shell in (["bash"], ["dash"], ["busybox", "sh"]):
        for path in (pre, *other_scripts):
            subprocess.run([*shell, "-n", path], check=True)
