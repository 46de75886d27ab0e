"""The guard's allow list as the role installs it, and its filter with a stub for oned."""

from __future__ import annotations

from collections.abc import Mapping
from xml.etree import ElementTree

from b2ct.data import role_program
from b2ct.shared.node.client import AUTHORIZATION, RefusedError
from b2ct.shared.node.programs.guard.calls import Call
from b2ct.shared.node.programs.guard.filtering import CallFilter
from b2ct.shared.node.programs.guard.questions import Caller
from b2ct.shared.node.programs.guard.table import Table, for_site

SHIPPED_TEXT = role_program("opennebula_frontend", "allow-list.txt")
ADA_UID = 2


def site_text(line: str = "7.4", own_entries: Mapping[str, str] | None = None) -> str:
    return for_site(SHIPPED_TEXT, line, own_entries or {})


TABLE = Table(site_text())


class StubOned:
    """Answers the filter's queries from the XML of a few objects, such as ``image_1="…"``.

    It refuses all other objects. By default, ada owns the empty template 1, and may use image 1.
    """

    def __init__(
        self, *, is_admin: bool = False, admin_templates: str = "", **objects: str
    ) -> None:
        self.is_admin = is_admin
        self.admin_templates = admin_templates
        self.objects = {"template_1": "", "image_1": "<NAME>a</NAME>", "user_own": ""} | objects
        self.queries: list[str] = []

    def call(self, method):
        assert method == "one.acl.info"
        self.queries.append(method)
        if not self.is_admin:
            raise RefusedError("no", "", AUTHORIZATION, "no")

    def info(self, method, object_id, *_range):
        self.queries.append(method)
        kind = method.split(".")[1]
        if kind == "group":
            return ElementTree.fromstring("<GROUP><USERS><ID>0</ID><ID>9</ID></USERS></GROUP>")
        if kind.endswith("pool"):
            template = f"<ID>0</ID><UID>9</UID><TEMPLATE>{self.admin_templates}</TEMPLATE>"
            return ElementTree.fromstring(f"<POOL><VMTEMPLATE>{template}</VMTEMPLATE></POOL>")
        content = self.objects.get(f"{kind}_{'own' if object_id == -1 else object_id}")
        if content is None:
            raise RefusedError("no", "", AUTHORIZATION, f"Not authorized for {kind} {object_id}")
        return ElementTree.fromstring(f"<OBJECT>{content}<UID>{ADA_UID}</UID></OBJECT>")


def filtered_arguments(method, *arguments, oned=None, table=TABLE, login="ada:her-own", **options):
    """Run a call through the filter, and return the arguments that oned would get."""
    oned = oned or StubOned()
    call = Call(f"one.{method}", login, arguments)
    caller = Caller(lambda: oned, may_be_admin=True)
    return CallFilter(table, call, caller, lambda: oned, **options).filtered().arguments
