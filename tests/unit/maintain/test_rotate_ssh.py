"""`b2ct rotate` of ssh keys, with the real ssh, sshd and ssh-agent on each node."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import shutil
import socket
import subprocess
import time

import pytest

from b2ct.maintain.access import rotate_ssh
from b2ct.verify.clients import TRANSFER
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.ssh_vms import find_or_unpack_sshd
from tests.support.maintain.fixtures import perform_successfully
from tests.support.maintain.keys import generate_ssh_key, kill_and_resume, read_public_key

pytestmark = pytest.mark.integration

ONEADMIN_UID = 9869
ONEADMIN_SSH = "var/lib/one/.ssh"
HOST_KEY = "etc/ssh/ssh_host_ed25519_key"
#: node2 is a server that is not in site.yml.
ADDRESSES = {name: f"127.0.9.{n}" for n, name in enumerate(("control1", "node1", "node2"), 1)}
NODES = tuple(ADDRESSES)[:2]
PASSWD = f"""root:*:0:0::/var/root:/bin/sh
oneadmin:*:{ONEADMIN_UID}:{ONEADMIN_UID}::/var/lib/one:/bin/sh
sshd:*:999:65534::/run/sshd:/bin/false
"""
FAST_KEX = "KexAlgorithms curve25519-sha256\n"
START_SSHD = """cd "$0" && for folder in run var; do mount -n --bind $folder /$folder; done
mount -n -t overlay -o "lowerdir=$0/etc:/etc" etc /etc && mount -n --bind etc/ssh /etc/ssh
mount -n --bind ../bin /usr/local/sbin
if [ -e var/lib/one/.one ]; then
    export SSH_AUTH_SOCK=/run/one/ssh-agent.sock
    setpriv --reuid oneadmin --regid 9869 --clear-groups sh -c \
        'ssh-agent -a $SSH_AUTH_SOCK && ssh-add -q /var/lib/one/.ssh/id_rsa' >/dev/null
fi
/usr/local/sbin/sshd -D -e 2>log & wait
"""
FAKE_SYSTEMCTL = "#!/bin/sh\n[ $1 != reload ] || kill -HUP $(cat /run/sshd.pid)\n"
#: Generates 1024-bit keys instead of 4096-bit ones, which would take seconds.
FAST_KEYGEN = """#!/bin/sh
for word; do shift; [ "$word" != 4096 ] || word=1024; set -- "$@" "$word"; done
exec /usr/bin/ssh-keygen "$@"
"""


def managed_block(marker: str, *lines: str) -> str:
    """Return lines between b2ct's BEGIN and END markers, as a deployment writes them."""
    return "".join(
        f"{line}\n" for line in (f"# BEGIN b2ct: {marker}", *lines, f"# END b2ct: {marker}")
    )


@pytest.fixture(scope="module")
def sshd_binary(tmp_path_factory):
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


class SshSite:
    """A deployed site with real sshd: a front-end, and a hypervisor that is also its standby."""

    def __init__(self, bench, sshd_binary, stack) -> None:
        self.bench = bench
        self.stack = stack
        (bench.folder.parent / "bin/ssh").unlink()
        shutil.rmtree(bench.nodes / "bin")
        bench.program(bench.nodes / "bin/systemctl", FAKE_SYSTEMCTL)
        bench.program(bench.nodes / "bin/ssh-keygen", FAST_KEYGEN)
        shutil.copy(sshd_binary, bench.nodes / "bin/sshd")
        for name in ("node2", "node3"):
            del bench.data["nodes"][name]
            bench.stage.world.drop("host", bench.stage.host(name)["id"])
        bench.data["nodes"]["node1"]["roles"] = ["control", "hypervisor"]
        bench.save()
        with socket.socket() as probe:
            probe.bind((ADDRESSES["control1"], 0))
            self.port = probe.getsockname()[1]
        self.known_hosts = bench.folder / "known_hosts"
        self.ssh_config = bench.folder / "ssh_config"
        self.admin = generate_ssh_key(bench.folder / "admin")
        self.ssh_config.write_text(
            f"User root\nPort {self.port}\nIdentityFile {bench.folder}/admin\n{FAST_KEX}"
            f"UserKnownHostsFile {self.known_hosts}\nGlobalKnownHostsFile /dev/null\n"
            "StrictHostKeyChecking yes\nUpdateHostKeys yes\nHashKnownHosts yes\n"
        )
        self.old_key = generate_ssh_key(bench.nodes / "first")
        self.host_keys = {
            name: generate_ssh_key(self.node_path(name, HOST_KEY)) for name in ADDRESSES
        }
        self.known_hosts.write_text(
            "".join(
                f"[{ADDRESSES[name]}]:{self.port} {self.host_keys[name]}\n" for name in ADDRESSES
            )
        )
        subprocess.run(["ssh-keygen", "-Hf", self.known_hosts], check=True, capture_output=True)
        self.servers = {}
        for name in ADDRESSES:
            self._install(name)
        for name in NODES:
            host_vars = {"ansible_host": ADDRESSES[name], "ansible_user": "root"}
            host_vars["ansible_ssh_common_args"] = f"-F {self.ssh_config}"
            bench.write(bench.folder / f"host_vars/{name}.yml", json.dumps(host_vars))
            self.start_sshd(name)

    def node_path(self, name, file):
        return self.bench.nodes / name / file

    def known_hosts_block(self) -> str:
        """Return the managed block of ssh_known_hosts for the nodes' current host keys."""
        lines = (
            f"[{name}]:{self.port} {read_public_key(self.node_path(name, HOST_KEY))}"
            for name in NODES
        )
        return managed_block("the machines of this site", *lines)

    def _install(self, name) -> None:
        """Write a node's ssh configuration and keys as a deployment leaves them."""
        admin_line = f"ssh-ed25519 {self.admin.split()[1]} by hand\n"
        files = {
            "etc/passwd": PASSWD,
            "etc/hosts": "".join(f"{address} {host}\n" for host, address in ADDRESSES.items()),
            "etc/ssh/sshd_config": f"ListenAddress {ADDRESSES[name]}:{self.port}\n{FAST_KEX}",
            "etc/ssh/ssh_config": f"Port {self.port}\nUpdateHostKeys yes\n{FAST_KEX}",
            "etc/ssh/ssh_known_hosts": self.known_hosts_block(),
            "var/root/.ssh/authorized_keys": self.admin,
            # The key added by the package, one added by the admin, and b2ct's for each front-end.
            f"{ONEADMIN_SSH}/authorized_keys": f"{self.old_key} oneadmin@control1\n{admin_line}"
            + managed_block("the front-ends of this site", self.old_key, self.old_key),
            f"{ONEADMIN_SSH}/known_hosts": f"[node2]:{self.port} {self.host_keys['node2']}\n"
            f"[control1]:{self.port} {self.host_keys['control1']}\n",
            "run/sshd/empty": "",
            "run/one/empty": "",
        }
        for file, text in files.items():
            self.bench.put(name, file, text)
        self.node_path(name, "var/run").symlink_to("/run")
        for suffix in ("", ".pub"):
            shutil.copy(
                self.bench.nodes / f"first{suffix}",
                self.node_path(name, f"{ONEADMIN_SSH}/id_rsa{suffix}"),
            )
        folders = [self.node_path(name, folder) for folder in ("var/lib/one", "run/one")]
        subprocess.run(["chown", "-R", f"{ONEADMIN_UID}:{ONEADMIN_UID}", *folders], check=True)

    def start_sshd(self, name) -> None:
        """Start a node's sshd in its own namespaces, and wait until it listens."""
        unshare = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc"]
        server = subprocess.Popen([*unshare, "sh", "-ec", START_SSHD, self.node_path(name, "")])
        self.servers[name] = self.stack.enter_context(server)
        self.stack.callback(server.kill)
        while not self.node_path(name, "run/sshd.pid").exists():
            assert server.poll() is None
            time.sleep(0.01)

    def ssh(self, name, command):
        """Run a command on a node as the admin, assert success, and return its output."""
        argv = ["ssh", "-F", self.ssh_config, "-o", "BatchMode=yes", ADDRESSES[name], command]
        for _ in range(100):  # sshd does not listen while it reloads
            result = subprocess.run(argv, capture_output=True, text=True, check=False)
            if "Connection refused" not in result.stderr and "reset" not in result.stderr:
                break
            time.sleep(0.02)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def as_oneadmin(self, *argv):
        """Run a command on control1 as oneadmin, with its ssh agent, and return the output."""
        user = f"setpriv --reuid {ONEADMIN_UID} --regid {ONEADMIN_UID} --clear-groups"
        agent = "env SSH_AUTH_SOCK=/run/one/ssh-agent.sock"
        return self.ssh("control1", f"cd / && {user} {agent} {shlex.join(argv)}")

    def failed_transfers(self) -> str:
        """Try oneadmin's ssh logins as the transfer drivers do, and return any failures."""
        return self.as_oneadmin("sh", "-c", TRANSFER, "sh", "control1", "node1")

    def files_with(self, key):
        """Return the files, on the nodes or the workstation, that contain this public key."""
        folders = [self.node_path(name, folder) for name in NODES for folder in ("etc", "var")]
        grep_result = subprocess.run(
            ["grep", "-rlF", key.split()[1], self.known_hosts, *folders],
            capture_output=True,
            check=False,
        )
        return grep_result.stdout.decode().split()


@pytest.fixture
def site(bench, sshd_binary, failing_checks):
    """Yield an ``SshSite`` whose ``running`` is b2ct's open connection to it."""
    with contextlib.ExitStack() as stack:
        ssh_site = SshSite(bench, sshd_binary, stack)
        ssh_site.running = stack.enter_context(bench.running())
        yield ssh_site


@pytest.mark.slow
def test_oneadmin_can_log_in_after_kill_in_each_rotation_step(site):
    """At the end the old key is gone everywhere, and the admin's own authorized key remains."""
    outputs = []
    for _ in kill_and_resume(lambda: rotate_ssh.oneadmin_key(site.running), outputs, 4, 2):
        assert not site.failed_transfers()
        # Simulate a deployment, whose managed block authorizes only the keys that the front-ends
        # use now.
        current_keys = [
            site.node_path(name, f"{ONEADMIN_SSH}/id_rsa.pub").read_text().strip() for name in NODES
        ]
        file = site.node_path("node1", f"{ONEADMIN_SSH}/authorized_keys")
        head, _, tail = file.read_text().partition("# BEGIN")
        deployed = managed_block("the front-ends of this site", *current_keys)
        file.write_text(head + deployed + tail.partition("# END")[2].partition("\n")[2])
    new_public_key = site.node_path("control1", f"{ONEADMIN_SSH}/id_rsa.pub").read_text().strip()
    assert not site.files_with(site.old_key)
    assert site.as_oneadmin("ssh-add", "-L").strip() == new_public_key
    for name in NODES:
        authorized_keys = site.node_path(name, f"{ONEADMIN_SSH}/authorized_keys")
        assert authorized_keys.read_text() == f"{site.admin} by hand\n" + managed_block(
            "the front-ends of this site", new_public_key, new_public_key
        )
        assert (authorized_keys.stat().st_uid, authorized_keys.stat().st_mode & 0o777) == (
            ONEADMIN_UID,
            0o600,
        )
        expected_names = {"authorized_keys", "id_rsa", "id_rsa.pub", "known_hosts"}
        assert {path.name for path in authorized_keys.parent.iterdir()} == expected_names
    private_key = site.node_path("control1", f"{ONEADMIN_SSH}/id_rsa").read_text()
    assert private_key == site.node_path("node1", f"{ONEADMIN_SSH}/id_rsa").read_text()
    assert private_key.splitlines()[6] not in "".join(outputs)


@pytest.mark.lab
def test_a_backup_server_outside_of_the_site_is_not_locked_out(site):
    """The rotation keeps the old key until the admin has authorized the new one on node2."""
    site.start_sshd("node2")
    attrs.put(site.bench.stage.world.get("datastore", 1)["template"], "RSYNC_HOST", "node2")
    operation = rotate_ssh.oneadmin_key(site.running)
    operation.perform()
    assert "node2 is not in site.yml, and accepts only the old key" in operation.problems[0]
    assert read_public_key(site.node_path("control1", f"{ONEADMIN_SSH}/id_rsa")) == site.old_key
    new_public_key = site.node_path("control1", f"{ONEADMIN_SSH}/id_rsa.next.pub").read_text()
    site.node_path("node2", f"{ONEADMIN_SSH}/authorized_keys").write_text(new_public_key)
    operation = perform_successfully(rotate_ssh.oneadmin_key(site.running))
    assert "node2 is not in site.yml: remove the old key there" in operation.notes
    assert site.node_path("control1", f"{ONEADMIN_SSH}/id_rsa.pub").read_text() == new_public_key


@pytest.mark.parametrize("spelling", ["name", "fqdn", "address"])
def test_node_as_backup_server_is_external_only_for_another_user(site, spelling):
    """b2ct manages only oneadmin's authorized_keys, however the datastore names the node."""
    host = getattr(site.running.site.resolved["node1"], spelling)
    datastore = site.bench.stage.world.get("datastore", 1)["template"]
    attrs.put(datastore, "RSYNC_HOST", host)
    for user, is_foreign in (("oneadmin", False), ("backup", True)):
        attrs.put(datastore, "RSYNC_USER", user)
        assert (f"{user}@{host}" in rotate_ssh._unmanaged_hosts(site.running)) is is_foreign


def test_rotation_does_not_start_while_a_node_is_down(site):
    site.servers["node1"].kill()
    site.servers["node1"].wait()
    for key_kind in ("oneadmin", "host-keys"):
        assert "node1 does not answer" in site.bench.b2ct("rotate", key_kind, code=2).output
    assert not list(site.node_path("control1", "").glob("**/*next*"))


@pytest.mark.slow
def test_host_keys_stay_trusted_after_kill_in_each_rotation_step(site):
    """Each login also lets ssh (UpdateHostKeys) drop keys that the host does not offer yet.

    The workstation's known_hosts must stay hashed (``|1|``), and keep node2, which is not in the
    site.
    """
    for operation in kill_and_resume(lambda: rotate_ssh.host_keys(site.running, NODES), [], 1, 2):
        assert not site.failed_transfers()
        if operation.done == 1:
            next_host_key = read_public_key(
                site.node_path("control1", "etc/ssh/b2ct-next-keys/ssh_host_ed25519_key")
            )
            assert re.search(
                rf"^\|1\|\S+ {re.escape(next_host_key)}$", site.known_hosts.read_text(), re.M
            )
    assert not site.ssh("node1", "true")
    for name in NODES:
        assert not site.files_with(site.host_keys[name])
        assert (
            site.node_path(name, "etc/ssh/ssh_known_hosts").read_text() == site.known_hosts_block()
        )
        assert site.node_path(name, HOST_KEY).stat().st_mode & 0o777 == 0o600
        assert site.node_path(name, f"{ONEADMIN_SSH}/known_hosts").stat().st_uid == ONEADMIN_UID
        assert not list(site.node_path(name, "etc/ssh").glob("*next*"))
        fingerprint_line = subprocess.check_output(
            ["ssh-keygen", "-lf", site.node_path(name, HOST_KEY)], text=True
        )
        assert f"{name}: ssh-ed25519 {fingerprint_line.split()[1]}" in operation.notes
    lines = site.known_hosts.read_text().splitlines()
    assert [line[:3] for line in lines] == ["|1|"] * 3
    assert site.host_keys["node2"] in lines[2]


@pytest.mark.lab
def test_old_host_key_stays_trusted_until_sshd_uses_new_one(site, monkeypatch):
    monkeypatch.setattr(rotate_ssh, "_RELOAD_S", 0)
    site.bench.program(site.bench.nodes / "bin/systemctl", "#!/bin/sh\n")
    # Skip the move of the new key, to simulate an sshd that keeps the key it read at start.
    site.bench.program(
        site.bench.nodes / "bin/mv",
        '#!/bin/sh\ncase "$*" in *_key.part*|*.pub.part*) ;; *) exec /bin/mv "$@" ;; esac\n',
    )
    operation = rotate_ssh.host_keys(site.running, ["node1"])
    operation.perform()
    assert operation.problems == ["node1: the host key has changed: Host key verification failed."]
    assert not site.ssh("node1", "true")


@pytest.mark.lab
def test_rotation_is_refused_if_an_unlisted_node_shares_the_key(site):
    """control1 has the same ECDSA host key as node1, but only node1 is named for the rotation."""
    for suffix in ("", ".pub"):
        shared_key = site.node_path("control1", f"etc/ssh/ssh_host_ecdsa_key{suffix}")
        if not suffix:
            generate_ssh_key(shared_key, "ecdsa")
        shutil.copy(shared_key, site.node_path("node1", "etc/ssh"))
    operation = rotate_ssh.host_keys(site.running, ["node1"])
    assert operation.obstacles == ["node1 has the keys of control1; name them, too"]
