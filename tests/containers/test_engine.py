"""How plain `molecule` chooses its engine and images, and what it refuses."""

import re
import subprocess

import pytest

from tests.containers import images, official, requirements, steps, verify
from tests.containers.engine import (
    UNMASK_SYSCTL,
    Container,
    EngineInfo,
    Podman,
    ScenarioError,
    chosen_engine,
)
from tests.containers.places import SCENARIOS
from tests.support.pages import section

MOLECULE_DOCS = section("guides/test-with-molecule.md", "Test b2ct's roles")


def make_container(**fields):
    return Container("node1", "node1", "10.89.0.21", "debian13", **fields)


@pytest.fixture
def fake_programs(tmp_path, monkeypatch):
    """Return a function that puts mock programs, which print nothing, on an empty PATH."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("MOLECULE_SCENARIO_NAME", "squid")
    monkeypatch.delenv("B2CT_ENGINE", raising=False)

    def add(*programs):
        for program in programs:
            (tmp_path / program).symlink_to("/bin/true")

    return add


def test_podman_is_preferred_unless_b2ct_engine_selects_docker(fake_programs, monkeypatch):
    fake_programs("docker")
    assert chosen_engine().program == "docker"
    fake_programs("podman")
    assert chosen_engine().program == "podman"
    monkeypatch.setenv("B2CT_ENGINE", "docker")
    assert chosen_engine().program == "docker"


def test_session_uses_podman_regardless_of_b2ct_engine(fake_programs, monkeypatch):
    fake_programs("docker", "podman")
    monkeypatch.setenv("B2CT_ENGINE", "docker")
    monkeypatch.setenv("B2CT_SESSION", "base-1")
    assert chosen_engine().program == "podman"


@pytest.mark.parametrize(
    ("engine", "message"), [("lxc", "set it to podman or docker"), ("docker", "not installed")]
)
def test_an_unusable_engine_is_refused(fake_programs, monkeypatch, engine, message):
    fake_programs("podman")
    monkeypatch.setenv("B2CT_ENGINE", engine)
    with pytest.raises(ScenarioError, match=message):
        chosen_engine()


def test_each_scenario_and_checkout_has_its_own_label(fake_programs, monkeypatch, tmp_path):
    fake_programs("podman")
    labels = {chosen_engine().label}
    monkeypatch.setenv("MOLECULE_SCENARIO_NAME", "tls")
    labels.add(chosen_engine().label)
    monkeypatch.setattr("tests.containers.engine.ROOT", tmp_path)
    labels.add(chosen_engine().label)
    assert len(labels) == 3


def test_base_images_default_to_documented_ones_and_can_be_overridden(monkeypatch):
    defaults = {name: official.base_image(name) for name in images.ALL}
    assert defaults == {"debian12": "debian:12", "debian13": "debian:13", "el9": "almalinux:9"}
    for name, image in defaults.items():
        assert f"| `B2CT_IMAGE_{name}` | `{image}` |" in MOLECULE_DOCS
    monkeypatch.setenv("B2CT_IMAGE_el9", "rockylinux:9")
    assert official.base_image("el9") == "rockylinux:9"


@pytest.mark.parametrize(
    ("container", "privilege"),
    [
        (make_container(capabilities=["NET_RAW", "SYS_NICE"]), "SYS_NICE"),
        (make_container(options=[UNMASK_SYSCTL, "--shm-size=1m"]), "a writable /proc/sys"),
        (make_container(options=["--device=/dev/net/tun"]), "/dev/net/tun"),
    ],
)
def test_extra_privilege_is_reported_if_rootful_and_refused_if_rootless(container, privilege):
    engine = Podman("test", "test")
    engine.info = lambda: EngineInfo(rootless=False, cgroup_v2=True)
    assert requirements.check_privileges(engine, "x", [container]).endswith(f": {privilege}.")
    engine.info = lambda: EngineInfo(rootless=True, cgroup_v2=True)
    with pytest.raises(ScenarioError, match=rf"needs privileges \({privilege}\)"):
        requirements.check_privileges(engine, "x", [container])


def test_the_sudo_hint_keeps_the_chosen_image(monkeypatch):
    """sudo drops the environment, so the suggested command must set B2CT_IMAGE_el9 again."""
    monkeypatch.setenv("B2CT_IMAGE_el9", "rockylinux:9")
    engine = Podman("test", "test")
    engine.info = lambda: EngineInfo(rootless=True, cgroup_v2=True)
    with pytest.raises(ScenarioError, match='"B2CT_IMAGE_el9=rockylinux:9" molecule test'):
        requirements.check_privileges(engine, "x", [make_container(capabilities=["SYS_NICE"])])


def test_rootful_engine_refuses_subnet_that_overlaps_host_route(fake_programs, tmp_path):
    """A mock ``ip`` reports a VPN route to 10.89.0.0/16. Only a rootful engine would hide it."""
    routes = '[{"dst": "default", "dev": "eth0"}, {"dst": "10.89.0.0/16", "dev": "tun0"}]'
    (tmp_path / "ip").write_text(f"#!/bin/sh\necho '{routes}'\n")
    (tmp_path / "ip").chmod(0o755)
    engine = Podman("test", "test")
    engine.all_containers = engine.own_containers = engine.subnets = dict
    engine.info = lambda: EngineInfo(rootless=True, cgroup_v2=True)
    requirements.check_conflicts(engine, [make_container()], "10.89.0.0/24")
    engine.info = lambda: EngineInfo(rootless=False, cgroup_v2=True)
    requirements.check_conflicts(engine, [make_container()], "10.189.0.0/24")
    with pytest.raises(ScenarioError, match="the network on tun0 has"):
        requirements.check_conflicts(engine, [make_container()], "10.89.0.0/24")


def test_rootless_containers_need_cgroup_v2():
    engine = Podman("test", "test")
    engine.info = lambda: EngineInfo(rootless=False, cgroup_v2=False)
    assert "rootful" in requirements.check_privileges(engine, "x", [make_container()])
    engine.info = lambda: EngineInfo(rootless=True, cgroup_v2=False)
    with pytest.raises(ScenarioError, match="needs cgroup v2"):
        requirements.check_privileges(engine, "x", [make_container()])


def test_host_check_lists_missing_programs(fake_programs):
    """The scenario site builds packages, so it needs more programs than the scenario squid."""
    fake_programs("ssh", "python", "b2ct", "gpg", "openssl", "dpkg-deb")
    requirements.check_host("squid")
    with pytest.raises(ScenarioError, match="needs createrepo_c, rpmbuild, rpmsign on the PATH"):
        requirements.check_host("site")


@pytest.mark.parametrize("scenario", requirements.RUNNER_ONLY)
def test_a_scenario_that_changes_its_host_needs_the_runner(scenario, fake_programs):
    """Plain `molecule` must refuse it and point to b2ct's runner, and the guide must list it."""
    assert f"`{scenario}`" in re.search(r"\*b2ct's runner:[^.]*", MOLECULE_DOCS)[0]
    with pytest.raises(ScenarioError, match=f"sudo make molecule SCENARIO={scenario}"):
        requirements.check_host(scenario)


def test_the_scenarios_that_the_docs_call_rootless_ask_for_no_privilege():
    names = re.findall(r"`(\w+)`", re.search(r"\*No privileges:[^.]*", MOLECULE_DOCS)[0])
    assert "squid" in names
    for name in names:
        files = SCENARIOS.glob(f"{name}/inventory/**/*.yml")
        inventory = "".join(file.read_text() for file in files)
        assert inventory
        assert not re.search("test_capabilities|test_options", inventory), name


def test_molecule_guide_lists_untested_configurations():
    (not_run,) = re.findall(r"\*\*Not run:\*\*(.*)", MOLECULE_DOCS, re.S)
    for subject in ("registry", "AlmaLinux", "GitHub"):
        assert subject in not_run


def test_ssh_reaches_only_the_containers_of_the_scenario(tmp_path):
    """The mock engine has only node1. Any other address gets the ProxyCommand ``false``."""
    engine = Podman("test", "test")
    engine.run = lambda *_: "node1 0123abcd"
    steps.set_up_ssh(engine, [make_container()], tmp_path)

    def proxy_command(host):
        argv = ["ssh", "-G", "-F", tmp_path / "relay_config", host]  # only prints the settings
        return re.search("proxycommand (.*)", subprocess.check_output(argv, text=True))[1]

    assert proxy_command("10.89.0.21").startswith("podman exec -i 0123abcd ")
    assert proxy_command("10.89.0.22") == "false"


def test_verify_refuses_containers_without_the_label(fake_programs, tmp_path):
    """The fake podman prints nothing, so no container has the scenario's label."""
    fake_programs("podman")
    with pytest.raises(ScenarioError, match="no container node1 in podman"):
        verify.use_engine(["node1"], tmp_path)
