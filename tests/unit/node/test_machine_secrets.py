"""Which VMs get secrets (against the oned mock), and delivery with the real QEMU guest agent."""

from __future__ import annotations

import base64
import contextlib
import io
import json
import re
import shlex
import socket
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.inventory.secrets import check_required_secret
from b2ct.shared.node import client, packing
from b2ct.shared.node.bans import BanManager
from b2ct.shared.node.hypervisors import HostError
from b2ct.shared.node.ownership import NOTES_KEY
from b2ct.shared.node.programs import machine_secrets, machine_secrets_hypervisor
from b2ct.shared.node.programs.machine_secrets import SecretDistributor, tar_archive
from b2ct.shared.node.vms import ACTIVE
from tests.support.ansible import role_settings
from tests.support.debs import unpack_with_dependencies
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.pages import section
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

BINARY_KEYTAB = bytes(range(256))
GRANT = {
    "owner": "storage",
    "files": {"key.pem": "sesame\n"},
    "base64_files": {"keytab": base64.encodebytes(BINARY_KEYTAB).decode()},
}


class SecretsSite(Client):
    """The oned mock and a distributor that grants secrets to the VM se01 of user ``storage``."""

    def __init__(self, oned, folder, monkeypatch) -> None:
        super().__init__(oned)
        for name in ("storage", "mallory"):
            self("one.user.allocate", name, "a-long-password", "core", [1])
        self("one.host.allocate", "node1", "kvm", "kvm", -1)
        (folder / NOTES_KEY).write_text("key")
        self.node_client = client.Client(oned.endpoint, str(folder / "one_auth"))
        self.sent = []
        grants = role_settings.settings("machine-secrets", machine_secrets_grants={"se01": GRANT})
        self.distributor = SecretDistributor(grants)
        self.delivery_error = None
        monkeypatch.setattr(machine_secrets, "run_on", self.run_on)

    def run_on(self, host: str, command: str, stdin: str) -> str:
        """Record a delivery to a hypervisor, or raise ``delivery_error`` if that is set."""
        if self.delivery_error:
            raise self.delivery_error
        self.sent.append((host, command, json.loads(stdin)))
        return "sent"

    def start(self, user: str, extra_template: str = "") -> int:
        """Start a VM named se01 as the given user, and return its ID once it runs."""
        user_client = Client(self.oned, f"{user}:a-long-password")
        vm_id = user_client(
            "one.vm.allocate", f"NAME=se01\nCPU=1\nMEMORY=64\n{extra_template}", False
        )
        self.wait_for_state(vm_id, ACTIVE, 3)
        return vm_id

    def distribute(self) -> list[str]:
        """Run one round of the distributor, and return its problems."""
        return list(self.distributor.round(self.node_client))


@pytest.fixture
def site(make_oned, tmp_path, monkeypatch):
    with make_oned() as oned:
        yield SecretsSite(oned, tmp_path, monkeypatch)


def test_installed_program_packs_the_hypervisors_program_from_its_archive(tmp_path):
    """Without a request, the packed program must get as far as reading one."""
    archive = tmp_path / "node.zip"
    archive.write_bytes(packing.archive(packing.sources()))
    print_script = "import b2ct_node.programs.machine_secrets as it; print(it._hypervisor_script())"
    script = subprocess.check_output(
        [sys.executable, "-c", print_script], env={"PYTHONPATH": str(archive)}, text=True
    )
    result = subprocess.run(
        [sys.executable, "-I", "-c", script], input="", capture_output=True, text=True, check=False
    )
    assert "JSONDecodeError" in result.stderr


def test_secrets_go_only_to_the_owners_vm_and_never_through_oned(site, capsys):
    """The secrets are for the VM se01 of the user ``storage``, and include ``sesame``.

    mallory's VM has the same name, and claims that owner in its template.
    """
    site.start("mallory", 'UNAME="storage"')
    assert (site.distribute(), site.sent) == ([], [])
    vm_id = site.start("storage")
    changes_before = site.oned.changes()
    assert site.distribute() == []
    ((host, command, request),) = site.sent
    assert (host, request["domain"]) == ("node1", f"one-{vm_id}")
    tar = tarfile.open(fileobj=io.BytesIO(base64.b64decode(request["files"])))  # noqa: SIM115
    assert {member.name: tar.extractfile(member).read() for member in tar} == {
        "key.pem": b"sesame\n",
        "keytab": BINARY_KEYTAB,
    }
    assert (
        "sesame" not in command + capsys.readouterr().out and site.oned.changes() == changes_before
    )


@pytest.mark.parametrize("reason", ["two", "rights", "scheduled", "base64"])
def test_secrets_are_withheld_from_an_unsafe_vm_or_for_invalid_base64(site, reason):
    """Unsafe means two VMs of that name, MANAGE rights for the group, or a scheduled action."""
    scheduled_action = 'SCHED_ACTION=[ACTION="suspend",TIME="+9999"]' * (reason == "scheduled")
    vm_id = site.start("storage", scheduled_action)
    if reason == "two":
        site.start("storage")
    if reason == "rights":
        site("one.vm.chmod", vm_id, -1, -1, -1, -1, 1, *[-1] * 4)
    if reason == "base64":
        site.distributor = SecretDistributor(
            {"se01": GRANT | {"base64_files": {"keytab": "sesame!"}}}
        )
    (problem,) = site.distribute()
    assert reason in problem.replace("2 VMs", "two") and "sesame" not in problem and not site.sent


@pytest.mark.parametrize("owner_state", ["disabled", "banned", "banned, and enabled again"])
def test_secrets_are_withheld_if_the_owner_is_banned_or_disabled(site, owner_state):
    site.start("storage")
    owner_id = site.oned.world.named("user", "storage")["id"]
    if owner_state != "disabled":
        BanManager(site.node_client, client.OneError, print).close(
            site.node_client.info("one.user.info", owner_id), "x"
        )
    site("one.user.enable", owner_id, "enabled" in owner_state)
    (problem,) = site.distribute()
    assert "storage, who is banned or disabled" in problem and not site.sent


@pytest.mark.parametrize("use_bit", [3, 6], ids=["640", "604"])
def test_secrets_are_withheld_if_others_may_open_the_vm_console(site, use_bit):
    """``use_bit`` is the position of the USE right for the group (3) or for others (6)."""
    site(
        "one.vm.chmod",
        site.start("storage"),
        *[1 if index == use_bit else -1 for index in range(9)],
    )
    (problem,) = site.distribute()
    assert problem.endswith("onevm chmod 0 600") and not site.sent


def test_secrets_are_withheld_only_for_acl_rules_that_give_others_access(site):
    """A rule is (users, resources, rights), each a bit mask in oned's ACL encoding.

    The VM has ID 0 and is in group 1. At the end mallory becomes an admin of that group, and is
    then trusted.
    """
    site.start("storage")
    by_id = 1 << 32
    by_group = 1 << 33
    everything = 1 << 34
    vm_resource = 1 << 36
    use_right = 1
    create_right = 8
    storage, mallory = (
        site.oned.world.named("user", name)["id"] for name in ("storage", "mallory")
    )

    def is_withheld(*rule) -> bool:
        rule_id = site("one.acl.addrule", *(f"{part:x}" for part in rule))
        site.sent.clear()
        problems = site.distribute()
        site("one.acl.delrule", rule_id)
        assert ["ACL rule" in problem for problem in problems] == [True] * (not site.sent)
        return not site.sent

    assert is_withheld(everything, vm_resource | everything, use_right)
    assert is_withheld(by_group | 1, vm_resource | by_group | 1, use_right)
    assert is_withheld(by_id | mallory, vm_resource | by_id | 0, use_right)
    assert not is_withheld(by_id | mallory, vm_resource | by_id | 1, use_right)
    assert not is_withheld(by_id | mallory, vm_resource | everything, create_right)
    assert not is_withheld(by_id | storage, vm_resource | everything, use_right)
    site("one.group.addadmin", 1, mallory)
    assert not is_withheld(by_id | mallory, vm_resource | everything, use_right)


def test_unreachable_guest_agent_is_reported_after_a_grace_period_for_boot(site, monkeypatch):
    """The ten minutes count from the VM's start, and later from the last successful delivery."""

    def problems_after(minutes: int) -> list[str]:
        clock = SimpleNamespace(time=lambda: time.time() + minutes * 60)
        monkeypatch.setattr(machine_secrets, "time", clock)
        return site.distribute()

    site.start("storage")
    site.delivery_error = no_agent_error = HostError("node1: no agent")
    assert problems_after(0) == []
    site.distributor = SecretDistributor({"se01": GRANT})  # a restart, as after a deploy
    assert problems_after(11) == ["se01 lacks its secrets: node1: no agent"]
    site.delivery_error = None
    problems_after(20)
    site.delivery_error = no_agent_error
    assert (len(problems_after(21)), len(problems_after(31))) == (0, 1)


@pytest.fixture(scope="module")
def agent_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_with_dependencies(tmp_path_factory.mktemp("agent"), "qemu-guest-agent")


@contextlib.contextmanager
def real_agent(
    package: Path, sysconfig: Path = Path("/dev/null"), option: str = ""
) -> Iterator[tuple[Callable[[str, dict], bool], Path]]:
    """Run qemu-ga, and yield a function that delivers secrets and the agent's /proc folder.

    The function takes a version and a grant (one VM's secret files), and returns whether it wrote
    them. The agent has a /run of its own.
    """
    start_script = f"mount -t tmpfs none /run; . {sysconfig}"
    start_script += f"; exec usr/sbin/qemu-ga -m unix-listen -p /run/b2ct-agent -t /run {option}"
    environment = {
        "LD_LIBRARY_PATH": f"{package}/usr/lib/x86_64-linux-gnu",
        "PATH": "/usr/bin:/bin",
    }
    argv = ["unshare", "--map-root-user", "--mount", "sh", "-ec", start_script]
    with (
        subprocess.Popen(argv, cwd=package, env=environment) as agent_process,
        socket.socket(socket.AF_UNIX) as agent_socket,
    ):
        try:
            socket_path = f"/proc/{agent_process.pid}/root/run/b2ct-agent"
            until(
                "it listens",
                lambda: agent_process.poll() or not agent_socket.connect_ex(socket_path),
            )
            stream = agent_socket.makefile("rw")

            def agent(command: str, arguments: dict) -> object:
                request = json.dumps({"execute": command, "arguments": arguments})
                print(request, file=stream, flush=True)
                response = json.loads(stream.readline())
                if "error" in response:
                    raise RuntimeError(response["error"]["desc"])
                return response["return"]

            def deliver(version: str, grant: dict) -> bool:
                return machine_secrets_hypervisor.deliver(
                    agent, version, base64.b64encode(tar_archive(grant)).decode()
                )

            yield deliver, Path(f"/proc/{agent_process.pid}")
        finally:
            agent_process.kill()


@pytest.mark.slow
def test_real_guest_agent_stores_the_secrets_in_a_private_ramfs(agent_package: Path) -> None:
    """``deliver`` takes a version and the secrets, and returns whether it wrote them.

    It writes again only if a file is missing or the version is new.
    """
    with real_agent(agent_package) as (deliver, proc_folder):
        folder = proc_folder / "root/run/secrets"
        assert [deliver("1", GRANT), deliver("1", GRANT)] == [True, False]
        assert (folder / "keytab").read_bytes() == BINARY_KEYTAB
        assert {path.stat().st_mode & 0o77 for path in (folder, *folder.iterdir())} == {0}
        (folder / "keytab").unlink()
        assert deliver("1", GRANT) and (folder / "keytab").exists()
        assert deliver("2", GRANT | {"base64_files": {}})
        assert sorted(path.name for path in folder.iterdir()) == [".ready", "key.pem"]
        assert (proc_folder / "mounts").read_text().count(" /run/secrets ramfs ") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setting", "option"),
    [
        ("BLACKLIST_RPC=guest-exec,guest-exec-status", '-b "$BLACKLIST_RPC"'),
        ("BLOCK_RPCS=guest-exec,guest-exec-status", '--block-rpcs="$BLOCK_RPCS"'),
        # EL has --allow-rpcs here, which Debian 12's agent lacks.
        ('FILTER_RPC_ARGS="--block-rpcs=guest-exec"', '"$FILTER_RPC_ARGS"'),
    ],
    ids=["EL 8", "EL 9.3", "later EL"],
)
def test_documented_sed_command_enables_guest_exec_on_el_guests(
    agent_package: Path, tmp_path: Path, setting: str, option: str
) -> None:
    sysconfig = tmp_path / "qemu-ga"
    sysconfig.write_text(f"{setting}\n")
    with (
        real_agent(agent_package, sysconfig, option) as (deliver, _),
        pytest.raises(RuntimeError, match="guest-exec has been disabled"),
    ):
        deliver("1", GRANT)
    page = section("optional/protect-vms.md", "Deliver secrets to a VM")
    (command,) = re.findall(r"(?m)^(sed .*) /etc/sysconfig/qemu-ga$", page)
    subprocess.run([*shlex.split(command), sysconfig], check=True)
    with real_agent(agent_package, sysconfig, option) as (deliver, _):
        assert deliver("1", GRANT)


def test_file_content_that_ansible_parsed_into_a_dict_is_reported(site):
    """Ansible before 2.19 does this to JSON text in a variable of a plain inventory."""
    distributor = SecretDistributor({"se01": GRANT | {"files": {"key.json": {"key": "sesame"}}}})
    (problem,) = distributor.round(site.node_client)
    assert problem.endswith("key.json is not a text; add the filter string to its variable")


def test_message_for_a_missing_secret_file_does_not_say_password():
    (problem,) = check_required_secret("vault_se01_keytab", None, "vault.yml", lines=True)
    assert problem.message == "vault_se01_keytab is missing: site.yml names it"
