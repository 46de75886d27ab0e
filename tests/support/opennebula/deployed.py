"""Deploy a site's objects with the modules, as the role does, and run `b2ct verify` on them."""

from __future__ import annotations

import contextlib
import inspect
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.opennebula.objects import parse_pools, pools_script
from b2ct.shared.opennebula.record import OBJECT_LISTS
from b2ct.verify.checks import test_opennebula_objects as checks

KINDS = (
    *("cluster", "host", "group", "user", "datastore", "security_group", "network", "image"),
    *("template", "quota", "acl", "hook", "backup_job"),
)
_MODULE_OPTION_NAMES = {
    "attributes": "template",
    "ranges": "address_ranges",
    "state": "resource_state",
}


def password_of(user: str) -> str:
    return f"word-of-{user}"


def role_variables_of(site_file: Path) -> dict[str, Any]:
    """Return the ``opennebula_objects`` role's variables for a site, with test passwords."""
    variables = {f"opennebula_objects_{kind}": [] for kind in OBJECT_LISTS}
    variables |= inventory(load_site(site_file)).site_variables
    core_users = [
        user for user in variables["opennebula_objects_users"] if user.get("auth_driver") == "core"
    ]
    return variables | {
        "opennebula_objects_whole_site": True,
        "opennebula_objects_user_passwords": {
            user["name"]: password_of(user["name"]) for user in core_users
        },
    }


def role_tasks(variables: Mapping[str, Any], *, recorded: bool = True) -> list[tuple[str, Any]]:
    """Return ``(kind, options)`` for each module that the role runs, in order.

    Group admins are set after all objects, since their users must exist first. With ``recorded``,
    the module ``record``, which keeps the list of the site's objects in oned, runs first and last.
    ``skip_existing`` is not a module option: it tells ``deploy`` to skip an image that exists.
    """
    lists = {kind: variables[f"opennebula_objects_{kind}"] for kind in OBJECT_LISTS}
    passwords = variables["opennebula_objects_user_passwords"]
    object_tasks = []
    admin_tasks = []
    service_users = []
    for kind in KINDS:
        for entry in lists[f"{kind}s"]:
            task = {_MODULE_OPTION_NAMES.get(key, key): value for key, value in entry.items()}
            if kind == "host":
                task["im_mad"] = task["vm_mad"] = task.pop("drivers")
            if kind == "user":
                task["password"] = passwords.get(entry["name"])
                if task.get("service"):
                    service_users.append(entry["name"])
            if "admins" in task:
                admin_tasks.append((kind, dict(task)))
                del task["admins"]
            if task.pop("cloud_image", None):  # an empty image replaces the cloud image's file
                task.pop("file", None)
                task |= {"size": 1, "template": {"B2CT_SHA256": task.pop("sha256", "")}}
                task["skip_existing"] = True
            object_tasks.append((kind, task))
    default_quota = {"quotas": lists["quotas"], "exempt_users": service_users}
    default_quota |= variables.get("opennebula_objects_default_quota", {})
    if recorded:
        object_tasks.append(("default_quota", default_quota))
    else:
        return object_tasks + admin_tasks
    record_before = {"moment": "before", "objects": lists}
    return [
        ("record", record_before),
        *object_tasks,
        *admin_tasks,
        ("record", {"moment": "after", "objects": lists}),
    ]


def deploy(cloud: Any, site: Path | Mapping[str, Any], *, recorded: bool = True) -> list[str]:
    """Run the modules for a site file, or for its variables; return the reported changes.

    ``recorded=False`` imitates the releases that kept no record of the objects in oned.
    """
    variables = role_variables_of(site) if isinstance(site, Path) else site
    changes = []
    for kind, task in role_tasks(variables, recorded=recorded):
        if task.pop("skip_existing", False) and cloud.find_object("image", task["name"]):
            continue
        result = cloud.run_ok(kind, **task)
        assert kind == "record" or not result["warnings"]
        changes += result["changes"]
    return changes


def verify_failures(
    cloud: Any, site_file: Path, variables: Mapping[str, Any] | None = None
) -> dict[str, str]:
    """Run the `b2ct verify` checks of the OpenNebula objects against the fake oned.

    Return the message of each check that fails or skips, by its name, and the last warning under
    ``warning``. The checks are pytest functions, which are called directly with fakes of their
    fixtures.
    """
    argv = [sys.executable, "-c", pools_script(), cloud.oned.endpoint, str(cloud.auth_file), ""]
    probe_output = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    assert "PASSWORD" not in probe_output
    messages: dict[str, str] = {}
    fixtures = {
        "cloud": checks.CloudObjects(
            parse_pools(probe_output), variables or role_variables_of(site_file)
        ),
        "job": SimpleNamespace(
            site=(site := load_site(site_file)),
            fleet=SimpleNamespace(groups={"all": ()}),  # there is no node to query
            open=lambda kind, _: contextlib.nullcontext(kind(site, {}, site_file.parent)),
        ),
        "warn": lambda message: messages.update(warning=message),
    }
    for name, check in vars(checks).items():
        try:
            if name.startswith("test_"):
                check(*(fixtures[key] for key in inspect.signature(check).parameters))
        except (AssertionError, pytest.skip.Exception) as error:
            messages[name.removeprefix("test_")] = str(error)
    return messages
