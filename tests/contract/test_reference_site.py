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

PAGE = (DOCS / "tutorial/the-reference-site.md").read_text()


def test_the_reference_site_has_no_problems_and_no_notes():
    assert read_site(REFERENCE).notes == ()


def test_the_tutorial_reaches_the_reference_site(tmp_path):
    expected = read_site(REFERENCE).site
    (command,) = re.findall(r"(?s)b2ct new torino (.*?)\n```", PAGE)
    options = shlex.split(command.replace("\\\n", ""))
    answers = ["--yes", "--admin", "ada", "--ssh-key", expected.site.admins[0].ssh_keys[0]]
    answers += ["--vm-range", "10.20.0.200-10.20.0.249"]
    done = CliRunner().invoke(main, ["new", str(tmp_path / "torino"), *options, *answers])
    assert done.exit_code == 0, done.output
    (servers,) = re.findall(r"(?s)```text\n(node,.*?)```", PAGE)
    (tmp_path / "servers.csv").write_text(servers)
    folder = str(tmp_path / "torino")
    for words in (["discover", str(tmp_path / "servers.csv"), folder, "--yes"], ["check", folder]):
        done = CliRunner().invoke(main, words)
        assert done.exit_code == 0, done.output

    loaded = read_site(tmp_path / "torino")

    site = loaded.site
    assert loaded.notes == ()
    assert list(site.resolved) == list(expected.resolved)
    for name, node in expected.resolved.items():
        # The list also has the MAC addresses of the direct cable.
        assert site.resolved[name].macs.items() >= node.macs.items()
        assert replace(site.resolved[name], macs=node.macs) == node
    # `site` and the cluster's name are the reader's own; the other two are in the resolved nodes.
    others = {"site": True, "nodes": True, "hardware": True, "cluster": {"name"}}
    assert site.model_dump(exclude=others) == expected.model_dump(exclude=others)


@pytest.mark.parametrize("name", VARIANTS)
def test_a_variant_for_the_lab_is_valid(name, tmp_path):
    variant = VARIANTS[name]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    assert bool(read_site(tmp_path).site.san) == bool(variant.lab_settings()["luns"])
    assert [stage for stage in variant.stages if not hasattr(stages, f"test_{stage}")] == []
