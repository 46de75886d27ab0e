"""Rules about the users of the EC2 interface, and the owners of VMs that get secrets."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.opennebula.cloud import BUILTIN_GROUPS, BUILTIN_USERS, CloudAccount
from b2ct.shared.suggest import did_you_mean


def _require_ordinary_user(
    report: Report, path: YamlPath, name: str, reason: str
) -> CloudAccount | None:
    """Return the named user of ``opennebula.users``, who must not be an administrator.

    Otherwise report a problem and return None. ``reason`` tells the admin why an administrator is
    not allowed.
    """
    users = report.site.opennebula.users
    if name in BUILTIN_USERS or (name in users and BUILTIN_GROUPS[0] in users[name].groups):
        report.problem(path, f"{name} is an administrator: {reason}", "name an ordinary user")
        return None
    if name not in users:
        hint = did_you_mean(name, users) or "add the user to opennebula.users"
        report.problem(path, f"unknown user {name!r}", hint, depends_on=[("opennebula", "users")])
    return users.get(name)


def check_ec2_users(report: Report) -> None:
    """Check that the EC2 gateway can log in as each user, and that none can act for others.

    The gateway logs in with a password, so a user with a certificate (``subject``) or another
    driver cannot use it. The users that b2ct creates for workers need no entry in
    ``opennebula.users``.
    """
    site = report.site
    reason = "the gateway keeps no credentials that can act for others"
    for index, name in enumerate(site.ec2.users if site.ec2 else ()):
        path: YamlPath = ("ec2", "users", index)
        user = None if name in site.workers else _require_ordinary_user(report, path, name, reason)
        if user and (user.auth_driver != "core" or user.subject):
            report.problem(
                path,
                f"{name} has no password in the vault, with which the gateway could log in",
                "give this person a second user, with a password",
            )
        for group_name, group_entry in site.opennebula.groups.items():
            if name in (group_entry.admins or ()):
                message = f"{name} administers the group {group_name}: {reason}"
                report.problem(path, message, "name an ordinary user")


def check_vm_secrets(report: Report) -> None:
    """Check each entry of ``machine_secrets``, which gives secret files to a user's VMs.

    It needs files, and an owner who is no administrator. b2ct restricts the owner's VM operations
    so that the guest's memory cannot be saved, so site.yml must not set them.
    """
    for name, grant in report.site.machine_secrets.items():
        path: YamlPath = ("machine_secrets", name)
        reason = "nothing keeps one from writing the guest's memory to a disk"
        user = _require_ordinary_user(report, (*path, "owner"), grant.owner, reason)
        for key in user.attributes if user else ():
            if key in ("VM_USE_OPERATIONS", "VM_MANAGE_OPERATIONS", "VM_ADMIN_OPERATIONS"):
                report.problem(
                    ("opennebula", "users", grant.owner, "attributes", key),
                    f"b2ct sets the operations of this user, because {name} gets secrets",
                    "remove it",
                )
        if not grant.files and not grant.base64_files:
            report.problem(
                path,
                "it has no files",
                "add files: {hostkey.pem: vault_NAME}",
                depends_on=[(*path, "files"), (*path, "base64_files")],
            )
        for file in sorted(grant.files.keys() & grant.base64_files.keys()):
            report.problem((*path, "base64_files", file), "files has it, too", "remove one of them")
