"""`b2ct verify` reports ports that were opened manually in firewalld."""

import subprocess
from pathlib import Path

testinfra_hosts = ["ssh://node1"]

INVENTORY = Path(__file__).parents[1] / "inventory"
RICH_RULE = "rule family=ipv4 source address=10.1.0.0/16 port port=82 protocol=tcp accept"


def test_verify_reports_manually_opened_ports(host):
    """Port 81 is opened directly, and port 82 by a rich rule. The site configures neither."""
    verify_argv = ["b2ct", "verify", INVENTORY, "node1", "--only", "base"]
    try:
        host.check_output(
            "firewall-cmd --add-port=81/tcp && firewall-cmd --add-rich-rule %s", RICH_RULE
        )
        result = subprocess.run(verify_argv, capture_output=True, text=True, check=False)
    finally:
        host.check_output("firewall-cmd --reload")
    assert result.returncode == 1, result.stdout + result.stderr
    assert "by the site: 81/tcp, 82/tcp from 10.1.0.0/16" in " ".join(result.stdout.split())
