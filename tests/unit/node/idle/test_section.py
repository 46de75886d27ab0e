"""The ``idle`` section of site.yml: its validation, and the role variables derived from it."""

import pytest
from click.testing import CliRunner

from b2ct.commands.idle import command
from b2ct.inventory import inventory
from b2ct.lab.outside import remove_outside_servers
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, problems_of

SMTP_SETTINGS = "server: 'smtp.example.org:587', user: b2ct"


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("{action: undeploy}", "cannot be notified without a mail server"),
        ("{action: suspend}", "undeploy"),
        ("{days: 0}", "idle.days"),
        (f"{{mail: {{{SMTP_SETTINGS}, tls: false}}}}", "in the clear"),
        (
            f"{{mail: {{{SMTP_SETTINGS}}}}}\nmonitoring:"
            f" {{mail: {{{SMTP_SETTINGS}2, to: [a@example.org]}}}}",
            "only one vault_mail_password",
        ),
        ("{wake: {window: night}}", "two times such as 22:00-05:00"),
        ("{wake: {window: '23:30-0:30'}}", "has 60 minutes, and each VM runs for 90"),
    ],
)
def test_invalid_idle_setting_is_reported_with_its_line(tmp_path, section, message):
    (problem,) = problems_of(tmp_path, f"{BASE}idle: {section}\nusage: {{}}\n")
    assert problem.startswith(f"{len(BASE.splitlines()) + 1}: idle")
    assert message in problem


def test_idle_section_requires_the_usage_section(tmp_path):
    (problem,) = problems_of(tmp_path, BASE + "idle: {}\n")
    assert "add the section usage" in problem


def test_control_nodes_get_idle_variables_and_the_lab_drops_mail(tmp_path):
    """The wake window becomes its start (22:00) and its length, both in minutes."""
    section = (
        f"usage: {{}}\nidle:\n  mail: {{{SMTP_SETTINGS}}}\n  wake:\n    window: 22:00 - 5:30\n"
    )
    (tmp_path / "site.yml").write_text(BASE + section)
    site = load_site(tmp_path)
    variables = inventory(site).host_variables["control1"]
    assert variables["idle_action"] == "report"
    assert variables["idle_wake"]["window"] == [1320, 450]
    assert variables["idle_mail_password"].name == "vault_mail_password"
    assert remove_outside_servers(site, {"idle": {}, "install": {}, "site": {}}, ()) == (
        "idle.mail",
    )


def test_idle_command_fails_without_an_idle_section(tmp_path):
    (tmp_path / "site.yml").write_text(BASE)
    assert "has no section idle" in str(CliRunner().invoke(command, [str(tmp_path)]).exception)
