"""Every script of every kickstart: shellcheck finds nothing, three shells can read it."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.model import Kind, Site
from b2ct.render import NoHashes, render_site
from tests.support.installers.cases import EL_RELEASES, rendered_kickstart
from tests.support.installers.script_lint import extract_scripts, shellcheck

pytestmark = pytest.mark.integration


def test_whole_scripts_are_clean(tmp_path, site_data):
    """With the parts for unknown machines and for several disks."""
    site_data["hardware"]["control"]["disk"] = {"raid": 1, "rule": {"type": "ssd"}, "count": 2}
    site = Site.model_validate(site_data)
    whole = render_site(site, site.resolved["control1"].release, NoHashes())
    assert "\nis_group_kept() {" in whole.text
    shellcheck(*extract_scripts(whole, tmp_path))


@pytest.mark.parametrize("release", EL_RELEASES)
@pytest.mark.parametrize("kind", [*Kind, None])
def test_what_differs_is_clean(release, kind, tmp_path):
    """The program of %pre is the same in all; its data and the other scripts are not."""
    pre, *others = extract_scripts(rendered_kickstart(release, kind), tmp_path)
    text = pre.read_text()
    data = tmp_path / "data.sh"
    data.write_text(
        "# shellcheck disable=SC2034\n"
        + text[text.index("VERSION=") : text.index("# --- Paths, messages")]
    )
    shellcheck(data, *others)
    for shell in (["bash"], ["dash"], ["busybox", "sh"]):
        for path in (pre, *others):
            subprocess.run([*shell, "-n", path], check=True)
