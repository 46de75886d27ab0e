"""The precheck role, run by Ansible on hosts with various faults; and its helper functions."""

from __future__ import annotations

import os
import re
import socket
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest
import yaml
from ansible_collections.b2ct.cloud.plugins.module_utils.precheck import (
    ansible_version_problems,
    clock_problems,
    find_problems,
)
from ansible_collections.b2ct.cloud.plugins.modules import precheck as module

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.doubles.web_server import serve

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]

PLAY = """\
- name: Precheck
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  roles: [b2ct.cloud.precheck]
- name: What must not happen after a problem
  hosts: all
  gather_facts: false
  tasks:
    - name: Touch a file
      ansible.builtin.file: {path: "{{ flag }}", state: touch, mode: "0600"}
"""


def run_precheck(
    folder: Path, hosts: dict[str, object], *options: str
) -> subprocess.CompletedProcess[str]:
    """Run the precheck on these hosts, followed by a play that creates the file ``flag``."""
    (folder / "hosts.yml").write_text(yaml.safe_dump({"all": {"hosts": hosts}}))
    (folder / "play.yml").write_text(PLAY)
    return subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts.yml", "play.yml", *options],
        cwd=folder,
        env=os.environ | {"ANSIBLE_NOCOLOR": "1", "ANSIBLE_HOST_KEY_CHECKING": "false"},
        capture_output=True,
        text=True,
        check=False,
    )


def reported_problems(result: subprocess.CompletedProcess[str]) -> set[str]:
    """Return the output lines of the form ``host: problem; remedy``, without the remedy."""
    text = result.stdout + result.stderr
    return {line.partition("; ")[0] for line in text.splitlines() if re.match(r"h_\w+: ", line)}


def write_script(path: Path, text: str) -> str:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def shell_with_fake_command(folder: Path, program: str, script_body: str) -> str:
    """Return the path of a shell in whose PATH ``program`` is replaced by a script."""
    write_script(folder / program / program, script_body)
    return write_script(
        folder / f"sh-{program}", f'PATH={folder}/{program}:$PATH exec /bin/sh "$@"'
    )


@pytest.fixture
def listening_port() -> int:
    """Yield a local TCP port on which the test process listens."""
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        yield server.getsockname()[1]


def test_all_problems_of_all_hosts_are_reported_in_one_run(
    tmp_path: Path, listening_port: int
) -> None:
    """Every host but ``h_good`` is faulty in its own way, and the next play must not run.

    ``h_bad`` misses many requirements, ``h_snake`` has no Python, ``h_late`` has a slow clock,
    ``h_user`` cannot become root, ``h_old`` is too old for this ansible-core, and ``h_gone`` is
    unreachable. The play after the precheck would create the file ``flag``.
    """
    common = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "flag": str(tmp_path / "flag"),
    }
    program = Path("/proc/self/comm").read_text().strip()
    date_path = subprocess.run(["which", "date"], capture_output=True, text=True, check=True).stdout
    late_date_script = f'exec {date_path.strip()} --date="9000 seconds ago" "$@"'
    hosts: dict[str, object] = {
        "h_good": {
            **common,
            "precheck_names": ["localhost"],
            "precheck_mounts": ["/proc"],
            "precheck_ports": [{"port": listening_port, "programs": [program]}],
        },
        "h_bad": {
            **common,
            "precheck_family": "el",
            "precheck_major": 9,
            "precheck_names": ["no-such-name.invalid"],
            "precheck_repositories": ["http://127.0.0.1:9/el"],
            "precheck_mounts": [str(tmp_path)],
            "precheck_devices": ["/dev/b2ct/database"],
            "precheck_ports": [{"port": listening_port, "programs": ["squid"]}],
            "precheck_memory_mb": 99_999_999,
            "precheck_free_mb": {"/var/lib/one": 99_999_999},
        },
        "h_snake": {**common, "ansible_python_interpreter": "/no/such/python"},
        "h_late": {
            **common,
            "ansible_shell_executable": shell_with_fake_command(tmp_path, "date", late_date_script),
        },
        "h_user": {
            **common,
            "ansible_shell_executable": shell_with_fake_command(tmp_path, "id", "echo 1000"),
        },
        "h_old": {
            **common,
            "precheck_family": "el",
            "precheck_major": 8,
            "precheck_ansible_before": "2.17",
            "ansible_python_interpreter": "/no/such/python3.12",
        },
        "h_gone": {"ansible_host": "127.0.0.1", "ansible_port": 9, "flag": common["flag"]},
    }
    result = run_precheck(tmp_path, hosts, "--check")
    lines = reported_problems(result)
    assert result.returncode == 2
    expected = {
        "h_bad": [
            "it runs Debian GNU/Linux 12 (bookworm), not Enterprise Linux 9",
            "the name no-such-name.invalid does not resolve: Name or service not known",
            "the repository http://127.0.0.1:9/el cannot be reached:"
            " [Errno 111] Connection refused",
            f"nothing is mounted on {tmp_path}",
            "the volume /dev/b2ct/database does not exist",
            f"port tcp/{listening_port} is taken by {program}",
        ],
        "h_snake": ["it has no Python 3"],
        "h_old": [
            f"ansible-core {version('ansible-core')} cannot manage the packages of"
            " Enterprise Linux 8",
            "it has no Python 3",
        ],
        "h_user": ["Ansible cannot become root: 1000"],
    }
    for host, problems in expected.items():
        for problem in problems:
            assert f"{host}: {problem}" in lines, result.stdout + result.stderr
    patterns = (
        r"h_bad: it has ",
        r"h_bad: \d+ MiB are free for /var/lib/one, 99999999",
        # The time that the measurement takes reduces the reported clock offset.
        r"h_late: its clock is (9000|89\d\d)\.\d s behind the controller's",
        r"h_gone: it does not answer: ",
    )
    for pattern in patterns:
        assert any(re.match(pattern, line) for line in lines), pattern
    assert not any(line.startswith("h_good") for line in lines)
    assert (
        "h_old: it has no Python 3; install the package python3.12" in result.stdout + result.stderr
    )
    assert "14 problems on 6 nodes; nothing was changed." in result.stdout + result.stderr
    assert not (tmp_path / "flag").exists()


def test_play_continues_if_all_hosts_pass_the_precheck(tmp_path: Path) -> None:
    """The play after the precheck creates the file ``flag``, which is the only change."""
    healthy_host = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "flag": str(tmp_path / "flag"),
    }
    result = run_precheck(tmp_path, {"h_one": healthy_host, "h_two": healthy_host})
    assert result.returncode == 0, result.stdout + result.stderr
    assert "changed=0" not in result.stdout
    assert (tmp_path / "flag").exists()
    assert re.search(r"h_one +: ok=\d+ +changed=1 ", result.stdout)


def test_weak_passwords_of_a_plain_inventory_stop_the_play(tmp_path: Path) -> None:
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "flag": str(tmp_path / "flag"),
        "opennebula_frontend_password": "{{ '123456' * 2 }}",
        "mariadb_password": "{{ vault_that_this_host_lacks }}",
        "opennebula_objects_user_passwords": {"ada": 12345678, "bob": "xK9#mQ2p", "cy": "/CN=Cy"},
    }
    output = run_precheck(tmp_path, {"h_one": variables}).stdout
    assert re.findall(r"(?m)^vault.yml: (\S+) is easy to guess", output) == [
        *("opennebula_frontend_password", "opennebula_objects_user_passwords.ada"),
    ]
    assert "2 problems" in output
    assert "123456" not in output
    assert not (tmp_path / "flag").exists()


def test_missing_or_short_vault_secrets_stop_the_play_before_any_change(tmp_path: Path) -> None:
    """Several nodes need the same secrets. Each problem is reported once, without the value.

    The play after the precheck would create the file ``flag``. The second run has valid secrets and
    passes. The third has an encrypted vault.yml, but no password for it.
    """
    common = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "flag": str(tmp_path / "flag"),
        "precheck_secrets": [
            {
                "name": "vault_oneadmin_password",
                "variables": ["opennebula_frontend_password"],
            },
            {"name": "vault_opennebula_db_password"},
            {"name": "vault_fence_passwords", "keys": ["node1", "node2"]},
            {"name": "vault_host_key", "lines": True},
        ],
        "vault_host_key": "one\ntwo\n",
        "opennebula_frontend_password": "{{ vault_oneadmin_password }}",
        "vault_opennebula_db_password": "{{ 'hunter' ~ 2 }}",
        "vault_fence_passwords": {"node1": "hunter22"},
    }
    result = run_precheck(tmp_path, {"h_one": common, "h_two": common})
    output = result.stdout + result.stderr
    assert "vault_host_key" not in output
    assert result.returncode == 2, output
    assert "3 problems in vault.yml; nothing was changed." in output
    edit_hint = f"with: b2ct vault edit {tmp_path}/vault.yml"
    for line in (
        "vault_oneadmin_password is missing: the password of oneadmin, the administrator of"
        f" OpenNebula; add it {edit_hint}",
        "vault_opennebula_db_password is too short: it has 7 characters; give one of 12 or more"
        f" {edit_hint}",
        "vault_fence_passwords.node2 is missing: the password of the BMCs that fence the"
        f" nodes; add it {edit_hint}",
    ):
        assert output.splitlines().count(f"vault.yml: {line}") == 1, output
    assert "hunter2" not in output
    assert not (tmp_path / "flag").exists()

    with_valid_secrets = common | {
        "opennebula_frontend_password": "correct-horse",
        "vault_opennebula_db_password": "battery-staple",
        "vault_fence_passwords": {"node1": "a", "node2": "b"},
    }
    result = run_precheck(tmp_path, {"h_one": with_valid_secrets})
    assert result.returncode == 0, result.stdout + result.stderr

    (tmp_path / "vault.yml").write_text("$ANSIBLE_VAULT;1.1;AES256\n")
    without_vault_values = {
        name: value for name, value in common.items() if not name.startswith("vault_")
    }
    result = run_precheck(tmp_path, {"h_one": without_vault_values})
    assert "vault.yml: it is encrypted, and Ansible has no password for it" in result.stdout


# -- helper functions of the precheck --


def test_ansible_core_that_is_too_new_for_the_os_release_is_reported() -> None:
    """``ansible_before`` is the first ansible-core version that is too new, or "" for none."""
    requirements = {"family": "el", "major": 8, "ansible_before": "2.17"}
    assert ansible_version_problems("2.16.19", requirements) == []
    assert ansible_version_problems("2.19.0", {**requirements, "ansible_before": ""}) == []
    for ansible_version in ("2.17.0", "2.19.0rc1", "3.0.0"):
        (problem,) = ansible_version_problems(ansible_version, requirements)
        assert problem["what"] == (
            f"ansible-core {ansible_version} cannot manage the packages of Enterprise Linux 8"
        )
        assert "pip install 'ansible-core~=2.16.0'" in problem["remedy"]


HEALTHY_FACTS = {
    "release": {"ID": "almalinux", "ID_LIKE": "rhel centos", "VERSION_ID": "9.4"},
    "unresolved": {},
    "silent": {},
    "not_mounted": [],
    "no_device": [],
    "taken": {},
    "hidden": [],
    "virtualization": True,
    "memory_mb": 4000,
    "free_mb": {},
}


def problem_messages(facts: dict[str, object], **requirements: object) -> list[str]:
    """Return the problems of a node whose facts differ from ``HEALTHY_FACTS`` as given."""
    return [problem["what"] for problem in find_problems({**HEALTHY_FACTS, **facts}, requirements)]


def test_node_that_meets_all_requirements_has_no_problem() -> None:
    """With no overrides (``{}``), the node has AlmaLinux 9, virtualization and 4000 MiB."""
    assert problem_messages({}, family="el", major=9, virtualization=True, memory_mb=4000) == []


def test_every_kind_of_problem_comes_with_a_remedy() -> None:
    """``bad_facts`` is what the precheck module found on a node that fails nine checks.

    ``silent`` lists unreachable repositories, ``taken`` the programs on each port ("?" if unknown),
    and ``hidden`` the programs whose sockets cannot be inspected.
    """
    bad_facts = {
        "release": {},
        "unresolved": {"a": "x"},
        "silent": {"b": "y"},
        "not_mounted": ["/m"],
        "no_device": ["/d"],
        "taken": {"tcp/80": ["?"]},
        "hidden": ["other"],
        "virtualization": False,
        "memory_mb": 1,
        "free_mb": {"/": 1},
    }
    requirements = {
        "family": "debian",
        "major": 12,
        "ports": [{"port": 80}],
        "virtualization": True,
        "memory_mb": 2,
        "free_mb": {"/": 2},
    }
    problems = find_problems(bad_facts, requirements)
    assert len(problems) == 9
    assert all(len(problem["remedy"]) > 10 for problem in problems)
    messages = [problem["what"] for problem in problems]
    assert "port tcp/80 is taken by a program whose name cannot be read" in messages
    assert "its CPU does not support virtualization (neither vmx nor svm)" in problem_messages(
        {"virtualization": False}, virtualization=True
    )


def test_unreadable_port_owner_is_accepted_if_expected_program_is_hidden() -> None:
    """``taken`` lists the programs on each port, with ``?`` for an unknown one.

    ``hidden`` lists running programs whose sockets cannot be inspected. If squid is among them, the
    unknown program is taken to be squid.
    """
    ports = [{"port": 3128, "programs": ["squid"]}]
    facts = {"taken": {"tcp/3128": ["?"]}, "hidden": ["nginx", "squid"]}
    assert problem_messages(facts, ports=ports) == []
    assert problem_messages({**facts, "hidden": ["nginx"]}, ports=ports) != []
    assert problem_messages({**facts, "taken": {"tcp/3128": ["?", "nc"]}}, ports=ports) == [
        "port tcp/3128 is taken by nc"
    ]


def test_nic_with_another_name_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    mac = "52:54:00:00:01:0"
    names = {f"{mac}1": "ens1f0", f"{mac}2": "eno2"}
    monkeypatch.setattr(module.HostInspector, "nics_by_mac", lambda _: names)
    misnamed = module.misnamed_nics(None, {f"eno{port}": f"{mac}{port}" for port in (1, 2, 3)})
    (message,) = problem_messages({"misnamed": misnamed})
    assert "eno1 is called ens1f0" in message


def test_wrong_major_os_release_is_reported() -> None:
    release = {"ID": "debian", "VERSION_ID": "13", "PRETTY_NAME": "Debian GNU/Linux 13"}
    assert problem_messages({"release": release}, family="debian", major=12) == [
        "it runs Debian GNU/Linux 13, not Debian 12"
    ]


def test_clock_skew_is_reported_only_if_it_certainly_exceeds_the_limit() -> None:
    """Each host has a (lowest, highest) possible offset from the controller, in seconds.

    The limit is 2 s, and also applies between two nodes.
    """
    assert clock_problems({"a": (-0.1, 0.1), "b": (-1.0, 5.0)}, 2) == {}
    assert list(clock_problems({"a": (-0.1, 0.1), "b": (2.5, 2.6)}, 2)) == ["b"]
    assert "2.5 s ahead" in clock_problems({"b": (2.5, 2.6)}, 2)["b"][0]["what"]
    assert "3.0 s behind" in clock_problems({"b": (-3.1, -3.0)}, 2)["b"][0]["what"]
    skew_between_nodes = clock_problems({"a": (-1.8, -1.7), "b": (1.6, 1.7), "c": (0, 0)}, 2)
    assert skew_between_nodes["b"][0]["what"] == "its clock is 3.3 s ahead of that of a"
    assert clock_problems({}, 2) == {}


def test_taken_ports_are_listed_with_the_programs_that_hold_them(listening_port: int) -> None:
    own_program = Path("/proc/self/comm").read_text().strip()
    assert module.programs_by_port({f"tcp/{listening_port}"}) == {
        f"tcp/{listening_port}": [own_program]
    }
    assert module.programs_by_port({f"udp/{listening_port}"}) == {}


def test_virtualization_support_is_read_from_the_cpuinfo_flags(tmp_path: Path) -> None:
    for flags, is_supported in (("fpu vmx sse", True), ("fpu svm", True), ("fpu vmxx", False)):
        (tmp_path / "cpuinfo").write_text(f"processor : 0\nflags\t\t: {flags}\n")
        assert module.has_virtualization(tmp_path / "cpuinfo") is is_supported


def test_parallel_lookup_that_hangs_is_reported_after_the_timeout() -> None:
    """The lookup blocks until the test ends. The message rounds the 0.2 s timeout to 0 s."""
    import threading

    release_lookup = threading.Event()
    try:
        results = module.check_in_parallel(
            ["x"], lambda _: "" if release_lookup.wait(20) else "late", 0.2
        )
    finally:
        release_lookup.set()
    assert results == {"x": "no answer within 0 s"}


def test_missing_repository_index_stops_the_deployment(tmp_path: Path) -> None:
    """The web server answers 404, and the vault also lacks the repository's credentials.

    Both problems are reported. The play after the precheck would create the file ``flag``.
    """
    with serve() as server:
        index = f"{server.url}/7.0/Debian/13/dists/stable/Release"
        host = {
            "ansible_connection": "local",
            "ansible_python_interpreter": sys.executable,
            "flag": str(tmp_path / "flag"),
            "precheck_repositories": [index],
            "precheck_logins": {index: "{{ vault_repository_login | default({}) }}"},
            "precheck_secrets": [{"name": "vault_repository_login"}],
        }
        result = run_precheck(tmp_path, {"h_old": host})
    assert (
        f"h_old: the repository {index} cannot be reached: it answers with HTTP 404"
        in reported_problems(result)
    )
    assert "opennebula.version" in result.stdout
    assert "vault_repository_login is missing" in result.stdout
    assert not (tmp_path / "flag").exists()


def test_example_site_derives_the_precheck_requirements_of_its_nodes() -> None:
    hosts = inventory(load_site(ROOT / "inventories" / "example")).host_variables
    control = hosts["control1"]
    cache = hosts["cache1"]
    assert control["precheck_devices"] == ["/dev/b2ct/database", "/dev/b2ct/images"]
    assert control["precheck_mounts"] == ["/", "/var"]
    assert control["precheck_names"][:2] == ["ntp1.example.org", "ntp2.example.org"]
    assert control["precheck_repositories"] == [
        "https://repo.almalinux.org/almalinux/9/BaseOS/x86_64/os/repodata/repomd.xml",
        "https://repo.almalinux.org/almalinux/9/AppStream/x86_64/os/repodata/repomd.xml",
        "https://downloads.opennebula.io/repo/7.4/AlmaLinux/9/x86_64/repodata/repomd.xml",
        "https://elrepo.org/linux/elrepo/el9/x86_64/repodata/repomd.xml",
    ]
    assert cache["precheck_repositories"] == [
        "https://deb.debian.org/debian/dists/bookworm/Release",
        "https://deb.debian.org/debian-security/dists/bookworm-security/Release",
    ]
    index = "https://downloads.opennebula.io/repo/7.4/Debian/13/dists/stable/Release"
    assert index in hosts["node3"]["precheck_repositories"]
    assert cache["precheck_ports"][0] == {"port": 3128, "protocol": "tcp", "programs": ["squid"]}
    assert hosts["node1"]["precheck_virtualization"] is True
    assert cache["precheck_virtualization"] is False


def test_vpn_route_that_would_cut_off_an_ssh_client_is_reported(monkeypatch):
    """A local listener acts as sshd. Its client connects from inside one of the VPN subnets."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        monkeypatch.setattr(module, "_SSH_PORT", server.getsockname()[1])
        assert module.ssh_clients_in(["127.0.9.0/24"]) == {}
        with socket.create_connection(server.getsockname(), source_address=("127.0.9.5", 0)):
            cut_off = module.ssh_clients_in(["10.99.0.0/22", "127.0.9.0/24"])
    assert problem_messages({"cut_off": cut_off}) == [
        "routing 127.0.9.0/24 into the VPN would cut off the SSH client 127.0.9.5"
    ]
