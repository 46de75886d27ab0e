"""Plain `molecule` with a user's own Podman and Docker, beside that user's other containers.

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
SQUID = "molecule test -s squid"


@pytest.fixture(scope="module")
def workstation():
    session = Session(f"workstation-{os.getpid()}")
    try:
        session.start()
        machine = Workstation(session)
        machine.start()
        for engine in ENGINES:
            fill_store(machine, engine)
        yield machine
    finally:
        session.stop()


def fill_store(workstation, engine):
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


def contents(workstation):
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
    before = contents(workstation)
    assert before.count("precious") == 4
    yield
    assert contents(workstation) == before


def refusal(workstation, command):
    done = workstation.run(command)
    assert done.returncode != 0
    assert "Traceback" not in done.stdout
    assert "Set up what the installer" not in done.stdout
    return " ".join(done.stdout.split())


def run_documented_scenario(workstation, command):
    assert f"\n{command}\n" in section("guides/test-with-molecule.md", "Test b2ct's roles")
    output = workstation.output(command)
    assert re.search(r"\b\d+ passed in ", output)
    assert "Images: almalinux:9, debian:13." in output
    return output


def test_squid_runs_with_rootless_podman(workstation):
    output = run_documented_scenario(workstation, SQUID)
    assert "Engine: rootless podman. Extra privileges: none." in output


def test_squid_runs_with_docker(workstation):
    output = run_documented_scenario(workstation, "B2CT_ENGINE=docker molecule test -s squid")
    assert "Engine: rootful docker. Extra privileges: SYS_ADMIN to start systemd." in output


def test_a_scenario_that_needs_privileges_says_so_before_it_creates_anything(workstation):
    output = refusal(workstation, "molecule create -s tls")
    assert "needs privileges (SYS_ADMIN), but podman is rootless" in output
    assert "TASK [Create the images" not in output


def test_an_unavailable_image_names_its_variable_and_the_offline_fallback(workstation):
    # The workstation's Podman refuses docker.io without contacting it.
    output = refusal(workstation, "B2CT_IMAGE_el9=almalinux:9.6 molecule create -s squid")
    assert "The image almalinux:9.6 is not available. Set B2CT_IMAGE_el9" in output
    assert "make molecule SCENARIO=squid" in output


@pytest.mark.parametrize("engine", ENGINES)
def test_a_container_with_the_name_of_a_node_survives(workstation, engine):
    workstation.output(f"{engine} rename database node1")
    try:
        output = refusal(workstation, f"B2CT_ENGINE={engine} molecule test -s squid")
    finally:
        workstation.output(f"{engine} rename node1 database")
    assert "These container names are in use: node1." in output


@pytest.mark.parametrize("engine", ENGINES)
def test_a_subnet_that_is_in_use_is_refused(workstation, engine):
    output = refusal(workstation, f"B2CT_ENGINE={engine} molecule create -s mariadb")
    assert "the network service has 10.89.0.0/24" in output


def unpack_podman_collection(folder):
    """Take containers.podman from Debian's package, so that the test needs no Ansible Galaxy."""
    subprocess.run(["apt-get", "-qq", "download", "ansible"], cwd=folder, check=True)
    unpack = "dpkg-deb --fsys-tarfile ansible_*.deb | tar -x --wildcards '*/containers/podman/*'"
    subprocess.run(unpack, shell=True, cwd=folder, check=True)


def test_the_how_to_on_testing_your_own_roles(workstation):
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
