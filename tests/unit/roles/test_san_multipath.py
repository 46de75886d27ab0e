"""Tests of multipath settings, from site.yml to Debian's real multipath and ``b2ct verify``."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from b2ct.inventory.roles.san import host_variables
from b2ct.load import load_site
from b2ct.verify.checks import test_san
from tests.support.clusters.drbd import rendered
from tests.support.debs import unpack_with_dependencies
from tests.support.sites.san_cluster import VALID_SAN_SITE
from tests.support.sites.site_texts import problems_of

ROLE = Path(__file__).parents[3] / "roles/san"
ALL_SETTINGS = """{no_path_retry: 30, path_selector: round-robin 0, path_grouping_policy: multibus,
    prio: alua, prio_args: exclusive_pref_bit, failback: 30, features: 2 pg_init_retries 50,
    rr_weight: priorities, rr_min_io_rq: 8, max_sectors_kb: 1024, path_checker: directio,
    detect_checker: true, fast_io_fail_tmo: off, dev_loss_tmo: infinity, eh_deadline: 10}"""
OVERLAY_ETC = 'mount -n -t overlay -o "lowerdir=$0:/etc" etc /etc && exec "$@"'


def site_text(settings):
    return VALID_SAN_SITE.replace("  luns:\n", f"  multipath: {settings}\n  luns:\n")


def role_variables(folder, settings):
    (folder / "site.yml").write_text(site_text(settings))
    site = load_site(folder)
    defaults = yaml.safe_load((ROLE / "defaults/main.yml").read_text())
    return defaults | host_variables(site, site.resolved["node1"])


def multipath_conf(folder, settings, built_in=""):
    """Render multipath.conf; ``built_in`` is multipath's dump of its built-in settings."""
    values = role_variables(folder, settings) | yaml.safe_load((ROLE / "vars/main.yml").read_text())
    values |= {"__san_named": values["san_luns"], "__san_built_in": {"stdout": built_in}}
    return rendered(ROLE / "templates/etc/multipath.conf.j2", values | {"ansible_managed": ""})


@pytest.fixture(scope="module")
def effective_config(tmp_path_factory):
    """Provide a function that returns the overrides and LUN sections of ``multipath -t``."""
    if os.geteuid():
        pytest.skip("mount namespaces need root")
    debs = unpack_with_dependencies(tmp_path_factory.mktemp("debs"), "multipath-tools")
    libraries = ":".join({str(file.parent) for file in debs.rglob("*.so*")})

    def read(folder, settings):
        (folder / "multipath.conf").write_text(multipath_conf(folder, settings))
        program = next(debs.rglob("sbin/multipath"))
        result = subprocess.run(
            ["unshare", "--mount", "sh", "-c", OVERLAY_ETC, folder, program, "-t"],
            env=os.environ | {"LD_LIBRARY_PATH": libraries},
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        assert not re.search("multipath.conf|invalid", result.stdout + result.stderr)
        sections = result.stdout.partition("\noverrides {")[2].split("\tmultipath {")
        return [dict(re.findall(r'(?m)^\t+(\w+) "?([^"\n]*)', section)) for section in sections]

    return read


@pytest.mark.slow
def test_no_path_retry_is_set_per_lun_to_override_built_in_defaults(effective_config, tmp_path):
    """With no multipath settings in site.yml, both LUNs get b2ct's default of 12 retries."""
    overrides, *luns = effective_config(tmp_path, "{}")
    assert overrides == {}
    assert [lun["no_path_retry"] for lun in luns] == ["12", "12"]


@pytest.mark.slow
def test_multipath_accepts_every_setting(effective_config, tmp_path):
    """multipath must read back every value. With ``prio``, the role adds ``detect_prio no``."""
    overrides, first_lun, _ = effective_config(tmp_path, ALL_SETTINGS)
    expected = {name: str(value) for name, value in yaml.safe_load(ALL_SETTINGS).items()}
    expected |= {"fast_io_fail_tmo": "off", "detect_checker": "yes", "detect_prio": "no"}
    assert overrides | first_lun == expected | {"wwid": first_lun["wwid"], "alias": "disk1"}


def test_grouping_policy_disables_detect_pgpolicy_on_newer_multipath(tmp_path):
    """A newer multipath is recognized by ``detect_pgpolicy`` among its built-in settings."""
    text = multipath_conf(tmp_path, "{path_grouping_policy: multibus}", 'detect_pgpolicy "yes"')
    assert 'overrides {\n    detect_pgpolicy "no"\n}' in text


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("{no_path_retry: queue}", "no_path_retry: a member that loses all paths would keep its"),
        ("{features: 1 pg_init_retries 50}", "features: it begins with 1, but 2 words follow"),
        ("{path_selector: round-robin}", "round-robin 0"),
        ("{failbak: 30}", "did you mean 'failback'"),
        ("{failback: soon}", "immediate"),
    ],
)
def test_invalid_multipath_settings_are_refused(tmp_path, settings, message):
    (problem,) = problems_of(tmp_path, site_text(settings))
    assert message in problem


@pytest.mark.parametrize(
    ("settings", "in_effect", "passes"),
    [
        ("{}", "12 chk", True),
        ("{}", "on", False),
        ("{no_path_retry: 30}", "12 chk", False),
        ("{no_path_retry: fail}", "off", True),
    ],
)
def test_verify_compares_no_path_retry_with_the_value_in_effect(
    tmp_path, settings, in_effect, passes
):
    """``in_effect`` is the queueing state that multipathd shows for disk2.

    "12 chk" is 12 retries (the default), "on" queues forever, and "off" fails at once.
    """
    values = role_variables(tmp_path, settings)
    maps = f"3600aaaa on\n{values['san_luns']['disk2']['wwid']} {in_effect}"
    host = SimpleNamespace(check_output=lambda *_: maps)
    if passes:
        test_san.test_queueing(host, values)
    else:
        with pytest.raises(AssertionError, match=f"disk2 has '{in_effect}'"):
            test_san.test_queueing(host, values)
