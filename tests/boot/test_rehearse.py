"""`b2ct rehearse` takes servers from their USB key to the acceptance report."""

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
    blank_disk,
    proxy_archive,
    sparse_file_digest,
)
from tests.boot.ssh import Ssh
from tests.lab.runs import with_vault
from tests.opennebula import driver_timeout, which
from tests.opennebula.build import SERVER, VENDOR, build
from tests.opennebula.worker import WorkerSite, check_worker_lifecycle
from tests.support import ordinary
from tests.support.installers.image_install import IMAGE_STORE, has_debian_boot_entry, site_text
from tests.support.installers.vm_install import check_installed
from tests.support.media import small_worker
from tests.support.sites.site_texts import SSH_KEY
from tests.support.waiting import until

pytestmark = pytest.mark.boot

#: Language and keyboard match test_image_install.py, so that both use the same system image.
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
CACHE_SITE = """\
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
#: The start of the ``opennebula`` section; the site texts below continue it.
_OPENNEBULA = """\
opennebula:
  version: "7.4"
  repository: {packages}
  gpg_key: {packages}/repo2.key
  gpg_fingerprint: {fingerprint}
"""
TWO_NODE_CLOUD = """\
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
#: To be converted with :func:`as_ipv6`.
IPV6_CLOUD = """\
  virtual_networks:
    lan:
      bridge: br-service
      ranges: [{type: IP6_STATIC, ip6: "2001:db8:2::100", prefix_length: 64, size: 10}]
squid:
  packages: [node1.lab.example.org]
""" + TWO_NODE_CLOUD[TWO_NODE_CLOUD.index("hardware:") :]
#: A single node with both roles: in emulation, each additional node costs as much again.
SINGLE_NODE_CLOUD = """\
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
#: An HA pair with BMCs for fencing, as on real servers. The hypervisor cannot be rehearsed.
HA_PAIR_CLOUD = """\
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
#: lab.yml for a server with UEFI and a shared disk that must not be changed.
UEFI_LAB = """\
firmware: uefi
luns:
  other: {size: 1GiB, wwid: "350000b2c70000001", paths: 1}
"""
#: The real servers are behind a jump host, which the rehearsal must not use.
BEHIND_JUMP_HOST = "Host 10.0.2.*\n  ProxyJump jump.invalid\nHost *\n  SendEnv LANG LC_*\n"
MAKE_SERVER_ORDINARY = (
    "systemd-run --unit=mcelog false; sed -i 's/NOPASSWD: //' /etc/sudoers.d/b2ct-ada"
)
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
    """Runs the b2ct executable as an admin would, with the test's store and state folders."""

    program = Path(sys.executable).with_name("b2ct")

    def __init__(self, folder: Path) -> None:
        self.site = folder / "rehearsed"
        self.environment = {
            "B2CT_BASE_DIR": str(IMAGE_STORE),
            "XDG_STATE_HOME": str(folder / "state"),
        }

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run b2ct, assert that it exits with ``code``, and return its output."""
        result = subprocess.run(
            [self.program, *arguments],
            env=os.environ | self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        # A truncated report shows only the start, so put the failed checks, or else the last lines,
        # first.
        failed_checks = re.findall(r"(?m)^  FAILED .*(?:\n {10}.*)*", result.stdout)
        cause = "\n".join(failed_checks or result.stdout.splitlines()[-60:])
        assert result.returncode == code, f"{cause}\n\nall of it:\n{result.stdout}"
        return result.stdout

    @contextmanager
    def started(self, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run b2ct in the background during a block; kill it at the end if it still runs."""
        with subprocess.Popen(
            [self.program, *arguments], env=os.environ | self.environment
        ) as process:
            try:
                yield process
            finally:
                process.kill()


@contextmanager
def admin_with_sections(
    folder: Path,
    sections: str,
    release: str = RELEASE,
    convert_addresses: Callable[[str], str] = str,
) -> Iterator[Admin]:
    """Yield an admin of a site with these sections, whose packages come from the host's mirror.

    ``convert_addresses`` rewrites the IP addresses in the site's text.
    """
    with proxy_archive(release) as mirror:
        text = _COMMON.replace("{mirror}", mirror.address).replace("{release}", release)
        with admin_with_site(folder, convert_addresses(text + sections)) as admin:
            yield admin


@contextmanager
def admin_with_site(folder: Path, site_yaml: str) -> Iterator[Admin]:
    """Write site.yml and yield its admin; remove the lab's VMs afterwards."""
    admin = Admin(folder)
    admin.site.mkdir()
    (admin.site / "site.yml").write_text(site_yaml)
    try:
        yield admin
    finally:
        admin.run("lab", "down", str(admin.site))


@pytest.fixture
def cache_site_admin(tmp_path: Path) -> Iterator[Admin]:
    """The admin of a site that has only a cache node."""
    with admin_with_sections(tmp_path, CACHE_SITE) as site_admin:
        yield site_admin


def trust_packages(admin: Admin, node: str, gateway: str = GATEWAY) -> None:
    """Let an installed node resolve the test's package server and trust its certificate."""
    certificate = shlex.quote((build() / "ca.pem").read_text())
    # Skip update-ca-certificates: it takes half a minute in emulation, and the role tls runs it
    # anyway.
    script = f"""
        echo {gateway} {SERVER} >>/etc/hosts
        printf %s {certificate} >/usr/local/share/ca-certificates/packages.crt
        cat /usr/local/share/ca-certificates/packages.crt >>/etc/ssl/certs/ca-certificates.crt"""
    as_root(admin, node, f"set -e\n{script}")


def as_root(admin: Admin, node: str, script: str) -> str:
    """Run a script as root on an installed node, and return its output."""
    return admin.run("lab", "ssh", str(admin.site), node, f"sudo sh -c {shlex.quote(script)}")


@pytest.mark.install
def test_killed_rehearsal_resumes_and_installs_server(tmp_path: Path) -> None:
    """The first rehearsal is killed while the server copies its system.

    The second run reinstalls without asking, although site.yml does not allow erasing any disk. The
    shared LUN and the USB key must stay unchanged. The rest checks the installed server, and the
    fence agent and NIC names that the lab gives it.
    """
    with (
        proxy_archive() as mirror,
        admin_with_site(tmp_path, site_text(mirror.address, SSH_KEY)) as admin,
    ):
        rehearse = ("rehearse", str(admin.site), "server1", "--until", "install")
        (admin.site / "lab.yml").write_text(UEFI_LAB)
        vault = f"vault_root_password: {ROOT_PASSWORD.get_secret_value()}\n"
        with with_vault(admin.site, tmp_path, vault), admin.started(*rehearse) as first_run:
            console_log = wait_until_copying(tmp_path, first_run)
            first_run.kill()
            first_run.wait()
            output = admin.run(*rehearse)
            assert "\n  install server1 " in output
            # A third run resumes after the installation, and does not repeat it.
            assert "install server1" not in admin.run(*rehearse)

        server_folder = console_log.parent
        lab_folder = console_log.parents[1]
        assert has_debian_boot_entry(server_folder / "efi-variables.fd")
        assert sparse_file_digest(lab_folder / "luns" / "other.raw") == sparse_file_digest(
            blank_disk(tmp_path / "blank", 1)
        )
        subprocess.run(
            ["qemu-img", "compare", lab_folder / "key.img", server_folder / "key.qcow2"], check=True
        )
        (node,) = json.loads(admin.run("lab", "status", str(admin.site), "--json"))["nodes"]
        lab_public_key = subprocess.check_output(
            ["ssh-keygen", "-y", "-f", lab_folder / KEY_FILE], text=True
        )
        authorized_keys = f"{SSH_KEY}\n{lab_public_key.strip()} b2ct-lab-lab"
        root_hash = Secrets("lab", ROOT_PASSWORD).hashed("root")
        assert root_hash is not None
        ssh = Ssh(lab_folder / KEY_FILE, node["ssh_port"])
        check_installed(ssh, authorized_keys, RELEASE, root_hash)
        assert "Periodic::Unattended-Upgrade" not in ssh.run("apt-config dump")
        assert ssh.run("systemctl is-enabled libvirtd || true") == "disabled"
        find_old_keymap = "find /etc/console-setup -name '*.kmap.gz' ! -newermt \"$(uptime -s)\""
        assert ssh.run(find_old_keymap), "the first start has computed the keymap again"

        running_lab = Lab.at(lab_folder)
        assert running_lab is not None
        equip_servers(running_lab)
        assert ssh.run("sudo fence_b2ctlab --action=status --plug=server1") == "Status: ON"
        assert set(ssh.run("cat /sys/class/net/bond0/bonding/slaves").split()) == {"lan1", "lan2"}


def wait_until_copying(folder: Path, rehearsal: subprocess.Popen[bytes]) -> Path:
    """Wait until a server is copying its system image, and return its console log's path."""

    def is_copying() -> bool:
        assert rehearsal.poll() is None, "the rehearsal has ended"
        logs = (log.read_text("utf-8", "replace") for log in folder.rglob("console.log"))
        return any("b2ct: copying the system" in log for log in logs)

    # The system image may have to be built first.
    until("a server copies its system", is_copying, limit_s=3600, pause_s=0.2)
    return next(folder.rglob("console.log"))


@pytest.mark.install
def test_rehearsal_installs_deploys_and_verifies_cache_node(cache_site_admin: Admin) -> None:
    output = cache_site_admin.run("rehearse", str(cache_site_admin.site))
    print(output[-700:])
    for step in ("install cache1", "b2ct deploy", "b2ct verify"):
        assert f"\n  {step} " in output
    assert "squid" in cache_site_admin.run(
        "lab", "ssh", str(cache_site_admin.site), "cache1", "systemctl status squid"
    )


@contextmanager
def installed_cloud(
    folder: Path, sections: str, *nodes: str, convert_addresses: Callable[[str], str] = str
) -> Iterator[Admin]:
    """Install a cloud's nodes in the lab without deploying them, and yield the site's admin.

    ``sections`` continues the ``opennebula`` section of site.yml. A local server provides the
    OpenNebula packages, and ``nodes`` are set up to trust it.
    """
    build()
    with VENDOR.serving(which.folder()) as repository_url:
        opennebula_start = _OPENNEBULA.format(
            packages=repository_url, fingerprint=which.fingerprint().strip()
        )
        with (
            admin_with_sections(
                folder, opennebula_start + sections, convert_addresses=convert_addresses
            ) as admin,
            with_vault(admin.site, folder, VAULT),
        ):
            hosts = [{"address": convert_addresses(GATEWAY), "names": [SERVER]}]
            write_variables(admin.site / "group_vars/all.yml", base_hosts_extra=hosts)
            print(admin.run("rehearse", str(admin.site), "--until", "install")[-500:])
            with ThreadPoolExecutor() as pool:
                list(
                    pool.map(
                        partial(trust_packages, admin, gateway=convert_addresses(GATEWAY)), nodes
                    )
                )
            yield admin


def write_variables(file: Path, **variables: object) -> None:
    """Write Ansible variables to a file in a new group_vars or host_vars folder."""
    file.parent.mkdir()
    file.write_text(json.dumps(variables))


@pytest.mark.install
def test_single_server_cloud_passes_rehearsal(tmp_path: Path) -> None:
    """The rehearsal passes despite the obstacles of an ordinary workstation and server.

    The site's path has a space, the SSH configuration names a jump host, sudo needs a password, and
    an unrelated unit (mcelog) has failed. `make integration-test` runs this test.
    """
    folder = tmp_path / "my sites"
    folder.mkdir()
    with (
        ordinary.workstation(BEHIND_JUMP_HOST) as environment,
        pytest.MonkeyPatch.context() as patch,
    ):
        for name, value in environment.items():
            patch.setenv(name, value)
        with installed_cloud(folder, SINGLE_NODE_CLOUD, "server1") as admin:
            if which.is_real():
                as_root(admin, "server1", driver_timeout.script())
            write_variables(admin.site / "host_vars/server1.yml", base_sudo_nopasswd=False)
            as_root(admin, "server1", MAKE_SERVER_ORDINARY)
            assert "use -K" in admin.run("rehearse", str(admin.site), code=2)

            result = ordinary.run_with_sudo_password(
                [admin.program, "rehearse", admin.site], admin.environment, capture_output=True
            )

            print(result.stdout[-1500:])
            assert result.returncode == 0, result.stdout[-6000:] + result.stderr[-3000:]
            assert "rehearsed: accepted" in result.stdout
            assert "mcelog.service" in result.stdout


@pytest.mark.install
def test_control_node_and_hypervisor_pass_rehearsal(tmp_path: Path) -> None:
    """A two-node cloud is installed, deployed and verified in VMs.

    If the real OpenNebula packages are tested (``which.is_real()``), a worker VM also runs its job
    on the hypervisor.
    """
    sections = TWO_NODE_CLOUD.replace("{trial}", "small" if which.is_real() else "null")
    disk = small_worker.build()
    sha256 = hashlib.sha256(disk.read_bytes()).hexdigest()
    image = {"name": "small", "datastore": "default", "file": str(disk), "sha256": sha256}
    with installed_cloud(tmp_path, sections, "control1", "node1") as admin:
        write_variables(admin.site / "host_vars/control1.yml", opennebula_objects_images=[image])
        if which.is_real():
            as_root(admin, "control1", driver_timeout.script())
        output = admin.run("rehearse", str(admin.site))
        print(output[-1500:])
        assert "rehearsed: accepted" in output
        if which.is_real():
            print(run_worker_job(admin))


@pytest.mark.install
def test_ipv6_only_cloud_passes_rehearsal(tmp_path: Path) -> None:
    """The nodes end up with no global IPv4 address, and with the site's static IPv6 route.

    The real OpenNebula packages need a longer driver timeout under emulation.
    """
    nodes = ("control1", "node1")
    with installed_cloud(tmp_path, IPV6_CLOUD, *nodes, convert_addresses=as_ipv6) as admin:
        if which.is_real():
            as_root(admin, "control1", driver_timeout.script())
        output = admin.run("rehearse", str(admin.site))
        print(output[-1500:])
        assert "rehearsed: accepted" in output
        for node in nodes:
            assert "inet " not in as_root(admin, node, "ip -4 address show scope global")
            assert "via 2001:db8:2::2" in as_root(admin, node, "ip -6 route show 2001:db8:99::/48")


@pytest.mark.install
def test_ha_pair_passes_rehearsal_and_fences_with_lab_power_switch(tmp_path: Path) -> None:
    """After the rehearsal, a power drill fences control1, and the site still passes verify.

    The lab replaces the BMCs with its own power switch, whose log must show the fence agent's
    request.
    """
    with installed_cloud(tmp_path, HA_PAIR_CLOUD, "control1", "control2") as admin:
        output = admin.run("rehearse", str(admin.site))
        print(output[-1500:])
        assert "rehearsed: accepted" in output
        inventory = Path(admin.run("lab", "inventory", str(admin.site)).strip())
        print(admin.run("ha", "drill", str(inventory), "--kind", "power", "--consent"))
        power_log = (inventory.parent / "keeper.log").read_text()
        assert re.search(r"control1: (off|reboot) by a fence agent", power_log)
        assert "rehearsed: accepted" in admin.run("verify", str(inventory))


def run_worker_job(admin: Admin) -> dict[str, float]:
    """Run a worker's job on the hypervisor with KVM; return the seconds that each step took."""
    run = partial(as_root, admin)
    run("node1", "nft insert rule inet b2ct input tcp dport 8000 accept")
    cloud = WorkerSite(run, "node1", server="node1", domain="lab.example.org", proxy="10.0.2.21")
    return check_worker_lifecycle(cloud, "small:a-third-one")
