"""Rules about the guard's allow list: a site's own entries, and its users' templates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from b2ct.check.report import Report
from b2ct.data import role_program
from b2ct.shared.node.programs.guard.attributes import violations
from b2ct.shared.node.programs.guard.table import Table, TableError, for_site
from b2ct.shared.node.programs.guard.templates import Template


def check_entries(report: Report) -> None:
    """Check that each entry of ``opennebula.allow_list`` has a known place and form."""
    opennebula = report.site.opennebula
    for name, rule in opennebula.allow_list.items():
        try:
            _site_text(opennebula.line.name, {name: rule})
        except TableError as error:
            report.problem(
                ("opennebula", "allow_list", name),
                str(error),
                "see docs/reference/api-filter.md, Allow more",
            )


def check_templates_of_users(report: Report) -> None:
    """Check that the filter will let an ordinary user's template be instantiated."""
    opennebula = report.site.opennebula
    admins = {name for name, user in opennebula.users.items() if "oneadmin" in user.groups}
    for name, template in opennebula.templates.items():
        if template.owner in (None, "oneadmin", *admins):
            continue
        try:
            table = Table(_site_text(opennebula.line.name, opennebula.allow_list))
        except TableError:
            return  # check_entries reports it
        for violation in violations(table, "vm", _as_template(template.attributes)):
            if not violation.is_packaged:
                report.problem(
                    ("opennebula", "templates", name, "owner"),
                    f"the API filter refuses it as a user's template: {violation.message}",
                    "remove owner, and share the template with group and mode",
                )


def _site_text(line: str, own_entries: Mapping[str, str]) -> str:
    return for_site(role_program("opennebula_frontend", "allow-list.txt"), line, own_entries)


def _as_template(attributes: Mapping[str, Any]) -> Template:
    """Return attributes from site.yml with texts as values, and one entry for each of a list."""
    template: Template = []
    for name, content in attributes.items():
        for item in content if isinstance(content, list | tuple) else [content]:
            if isinstance(item, Mapping):
                template.append((name, {key: _text(value) for key, value in item.items()}))
            else:
                template.append((name, _text(item)))
    return template


def _text(value: object) -> str:
    return ",".join(map(str, value)) if isinstance(value, list | tuple) else str(value)
