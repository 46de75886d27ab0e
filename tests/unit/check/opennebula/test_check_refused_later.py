"""What the API filter or a module would refuse later is reported by `b2ct check`."""

from __future__ import annotations

import pytest

from tests.support.opennebula.deployed import role_variables_of
from tests.support.sites.cloud_sites import WORKERS, check_site, write_site

NESTED = "attributes: {CONTEXT: {GRID: '[[1], [2]]'}}"


@pytest.mark.parametrize(
    ("cloud", "path"),
    [
        (f"templates: {{small: {{{NESTED}}}}}", "templates.small.attributes.CONTEXT.GRID"),
        ("templates: {small: {attributes: {A: [{B: a}, {B: ']'}]}}}", "attributes.A[1].B"),
        ("users: {ada: {attributes: {NOTE: 'a]]'}}}", "users.ada.attributes.NOTE"),
        ("images: {os: {size: 1GiB, owner: oneadmin, attributes: {A: ']'}}}", "os.attributes.A"),
    ],
)
def test_a_value_that_users_must_send_back_passes_the_filter(tmp_path, cloud, path):
    (problem,), _ = check_site(write_site(tmp_path, cloud))
    assert f"{path}: users' clients send it back, and the API filter refuses it" in problem
    assert "; change it" in problem


def test_so_does_that_of_a_worker_but_not_that_of_a_cluster(tmp_path):
    cloud = f"{{images: {{os: {{path: /var/tmp/os}}}}, clusters: {{big: {{{NESTED}}}}}}}"
    workers = WORKERS.replace("number: 2", f"number: 2, {NESTED}")
    problems, _ = check_site(write_site(tmp_path, cloud, workers=workers))
    refused = [problem.partition(":")[0] for problem in problems if "API filter" in problem]
    assert refused == ["workers.jobs.attributes.CONTEXT.GRID"]


@pytest.mark.parametrize(
    ("key", "name", "number"),
    [("users", "@users", "@1"), ("users", "#serveradmin", "#01"), ("which", "%default", "%0")],
)
def test_a_rule_is_not_repeated_with_an_id(tmp_path, key, name, number):
    rule = {"users": "*", "resources": ["HOST"]}
    rules = [rule | {key: name, "rights": ["USE"]}, rule | {key: number, "rights": ["MANAGE"]}]
    (problem,), _ = check_site(write_site(tmp_path, f"acls: {rules}"))
    assert "acls[1]: has the same users and resources as the rule on line" in problem
    assert (
        len(role_variables_of(write_site(tmp_path, f"acls: {rules}"))["opennebula_objects_acls"])
        == 1
    )


def test_nor_is_that_of_the_marketplace(tmp_path):
    rule = "{users: '@1', resources: [MARKETPLACEAPP], rights: [USE]}"
    (problem,), _ = check_site(
        write_site(tmp_path, f"acls: [{rule}]", marketplace="{groups: [users]}")
    )
    assert "marketplace.groups already sets the rights" in problem


def test_a_rule_that_the_workers_overwrite_is_not_deployed(tmp_path):
    rule = "{users: '#jobs', resources: [TEMPLATE], rights: [USE]}"
    cloud = f"{{images: {{os: {{path: /var/tmp/os}}}}, acls: [{rule}]}}"
    rules = role_variables_of(write_site(tmp_path, cloud, workers=WORKERS))[
        "opennebula_objects_acls"
    ]
    assert [rule["rights"] for rule in rules if rule["resources"] == ["TEMPLATE"]] == [["CREATE"]]
