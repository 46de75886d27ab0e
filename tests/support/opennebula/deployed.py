"""A site given to the modules as the role does it, and to the checks of `b2ct verify`."""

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
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import OBJECT_LISTS

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.opennebula.objects import parse_pools, pools_script
from b2ct.verify.checks import test_opennebula_objects as checks

KINDS = (
    *("cluster", "host", "group", "user", "datastore", "security_group", "network", "image"),
    *("template", "quota", "acl", "hook", "backup_job"),
)
_OPTIONS = {"attributes": "template", "ranges": "address_ranges", "state": "resource_state"}


def password_of(user: str) -> str:
    return f"word-of-{user}"


def variables_of(file: Path) -> dict[str, Any]:
    found = {f"opennebula_objects_{kind}": [] for kind in OBJECT_LISTS}
    found |= inventory(load_site(file)).site_variables
    users = [one for one in found["opennebula_objects_users"] if one.get("auth_driver") == "core"]
    return found | {
        "opennebula_objects_whole_site": True,
        "opennebula_objects_user_passwords": {u["name"]: password_of(u["name"]) for u in users},
    }


def tasks(variables: Mapping[str, Any], *, recorded: bool = True) -> list[tuple[str, Any]]:
    """Return the modules that the role runs, with their options."""
    lists = {kind: variables[f"opennebula_objects_{kind}"] for kind in OBJECT_LISTS}
    passwords = variables["opennebula_objects_user_passwords"]
    found = []
    admins = []
    for kind in KINDS:
        for one in lists[f"{kind}s"]:
            task = {_OPTIONS.get(key, key): value for key, value in one.items()}
            if kind == "host":
                task["im_mad"] = task["vm_mad"] = task.pop("drivers")
            if kind == "user":
                task["password"] = passwords.get(one["name"])
            if "admins" in task:
                admins.append((kind, {"name": one["name"], "admins": task.pop("admins")}))
            if task.pop("cloud_image", None):  # an empty image stands for its file
                task.pop("file", None)
                task |= {"size": 1, "template": {"B2CT_SHA256": task.pop("sha256", "")}}
                task["skip_existing"] = True
            found.append((kind, task))
    if not recorded:
        return found + admins
    vlans = [str(one["attributes"].get("VLAN_ID", "")) for one in lists["networks"]]
    before = {"moment": "before", "objects": lists, "vlan_ids": vlans}
    return [("record", before), *found, *admins, ("record", {"moment": "after", "objects": lists})]


def deploy(cloud: Any, site: Path | Mapping[str, Any], *, recorded: bool = True) -> list[str]:
    """Run the modules for a site, or its variables; return the changes.

    :param recorded: False for what releases without a record did.
    """
    variables = variables_of(site) if isinstance(site, Path) else site
    changes = []
    for kind, task in tasks(variables, recorded=recorded):
        if task.pop("skip_existing", False) and cloud.one("image", task["name"]):
            continue
        answer = cloud.done(kind, **task)
        assert kind == "record" or not answer["warnings"]
        changes += answer["changes"]
    return changes


def failures(cloud: Any, file: Path, variables: Mapping[str, Any] | None = None) -> dict[str, str]:
    """Run the role's checks against an oned; return what those say that fail, skip or warn."""
    argv = [sys.executable, "-c", pools_script(), cloud.oned.endpoint, str(cloud.auth_file), ""]
    answer = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    assert "PASSWORD" not in answer
    found: dict[str, str] = {}
    fixtures = {
        "cloud": checks.CloudObjects(parse_pools(answer), variables or variables_of(file)),
        "job": SimpleNamespace(
            advice=True,
            site=(site := load_site(file)),
            fleet=SimpleNamespace(groups={"all": ()}),  # no node can be asked
            open=lambda kind, _: contextlib.nullcontext(kind(site, {}, file.parent)),
        ),
        "warn": lambda words: found.update(warning=words),
    }
    for name, check in vars(checks).items():
        try:
            if name.startswith("test_"):
                check(*(fixtures[key] for key in inspect.signature(check).parameters))
        except (AssertionError, pytest.skip.Exception) as error:
            found[name.removeprefix("test_")] = str(error)
    return found
