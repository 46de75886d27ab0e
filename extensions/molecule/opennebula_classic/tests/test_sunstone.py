"""OpenNebula 6.10: Sunstone is at the front-end's root URL, and the scheduler is its own unit."""

testinfra_hosts = ["ssh://control1"]
GET_ROOT_SCRIPT = r"""
import sys, urllib.request
print(urllib.request.urlopen("https://cloud.scenario.example.org/", timeout=20).read().decode())
"""


def test_sunstone_login_page_is_served_at_root_url(host):
    assert "OpenNebula Sunstone Login" in host.check_output("python3 -c %s", GET_ROOT_SCRIPT)


def test_scheduler_unit_is_running(host):
    assert host.service("opennebula-scheduler").is_running


def test_installed_opennebula_is_version_6_10(host):
    assert "6.10" in host.check_output("rpm -q --queryformat '%{VERSION}' opennebula")
