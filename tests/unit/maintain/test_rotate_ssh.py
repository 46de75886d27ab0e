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
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.ssh_vms import find_or_unpack_sshd
from tests.support.maintain.fixtures import perform_successfully
from tests.support.maintain.keys import generate_ssh_key, kill_and_resume, read_public_key

pytestmark = pytest.mark.integration

ONE = 9869
HOME = "var/lib/one/.ssh"
HOST_KEY = "etc/ssh/ssh_host_ed25519_key"
#: The last one is not in site.yml.
ADDRESSES = {name: f"127.0.9.{n}" for n, name in enumerate(("control1", "node1", "node2"), 1)}
NODES = tuple(ADDRESSES)[:2]
PASSWD = f"""root:*:0:0::/var/root:/bin/sh
oneadmin:*:{ONE}:{ONE}::/var/lib/one:/bin/sh
sshd:*:999:65534::/run/sshd:/bin/false
"""
FAST = "KexAlgorithms curve25519-sha256\n"
START = """cd "$0" && for folder in run var; do mount -n --bind $folder /$folder; done
mount -n -t overlay -o "lowerdir=$0/etc:/etc" etc /etc && mount -n --bind etc/ssh /etc/ssh
mount -n --bind ../bin /usr/local/sbin
if [ -e var/lib/one/.one ]; then
    export SSH_AUTH_SOCK=/run/one/ssh-agent.sock
    setpriv --reuid oneadmin --regid 9869 --clear-groups sh -c \
        'ssh-agent -a $SSH_AUTH_SOCK && ssh-add -q /var/lib/one/.ssh/id_rsa' >/dev/null
fi
/usr/local/sbin/sshd -D -e 2>log & wait
"""
SYSTEMCTL = "#!/bin/sh\n[ $1 != reload ] || kill -HUP $(cat /run/sshd.pid)\n"
#: A key of the real size takes seconds.
KEYGEN = """#!/bin/sh
for word; do shift; [ "$word" != 4096 ] || word=1024; set -- "$@" "$word"; done
exec /usr/bin/ssh-keygen "$@"
"""


def block(marker: str, *lines: str) -> str:
    return "".join(
        f"{one}\n" for one in (f"# BEGIN b2ct: {marker}", *lines, f"# END b2ct: {marker}")
    )


@pytest.fixture(scope="module")
def sshd(tmp_path_factory):
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


class Site:
    """The bench as a deployment leaves it: a front-end, and a hypervisor that is its standby."""

    def __init__(self, bench, sshd, stack) -> None:
        self.bench = bench
        self.stack = stack
        (bench.folder.parent / "bin/ssh").unlink()
        shutil.rmtree(bench.nodes / "bin")
        bench.program(bench.nodes / "bin/systemctl", SYSTEMCTL)
        bench.program(bench.nodes / "bin/ssh-keygen", KEYGEN)
        shutil.copy(sshd, bench.nodes / "bin/sshd")
        for name in ("node2", "node3"):
            del bench.data["nodes"][name]
            bench.stage.world.drop("host", bench.stage.host(name)["id"])
        bench.data["nodes"]["node1"]["roles"] = ["control", "hypervisor"]
        bench.save()
        with socket.socket() as trial:
            trial.bind((ADDRESSES["control1"], 0))
            self.port = trial.getsockname()[1]
        self.known = bench.folder / "known_hosts"
        self.settings = bench.folder / "ssh_config"
        self.admin = generate_ssh_key(bench.folder / "admin")
        self.settings.write_text(
            f"User root\nPort {self.port}\nIdentityFile {bench.folder}/admin\n{FAST}"
            f"UserKnownHostsFile {self.known}\nGlobalKnownHostsFile /dev/null\n"
            "StrictHostKeyChecking yes\nUpdateHostKeys yes\nHashKnownHosts yes\n"
        )
        self.old = generate_ssh_key(bench.nodes / "first")
        self.hosts = {name: generate_ssh_key(self.at(name, HOST_KEY)) for name in ADDRESSES}
        self.known.write_text(
            "".join(f"[{ADDRESSES[name]}]:{self.port} {self.hosts[name]}\n" for name in ADDRESSES)
        )
        subprocess.run(["ssh-keygen", "-Hf", self.known], check=True, capture_output=True)
        self.servers = {}
        for name in ADDRESSES:
            self._install(name)
        for name in NODES:
            login = {"ansible_host": ADDRESSES[name], "ansible_user": "root"}
            login["ansible_ssh_common_args"] = f"-F {self.settings}"
            bench.write(bench.folder / f"host_vars/{name}.yml", json.dumps(login))
            self.start(name)

    def at(self, name, file):
        return self.bench.nodes / name / file

    def known_block(self) -> str:
        lines = (
            f"[{name}]:{self.port} {read_public_key(self.at(name, HOST_KEY))}" for name in NODES
        )
        return block("the machines of this site", *lines)

    def _install(self, name) -> None:
        by_hand = f"ssh-ed25519 {self.admin.split()[1]} by hand\n"
        files = {
            "etc/passwd": PASSWD,
            "etc/hosts": "".join(f"{address} {one}\n" for one, address in ADDRESSES.items()),
            "etc/ssh/sshd_config": f"ListenAddress {ADDRESSES[name]}:{self.port}\n{FAST}",
            "etc/ssh/ssh_config": f"Port {self.port}\nUpdateHostKeys yes\n{FAST}",
            "etc/ssh/ssh_known_hosts": self.known_block(),
            "var/root/.ssh/authorized_keys": self.admin,
            # The package's copy, one that the admin has added, and b2ct's for each front-end.
            f"{HOME}/authorized_keys": f"{self.old} oneadmin@control1\n{by_hand}"
            + block("the front-ends of this site", self.old, self.old),
            f"{HOME}/known_hosts": f"[node2]:{self.port} {self.hosts['node2']}\n"
            f"[control1]:{self.port} {self.hosts['control1']}\n",
            "run/sshd/empty": "",
            "run/one/empty": "",
        }
        for file, text in files.items():
            self.bench.put(name, file, text)
        self.at(name, "var/run").symlink_to("/run")
        for part in ("", ".pub"):
            shutil.copy(self.bench.nodes / f"first{part}", self.at(name, f"{HOME}/id_rsa{part}"))
        folders = [self.at(name, one) for one in ("var/lib/one", "run/one")]
        subprocess.run(["chown", "-R", f"{ONE}:{ONE}", *folders], check=True)

    def start(self, name) -> None:
        own = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc"]
        server = subprocess.Popen([*own, "sh", "-ec", START, self.at(name, "")])
        self.servers[name] = self.stack.enter_context(server)
        self.stack.callback(server.kill)
        while not self.at(name, "run/sshd.pid").exists():
            assert server.poll() is None
            time.sleep(0.01)

    def ssh(self, name, command):
        argv = ["ssh", "-F", self.settings, "-o", "BatchMode=yes", ADDRESSES[name], command]
        for _ in range(100):  # sshd does not listen while it reloads
            done = subprocess.run(argv, capture_output=True, text=True, check=False)
            if "Connection refused" not in done.stderr and "reset" not in done.stderr:
                break
            time.sleep(0.02)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def as_oneadmin(self, *words):
        user = f"setpriv --reuid {ONE} --regid {ONE} --clear-groups"
        agent = "env SSH_AUTH_SOCK=/run/one/ssh-agent.sock"
        return self.ssh("control1", f"cd / && {user} {agent} {shlex.join(words)}")

    def failed_transfers(self) -> str:
        return self.as_oneadmin("sh", "-c", TRANSFER, "sh", "control1", "node1")

    def files_with(self, key):
        folders = [self.at(name, folder) for name in NODES for folder in ("etc", "var")]
        found = subprocess.run(
            ["grep", "-rlF", key.split()[1], self.known, *folders], capture_output=True, check=False
        )
        return found.stdout.decode().split()


@pytest.fixture
def site(bench, sshd, failing_checks):
    with contextlib.ExitStack() as stack:
        site = Site(bench, sshd, stack)
        site.running = stack.enter_context(bench.running())
        yield site


@pytest.mark.slow
def test_the_drivers_log_in_after_a_kill_in_each_step(site):
    said = []
    for _ in kill_and_resume(lambda: rotate_ssh.oneadmin_key(site.running), said, 4, 2):
        assert not site.failed_transfers()
        # A deployment authorizes in its blocks only the keys that the front-ends use now.
        used = [site.at(name, f"{HOME}/id_rsa.pub").read_text().strip() for name in NODES]
        file = site.at("node1", f"{HOME}/authorized_keys")
        head, _, rest = file.read_text().partition("# BEGIN")
        deployed = block("the front-ends of this site", *used)
        file.write_text(head + deployed + rest.partition("# END")[2].partition("\n")[2])
    new = site.at("control1", f"{HOME}/id_rsa.pub").read_text().strip()
    assert not site.files_with(site.old)
    assert site.as_oneadmin("ssh-add", "-L").strip() == new
    for name in NODES:
        keys = site.at(name, f"{HOME}/authorized_keys")
        assert keys.read_text() == f"{site.admin} by hand\n" + block(
            "the front-ends of this site", new, new
        )
        assert (keys.stat().st_uid, keys.stat().st_mode & 0o777) == (ONE, 0o600)
        files = {"authorized_keys", "id_rsa", "id_rsa.pub", "known_hosts"}
        assert {one.name for one in keys.parent.iterdir()} == files
    secret = site.at("control1", f"{HOME}/id_rsa").read_text()
    assert secret == site.at("node1", f"{HOME}/id_rsa").read_text()
    assert secret.splitlines()[6] not in "".join(said)


@pytest.mark.lab
def test_a_backup_server_outside_of_the_site_is_not_locked_out(site):
    site.start("node2")
    at.put(site.bench.stage.world.get("datastore", 1)["template"], "RSYNC_HOST", "node2")
    work = rotate_ssh.oneadmin_key(site.running)
    work.perform()
    assert "node2 is not in site.yml, and accepts only the old key" in work.problems[0]
    assert read_public_key(site.at("control1", f"{HOME}/id_rsa")) == site.old
    new = site.at("control1", f"{HOME}/id_rsa.next.pub").read_text()
    site.at("node2", f"{HOME}/authorized_keys").write_text(new)
    work = perform_successfully(rotate_ssh.oneadmin_key(site.running))
    assert "node2 is not in site.yml: remove the old key there" in work.notes
    assert site.at("control1", f"{HOME}/id_rsa.pub").read_text() == new


@pytest.mark.parametrize("spelling", ["name", "fqdn", "address"])
def test_a_backup_server_that_is_a_node_is_foreign_only_with_another_user(site, spelling):
    host = getattr(site.running.site.resolved["node1"], spelling)
    datastore = site.bench.stage.world.get("datastore", 1)["template"]
    at.put(datastore, "RSYNC_HOST", host)
    for user, is_foreign in (("oneadmin", False), ("backup", True)):
        at.put(datastore, "RSYNC_USER", user)
        assert (f"{user}@{host}" in rotate_ssh._unmanaged_hosts(site.running)) is is_foreign


def test_nothing_is_begun_while_a_node_is_down(site):
    site.servers["node1"].kill()
    site.servers["node1"].wait()
    for what in ("oneadmin", "host-keys"):
        assert "node1 does not answer" in site.bench.b2ct("rotate", what, code=2).output
    assert not list(site.at("control1", "").glob("**/*next*"))


@pytest.mark.slow
def test_everybody_knows_the_hosts_after_a_kill_in_each_step(site):
    """These logins also let ssh drop the keys that a host does not offer yet."""
    for work in kill_and_resume(lambda: rotate_ssh.host_keys(site.running, NODES), [], 1, 2):
        assert not site.failed_transfers()
        if work.done == 1:
            new = read_public_key(
                site.at("control1", "etc/ssh/b2ct-next-keys/ssh_host_ed25519_key")
            )
            assert re.search(rf"^\|1\|\S+ {re.escape(new)}$", site.known.read_text(), re.M)
    assert not site.ssh("node1", "true")
    for name in NODES:
        assert not site.files_with(site.hosts[name])
        assert site.at(name, "etc/ssh/ssh_known_hosts").read_text() == site.known_block()
        assert site.at(name, HOST_KEY).stat().st_mode & 0o777 == 0o600
        assert site.at(name, f"{HOME}/known_hosts").stat().st_uid == ONE
        assert not list(site.at(name, "etc/ssh").glob("*next*"))
        shown = subprocess.check_output(["ssh-keygen", "-lf", site.at(name, HOST_KEY)], text=True)
        assert f"{name}: ssh-ed25519 {shown.split()[1]}" in work.notes
    lines = site.known.read_text().splitlines()
    assert [line[:3] for line in lines] == ["|1|"] * 3
    assert site.hosts["node2"] in lines[2]


@pytest.mark.lab
def test_the_old_keys_stay_known_while_sshd_has_not_taken_the_new(site, monkeypatch):
    monkeypatch.setattr(rotate_ssh, "_RELOAD_S", 0)
    site.bench.program(site.bench.nodes / "bin/systemctl", "#!/bin/sh\n")
    # As an sshd that goes on with the key that it has read at its start.
    site.bench.program(
        site.bench.nodes / "bin/mv",
        '#!/bin/sh\ncase "$*" in *_key.part*|*.pub.part*) ;; *) exec /bin/mv "$@" ;; esac\n',
    )
    work = rotate_ssh.host_keys(site.running, ["node1"])
    work.perform()
    assert work.problems == ["node1: the host key has changed: Host key verification failed."]
    assert not site.ssh("node1", "true")


@pytest.mark.lab
def test_a_clone_that_would_become_unknown_is_in_the_way(site):
    for part in ("", ".pub"):
        clone = site.at("control1", f"etc/ssh/ssh_host_ecdsa_key{part}")
        if not part:
            generate_ssh_key(clone, "ecdsa")
        shutil.copy(clone, site.at("node1", "etc/ssh"))
    work = rotate_ssh.host_keys(site.running, ["node1"])
    assert work.obstacles == ["node1 has the keys of control1; name them, too"]
