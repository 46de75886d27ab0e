"""Who gets a secret, against the double of oned; and how it arrives, with QEMU's real agent."""

from __future__ import annotations

import base64
import contextlib
import io
import json
import re
import shlex
import socket
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.inventory.secrets import check_required_secret
from b2ct.node import client
from b2ct.node.bans import BanManager
from b2ct.node.hypervisors import HostError
from b2ct.node.ownership import NOTES_KEY
from b2ct.node.programs import machine_secrets
from b2ct.node.programs.machine_secrets import SecretDistributor, on_host, tar_archive
from b2ct.node.vms import ACTIVE
from tests.support.ansible import role_settings
from tests.support.debs import unpack_with_dependencies
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.pages import section
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

BINARY = bytes(range(256))
GRANT = {
    "owner": "storage",
    "files": {"key.pem": "sesame\n"},
    "base64_files": {"keytab": base64.encodebytes(BINARY).decode()},
}


class Site(Client):
    def __init__(self, oned, folder, monkeypatch) -> None:
        super().__init__(oned)
        for name in ("storage", "mallory"):
            self("one.user.allocate", name, "a-long-password", "core", [1])
        self("one.host.allocate", "node1", "kvm", "kvm", -1)
        (folder / NOTES_KEY).write_text("key")
        self.own = client.Client(oned.endpoint, str(folder / "one_auth"))
        self.sent = []
        grants = role_settings.settings("machine-secrets", machine_secrets_grants={"se01": GRANT})
        self.courier = SecretDistributor(grants)
        self.error = None
        monkeypatch.setattr(machine_secrets, "run_on", self.run_on)

    def run_on(self, host: str, command: str, stdin: str) -> str:
        if self.error:
            raise self.error
        self.sent.append((host, command, json.loads(stdin)))
        return "sent"

    def start(self, user: str, more: str = "") -> int:
        own = Client(self.oned, f"{user}:a-long-password")
        number = own("one.vm.allocate", f"NAME=se01\nCPU=1\nMEMORY=64\n{more}", False)
        self.wait_for_state(number, ACTIVE, 3)
        return number

    def round(self) -> list[str]:
        return list(self.courier.round(self.own))


@pytest.fixture
def site(make_oned, tmp_path, monkeypatch):
    with make_oned() as oned:
        yield Site(oned, tmp_path, monkeypatch)


def test_only_the_owners_machine_gets_it_and_oned_never_sees_it(site, capsys):
    site.start("mallory", 'UNAME="storage"')
    assert (site.round(), site.sent) == ([], [])
    number = site.start("storage")
    changes = site.oned.changes()
    assert site.round() == []
    ((host, command, request),) = site.sent
    assert (host, request["domain"]) == ("node1", f"one-{number}")
    tar = tarfile.open(fileobj=io.BytesIO(base64.b64decode(request["files"])))  # noqa: SIM115
    assert {it.name: tar.extractfile(it).read() for it in tar} == {
        "key.pem": b"sesame\n",
        "keytab": BINARY,
    }
    assert "sesame" not in command + capsys.readouterr().out and site.oned.changes() == changes


@pytest.mark.parametrize("why", ["two", "rights", "scheduled", "base64"])
def test_an_unfit_machine_gets_nothing(site, why):
    later = 'SCHED_ACTION=[ACTION="suspend",TIME="+9999"]' * (why == "scheduled")
    number = site.start("storage", later)
    if why == "two":
        site.start("storage")
    if why == "rights":
        site("one.vm.chmod", number, -1, -1, -1, -1, 1, *[-1] * 4)
    if why == "base64":
        site.courier = SecretDistributor({"se01": GRANT | {"base64_files": {"keytab": "sesame!"}}})
    (problem,) = site.round()
    assert why in problem.replace("2 VMs", "two") and "sesame" not in problem and not site.sent


@pytest.mark.parametrize("how", ["disabled", "banned", "banned, and enabled again"])
def test_a_banned_owner_gets_nothing(site, how):
    site.start("storage")
    owner = site.oned.world.named("user", "storage")["id"]
    if how != "disabled":
        BanManager(site.own, client.OneError, print).close(
            site.own.info("one.user.info", owner), "x"
        )
    site("one.user.enable", owner, "enabled" in how)
    (problem,) = site.round()
    assert "storage, who is banned or disabled" in problem and not site.sent


@pytest.mark.parametrize("position", [3, 6], ids=["640", "604"])
def test_a_vm_whose_console_others_may_open_gets_nothing(site, position):
    site("one.vm.chmod", site.start("storage"), *[1 if at == position else -1 for at in range(9)])
    (problem,) = site.round()
    assert problem.endswith("onevm chmod 0 600") and not site.sent


def test_only_an_acl_rule_that_lets_others_in_withholds_it(site):
    site.start("storage")
    user = 1 << 32
    group = 1 << 33
    everything = 1 << 34
    vm = 1 << 36
    use = 1
    create = 8
    storage, mallory = (site.oned.world.named("user", it)["id"] for it in ("storage", "mallory"))

    def is_withheld(*rule) -> bool:
        number = site("one.acl.addrule", *(f"{part:x}" for part in rule))
        site.sent.clear()
        problems = site.round()
        site("one.acl.delrule", number)
        assert ["ACL rule" in problem for problem in problems] == [True] * (not site.sent)
        return not site.sent

    assert is_withheld(everything, vm | everything, use)
    assert is_withheld(group | 1, vm | group | 1, use)
    assert is_withheld(user | mallory, vm | user | 0, use)
    assert not is_withheld(user | mallory, vm | user | 1, use)
    assert not is_withheld(user | mallory, vm | everything, create)
    assert not is_withheld(user | storage, vm | everything, use)
    site("one.group.addadmin", 1, mallory)
    assert not is_withheld(user | mallory, vm | everything, use)


def test_a_silent_agent_is_a_problem_unless_the_guest_may_be_booting(site, monkeypatch):
    def problems_after(minutes: int) -> list[str]:
        clock = SimpleNamespace(time=lambda: time.time() + minutes * 60)
        monkeypatch.setattr(machine_secrets, "time", clock)
        return site.round()

    site.start("storage")
    site.error = silence = HostError("node1: no agent")
    assert problems_after(0) == []
    site.courier = SecretDistributor({"se01": GRANT})  # as after a deployment
    assert problems_after(11) == ["se01 lacks its secrets: node1: no agent"]
    site.error = None
    problems_after(20)
    site.error = silence
    assert (len(problems_after(21)), len(problems_after(31))) == (0, 1)


@pytest.fixture(scope="module")
def agent_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_with_dependencies(tmp_path_factory.mktemp("agent"), "qemu-guest-agent")


@contextlib.contextmanager
def real_agent(
    package: Path, sysconfig: Path = Path("/dev/null"), option: str = ""
) -> Iterator[tuple[Callable[[str, dict], bool], Path]]:
    """Run QEMU's agent. Yield a function that delivers a grant, and the agent's folder in /proc."""
    start = f"mount -t tmpfs none /run; . {sysconfig}"
    start += f"; exec usr/sbin/qemu-ga -m unix-listen -p /run/b2ct-agent -t /run {option}"
    variables = {"LD_LIBRARY_PATH": f"{package}/usr/lib/x86_64-linux-gnu", "PATH": "/usr/bin:/bin"}
    argv = ["unshare", "--map-root-user", "--mount", "sh", "-ec", start]
    with (
        subprocess.Popen(argv, cwd=package, env=variables) as guest,
        socket.socket(socket.AF_UNIX) as line,
    ):
        try:
            path = f"/proc/{guest.pid}/root/run/b2ct-agent"
            until("it listens", lambda: guest.poll() or not line.connect_ex(path))
            stream = line.makefile("rw")

            def agent(command: str, arguments: dict) -> object:
                request = json.dumps({"execute": command, "arguments": arguments})
                print(request, file=stream, flush=True)
                answer = json.loads(stream.readline())
                if "error" in answer:
                    raise RuntimeError(answer["error"]["desc"])
                return answer["return"]

            def deliver(version: str, grant: dict) -> bool:
                return on_host.deliver(
                    agent, version, base64.b64encode(tar_archive(grant)).decode()
                )

            yield deliver, Path(f"/proc/{guest.pid}")
        finally:
            guest.kill()


@pytest.mark.slow
def test_the_real_agent_takes_the_files_into_a_ramfs(agent_package: Path) -> None:
    with real_agent(agent_package) as (deliver, process):
        folder = process / "root/run/secrets"
        assert [deliver("1", GRANT), deliver("1", GRANT)] == [True, False]
        assert (folder / "keytab").read_bytes() == BINARY
        assert {one.stat().st_mode & 0o77 for one in (folder, *folder.iterdir())} == {0}
        (folder / "keytab").unlink()
        assert deliver("1", GRANT) and (folder / "keytab").exists()
        assert deliver("2", GRANT | {"base64_files": {}})
        assert sorted(one.name for one in folder.iterdir()) == [".ready", "key.pem"]
        assert (process / "mounts").read_text().count(" /run/secrets ramfs ") == 1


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
def test_the_how_to_unblocks_the_agent_of_an_el_guest(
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


def test_a_file_that_ansible_has_parsed_is_reported(site):
    """Before 2.19, that happens to JSON behind a variable of a plain inventory."""
    courier = SecretDistributor({"se01": GRANT | {"files": {"key.json": {"key": "sesame"}}}})
    (problem,) = courier.round(site.own)
    assert problem.endswith("key.json is not a text; add the filter string to its variable")


def test_a_missing_file_is_not_called_a_password():
    (problem,) = check_required_secret("vault_se01_keytab", None, "vault.yml", lines=True)
    assert problem.message == "vault_se01_keytab is missing: site.yml names it"
