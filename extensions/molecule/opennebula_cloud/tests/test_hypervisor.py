"""A worker on a hypervisor: QEMU, started by OpenNebula's KVM driver, on a bridge."""

import json
import subprocess
from pathlib import Path

import pytest
import testinfra

from tests.opennebula.which import is_real
from tests.opennebula.worker import Cloud, lives_and_goes

pytestmark = pytest.mark.skipif(not is_real(), reason="the double's daemon runs no machines")
SITE = Path(__file__).parents[1] / "inventory"
CONF = "/etc/libvirt/qemu.conf"
#: What libvirt does for its machines by default, and cannot do in a container.
LIBVIRT = 'cgroup_controllers = []\nnamespaces = []\nsecurity_driver = "none"\nremember_owner = 0\n'
#: OpenNebula's driver for libvirt. `<cputune>` would need control groups, which a container lacks.
DEPLOY = "/var/tmp/one/vmm/kvm/deploy"
WITHOUT_CPUTUNE = f"sed -i 's|^cat >|sed /cputune/,/cputune/d >|' {DEPLOY}"


@pytest.fixture(scope="module")
def machine(pytestconfig):
    """Return a function that connects to the container with a name."""
    config = pytestconfig.getoption("ssh_config")
    return lambda name: testinfra.get_host(f"ssh://{name}", ssh_config=config, sudo=True)


@pytest.fixture(scope="module")
def node2(machine):
    """Prepare the hypervisor for virtual machines in a container, and return it."""
    host = machine("node2")
    script = f"grep -q ^namespaces {CONF} || printf %%s %s >>{CONF}; {WITHOUT_CPUTUNE}"
    host.check_output(f"{script}; systemctl restart libvirtd", LIBVIRT)
    return host


def test_a_trial_machine_lets_b2ct_in(node2):
    """Each step of `b2ct vm try` is done: from the scheduler to ssh with a key of the context."""
    argv = ["b2ct", "vm", "try", str(SITE), "--template", "small", "--timeout", "900", "--json"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    print(json.dumps(json.loads(done.stdout)["steps"]))
    assert node2.check_output("virsh list --all --name") == ""


def test_a_worker_works_switches_itself_off_and_is_gone(node2, machine):
    def run(name, command):
        return machine(name).check_output("sh -c %s", command)

    cloud = Cloud(run, "node2", server="node1", domain="scenario.example.org", proxy="10.89.0.11")
    print(lives_and_goes(cloud, "small:a-third-one"))
