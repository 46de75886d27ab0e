"""The VPN stops and starts with the VM gateway, as it must in a failover."""

from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
VPN_UNITS = "b2ct-tunnel-sites b2ct-vpn b2ct-tunnel-echo.socket"


def test_vpn_units_stop_and_start_with_vm_gateway(host):
    """A failover stops and starts only the unit b2ct-vm-gateway, so the VPN must follow it."""
    host.check_output("systemctl stop b2ct-vm-gateway")
    until("all stop", lambda: host.run(f"systemctl is-active {VPN_UNITS}").rc != 0, pause_s=1)
    assert host.run("ip link show b2ct-sites").rc != 0
    for verb in ("start", "restart"):
        host.check_output(f"systemctl {verb} b2ct-vm-gateway")
        state_file = "/run/b2ct-vpn/state.json"
        until(
            "it answers",
            lambda path=state_file: '"problems": []' in host.run(f"cat {path}").stdout,
            pause_s=1,
        )
        assert host.run(f"systemctl is-active {VPN_UNITS}").stdout.split() == ["active"] * 3
