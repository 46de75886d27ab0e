"""Checks of a site's own entries in the allow list, and of the templates that users own."""

from __future__ import annotations

from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, problems_of

USERS_TEMPLATE = """\
  users: {ada: {}}
  templates:
    own:
      owner: ada
      attributes: {CPU: 1, MEMORY: 64, OS: {KERNEL: /boot/a}, CONTEXT: {NETWORK: true}}
"""


def test_a_malformed_entry_is_reported_with_its_line(tmp_path):
    (problem,) = problems_of(tmp_path, f"{BASE}opennebula:\n  allow_list: {{vm/NIC/MTU: num}}\n")
    assert problem.startswith(f"{BASE.count(chr(10)) + 2}: opennebula.allow_list")
    assert "num is not a form" in problem


def test_a_users_template_may_have_only_what_the_list_allows(tmp_path):
    site = f"{BASE}opennebula:\n{USERS_TEMPLATE}"
    (problem,) = problems_of(tmp_path, site)
    assert "only admins may set OS/KERNEL" in problem
    (tmp_path / "site.yml").write_text(f"{site}  allow_list: {{vm/OS/KERNEL: plain}}\n")
    assert load_site(tmp_path).opennebula.allow_list == {"vm/OS/KERNEL": "plain"}
