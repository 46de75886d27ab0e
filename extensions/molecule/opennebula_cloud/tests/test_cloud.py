"""The objects of site.yml exist in the cloud, and with the real OpenNebula a VM runs there."""

import json

import pytest

from tests.opennebula.which import is_real

testinfra_hosts = ["ssh://control1"]

#: Prints the requested fields of each object in an OpenNebula pool, by name, as JSON.
POOL_SCRIPT = r"""
import json, sys, xmlrpc.client
from xml.etree import ElementTree
method, tag, *wanted = sys.argv[1:]
login = open("/var/lib/one/.one/one_auth").readline().strip()
arguments = () if tag in ("HOST", "DATASTORE") else (-2, -1, -1)
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
good, told, *_ = getattr(oned, method)(login, *arguments)
if not good:
    sys.exit(told)
print(json.dumps({one.findtext("NAME"): [one.findtext(key) for key in wanted]
                  for one in ElementTree.fromstring(told).findall(tag)}))
"""
#: Starts a VM from a template, prints its host, IP address, image and driver, and terminates it.
RUN_VM_SCRIPT = r"""
import sys, time, xmlrpc.client
from xml.etree import ElementTree
ACTIVE, RUNNING, DONE = "3", "3", "6"
login = open("/var/lib/one/.one/one_auth").readline().strip()
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
def call(method, *arguments):
    good, told, *_ = getattr(oned, method)(login, *arguments)
    if not good:
        sys.exit(f"{method}: {told}")
    return told
def waited(number, state, lcm):
    end = time.monotonic() + 240
    while True:
        vm = ElementTree.fromstring(call("one.vm.info", number))
        if (vm.findtext("STATE"), lcm) in ((state, None), (state, vm.findtext("LCM_STATE"))):
            return vm
        if time.monotonic() > end:
            sys.exit("it is in state %s, %s: %s" % (vm.findtext("STATE"),
                     vm.findtext("LCM_STATE"), ElementTree.tostring(vm)[-1500:]))
        time.sleep(1)
templates = ElementTree.fromstring(call("one.templatepool.info", -2, -1, -1))
template = next(int(one.findtext("ID")) for one in templates if one.findtext("NAME") == "machine")
number = call("one.template.instantiate", template, "trial", False, "", False)
vm = waited(number, ACTIVE, RUNNING)
history = vm.findall("HISTORY_RECORDS/HISTORY")[-1]
print(history.findtext("HOSTNAME"), vm.findtext("TEMPLATE/NIC/IP"),
      vm.findtext("TEMPLATE/DISK/IMAGE"), history.findtext("VM_MAD"))
call("one.vm.action", "terminate-hard", number)
waited(number, DONE, None)
"""

#: Starts a worker as DIRAC does, as the worker's user and with its own context, but on hold, so
#: that the dispatcher must release it. Then powers it off and waits until it is removed.
RUN_WORKER_SCRIPT = r"""
import subprocess, sys, time, xmlrpc.client
from xml.etree import ElementTree
ACTIVE, RUNNING, POWEROFF, DONE = "3", "3", "8", "6"
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
def call(method, *arguments):
    good, told, *_ = getattr(oned, method)("belle:not-a-real-one-either", *arguments)
    if not good:
        sys.exit(f"{method}: {told}")
    return told
def waited(number, state, lcm_state="0"):
    end = time.monotonic() + 240
    while True:
        vm = ElementTree.fromstring(call("one.vm.info", number))
        if vm.findtext("STATE") == state and vm.findtext("LCM_STATE") == lcm_state:
            return vm
        if time.monotonic() > end:
            sys.exit("it is in state %s" % vm.findtext("STATE"))
        time.sleep(1)
templates = ElementTree.fromstring(call("one.templatepool.info", -2, -1, -1))
template = next(int(one.findtext("ID")) for one in templates if one.findtext("NAME") == "belle")
number = call("one.template.instantiate", template, "VMDIRAC3_1", True,
              'CONTEXT=[NETWORK="YES",USERDATA="eA=="]')
waited(number, ACTIVE, RUNNING)
call("one.vm.action", "poweroff-hard", number)
if "timer" in sys.argv:
    waited(number, POWEROFF)
    subprocess.run(["systemctl", "start", "b2ct-finished-workers.service"], check=True)
waited(number, DONE)
"""


def pool_fields(host, method, tag, *fields):
    """Return the first of ``fields`` for each object of a pool, as ``{name: [value]}``."""
    return json.loads(
        host.check_output("python3 -c %s %s %s %s", POOL_SCRIPT, method, tag, fields[0])
    )


def test_both_hosts_are_monitored(host):
    """Host state 2 is MONITORED."""
    assert pool_fields(host, "one.hostpool.info", "HOST", "STATE") == {
        "node1": ["2"],
        "node2": ["2"],
    }


def test_virtual_network_exists_on_its_bridge(host):
    assert pool_fields(host, "one.vnpool.info", "VNET", "BRIDGE")["lan"] == ["br0"]


def test_all_configured_images_are_ready(host):
    """Image state 1 is READY."""
    images = pool_fields(host, "one.imagepool.info", "IMAGE", "STATE")
    names = ("scratch", "system", "small", "from_a_file")
    assert images == {name: ["1"] for name in names}


def test_image_from_workstation_file_leaves_no_temporary_copy(host):
    """The file is imported through /var/tmp on the front-end, and deleted there afterwards."""
    (path,) = pool_fields(host, "one.imagepool.info", "IMAGE", "PATH")["from_a_file"]
    assert path.startswith("/var/tmp/b2ct-image.")
    assert host.check_output("ls /var/tmp | grep -c ^b2ct-image || true") == "0"


@pytest.mark.skipif(not is_real(), reason="the double of oned runs no machines")
def test_vm_from_template_runs_with_expected_host_ip_and_image(host):
    """The script starts a VM, and prints its host, IP address, image and virtualization driver."""
    output = host.check_output("python3 -c %s", RUN_VM_SCRIPT)
    assert output == "node1 10.90.0.10 scratch dummy"


@pytest.mark.skipif(not is_real(), reason="the double brings no drivers")
def test_oned_conf_keeps_packaged_defaults(host):
    """Settings of the packaged oned.conf that the site does not override stay in the file."""
    text = host.file("/etc/one/oned.conf").content_string
    assert "OpenNebula Configuration file" in text
    assert 'NAME           = "kvm"' in text


def test_a_finished_worker_is_removed(host):
    """A worker VM that has powered off is removed by an OpenNebula hook.

    The mock oned runs no hooks, so with it the test starts the fallback timer's service.
    """
    assert host.service("b2ct-finished-workers.timer").is_running
    host.check_output("python3 -c %s %s", RUN_WORKER_SCRIPT, "hook" if is_real() else "timer")
    assert "has finished and is removed" in host.check_output("journalctl -t b2ct-finished-workers")
