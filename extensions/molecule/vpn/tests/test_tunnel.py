"""The tunnel stops and starts with the gateway, which is what a failover does."""

from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
UNITS = "b2ct-tunnel-sites b2ct-vpn b2ct-tunnel-echo.socket"


def test_it_follows_the_gateway(host):
    host.check_output("systemctl stop b2ct-vm-gateway")
    until("all stop", lambda: host.run(f"systemctl is-active {UNITS}").rc != 0, pause_s=1)
    assert host.run("ip link show b2ct-sites").rc != 0
    for verb in ("start", "restart"):
        host.check_output(f"systemctl {verb} b2ct-vm-gateway")
        state = "/run/b2ct-vpn/state.json"
        until(
            "it answers",
            lambda at=state: '"problems": []' in host.run(f"cat {at}").stdout,
            pause_s=1,
        )
        assert host.run(f"systemctl is-active {UNITS}").stdout.split() == ["active"] * 3
