"""Both VPNs on kernel WireGuard: remote workers with NFS, and site-to-site on an HA pair."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from b2ct.derived.pair import active_node_units
from b2ct.load import load_site
from b2ct.verify.tunnels import PROBE_SCRIPT
from tests.lab.packages import install
from tests.lab.pairs import TIMEOUT_S, open_lab_pair
from tests.lab.runs import SITES, b2ct, play_checked, running_lab, until, with_vault
from tests.support.doubles.remote_clouds import (
    SITE,
    WIREGUARD_KEYS,
    control_node_variables,
    render_role_file,
    worker_files,
)
from tests.support.network.tunnels import ECHO_SCRIPT

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-tunnels")]

PAIR = ("control1", "control2")
PASSWORD_VARIABLES = ("vault_oneadmin_password", "vault_opennebula_db_password")
PARTNER_WG_CONF = f"""\
[Interface]
PrivateKey = {WIREGUARD_KEYS["padova"][0]}
Address = 10.214.0.1/32
ListenPort = 51820
MTU = 1370
[Peer]
PublicKey = {WIREGUARD_KEYS["torino"][1]}
Endpoint = 10.77.0.5:51820
AllowedIPs = 10.213.0.0/22
"""


def run_on(pair, node, script, stdin=None):
    """Run a shell script on a node, assert that it succeeds, and return its output."""
    result = pair.lab.run(node, f"set -eu; {script}", stdin=stdin, limit_s=TIMEOUT_S)
    assert result.returncode == 0, (node, script, result.stdout, result.stderr)
    return result.stdout.strip()


def write_file(pair, node, path, text):
    run_on(pair, node, f"mkdir -p $(dirname {path}); cat >{path}", text)


def install_all(lab, packages):
    """Install a package on each node in parallel; ``packages`` maps nodes to packages."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: install(lab, node, packages[node]), packages))


def apply_roles(pair, hosts, roles, play_vars):
    """Run the collection's roles on some hosts, with these variables."""
    play = {"hosts": hosts, "become": True, "gather_facts": False, "vars": play_vars}
    playbook = pair.lab.folder / "play.yml"
    playbook.write_text(json.dumps([play | {"roles": [f"b2ct.cloud.{role}" for role in roles]}]))
    play_checked(pair.inventory, playbook)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """Yield an HA pair that is not yet deployed, with a VPN in its site.yml.

    The lab's third node, ``far``, plays the remote worker or the partner site. It runs the echo
    server that b2ct's tunnel probe connects to.
    """
    folder = tmp_path_factory.mktemp("tunnels")
    with running_lab(SITES / "vpn3", folder) as lab, open_lab_pair(lab) as lab_pair:
        install_all(lab, dict.fromkeys((*PAIR, "far"), "wireguard-tools"))
        for node in (*PAIR, "far"):
            # While a tunnel is down, its traffic must not leave the lab.
            block_route = "ip route add unreachable 10.$it.0.0/16"
            run_on(lab_pair, node, f"for it in 99 213 214; do {block_route}; done")
        # The lab omits the vpn section from its copy of site.yml, so add it here.
        vpn = yaml.safe_load(SITE)["vpn"] | {"endpoint": "10.77.0.5"}
        vpn["sites"]["padova"]["endpoint"] = "10.77.0.31"
        site_file = lab_pair.inventory / "site.yml"
        site_file.write_text(site_file.read_text() + yaml.safe_dump({"vpn": vpn}))
        stub_unit_files = [
            f"/etc/systemd/system/{unit_name}"
            for unit_name in active_node_units(load_site(site_file))
            if "b2ct" not in unit_name
        ]
        for node in PAIR:
            # replaces OpenNebula and its database
            stub_unit = "[Service]\nExecStart=sleep infinity\n"
            run_on(
                lab_pair,
                node,
                f'set -- {" ".join(stub_unit_files)}; rm -f "$@"; tee "$@"',
                stub_unit,
            )
            # the volume must not hide files
            run_on(lab_pair, node, "find /var/lib/mysql -mindepth 1 -delete")
        write_file(lab_pair, "far", "/run/echo", ECHO_SCRIPT)
        echo_server = (
            "socat TCP4-LISTEN:4483,fork 'SYSTEM:REMOTE_ADDR=$SOCAT_PEERADDR bash /run/echo'"
        )
        run_on(lab_pair, "far", f"systemd-run {echo_server}")
        vault = {"vault_vpn_key": WIREGUARD_KEYS["torino"][0]} | dict.fromkeys(
            PASSWORD_VARIABLES, "not-a-real-one"
        )
        with with_vault(lab_pair.inventory, folder, yaml.safe_dump(vault)):
            yield lab_pair


def test_remote_worker_writes_nfs_home_directory_over_its_vpn(pair, tmp_path):
    """The node ``far``, set up like a remote worker, mounts control1's NFS over WireGuard.

    The system account ``games`` serves as the batch user, and /bin/bash as a file to copy. Finally,
    the tunnel probe of `b2ct verify` must print no fault.
    """
    install_all(pair.lab, {"control1": "nfs-kernel-server", "far": "nfs-common"})
    site_vars = control_node_variables(
        tmp_path, SITE.replace("endpoint: 10.20.0.11", "endpoint: 10.77.0.11")
    )
    vpn_vars = {name: value for name, value in site_vars.items() if name.startswith("workers_vpn")}
    apply_roles(pair, "control1", ["workers_vpn"], vpn_vars)
    exports = "/etc/exports.d/b2ct-batch.exports"
    write_file(pair, "control1", exports, render_role_file("batch", exports, site_vars))
    run_on(pair, "control1", "install -d -o games /srv/batch/games; systemctl restart nfs-server")

    private_key, public_key = WIREGUARD_KEYS["padova"]
    run_on(pair, "control1", f"wg set b2ct-workers peer {public_key} allowed-ips 10.99.0.2")
    placeholders = {"CONTROLLER_KEY": run_on(pair, "control1", "wg show b2ct-workers public-key")}
    site_vars["ansible_facts"] = {"hostname": "queue"}
    files = worker_files(site_vars, KEY=private_key, ADDRESS="10.99.0.2", **placeholders)
    for path in ("/etc/wireguard/b2ct.conf", "/etc/b2ct/worker.nft", "/etc/hosts", "/etc/fstab"):
        run_on(pair, "far", f"mkdir -p /etc/b2ct; cat >>{path}", files[path])
    run_on(pair, "far", "systemctl daemon-reload; systemctl start srv-batch.mount")
    run_on(pair, "far", "setpriv --reuid games cp /bin/bash /srv/batch/games; umount /srv/batch")
    run_on(pair, "control1", "cmp /bin/bash /srv/batch/games/bash")
    assert run_on(pair, "control1", "python3 - 10.99.0.2 4483 120", PROBE_SCRIPT) == ""


def test_heartbeat_starts_the_site_to_site_vpn(pair):
    """Once the HA pair is deployed, its active node brings up the VPN to the partner site.

    The node ``far`` plays the partner site, padova. Heartbeat is the pair's cluster manager.
    """
    write_file(pair, "far", "/etc/wireguard/padova.conf", PARTNER_WG_CONF)
    run_on(pair, "far", "wg-quick up padova")
    apply_roles(pair, "vpn", ["vm_network", "vpn"], {})
    pair.play()
    pair.wait_healthy()
    read_state = "cat /run/b2ct-vpn/state.json || :"
    until(
        "the other site answers", lambda: '"problems": []' in run_on(pair, "control1", read_state)
    )
    result = b2ct("verify", str(pair.inventory), "control1", "--only", "vpn")
    assert result.returncode == 0 and "4 passed" in result.stdout, result.stdout + result.stderr
