"""The tutorial leads from `b2ct new` to inventories/reference, and the lab's variants are valid."""

import re
import shlex
from dataclasses import replace

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import read_site
from tests.lab.cloud import stages
from tests.lab.cloud.variants import REFERENCE, VARIANTS
from tests.support.pages import DOCS

TUTORIAL = (DOCS / "tutorial/the-reference-site.md").read_text()


def test_the_reference_site_has_no_problems_and_no_notes():
    assert read_site(REFERENCE).notes == ()


def test_following_the_tutorial_produces_the_reference_site(tmp_path):
    expected = read_site(REFERENCE).site
    (command,) = re.findall(r"(?s)b2ct new torino (.*?)\n```", TUTORIAL)
    options = shlex.split(command.replace("\\\n", ""))
    answers = ["--yes", "--admin", "ada", "--ssh-key", expected.site.admins[0].ssh_keys[0]]
    answers += ["--vm-range", "10.20.0.200-10.20.0.249"]
    result = CliRunner().invoke(main, ["new", str(tmp_path / "torino"), *options, *answers])
    assert result.exit_code == 0, result.output
    (servers_csv,) = re.findall(r"(?s)```text\n(node,.*?)```", TUTORIAL)
    (tmp_path / "servers.csv").write_text(servers_csv)
    folder = str(tmp_path / "torino")
    for argv in (["discover", str(tmp_path / "servers.csv"), folder, "--yes"], ["check", folder]):
        result = CliRunner().invoke(main, argv)
        assert result.exit_code == 0, result.output

    loaded = read_site(tmp_path / "torino")

    site = loaded.site
    assert loaded.notes == ()
    assert list(site.resolved) == list(expected.resolved)
    for name, node in expected.resolved.items():
        # The tutorial's CSV file also has the MAC addresses of the direct link.
        assert site.resolved[name].macs.items() >= node.macs.items()
        assert replace(site.resolved[name], macs=node.macs) == node
    # The reader chooses `site` and the cluster name; `nodes` and `hardware` were compared above, as
    # resolved nodes.
    excluded = {"site": True, "nodes": True, "hardware": True, "cluster": {"name"}}
    assert site.model_dump(exclude=excluded) == expected.model_dump(exclude=excluded)


@pytest.mark.parametrize("name", VARIANTS)
def test_lab_variant_of_reference_site_is_valid_and_its_stages_exist(name, tmp_path):
    """A variant has lab LUNs exactly if its site has a SAN, and each stage is a test function."""
    variant = VARIANTS[name]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    assert bool(read_site(tmp_path).site.san) == bool(variant.lab_settings()["luns"])
    assert [stage for stage in variant.stages if not hasattr(stages, f"test_{stage}")] == []
