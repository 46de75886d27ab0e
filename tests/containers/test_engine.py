"""How plain `molecule` chooses its engine and images, and what it refuses."""

import re
import subprocess

import pytest

from tests.containers import images, official, requirements, runner, steps, verify
from tests.containers.engine import (
    UNMASK_SYSCTL,
    Container,
    Info,
    Podman,
    ScenarioError,
    chosen_engine,
)
from tests.containers.places import SCENARIOS
from tests.support.pages import section

PAGE = section("guides/test-with-molecule.md", "Test b2ct's roles")


def node(**fields):
    return Container("node1", "node1", "10.89.0.21", "debian13", **fields)


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that puts mock programs, which print nothing, on an empty PATH."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("MOLECULE_SCENARIO_NAME", "squid")
    monkeypatch.delenv("B2CT_ENGINE", raising=False)

    def add(*programs):
        for program in programs:
            (tmp_path / program).symlink_to("/bin/true")

    return add


def test_a_variable_chooses_the_engine(install, monkeypatch):
    install("docker")
    assert chosen_engine().program == "docker"
    install("podman")
    assert chosen_engine().program == "podman"
    monkeypatch.setenv("B2CT_ENGINE", "docker")
    assert chosen_engine().program == "docker"


def test_the_runner_ignores_the_engine_of_the_user(install, monkeypatch):
    install("docker", "podman")
    monkeypatch.setenv("B2CT_ENGINE", "docker")
    monkeypatch.setenv("B2CT_SESSION", "base-1")
    assert chosen_engine().program == "podman"


@pytest.mark.parametrize(
    ("engine", "message"), [("lxc", "set it to podman or docker"), ("docker", "not installed")]
)
def test_an_unusable_engine_is_refused(install, monkeypatch, engine, message):
    install("podman")
    monkeypatch.setenv("B2CT_ENGINE", engine)
    with pytest.raises(ScenarioError, match=message):
        chosen_engine()


def test_each_scenario_and_checkout_has_its_own_label(install, monkeypatch, tmp_path):
    install("podman")
    labels = {chosen_engine().label}
    monkeypatch.setenv("MOLECULE_SCENARIO_NAME", "tls")
    labels.add(chosen_engine().label)
    monkeypatch.setattr("tests.containers.engine.ROOT", tmp_path)
    labels.add(chosen_engine().label)
    assert len(labels) == 3


def test_the_defaults_are_the_official_images_and_a_variable_chooses_another(monkeypatch):
    defaults = {name: official.base_image(name) for name in images.ALL}
    assert defaults == {"debian12": "debian:12", "debian13": "debian:13", "el9": "almalinux:9"}
    for name, image in defaults.items():
        assert f"| `B2CT_IMAGE_{name}` | `{image}` |" in PAGE
    monkeypatch.setenv("B2CT_IMAGE_el9", "rockylinux:9")
    assert official.base_image("el9") == "rockylinux:9"


@pytest.mark.parametrize(
    ("container", "privilege"),
    [
        (node(capabilities=["NET_RAW", "SYS_NICE"]), "SYS_NICE"),
        (node(options=[UNMASK_SYSCTL, "--shm-size=1m"]), "a writable /proc/sys"),
        (node(options=["--device=/dev/net/tun"]), "/dev/net/tun"),
    ],
)
def test_a_privilege_is_announced_to_root_and_refused_rootless(container, privilege):
    engine = Podman("test", "test")
    engine.info = lambda: Info(rootless=False, cgroup_v2=True)
    assert requirements.check_privileges(engine, "x", [container]).endswith(f": {privilege}.")
    engine.info = lambda: Info(rootless=True, cgroup_v2=True)
    with pytest.raises(ScenarioError, match=rf"needs privileges \({privilege}\)"):
        requirements.check_privileges(engine, "x", [container])


def test_the_sudo_hint_keeps_the_chosen_image(monkeypatch):
    monkeypatch.setenv("B2CT_IMAGE_el9", "rockylinux:9")
    engine = Podman("test", "test")
    engine.info = lambda: Info(rootless=True, cgroup_v2=True)
    with pytest.raises(ScenarioError, match='"B2CT_IMAGE_el9=rockylinux:9" molecule test'):
        requirements.check_privileges(engine, "x", [node(capabilities=["SYS_NICE"])])


def test_a_rootful_bridge_hides_no_route_of_the_host(install, tmp_path):
    routes = '[{"dst": "default", "dev": "eth0"}, {"dst": "10.89.0.0/16", "dev": "tun0"}]'
    (tmp_path / "ip").write_text(f"#!/bin/sh\necho '{routes}'\n")
    (tmp_path / "ip").chmod(0o755)
    engine = Podman("test", "test")
    engine.all_containers = engine.own_containers = engine.subnets = dict
    engine.info = lambda: Info(rootless=True, cgroup_v2=True)
    requirements.check_conflicts(engine, [node()], "10.89.0.0/24")
    engine.info = lambda: Info(rootless=False, cgroup_v2=True)
    requirements.check_conflicts(engine, [node()], "10.189.0.0/24")
    with pytest.raises(ScenarioError, match="the network on tun0 has"):
        requirements.check_conflicts(engine, [node()], "10.89.0.0/24")


def test_rootless_containers_need_cgroup_v2():
    engine = Podman("test", "test")
    engine.info = lambda: Info(rootless=False, cgroup_v2=False)
    assert "rootful" in requirements.check_privileges(engine, "x", [node()])
    engine.info = lambda: Info(rootless=True, cgroup_v2=False)
    with pytest.raises(ScenarioError, match="needs cgroup v2"):
        requirements.check_privileges(engine, "x", [node()])


def test_missing_programs_are_named(install):
    install("ssh", "python", "b2ct", "gpg", "openssl", "dpkg-deb")
    requirements.check_host("squid")
    with pytest.raises(ScenarioError, match="needs createrepo_c, rpmbuild, rpmsign on the PATH"):
        requirements.check_host("site")


@pytest.mark.parametrize("scenario", requirements.RUNNER_ONLY)
def test_a_scenario_that_changes_its_host_needs_the_runner(scenario, install):
    assert f"`{scenario}`" in re.search(r"\*b2ct's runner:[^.]*", PAGE)[0]
    with pytest.raises(ScenarioError, match=f"sudo make molecule SCENARIO={scenario}"):
        requirements.check_host(scenario)


def test_the_scenarios_with_the_real_opennebula_need_the_runner():
    assert set(runner.REAL) <= set(requirements.RUNNER_ONLY)


def test_the_scenarios_that_the_docs_call_rootless_ask_for_no_privilege():
    names = re.findall(r"`(\w+)`", re.search(r"\*No privileges:[^.]*", PAGE)[0])
    assert "squid" in names
    for name in names:
        files = SCENARIOS.glob(f"{name}/inventory/**/*.yml")
        inventory = "".join(file.read_text() for file in files)
        assert inventory
        assert not re.search("test_capabilities|test_options", inventory), name


def test_the_docs_say_what_has_not_been_run():
    (not_run,) = re.findall(r"\*\*Not run:\*\*(.*)", PAGE, re.S)
    for subject in ("registry", "AlmaLinux", "GitHub"):
        assert subject in not_run


def test_ssh_reaches_only_the_containers_of_the_scenario(tmp_path):
    engine = Podman("test", "test")
    engine.run = lambda *_: "node1 0123abcd"
    steps.set_up_ssh(engine, [node()], tmp_path)

    def proxy(host):
        argv = ["ssh", "-G", "-F", tmp_path / "relay_config", host]  # only prints the settings
        return re.search("proxycommand (.*)", subprocess.check_output(argv, text=True))[1]

    assert proxy("10.89.0.21").startswith("podman exec -i 0123abcd ")
    assert proxy("10.89.0.22") == "false"


def test_verify_refuses_containers_without_the_label(install, tmp_path):
    install("podman")
    with pytest.raises(ScenarioError, match="no container node1 in podman"):
        verify.use_engine(["node1"], tmp_path)
