"""`b2ct rehearse` takes servers from their install key to the acceptance report."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from pydantic import SecretStr

from b2ct.lab.inventory import KEY_FILE
from b2ct.lab.lab import Lab
from b2ct.lab.rehearse import equip_servers
from b2ct.load import Secrets
from tests.boot.installer import (
    GATEWAY,
    NAME_SERVER,
    RELEASE,
    SUBNET,
    archive,
    blank_disk,
    digest,
)
from tests.boot.ssh import Ssh
from tests.lab.runs import with_vault
from tests.opennebula import driver_timeout as patience
from tests.opennebula import which
from tests.opennebula.build import SERVER, VENDOR, build
from tests.opennebula.worker import Cloud, lives_and_goes
from tests.support import ordinary
from tests.support.installers.image_install import STORE, has_boot_entry, site_text
from tests.support.installers.vm_install import check_installed
from tests.support.media import small_worker
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

pytestmark = pytest.mark.boot

#: Language and keyboard are those of test_image_install.py, so that both have the same image.
_COMMON = f"""\
plugin: b2ct.cloud.site
site:
  name: rehearsed
  domain: lab.example.org
  timezone: Europe/Rome
  keyboard: it
  language: en_US.UTF-8
  admins:
    - name: ada
      ssh_keys: [{SSH_KEY}]
  dns: {{servers: [{NAME_SERVER}]}}
  time_servers: [{GATEWAY}]
networks:
  service:
    purpose: service
    ipv4: {{subnet: {SUBNET}, gateway: {GATEWAY}}}
    service_addresses: {{control: 10.0.2.5}}
  private:
    purpose: private
    ipv4: {{subnet: 10.78.0.0/24}}
install:
  release: {{release}}
  ask: []
  mirrors: {{{{release}}: {{url: "{{mirror}}", security: "{{mirror}}-security"}}}}
"""
CACHE = """\
squid: {}
nodes:
  cache1:
    roles: [cache]
    macs: {lan0: "52:54:00:77:00:11"}
    attach: {service: {device: lan0}}
    addresses: {service: 10.0.2.11}
    disk: {rule: {type: nvme}}
    volumes:
      root: {size: 10GiB, mount: /}
      cache: {size: 2GiB, mount: /var/spool/squid}
"""
#: The beginning of the section ``opennebula``.
_OPENNEBULA = """\
opennebula:
  version: "7.4"
  repository: {packages}
  gpg_key: {packages}/repo2.key
  gpg_fingerprint: {fingerprint}
"""
CLOUD = """\
  test_template: {trial}
  virtual_networks:
    lan:
      bridge: br-service
      ranges: [{type: IP4, ip: 10.0.2.100, size: 10}]
      attributes: {NETWORK_MASK: 255.255.255.0, GATEWAY: 10.0.2.2}
  images:
    small: {path: /var/tmp/small.qcow2}
workers:
  small:
    organisation: belle
    image: small
    size: {cpu: 1, memory: 192MiB, disk: 2GiB}
    number: 2
    network: lan
squid:
  packages: [node1.lab.example.org]
hardware:
  server:
    attach: {service: {device: lan0, bridge: br-service}}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 14GiB, mount: /}
nodes:
  control1:
    roles: [control, cache]
    hardware: server
    macs: {lan0: "52:54:00:77:00:21"}
    addresses: {service: 10.0.2.21}
  node1:
    roles: [hypervisor]
    hardware: server
    macs: {lan0: "52:54:00:77:00:22"}
    addresses: {service: 10.0.2.22}
"""
#: For :func:`as_ipv6`.
WITHOUT_IPV4 = """\
  virtual_networks:
    lan:
      bridge: br-service
      ranges: [{type: IP6_STATIC, ip6: "2001:db8:2::100", prefix_length: 64, size: 10}]
squid:
  packages: [node1.lab.example.org]
""" + CLOUD[CLOUD.index("hardware:") :]
#: One machine with both roles: in emulation, each further one costs as much again.
ALONE = """\
  virtual_networks:
    lan:
      bridge: br-service
      ranges: [{type: IP4, ip: 10.0.2.100, size: 10}]
      attributes: {NETWORK_MASK: 255.255.255.0, GATEWAY: 10.0.2.2}
nodes:
  server1:
    roles: [control, hypervisor]
    macs: {lan0: "52:54:00:77:00:21"}
    attach: {service: {device: lan0, bridge: br-service}}
    addresses: {service: 10.0.2.21}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 14GiB, mount: /}
"""
#: As on real servers, with management boards. The hypervisor cannot be rehearsed.
PAIR = """\
  hosts: {node1: {}}
ha:
  address: control
  links: [private, service]
  volumes:
    database: {mount: /var/lib/mysql}
    one: {mount: /var/lib/one}
hardware:
  server:
    nics: [lan0, lan1]
    attach: {service: {device: lan0}, private: {device: lan1}}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 14GiB, mount: /}
      database: {purpose: drbd, size: 768MiB}
      one: {purpose: drbd, size: 512MiB}
    fence:
      - agent: fence_ipmilan
        options: {ip: "bmc-{node}.lab.example.org", username: b2ct}
nodes:
  control1:
    roles: [control]
    hardware: server
    serial: S1
    addresses: {service: 10.0.2.21, private: 10.78.0.21}
  control2:
    roles: [control]
    hardware: server
    serial: S2
    addresses: {service: 10.0.2.22, private: 10.78.0.22}
  node1:
    roles: [hypervisor]
    release: almalinux-9
    hardware: server
    serial: S3
    volumes: {database: none, one: none}
    addresses: {service: 10.0.2.23, private: 10.78.0.23}
"""
ROOT_PASSWORD = SecretStr("a password of the test")
#: Settings of a server with UEFI, and with another disk, which nobody may change.
LAB = """\
firmware: uefi
luns:
  other: {size: 1GiB, wwid: "350000b2c70000001", paths: 1}
"""
#: The real servers are behind a jump host, which their rehearsal must not use.
BEHIND_JUMP_HOST = "Host 10.0.2.*\n  ProxyJump jump.invalid\nHost *\n  SendEnv LANG LC_*\n"
ORDINARY_SERVER = "systemd-run --unit=mcelog false; sed -i 's/NOPASSWD: //' /etc/sudoers.d/b2ct-ada"
VAULT = f"""\
vault_admin_passwords: {{ada: {json.dumps(ordinary.SUDO_PASSWORD)}}}
vault_oneadmin_password: not-a-real-password
vault_opennebula_db_password: correct-horse-battery
vault_opennebula_user_passwords: {{small: a-third-one}}
vault_fence_passwords: {{control1: of-a-board, control2: of-a-board, node1: of-a-board}}
"""


def as_ipv6(text: str) -> str:
    """Return a text with IPv6 in place of IPv4; a site's service network also gets a route."""
    route = 'routes: [{to: "2001:db8:99::/48", via: "2001:db8:2::fe"}]'
    text = text.replace(f"gateway: {GATEWAY}}}", f"gateway: {GATEWAY}, {route}}}")
    text = text.replace("ipv4:", "ipv6:").replace("10.78.0.0/24", '"2001:db8:78::/64"')
    text = text.replace(SUBNET, '"2001:db8:2::/64"')
    text = re.sub(r"//10\.0\.2\.(\d+)", r"//[2001:db8:2::\1]", text)
    text = re.sub(r"^10\.0\.2\.(\d+)$", r"2001:db8:2::\1", text)
    return re.sub(r"10\.0\.2\.(\d+)", r'"2001:db8:2::\1"', text)


class Admin:
    """Runs b2ct as an admin would, with folders of the test."""

    program = Path(sys.executable).with_name("b2ct")

    def __init__(self, folder: Path) -> None:
        self.site = folder / "rehearsed"
        self.settings = {
            "B2CT_BASE_DIR": str(STORE),
            "XDG_STATE_HOME": str(folder / "state"),
        }

    def run(self, *words: str, code: int = 0) -> str:
        done = subprocess.run(
            [self.program, *words],
            env=os.environ | self.settings,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        # A shortened report shows only the beginning: first the failed checks, or else the end.
        failed = re.findall(r"(?m)^  FAILED .*(?:\n {10}.*)*", done.stdout)
        cause = "\n".join(failed or done.stdout.splitlines()[-60:])
        assert done.returncode == code, f"{cause}\n\nall of it:\n{done.stdout}"
        return done.stdout

    @contextmanager
    def started(self, *words: str) -> Iterator[subprocess.Popen[bytes]]:
        """Start b2ct; kill it at the end, if it still runs."""
        with subprocess.Popen([self.program, *words], env=os.environ | self.settings) as run:
            try:
                yield run
            finally:
                run.kill()


@contextmanager
def admin_of(
    folder: Path, sections: str, release: str = RELEASE, addresses: Callable[[str], str] = str
) -> Iterator[Admin]:
    """Write a site file with these sections, for packages from the host's mirror.

    :param addresses: changes the addresses in a text.
    """
    with archive(release) as mirror:
        text = _COMMON.replace("{mirror}", mirror.address).replace("{release}", release)
        with admin_with(folder, addresses(text + sections)) as admin:
            yield admin


@contextmanager
def admin_with(folder: Path, text: str) -> Iterator[Admin]:
    """Write a site file; remove the site's virtual servers at the end."""
    admin = Admin(folder)
    admin.site.mkdir()
    (admin.site / "site.yml").write_text(text)
    try:
        yield admin
    finally:
        admin.run("lab", "down", str(admin.site))


@pytest.fixture
def admin(tmp_path: Path) -> Iterator[Admin]:
    with admin_of(tmp_path, CACHE) as made:
        yield made


def trust_packages(admin: Admin, node: str, gateway: str = GATEWAY) -> None:
    """Let an installed server find the server of the packages, and trust its certificate."""
    certificate = shlex.quote((build() / "ca.pem").read_text())
    # update-ca-certificates takes half a minute in emulation, and the role tls runs it anyway.
    script = f"""
        echo {gateway} {SERVER} >>/etc/hosts
        printf %s {certificate} >/usr/local/share/ca-certificates/packages.crt
        cat /usr/local/share/ca-certificates/packages.crt >>/etc/ssl/certs/ca-certificates.crt"""
    as_root(admin, node, f"set -e\n{script}")


def as_root(admin: Admin, node: str, script: str) -> str:
    """Run a script on an installed server, and return its output."""
    return admin.run("lab", "ssh", str(admin.site), node, f"sudo sh -c {shlex.quote(script)}")


@pytest.mark.install
def test_a_server_installs_itself_after_a_power_cut(tmp_path: Path) -> None:
    """The key does not ask the second time, although site.yml does not allow to erase anything."""
    with archive() as mirror, admin_with(tmp_path, site_text(mirror.address, SSH_KEY)) as admin:
        rehearse = ("rehearse", str(admin.site), "server1", "--until", "install")
        (admin.site / "lab.yml").write_text(LAB)
        vault = f"vault_root_password: {ROOT_PASSWORD.get_secret_value()}\n"
        with with_vault(admin.site, tmp_path, vault), admin.started(*rehearse) as first:
            console = copying(tmp_path, first)
            first.kill()
            first.wait()
            told = admin.run(*rehearse)
            assert "\n  install server1 " in told
            # It continues where it has ended: the server is not installed again.
            assert "install server1" not in admin.run(*rehearse)

        server = console.parent
        lab = console.parents[1]
        assert has_boot_entry(server / "efi-variables.fd")
        assert digest(lab / "luns" / "other.raw") == digest(blank_disk(tmp_path / "blank", 1))
        subprocess.run(["qemu-img", "compare", lab / "key.img", server / "key.qcow2"], check=True)
        (node,) = json.loads(admin.run("lab", "status", str(admin.site), "--json"))["nodes"]
        own = subprocess.check_output(["ssh-keygen", "-y", "-f", lab / KEY_FILE], text=True)
        keys = f"{SSH_KEY}\n{own.strip()} b2ct-lab-lab"
        root_hash = Secrets("lab", ROOT_PASSWORD).hashed("root")
        assert root_hash is not None
        ssh = Ssh(lab / KEY_FILE, node["ssh_port"])
        check_installed(ssh, keys, RELEASE, root_hash)
        assert "Periodic::Unattended-Upgrade" not in ssh.run("apt-config dump")
        assert ssh.run("systemctl is-enabled libvirtd || true") == "disabled"
        keymap = "find /etc/console-setup -name '*.kmap.gz' ! -newermt \"$(uptime -s)\""
        assert ssh.run(keymap), "the first start has computed the keymap again"

        running = Lab.at(lab)
        assert running is not None
        equip_servers(running)
        assert ssh.run("sudo fence_b2ctlab --action=status --plug=server1") == "Status: ON"
        assert set(ssh.run("cat /sys/class/net/bond0/bonding/slaves").split()) == {"lan1", "lan2"}


def copying(folder: Path, run: subprocess.Popen[bytes]) -> Path:
    """Wait until a server copies its system to its disk, and return the log of its console."""

    def copies() -> bool:
        assert run.poll() is None, "the rehearsal has ended"
        logs = (log.read_text("utf-8", "replace") for log in folder.rglob("console.log"))
        return any("b2ct: copying the system" in log for log in logs)

    # The system image may have to be built first.
    until("a server copies its system", copies, limit_s=3600, pause_s=0.2)
    return next(folder.rglob("console.log"))


@pytest.mark.install
def test_from_the_key_to_the_acceptance_report(admin: Admin) -> None:
    told = admin.run("rehearse", str(admin.site))
    print(told[-700:])
    for step in ("install cache1", "b2ct deploy", "b2ct verify"):
        assert f"\n  {step} " in told
    assert "squid" in admin.run("lab", "ssh", str(admin.site), "cache1", "systemctl status squid")


@contextmanager
def installed_cloud(
    folder: Path, sections: str, *nodes: str, addresses: Callable[[str], str] = str
) -> Iterator[Admin]:
    """Install the servers of a site with OpenNebula, and let them find its packages."""
    build()
    with VENDOR.serving(which.folder()) as packages:
        head = _OPENNEBULA.format(packages=packages, fingerprint=which.fingerprint().strip())
        with (
            admin_of(folder, head + sections, addresses=addresses) as admin,
            with_vault(admin.site, folder, VAULT),
        ):
            hosts = [{"address": addresses(GATEWAY), "names": [SERVER]}]
            write_variables(admin.site / "group_vars/all.yml", base_hosts_extra=hosts)
            print(admin.run("rehearse", str(admin.site), "--until", "install")[-500:])
            with ThreadPoolExecutor() as pool:
                list(pool.map(partial(trust_packages, admin, gateway=addresses(GATEWAY)), nodes))
            yield admin


def write_variables(file: Path, **variables: object) -> None:
    file.parent.mkdir()
    file.write_text(json.dumps(variables))


@pytest.mark.install
def test_one_server_becomes_a_cloud(tmp_path: Path) -> None:
    """From an ordinary workstation. `make integration-test` runs this one."""
    folder = tmp_path / "my sites"
    folder.mkdir()
    with (
        ordinary.workstation(BEHIND_JUMP_HOST) as environment,
        pytest.MonkeyPatch.context() as patch,
    ):
        for name, value in environment.items():
            patch.setenv(name, value)
        with installed_cloud(folder, ALONE, "server1") as admin:
            if which.is_real():
                as_root(admin, "server1", patience.script())
            write_variables(admin.site / "host_vars/server1.yml", base_sudo_nopasswd=False)
            as_root(admin, "server1", ORDINARY_SERVER)
            assert "use -K" in admin.run("rehearse", str(admin.site), code=2)

            done = ordinary.run_with_sudo_password(
                [admin.program, "rehearse", admin.site], admin.settings, capture_output=True
            )

            print(done.stdout[-1500:])
            assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-3000:]
            assert "rehearsed: accepted" in done.stdout
            assert "mcelog.service" in done.stdout


@pytest.mark.install
def test_a_control_node_and_a_hypervisor_become_a_cloud(tmp_path: Path) -> None:
    """With the packages of the real OpenNebula, a worker does its work there."""
    sections = CLOUD.replace("{trial}", "small" if which.is_real() else "null")
    disk = small_worker.build()
    sha256 = hashlib.sha256(disk.read_bytes()).hexdigest()
    image = {"name": "small", "datastore": "default", "file": str(disk), "sha256": sha256}
    with installed_cloud(tmp_path, sections, "control1", "node1") as admin:
        write_variables(admin.site / "host_vars/control1.yml", opennebula_objects_images=[image])
        if which.is_real():
            as_root(admin, "control1", patience.script())
        told = admin.run("rehearse", str(admin.site))
        print(told[-1500:])
        assert "rehearsed: accepted" in told
        if which.is_real():
            print(work(admin))


@pytest.mark.install
def test_a_site_without_ipv4_becomes_a_cloud(tmp_path: Path) -> None:
    nodes = ("control1", "node1")
    with installed_cloud(tmp_path, WITHOUT_IPV4, *nodes, addresses=as_ipv6) as admin:
        if which.is_real():
            as_root(admin, "control1", patience.script())
        told = admin.run("rehearse", str(admin.site))
        print(told[-1500:])
        assert "rehearsed: accepted" in told
        for node in nodes:
            assert "inet " not in as_root(admin, node, "ip -4 address show scope global")
            assert "via 2001:db8:2::2" in as_root(admin, node, "ip -6 route show 2001:db8:99::/48")


@pytest.mark.install
def test_a_failover_pair_fences_with_the_power_switch(tmp_path: Path) -> None:
    with installed_cloud(tmp_path, PAIR, "control1", "control2") as admin:
        told = admin.run("rehearse", str(admin.site))
        print(told[-1500:])
        assert "rehearsed: accepted" in told
        inventory = Path(admin.run("lab", "inventory", str(admin.site)).strip())
        print(admin.run("ha", "drill", str(inventory), "--kind", "power", "--consent"))
        switched = (inventory.parent / "keeper.log").read_text()
        assert re.search(r"control1: (off|reboot) by a fence agent", switched)
        assert "rehearsed: accepted" in admin.run("verify", str(inventory))


def work(admin: Admin) -> dict[str, float]:
    """Let a worker do its work on the hypervisor, with KVM; return the seconds of its steps."""
    run = partial(as_root, admin)
    run("node1", "nft insert rule inet b2ct input tcp dport 8000 accept")
    cloud = Cloud(run, "node1", server="node1", domain="lab.example.org", proxy="10.0.2.21")
    return lives_and_goes(cloud, "small:a-third-one")
