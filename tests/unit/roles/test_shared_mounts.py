"""A file server cannot give anybody root on the machines that mount its folders."""

from __future__ import annotations

from pathlib import Path

import jinja2
import pytest
import yaml

ROLES = Path(__file__).parents[3] / "roles"


def rendered(file: str, start: str, **values: object) -> str:
    (line,) = (one for one in (ROLES / file).read_text().splitlines() if start in one)
    return jinja2.Template(line).render(values)


@pytest.mark.parametrize(
    ("options", "expected"), [([], "nofail,nosuid,nodev"), (["suid"], "nofail,nosuid,nodev,suid")]
)
def test_nfs(options: list[str], expected: str) -> None:
    """Of two opposite options, mount takes the last."""
    unit = "nfs_client/templates/etc/systemd/system/nfs.mount.j2"
    values = {"__nfs_client_mount": {"options": options}}
    assert rendered(unit, "Options=", **values) == f"Options={expected}"


def test_the_homes_on_a_worker() -> None:
    line = rendered("batch/templates/worker.cloud-config.j2", " nfs4 ", ansible_facts={})
    assert ",nosuid,nodev " in line


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ("<resources/>", "noatime,nosuid,nodev"),
        ('<primitive id="shared-files"><nvpair value="noatime,nosuid,nodev"/>', None),
        ('<primitive id="shared-files"><nvpair value="noatime"/>', "noatime"),
    ],
)
def test_gfs2_unless_pacemaker_would_mount_it_again(resources: str, expected: str | None) -> None:
    (shared,) = yaml.safe_load((ROLES / "san/vars/main.yml").read_text())["__san_resources"]
    options = jinja2.Template(shared["members"][1]["parameters"]["options"])
    found = options.render({"__san_configured": {"stdout": resources}})
    assert found == (expected or "noatime,nosuid,nodev")
