"""Rules about the users of the EC2 interface, and the owners of machines with secrets."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.opennebula.cloud import OWN_GROUPS, OWN_USERS, CloudAccount
from b2ct.text.suggest import did_you_mean


def _ordinary(report: Report, path: YamlPath, name: str, danger: str) -> CloudAccount | None:
    """Return a user of site.yml who is not an admin."""
    users = report.site.opennebula.users
    if name in OWN_USERS or (name in users and OWN_GROUPS[0] in users[name].groups):
        report.problem(path, f"{name} is an administrator: {danger}", "name an ordinary user")
        return None
    if name not in users:
        hint = did_you_mean(name, users) or "add the user to opennebula.users"
        report.problem(path, f"unknown user {name!r}", hint, depends_on=[("opennebula", "users")])
    return users.get(name)


def ec2(report: Report) -> None:
    """The gateway can log in as each user, and none can act for others."""
    site = report.site
    danger = "the gateway keeps no credentials that can act for others"
    for number, name in enumerate(site.ec2.users if site.ec2 else ()):
        path: YamlPath = ("ec2", "users", number)
        user = None if name in site.workers else _ordinary(report, path, name, danger)
        if user and (user.auth_driver != "core" or user.subject):
            report.problem(
                path,
                f"{name} has no password in the vault, with which the gateway could log in",
                "give this person a second user, with a password",
            )
        for group, one in site.opennebula.groups.items():
            if name in (one.admins or ()):
                message = f"{name} administers the group {group}: {danger}"
                report.problem(path, message, "name an ordinary user")


def machine_secrets(report: Report) -> None:
    """A grant has files, and an owner who can be kept from saving a guest's memory."""
    for name, one in report.site.machine_secrets.items():
        path: YamlPath = ("machine_secrets", name)
        danger = "nothing keeps one from writing the guest's memory to a disk"
        user = _ordinary(report, (*path, "owner"), one.owner, danger)
        for key in user.attributes if user else ():
            if key in ("VM_USE_OPERATIONS", "VM_MANAGE_OPERATIONS", "VM_ADMIN_OPERATIONS"):
                report.problem(
                    ("opennebula", "users", one.owner, "attributes", key),
                    f"b2ct sets the operations of this user, because {name} gets secrets",
                    "remove it",
                )
        if not one.files and not one.base64_files:
            report.problem(
                path,
                "it has no files",
                "add files: {hostkey.pem: vault_NAME}",
                depends_on=[(*path, "files"), (*path, "base64_files")],
            )
        for file in sorted(one.files.keys() & one.base64_files.keys()):
            report.problem((*path, "base64_files", file), "files has it, too", "remove one of them")
