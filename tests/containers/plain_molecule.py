"""Plain `molecule` works with a user's own Podman or Docker, and spares the other containers.

Minimal images are imported under the official names; almalinux:9 is the EL-like image.
Only `make plain-molecule-test` runs this file.
"""

import os
import re
import shlex
import subprocess

import pytest

from tests.containers.session import Session
from tests.containers.workstation import Workstation
from tests.support.pages import section

ENGINES = ("podman", "docker")
SQUID_TEST_COMMAND = "molecule test -s squid"


@pytest.fixture(scope="module")
def workstation():
    """Yield a workstation whose Podman and Docker already hold a user's containers and data."""
    session = Session(f"workstation-{os.getpid()}")
    try:
        session.start()
        station = Workstation(session)
        station.start()
        for engine in ENGINES:
            create_user_containers(station, engine)
        yield station
    finally:
        session.stop()


def create_user_containers(workstation, engine):
    """Give an engine the base images, and a user's own network, volumes and containers."""
    for command in (
        "import /srv/files/debian.tar docker.io/library/debian:13",
        "import /srv/files/almalinux.tar docker.io/library/almalinux:9",
        "network create --subnet=10.89.0.0/24 service",
        "volume create unused",
        "create --name=stopped debian:13 true",
        "run --detach --name=database --volume=data:/data --volume=/anonymous debian:13 sleep inf",
        "exec database sh -c 'echo precious | tee /data/file /anonymous/file'",
    ):
        workstation.output(f"{engine} {command}")


def engine_contents(workstation):
    """Return both engines' containers, volumes, networks, image IDs and volume data, sorted."""
    commands = (
        "ps --all --quiet",
        "volume ls --quiet",
        "network ls --quiet",
        "image inspect --format={{.Id}} debian:13 almalinux:9",
        "exec database cat /data/file /anonymous/file",
    )
    script = "\n".join(f"{engine} {command}" for engine in ENGINES for command in commands)
    return sorted(workstation.output(script).split())


@pytest.fixture(autouse=True)
def unrelated_containers_and_volumes_survive(workstation):
    """Fail a test that changes the user's own containers, volumes, networks or images.

    Each of the two engines has two files with the word "precious".
    """
    before = engine_contents(workstation)
    assert before.count("precious") == 4
    yield
    assert engine_contents(workstation) == before


def failure_output(workstation, command):
    """Run a command that must fail early and without a traceback; return its output."""
    result = workstation.run(command)
    assert result.returncode != 0
    assert "Traceback" not in result.stdout
    assert "Set up what the installer" not in result.stdout
    return " ".join(result.stdout.split())


def run_documented_scenario(workstation, command):
    """Run a molecule command that the guide must show; check its tests and return its output."""
    assert f"\n{command}\n" in section("guides/test-with-molecule.md", "Test b2ct's roles")
    output = workstation.output(command)
    assert re.search(r"\b\d+ passed in ", output)
    assert "Images: almalinux:9, debian:13." in output
    return output


def test_squid_runs_with_rootless_podman(workstation):
    output = run_documented_scenario(workstation, SQUID_TEST_COMMAND)
    assert "Engine: rootless podman. Extra privileges: none." in output


def test_squid_runs_with_docker(workstation):
    output = run_documented_scenario(workstation, "B2CT_ENGINE=docker molecule test -s squid")
    assert "Engine: rootful docker. Extra privileges: SYS_ADMIN to start systemd." in output


def test_privileged_scenario_is_refused_early_with_rootless_podman(workstation):
    output = failure_output(workstation, "molecule create -s tls")
    assert "needs privileges (SYS_ADMIN), but podman is rootless" in output
    assert "TASK [Create the images" not in output


def test_unavailable_image_error_shows_variable_and_offline_fallback(workstation):
    # The workstation's Podman refuses docker.io without contacting it.
    output = failure_output(workstation, "B2CT_IMAGE_el9=almalinux:9.6 molecule create -s squid")
    assert "The image almalinux:9.6 is not available. Set B2CT_IMAGE_el9" in output
    assert "make molecule SCENARIO=squid" in output


@pytest.mark.parametrize("engine", ENGINES)
def test_user_container_named_like_a_node_is_reported_and_kept(workstation, engine):
    workstation.output(f"{engine} rename database node1")
    try:
        output = failure_output(workstation, f"B2CT_ENGINE={engine} molecule test -s squid")
    finally:
        workstation.output(f"{engine} rename node1 database")
    assert "These container names are in use: node1." in output


@pytest.mark.parametrize("engine", ENGINES)
def test_a_subnet_that_is_in_use_is_refused(workstation, engine):
    """The user's own network "service" already has the subnet that the scenario needs."""
    output = failure_output(workstation, f"B2CT_ENGINE={engine} molecule create -s mariadb")
    assert "the network service has 10.89.0.0/24" in output


def unpack_podman_collection(folder):
    """Take containers.podman from Debian's package, so that the test needs no Ansible Galaxy."""
    subprocess.run(["apt-get", "-qq", "download", "ansible"], cwd=folder, check=True)
    unpack = "dpkg-deb --fsys-tarfile ansible_*.deb | tar -x --wildcards '*/containers/podman/*'"
    subprocess.run(unpack, shell=True, cwd=folder, check=True)


def test_documented_steps_for_testing_own_roles_work(workstation):
    """Write the guide's YAML files and run its commands, except the installation from Galaxy."""
    page = section("guides/test-with-molecule.md", "Test your own roles")
    _install, create_site, run_test = re.findall(r"```sh\n(.*?)```", page, re.S)
    unpack_podman_collection(workstation.files)
    script = [
        "export ANSIBLE_COLLECTIONS_PATH=/srv/files/usr/lib/python3/dist-packages",
        "ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519",
        "mkdir ~/site",
        "cd ~/site",
        create_site,
    ]
    for file, text in re.findall(r"```yaml\n# (\S+)\n(.*?)```", page, re.S):
        script.append(f"printf %s {shlex.quote(text)} | install -D -m 644 /dev/stdin {file}")
    output = workstation.output("\n".join([*script, run_test]))
    assert re.search(r"Greet the admins\] \*+\nchanged: ", output)
    assert re.search(r"Look for the greeting\] \*+\nok: ", output)
