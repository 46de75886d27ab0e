"""Tests that shared file systems are mounted nosuid,nodev, so a file server cannot grant root."""

from __future__ import annotations

from pathlib import Path

import jinja2
import pytest
import yaml

ROLES = Path(__file__).parents[3] / "roles"


def render_line(file: str, marker: str, **values: object) -> str:
    """Render the only line of a role's template that contains ``marker``."""
    (line,) = (
        candidate for candidate in (ROLES / file).read_text().splitlines() if marker in candidate
    )
    return jinja2.Template(line).render(values)


@pytest.mark.parametrize(
    ("options", "expected"), [([], "nofail,nosuid,nodev"), (["suid"], "nofail,nosuid,nodev,suid")]
)
def test_nfs_mount_is_nosuid_nodev_unless_site_overrides_it(
    options: list[str], expected: str
) -> None:
    """When two options conflict, mount uses the last one."""
    unit = "nfs_client/templates/etc/systemd/system/nfs.mount.j2"
    values = {"__nfs_client_mount": {"options": options}}
    assert render_line(unit, "Options=", **values) == f"Options={expected}"


def test_worker_mounts_home_directories_nosuid_nodev() -> None:
    line = render_line("batch/templates/worker.cloud-config.j2", " nfs4 ", ansible_facts={})
    assert ",nosuid,nodev " in line


@pytest.mark.parametrize(
    ("cib_resources", "expected"),
    [
        ("<resources/>", "noatime,nosuid,nodev"),
        ('<primitive id="shared-files"><nvpair value="noatime,nosuid,nodev"/>', None),
        ('<primitive id="shared-files"><nvpair value="noatime"/>', "noatime"),
    ],
)
def test_gfs2_is_nosuid_nodev_unless_that_would_force_a_remount(
    cib_resources: str, expected: str | None
) -> None:
    """Pacemaker would remount the file system if an existing resource's options changed.

    ``cib_resources`` is the current configuration. ``expected`` None stands for
    noatime,nosuid,nodev.
    """
    (resource_group,) = yaml.safe_load((ROLES / "san/vars/main.yml").read_text())["__san_resources"]
    options_template = jinja2.Template(resource_group["members"][1]["parameters"]["options"])
    options = options_template.render({"__san_configured": {"stdout": cib_resources}})
    assert options == (expected or "noatime,nosuid,nodev")
