"""The real oned with MariaDB and dummy hosts, without packages or containers.

``ONE_LOCATION`` names a self-contained OpenNebula 7, as installed by its ``install.sh -d``. The
caller must be root and run in separate namespaces: see :func:`isolate`.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from b2ct.derived import starts
from b2ct.model import Site
from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client, OneError
from b2ct.shared.node.vms import ALL, NOT_DONE, RUNNING, Vm
from b2ct.shared.oned_conf import merge_settings
from b2ct.shared.opennebula.template import (
    compose,
    normalised,
)
from tests.support.doubles.ssh_vms import find_or_unpack_sshd, passwd_with_sshd_user, sshd_command
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.waiting import until

#: Holds the path of the ssh server, which is downloaded before the network is isolated. The
#: variable is set only inside the namespaces.
_SSHD_ENV_VAR = "B2CT_TEST_ISOLATED_SSHD"
_IN_PID_NAMESPACE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
_ONED_CONF = {
    "HOSTNAME": "front",
    "DB": {"BACKEND": "mysql", "SERVER": "127.0.0.1", "PORT": 3306, "USER": "one", "PASSWD": "one",
           "DB_NAME": "opennebula", "CONNECTIONS": 25, "COMPARE_BINARY": "no"},
    "VM_MAD": {"NAME": "dummy", "EXECUTABLE": "one_vmm_dummy", "TYPE": "xml"},
}  # fmt: skip
_MONITORD_CONF = {
    "IM_MAD": {"NAME": "dummy", "EXECUTABLE": "one_im_sh", "ARGUMENTS": "-r 3 -t 15 -w 90 dummy",
               "THREADS": 0},
}  # fmt: skip
_HYPERVISOR_SCRIPT = """
set -e
hostname {name}
mount -t tmpfs -o size={megabytes}m none {datastores}
mount -t tmpfs none /var/tmp
ln -s {remotes} /var/tmp/one
exec ip netns exec {name} {sshd}
"""


def sh(script: str) -> str:
    return subprocess.check_output(["sh", "-ec", script], text=True)


def isolate() -> None:
    """Re-execute this program in new PID, mount, network and UTS namespaces.

    Only the re-executed program returns from this call. It first sets up the front-end's host name
    and bridge, and an /etc/hosts with node1 to node9.
    """
    if "ONE_LOCATION" not in os.environ or os.getuid():
        raise SystemExit("run it as root, and set ONE_LOCATION: see tests/opennebula/README.md")
    if _SSHD_ENV_VAR not in os.environ:
        folder = Path(__file__).parents[2] / "build/sshd"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        os.environ[_SSHD_ENV_VAR] = str(find_or_unpack_sshd(folder))
        argv = [*_IN_PID_NAMESPACE, "--net", "--uts", *sys.orig_argv]
        os.execvp(argv[0], argv)
    etc_hosts_lines = "".join(f"10.9.0.{n + 1} node{n}\n" for n in range(1, 10))
    sh(
        "hostname front; ip link set lo up; mount -t tmpfs none /run\n"
        "ip link add front type bridge; ip link set front up\n"
        "ip address add 10.9.0.1/24 dev front\n"
        f"echo '127.0.0.1 localhost\n10.9.0.1 front\n{etc_hosts_lines}' > /run/hosts\n"
        "mount --bind /run/hosts /etc/hosts; mount -t tmpfs none /etc/ssh"
    )


def vm_start_settings(site: Site) -> dict[str, Mapping[str, object]]:
    """Return the settings that b2ct applies to VM starts, by configuration file."""
    return {
        "oned.conf": starts.with_cache_attribute(site, starts.with_scheduler_settings(site, {})),
        site.opennebula.line.scheduler_file: starts.scheduler_limits(site),
    }


class RealCloud(contextlib.ExitStack):
    """A fresh OpenNebula installation in a folder; use it as a context manager."""

    def __init__(self, folder: Path, settings: Mapping[str, Mapping[str, object]]) -> None:
        """Copy the installation in ``ONE_LOCATION`` to ``folder``, and configure it.

        ``settings`` maps the names of files in its etc/ to the values to set in them.
        """
        super().__init__()
        self.folder = folder
        self.one_location = folder / "one"
        source = Path(os.environ["ONE_LOCATION"])
        for name in ("etc", "var"):
            shutil.copytree(source / name, self.one_location / name, symlinks=True)
        for name in ("bin", "lib", "share"):
            (self.one_location / name).symlink_to(source / name)
        # Unlike real probes, the dummy ones query oned for every VM, every five seconds.
        for probe in self.one_location.glob("var/remotes/im/dummy-probes.d/vm/*/*.rb"):
            probe.unlink()
        files = [("oned.conf", _ONED_CONF), ("monitord.conf", _MONITORD_CONF), *settings.items()]
        for name, values in files:
            file = self.one_location / "etc" / name
            file.write_text(merge_settings(file.read_text(), values, frozenset({"DB"})))
        self.login = folder / "one_auth"
        self.login.write_text("oneadmin:a-long-password\n")
        self.oned = Client(auth_file=str(self.login), timeout=120)
        self.datastores = self.one_location / "var/datastores"

    def spawn(self, name: str, *argv: str | Path) -> subprocess.Popen[bytes]:
        """Start a program that is killed, with all its children, when the cloud stops."""
        environment = {
            "ONE_LOCATION": str(self.one_location),
            "ONE_AUTH": str(self.login),
            "RUBYLIB": str(self.one_location / "lib/ruby"),
            "SSH_AUTH_SOCK": "",
        }
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(
                [*_IN_PID_NAMESPACE, *argv], env=os.environ | environment, stdout=log, stderr=log
            )
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def _start_mariadb(self) -> None:
        data_dir = self.folder / "database"
        common_options = ("--no-defaults", "--user=root", f"--datadir={data_dir}")
        subprocess.run(["mariadb-install-db", *common_options], check=True, capture_output=True)
        self.spawn(
            "mariadb", "mariadbd", *common_options, f"--socket={data_dir}/socket",
            "--skip-grant-tables",
            "--bind-address=127.0.0.1", "--transaction-isolation=READ-COMMITTED",
            "--character-set-server=utf8mb4",
        )  # fmt: skip
        until("MariaDB runs", (data_dir / "socket").exists)

    def start(
        self, hosts: int, *, copies: bool = False, mariadb: bool = True, **attributes: object
    ) -> None:
        """Start oned, and add ``hosts`` dummy hosts with the given attributes.

        :param copies: images are really copied: see :meth:`add_disks`.
        :param mariadb: false if the settings have chosen SQLite.
        """
        if mariadb:
            self._start_mariadb()
        oned = self.spawn("oned", self.one_location / "bin/oned", "-f")
        until("oned answers", lambda: oned.poll() is not None or self._oned_responds(), pause_s=1)
        assert oned.poll() is None, (self.one_location / "var/oned.log").read_text()[-2000:]
        if not copies:
            self.oned.call("one.datastore.update", 0, "TM_MAD=dummy", 1)
        for host_id in range(hosts):
            self.oned.call("one.host.allocate", f"node{host_id + 1}", "dummy", "dummy", -1)
            if attributes:
                self.oned.call("one.host.update", host_id, compose(normalised(attributes)), 1)
        until("all is monitored", lambda: self._is_monitored(0 if not copies else 1), pause_s=1)

    def _oned_responds(self) -> bool:
        try:
            return bool(self.oned.call("one.system.version"))
        except OneError:
            return False

    def _is_monitored(self, datastore: int) -> bool:
        """Return whether oned knows the capacity of the datastore and of every host.

        Host state 2 is MONITORED.
        """
        hosts = self.oned.info("one.hostpool.info")
        sizes = [self.oned.info("one.datastore.info", datastore).findtext("TOTAL_MB")]
        sizes += [host.findtext("HOST_SHARE/TOTAL_CPU") for host in hosts]
        return "0" not in sizes and {host.findtext("STATE") for host in hosts} == {"2"}

    def add_disks(self, hosts: int, megabytes: int) -> None:
        """Give each dummy host its own disk, NIC and ssh server, so images can be copied to it.

        Each host gets a network namespace on the front-end's bridge. Its disk is a tmpfs of
        ``megabytes``, mounted on the datastores folder.
        """
        key = self.folder / "key"
        sshd = Path(os.environ[_SSHD_ENV_VAR])
        sh(f"ssh-keygen -q -t ed25519 -N '' -f {key}")
        (self.folder / "passwd").write_text(passwd_with_sshd_user())
        Path("/etc/ssh/ssh_config").write_text(
            f"IdentityFile {key}\nUserKnownHostsFile /dev/null\nStrictHostKeyChecking no\n"
            "LogLevel ERROR\n"
        )
        configuration = self.folder / "sshd_config"
        configuration.write_text(
            f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nPidFile none\nStrictModes no\n"
            "UsePAM no\nMaxStartups 100\nSubsystem sftp internal-sftp\n"
        )
        command = sshd_command(sshd, configuration)
        self.spawn("sshd", *command)
        for node_number in range(1, hosts + 1):
            name = f"node{node_number}"
            sh(
                f"ip netns add {name}; ip link add {name} type veth peer eth0 netns {name}\n"
                f"ip link set {name} master front up; ip -n {name} link set lo up\n"
                f"ip -n {name} address add 10.9.0.{node_number + 1}/24 dev eth0\n"
                f"ip -n {name} link set eth0 up"
            )
            self.callback(sh, f"ip link delete {name}; ip netns delete {name}")
            script = _HYPERVISOR_SCRIPT.format(
                name=name, megabytes=megabytes, datastores=self.datastores,
                remotes=self.one_location / "var/remotes", sshd='"$@"',
            )  # fmt: skip
            self.spawn(name, "unshare", "--mount", "--uts", "sh", "-c", script, "sh", *command)
            until(
                name,
                lambda host=name: not subprocess.call(["ssh", "-q", host, "true"]),
                pause_s=0.5,
            )

    def bytes_sent(self) -> int:
        """Return how many bytes the front-end has sent to the hypervisors."""
        line = next(
            row for row in Path("/proc/net/dev").read_text().splitlines() if "front:" in row
        )
        return int(line.split()[9])

    def install_cache(self, percent: int) -> Path:
        """Install the image cache as the roles do, and return the path of its program."""
        settings = self.folder / "image-cache.json"
        settings.write_text(f'{{"percent": {percent}}}')
        self.oned.call("one.datastore.update", 1, compose(starts.CACHE_ATTRIBUTE), 1)
        program = self.one_location / "var/remotes/tm/local/clone.b2ct"
        return install_program(
            "image_cache", program, {"/etc/b2ct/image-cache.json": str(settings)}
        )

    def add_image(self, name: str, megabytes: int) -> int:
        """Import an image of random data, and return its ID."""
        file = self.folder / name
        file.write_bytes(os.urandom(megabytes << 20))
        self.oned.call("one.datastore.update", 1, f'SAFE_DIRS="{self.folder}"', 1)
        image_id = self.oned.call("one.image.allocate", f'NAME="{name}"\nPATH="{file}"', 1, False)
        until("it is ready", lambda: "<STATE>1<" in self.oned.call("one.image.info", image_id))
        return image_id

    def dispatch(self, users: Sequence[str], opportunistic: Sequence[str] = ()) -> None:
        """Start b2ct's dispatcher, which releases the held VMs of ``users`` to the scheduler.

        The names in ``opportunistic`` are passed to it as ``--opportunistic`` options.
        """
        replacements = oned_replacements(DEFAULT_ENDPOINT, self.login)
        program = install_program("dispatcher", self.folder / "b2ct-dispatcher", replacements)
        options = (f"--opportunistic={name}" for name in opportunistic)
        self.spawn("dispatcher", program, *users, *options)

    def user(self, name: str) -> Client:
        """Create a user, and return a client with that user's credentials."""
        self.oned.call("one.user.allocate", name, "a-long-password", "core", [1])
        return Client(login=f"{name}:a-long-password", timeout=120)

    def template(self, attributes: Mapping[str, object]) -> int:
        """Create a template that everybody may use, and return its ID."""
        template_id = self.oned.call("one.template.allocate", compose(normalised(attributes)))
        self.oned.call("one.template.chmod", template_id, *[-1] * 6, 1, 0, 0)
        return template_id

    def vms(self) -> Iterator[Vm]:
        return map(Vm, self.oned.info("one.vmpool.info", ALL, -1, -1, NOT_DONE))

    def states(self) -> Counter[tuple[int, int]]:
        """Count the VMs by their (state, LCM state)."""
        return Counter((vm.state, vm.lcm) for vm in self.vms())

    def running(self) -> list[int]:
        """Return the sorted IDs of the running VMs."""
        return sorted(vm.vm_id for vm in self.vms() if vm.lcm == RUNNING)
