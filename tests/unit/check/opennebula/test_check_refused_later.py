"""`b2ct check` reports early what the API filter or an Ansible module would refuse later."""

from __future__ import annotations

import pytest

from tests.support.opennebula.deployed import role_variables_of
from tests.support.sites.cloud_sites import WORKERS, check_site, write_site

NESTED_BRACKETS = "attributes: {CONTEXT: {GRID: '[[1], [2]]'}}"


@pytest.mark.parametrize(
    ("settings", "path"),
    [
        (f"templates: {{small: {{{NESTED_BRACKETS}}}}}", "templates.small.attributes.CONTEXT.GRID"),
        ("templates: {small: {attributes: {A: [{B: a}, {B: ']'}]}}}", "attributes.A[1].B"),
        ("users: {ada: {attributes: {NOTE: 'a]]'}}}", "users.ada.attributes.NOTE"),
        ("images: {os: {size: 1GiB, owner: oneadmin, attributes: {A: ']'}}}", "os.attributes.A"),
    ],
)
def test_value_that_the_filter_would_refuse_from_users_is_reported(tmp_path, settings, path):
    """Users' clients send an object's attributes back, so these must pass the API filter.

    Each value here ends in ``]``, which the filter refuses.
    """
    (problem,), _ = check_site(write_site(tmp_path, settings))
    assert f"{path}: users' clients send it back, and the API filter refuses it" in problem
    assert "; change it" in problem


def test_filter_check_covers_worker_but_not_cluster_attributes(tmp_path):
    """A value that the API filter refuses matters only where users send it back to oned."""
    settings = (
        f"{{images: {{os: {{path: /var/tmp/os}}}}, clusters: {{big: {{{NESTED_BRACKETS}}}}}}}"
    )
    workers = WORKERS.replace("number: 2", f"number: 2, {NESTED_BRACKETS}")
    problems, _ = check_site(write_site(tmp_path, settings, workers=workers))
    refused = [problem.partition(":")[0] for problem in problems if "API filter" in problem]
    assert refused == ["workers.jobs.attributes.CONTEXT.GRID"]


@pytest.mark.parametrize(
    ("key", "by_name", "by_id"),
    [("users", "@users", "@1"), ("users", "#serveradmin", "#01"), ("which", "%default", "%0")],
)
def test_acl_rule_given_by_name_and_by_id_is_a_duplicate(tmp_path, key, by_name, by_id):
    """`b2ct check` reports the second rule, and only one of the two is deployed."""
    rule = {"users": "*", "resources": ["HOST"]}
    rules = [rule | {key: by_name, "rights": ["USE"]}, rule | {key: by_id, "rights": ["MANAGE"]}]
    (problem,), _ = check_site(write_site(tmp_path, f"acls: {rules}"))
    assert "acls[1]: has the same users and resources as the rule on line" in problem
    assert (
        len(role_variables_of(write_site(tmp_path, f"acls: {rules}"))["opennebula_objects_acls"])
        == 1
    )


def test_acl_rule_that_repeats_the_marketplace_rule_is_refused(tmp_path):
    rule = "{users: '@1', resources: [MARKETPLACEAPP], rights: [USE]}"
    sections = {"marketplace": "{groups: [users]}", "site": "accepted_risks: [public_appliances]"}
    (problem,), _ = check_site(write_site(tmp_path, f"acls: [{rule}]", **sections))
    assert "marketplace.groups already sets the rights" in problem


def test_acl_rule_overridden_by_the_workers_rule_is_not_deployed(tmp_path):
    """b2ct's own TEMPLATE rule for the workers' user, jobs, replaces the one in site.yml."""
    rule = "{users: '#jobs', resources: [TEMPLATE], rights: [USE]}"
    settings = f"{{images: {{os: {{path: /var/tmp/os}}}}, acls: [{rule}]}}"
    rules = role_variables_of(write_site(tmp_path, settings, workers=WORKERS))[
        "opennebula_objects_acls"
    ]
    assert [rule["rights"] for rule in rules if rule["resources"] == ["TEMPLATE"]] == [["CREATE"]]
