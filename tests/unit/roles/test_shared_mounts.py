"""Tests that shared file systems are mounted nosuid,nodev, so a file server cannot grant root."""

from __future__ import annotations

from pathlib import Path

import jinja2
import pytest

from tests.support.ansible.templates import evaluate, load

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


ONE_CONTEXT = "noatime,nosuid,nodev,context=system_u:object_r:svirt_image_t:s0"


@pytest.mark.parametrize(
    ("family", "configured", "expected"),
    [
        ("Debian", None, "noatime,nosuid,nodev"),
        ("RedHat", None, ONE_CONTEXT),
        ("RedHat", ONE_CONTEXT, ONE_CONTEXT),
        ("RedHat", "noatime,nosuid,nodev", "noatime,nosuid,nodev"),
        ("Debian", "noatime", "noatime"),
    ],
)
def test_gfs2_gets_its_options_unless_that_would_force_a_remount(
    family: str, configured: str | None, expected: str
) -> None:
    """Pacemaker would remount the file system if an existing resource's options changed."""
    variables = load(ROLES / "san/vars/main.yml") | load(ROLES / f"san/vars/{family}.yml")
    cib = f'<primitive id="shared-files">\n<nvpair value="{configured}"/>' if configured else "<a/>"
    variables["__san_configured"] = {"stdout": cib}
    (resource_group,) = variables["__san_resources"]
    assert evaluate(resource_group["members"][1]["parameters"]["options"], variables) == expected
