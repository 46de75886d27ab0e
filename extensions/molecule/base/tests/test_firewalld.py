"""`b2ct verify` finds what somebody has opened in firewalld."""

import subprocess
from pathlib import Path

testinfra_hosts = ["ssh://node1"]

INVENTORY = Path(__file__).parents[1] / "inventory"
RULE = "rule family=ipv4 source address=10.1.0.0/16 port port=82 protocol=tcp accept"


def test_ports_that_were_opened_by_hand_are_found(host):
    verify = ["b2ct", "verify", INVENTORY, "node1", "--only", "base"]
    try:
        host.check_output("firewall-cmd --add-port=81/tcp && firewall-cmd --add-rich-rule %s", RULE)
        done = subprocess.run(verify, capture_output=True, text=True, check=False)
    finally:
        host.check_output("firewall-cmd --reload")
    assert done.returncode == 1, done.stdout + done.stderr
    assert "by the site: 81/tcp, 82/tcp from 10.1.0.0/16" in " ".join(done.stdout.split())
