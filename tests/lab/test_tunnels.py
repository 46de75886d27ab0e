"""Both tunnels with the kernel's WireGuard: homes on Linux's NFS server, and a failover pair."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from b2ct.derived.pair import active_node_units
from b2ct.load import load_site
from b2ct.verify.tunnels import PROBE_SCRIPT
from tests.lab.packages import install
from tests.lab.pairs import PATIENCE_S, open_lab_pair
from tests.lab.runs import SITES, b2ct, lab_of, played, until, with_vault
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
PASSWORDS = ("vault_oneadmin_password", "vault_opennebula_db_password")
PADOVA = f"""\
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


def on(pair, node, script, feed=None):
    done = pair.lab.run(node, f"set -eu; {script}", stdin=feed, limit_s=PATIENCE_S)
    assert done.returncode == 0, (node, script, done.stdout, done.stderr)
    return done.stdout.strip()


def write(pair, node, path, text):
    on(pair, node, f"mkdir -p $(dirname {path}); cat >{path}", text)


def install_all(lab, packages):
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: install(lab, node, packages[node]), packages))


def apply(pair, hosts, roles, values):
    play = {"hosts": hosts, "become": True, "gather_facts": False, "vars": values}
    file = pair.lab.folder / "play.yml"
    file.write_text(json.dumps([play | {"roles": [f"b2ct.cloud.{it}" for it in roles]}]))
    played(pair.inventory, file)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tunnels")
    with lab_of(SITES / "vpn3", folder) as lab, open_lab_pair(lab) as found:
        install_all(lab, dict.fromkeys((*PAIR, "far"), "wireguard-tools"))
        for node in (*PAIR, "far"):
            # While a tunnel is down, nothing for it leaves the lab.
            nowhere = "ip route add unreachable 10.$it.0.0/16"
            on(found, node, f"for it in 99 213 214; do {nowhere}; done")
        # A lab leaves this section out of its site.
        vpn = yaml.safe_load(SITE)["vpn"] | {"endpoint": "10.77.0.5"}
        vpn["sites"]["padova"]["endpoint"] = "10.77.0.31"
        file = found.inventory / "site.yml"
        file.write_text(file.read_text() + yaml.safe_dump({"vpn": vpn}))
        idle = [
            f"/etc/systemd/system/{it}"
            for it in active_node_units(load_site(file))
            if "b2ct" not in it
        ]
        for node in PAIR:
            unit = "[Service]\nExecStart=sleep infinity\n"  # for OpenNebula and its database
            on(found, node, f'set -- {" ".join(idle)}; rm -f "$@"; tee "$@"', unit)
            on(found, node, "find /var/lib/mysql -mindepth 1 -delete")  # the pair hides no files
        write(found, "far", "/run/echo", ECHO_SCRIPT)
        serve = "socat TCP4-LISTEN:4483,fork 'SYSTEM:REMOTE_ADDR=$SOCAT_PEERADDR bash /run/echo'"
        on(found, "far", f"systemd-run {serve}")
        vault = {"vault_vpn_key": WIREGUARD_KEYS["torino"][0]} | dict.fromkeys(
            PASSWORDS, "not-a-real-one"
        )
        with with_vault(found.inventory, folder, yaml.safe_dump(vault)):
            yield found


def test_a_worker_writes_its_home_through_its_tunnel(pair, tmp_path):
    install_all(pair.lab, {"control1": "nfs-kernel-server", "far": "nfs-common"})
    values = control_node_variables(
        tmp_path, SITE.replace("endpoint: 10.20.0.11", "endpoint: 10.77.0.11")
    )
    given = {name: value for name, value in values.items() if name.startswith("workers_vpn")}
    apply(pair, "control1", ["workers_vpn"], given)
    exports = "/etc/exports.d/b2ct-batch.exports"
    write(pair, "control1", exports, render_role_file("batch", exports, values))
    on(pair, "control1", "install -d -o games /srv/batch/games; systemctl restart nfs-server")

    private, public = WIREGUARD_KEYS["padova"]
    on(pair, "control1", f"wg set b2ct-workers peer {public} allowed-ips 10.99.0.2")
    words = {"CONTROLLER_KEY": on(pair, "control1", "wg show b2ct-workers public-key")}
    values["ansible_facts"] = {"hostname": "queue"}
    files = worker_files(values, KEY=private, ADDRESS="10.99.0.2", **words)
    for path in ("/etc/wireguard/b2ct.conf", "/etc/b2ct/worker.nft", "/etc/hosts", "/etc/fstab"):
        on(pair, "far", f"mkdir -p /etc/b2ct; cat >>{path}", files[path])
    on(pair, "far", "systemctl daemon-reload; systemctl start srv-batch.mount")
    on(pair, "far", "setpriv --reuid games cp /bin/bash /srv/batch/games; umount /srv/batch")
    on(pair, "control1", "cmp /bin/bash /srv/batch/games/bash")
    assert on(pair, "control1", "python3 - 10.99.0.2 4483 120", PROBE_SCRIPT) == ""


def test_heartbeat_starts_the_tunnel_to_another_site(pair):
    write(pair, "far", "/etc/wireguard/padova.conf", PADOVA)
    on(pair, "far", "wg-quick up padova")
    apply(pair, "vpn", ["vm_network", "vpn"], {})
    pair.play()
    pair.wait_whole()
    state = "cat /run/b2ct-vpn/state.json || :"
    until("the other site answers", lambda: '"problems": []' in on(pair, "control1", state))
    done = b2ct("verify", str(pair.inventory), "control1", "--only", "vpn")
    assert done.returncode == 0 and "4 passed" in done.stdout, done.stdout + done.stderr
