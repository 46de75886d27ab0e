"""Run real VMs on a hypervisor: QEMU, started by OpenNebula's KVM driver, on a bridge."""

import json
import subprocess
from pathlib import Path

import pytest
import testinfra

from tests.opennebula.which import is_real
from tests.opennebula.worker import WorkerSite, check_worker_lifecycle

pytestmark = pytest.mark.skipif(not is_real(), reason="the double's daemon runs no machines")
SITE = Path(__file__).parents[1] / "inventory"
QEMU_CONF = "/etc/libvirt/qemu.conf"
#: Turns off the things that libvirt does for its VMs by default, but cannot do in a container.
CONTAINER_QEMU_SETTINGS = (
    'cgroup_controllers = []\nnamespaces = []\nsecurity_driver = "none"\nremember_owner = 0\n'
)
#: OpenNebula's libvirt driver. It is patched to drop `<cputune>`, which needs cgroups that a
#: container lacks.
KVM_DEPLOY_SCRIPT = "/var/tmp/one/vmm/kvm/deploy"
WITHOUT_CPUTUNE = f"sed -i 's|^cat >|sed /cputune/,/cputune/d >|' {KVM_DEPLOY_SCRIPT}"


@pytest.fixture(scope="module")
def connect_to(pytestconfig):
    """Return a function that connects to a container by name, with sudo."""
    config = pytestconfig.getoption("ssh_config")
    return lambda name: testinfra.get_host(f"ssh://{name}", ssh_config=config, sudo=True)


@pytest.fixture(scope="module")
def node2(connect_to):
    """Prepare the hypervisor for virtual machines in a container, and return it."""
    host = connect_to("node2")
    script = f"grep -q ^namespaces {QEMU_CONF} || printf %%s %s >>{QEMU_CONF}; {WITHOUT_CPUTUNE}"
    host.check_output(f"{script}; systemctl restart libvirtd", CONTAINER_QEMU_SETTINGS)
    return host


def test_vm_try_boots_vm_logs_in_and_removes_it(node2):
    """All steps of `b2ct vm try` pass, from scheduling to ssh with the key from the context."""
    argv = ["b2ct", "vm", "try", str(SITE), "--template", "small", "--timeout", "900", "--json"]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    print(json.dumps(json.loads(result.stdout)["steps"]))
    assert node2.check_output("virsh list --all --name") == ""


def test_worker_runs_powers_itself_off_and_is_removed(node2, connect_to):
    def run(name, command):
        return connect_to(name).check_output("sh -c %s", command)

    cloud = WorkerSite(
        run, "node2", server="node1", domain="scenario.example.org", proxy="10.89.0.11"
    )
    print(check_worker_lifecycle(cloud, "small:a-third-one"))
