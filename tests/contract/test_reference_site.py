"""The tutorial leads from `b2ct new` to inventories/reference, and the lab's variants are valid."""

import re
import shlex

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import read_site
from tests.contract.test_page_sites import blocks, merged
from tests.lab.cloud import stages
from tests.lab.cloud.variants import REFERENCE, VARIANTS
from tests.pages import DOCS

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
    file = tmp_path / "torino/site.yml"
    document = yaml.compose(file.read_text())
    for block in blocks(PAGE):
        document = merged(document, yaml.compose(block))
    file.write_text(yaml.serialize(document))

    site = read_site(file).site

    assert site.resolved == expected.resolved
    # `site` has the reader's own answers; the other two are in the resolved nodes.
    others = {"site", "nodes", "hardware"}
    assert site.model_dump(exclude=others) == expected.model_dump(exclude=others)


@pytest.mark.parametrize("name", VARIANTS)
def test_a_variant_for_the_lab_is_valid(name, tmp_path):
    variant = VARIANTS[name]
    (tmp_path / "site.yml").write_text(yaml.safe_dump(variant.site(), sort_keys=False))
    assert bool(read_site(tmp_path).site.san) == bool(variant.lab_settings()["luns"])
    assert [stage for stage in variant.stages if not hasattr(stages, f"test_{stage}")] == []
