"""Tests that DRBD tuning options get from site.yml to the real drbdadm of DRBD 8.4 and 9."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from jinja2 import Environment

from b2ct.inventory.roles.pair import host_variables
from b2ct.load import load_site
from b2ct.model.clusters.ha import DRBD_TUNING
from tests.support.sites.site_texts import problems_of

ROOT = Path(__file__).parents[3]
MINIMUM_SETTINGS = {
    "c_min_rate": "1KiB", "c_fill_target": "1KiB", "c_plan_ahead": 0, "al_extents": 67,
    "max_buffers": 32, "max_epoch_size": 1, "sndbuf_size": "32KiB", "rcvbuf_size": "32KiB",
}  # fmt: skip
MAXIMUM_SETTINGS = {
    "c_min_rate": "4GiB/s", "c_fill_target": "512MiB", "c_plan_ahead": 300, "al_extents": 6433,
    "max_buffers": 131072, "max_epoch_size": 20000, "sndbuf_size": "10MiB", "rcvbuf_size": "10MiB",
}  # fmt: skip


def site_text(settings):
    """Return the site.yml of the lab site ha2p, with ``settings`` added under ``ha``."""
    site = yaml.safe_load((ROOT / "tests/lab/sites/ha2p/site.yml").read_text())
    site["ha"] |= settings
    return yaml.safe_dump(site, sort_keys=False)


def write_resource_file(folder, settings, family):
    """Render control1's DRBD resource file for an OS family, and return its path."""
    (folder / "site.yml").write_text(site_text(settings))
    site = load_site(folder)
    variables = host_variables(site, site.resolved["control1"])
    variables |= yaml.safe_load((ROOT / f"roles/drbd/vars/{family}.yml").read_text())
    variables["drbd_nodes"][0]["name"] = os.uname().nodename
    variables |= {
        "item": variables["drbd_resources"][0],
        "__drbd_password": "x",
        "ansible_managed": "",
    }
    variables["__drbd_read"] = {"stdout": ""}
    environment = Environment(trim_blocks=True)
    environment.filters["comment"] = str
    environment.tests["version"] = lambda version, minimum, _: float(version) >= float(minimum)
    template = (ROOT / "roles/drbd/templates/etc/drbd.d/resource.res.j2").read_text()
    file = folder / "database.res"
    file.write_text(environment.from_string(template).render(variables))
    return file


@pytest.mark.parametrize(("family", "version"), [("Debian", "0x08040b"), ("RedHat", "0x090303")])
@pytest.mark.parametrize("settings", [MINIMUM_SETTINGS, MAXIMUM_SETTINGS])
def test_drbdadm_accepts_every_tuning_option_at_its_limits(tmp_path, family, version, settings):
    """``version`` makes drbdadm assume the kernel module of DRBD 8.4.11 or 9.3.3."""
    assert settings.keys() == DRBD_TUNING
    program = "/lib/drbd/drbdadm-84" if family == "Debian" else "drbdadm"
    file = write_resource_file(tmp_path, settings, family)
    result = subprocess.run(
        [program, "--dry-run", "--config-file", file, "up", "database"],
        env=os.environ | {"DRBD_DRIVER_VERSION_OVERRIDE": version},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr
    assert ("new-peer" in result.stdout) == (family == "RedHat"), "the parser of that version"
    drbdsetup_options = dict(re.findall(r"--([\w-]+)=(\S+)", result.stdout))
    assert drbdsetup_options["protocol"] == "C"
    assert drbdsetup_options["max-buffers"] == str(settings["max_buffers"])
    assert drbdsetup_options["c-min-rate"] == ("1k" if settings is MINIMUM_SETTINGS else "4194304k")
    assert {name.replace("_", "-") for name in settings} <= drbdsetup_options.keys()


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("max_buffers", 131073, "131072"),
        ("sndbuf_size", "11MiB", "the maximum is 10 MiB"),
        ("protocol", "A", "unknown setting"),
    ],
)
def test_unknown_or_too_large_tuning_option_is_refused(tmp_path, name, value, message):
    (problem,) = problems_of(tmp_path, site_text({name: value}))
    assert name in problem and message in problem
