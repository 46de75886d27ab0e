"""Cloud bursting: the program for remote workers, against the oned mock and the EC2 gateway.

Slurm's nodes are a dictionary here. test_home_first.py tests the real Slurm, and test_tunnels.py
the VPN.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import time
from base64 import b64decode
from pathlib import Path
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest
from botocore.retries.standard import ExponentialBackoff
from botocore.stub import ANY, Stubber

from b2ct.opennebula.workers import send_image
from b2ct.shared.node import slurm
from b2ct.shared.node.client import OneError
from b2ct.shared.node.programs import batch, overflow
from b2ct.shared.node.programs.ec2 import account
from b2ct.shared.node.programs.ec2.account import Ec2Error
from b2ct.shared.node.programs.ec2.catalogue import image_id
from b2ct.shared.node.programs.overflow import ledger, scaler
from b2ct.shared.node.programs.overflow.cloud import VM_RUNNING, ListedVm
from b2ct.shared.node.programs.overflow.opennebula import OpenNebula
from b2ct.shared.node.programs.overflow.tunnel import Tunnel
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import ACTIVE, HOLD, Vm
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault
from tests.support.node.ec2_gateway import PASSWORD, SECRETS, Ec2Site
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration

POWERED_DOWN = "IDLE POWERED_DOWN"
POWERING_UP = "ALLOCATED POWERING_UP"
ALLOCATED = "ALLOCATED"
SITE_MARK = "b2ct-torino-0123456789"


class SimulatedKill(BaseException):
    pass


class BurstingHarness:
    """The bursting program with a fake clock, fake Slurm nodes and a mock remote cloud."""

    def __init__(self, remote, kind):
        """Configure the remote cloud padova, with four Slurm nodes and a limit of three VMs.

        ``other`` is the remote cloud's mock. ``peers`` holds the admitted VPN addresses by key, and
        ``updates`` the (nodes, state, reason) sent to Slurm.
        """
        self.other = remote
        self.is_ec2 = kind == "ec2"
        self.cloud = {
            "name": "padova", "nodes": "padova", "kind": kind, "mark": SITE_MARK, "user": "ada",
            "endpoint": remote.url if self.is_ec2 else remote.oned.endpoint, "authority": "",
            "password": SECRETS["ada"] if self.is_ec2 else PASSWORD, "region": "one",
            "type": "small", "image": image_id("debian") if self.is_ec2 else "debian",
            "parameters": {}, "number": 3, "hours_per_month": 100, "lifetime_hours": 96,
        }  # fmt: skip
        self.nodes = {f"padova-{index}": POWERED_DOWN for index in range(1, 5)}
        self.now, self.peers, self.updates = 1_800_000_000.0, {}, []  # 15 January 2027

    def restart(self, *clouds):
        """Create a new instance of the program, for the given clouds or else for padova."""
        settings = role_settings.settings(
            "overflow",
            batch_tunnel={"device": "", "subnet": "10.99.0.0/22"},
            batch_lost_minutes=15,
            batch_clouds=[self.cloud],
            batch_cloud_passwords={"padova": self.cloud["password"]},
        )
        (self.cloud,) = settings["clouds"]
        self.settings = settings | {"clouds": clouds or [self.cloud]}
        self.program = overflow.BurstController(self.settings)

    def slurm_nodes(self):
        if not self.nodes:
            raise OneError("Slurm lists no nodes")
        return {name: set(state.split()) for name, state in self.nodes.items()}

    def update(self, names, state, reason):
        """Record an ``scontrol update``, and apply it to the fake Slurm nodes."""
        self.updates.append((names, state, reason))
        new_state = {"drain": f"{POWERED_DOWN} DRAIN", "power_down_asap": f"{ALLOCATED} DRAIN"}.get(
            state, POWERED_DOWN
        )
        self.nodes |= dict.fromkeys(names.split(","), new_state)

    def run_round(self, later_s=0, **nodes):
        """Advance the clock, set these node states, run one round, and return its problems."""
        self.now += later_s
        self.nodes |= {name.replace("_", "-"): state for name, state in nodes.items()}
        return list(self.program.round())

    def settled_vm_ids(self):
        """Wait until each VM runs, is off or (in a full cloud) is pending; return the IDs."""
        stable_states = {(3, 3), (8, 0), (1, 0)} if self.is_full else {(3, 3), (8, 0)}
        until(
            "they are quiet", lambda: {(vm["state"], vm["lcm"]) for vm in self.vms} <= stable_states
        )
        return [vm["id"] for vm in self.vms]

    is_full = False

    def start_workers(self, *node_numbers):
        """Power up these Slurm nodes, let their workers join, and return the IDs of all VMs."""
        names = [f"padova_{node_number}" for node_number in node_numbers]
        assert self.run_round(**dict.fromkeys(names, POWERING_UP)) == []
        self.settled_vm_ids()
        assert self.run_round(**dict.fromkeys(names, ALLOCATED)) == []
        return self.settled_vm_ids()

    @property
    def vms(self):
        return list(self.other.oned.world.live_vms())

    @property
    def report(self):
        """The ledger's report on padova: its VMs, its hours by month, and why it is paused."""
        return ledger.Ledger().report()["clouds"]["padova"]

    @property
    def is_offered(self):
        """Whether Slurm may use the remote cloud: none of its nodes is drained."""
        return not any("DRAIN" in state for state in self.nodes.values())


@pytest.fixture(params=["opennebula", "ec2"])
def bursting(request, make_oned, tmp_path, monkeypatch):
    """Yield the harness for each cloud kind; then assert that no password was logged."""
    (tmp_path / "padova.cloud-config").write_text("@NODE@ @ADDRESS@ @KEY@ @CONTROLLER_KEY@")
    logged = []
    monkeypatch.setattr(account, "SETTLE_S", 0)
    with make_oned() as oned, (remote := Ec2Site(oned)).serving():
        harness = BurstingHarness(remote, request.param)
        clock = SimpleNamespace(
            time=lambda: harness.now, strftime=time.strftime, gmtime=time.gmtime
        )
        for owner, name, value in (
            (scaler, "FOLDER", str(tmp_path)),
            (account, "REQUESTS_PER_S", 10_000),
            (overflow, "_CLEAR_PAUSES_S", (0, 0)),
            (scaler, "time", clock),
            (ledger, "time", clock),
            (ledger, "LEDGER_FILE", str(tmp_path / "ledger.json")),
            (overflow, "slurm_nodes", harness.slurm_nodes),
            (overflow, "RETRY_FLAG_FILE", str(tmp_path / "retry")),
            (ExponentialBackoff, "delay_amount", lambda *_: 0),
            (slurm, "set_node_state", harness.update),
            (slurm, "reason_of", lambda _: "Low CPUs"),
            (slurm.syslog, "syslog", lambda _, text: logged.append(text)),
            (Tunnel, "public_key", lambda _: "controller"),
            (Tunnel, "admit", lambda _, peers: setattr(harness, "peers", peers)),
        ):
            monkeypatch.setattr(owner, name, value)
        harness.restart()
        yield harness
    assert harness.cloud["password"] not in str([logged, harness.updates])


def user_data(vm):
    """Return the node name, VPN address, private key and controller key that a VM was given."""
    return b64decode(dict(vm["machine"])["CONTEXT"]["USERDATA"]).decode().split()


def test_remote_vm_and_its_vpn_key_exist_only_while_slurm_needs_the_node(bursting):
    """A VM's user data is its node name, VPN address, private key and the controller's key.

    Two workers run for half an hour, which makes one hour. padova-1 is then replaced, and gets a
    new key.
    """
    bursting.start_workers(1, 2)
    first_data, second_data = map(user_data, bursting.vms)
    assert (first_data[:2], second_data[:2]) == (
        ["padova-1", "10.99.0.2"],
        ["padova-2", "10.99.0.3"],
    )
    assert (
        first_data[2] != second_data[2]
        and first_data[2] not in Path(ledger.LEDGER_FILE).read_text()
    )
    assert Path(ledger.LEDGER_FILE).stat().st_mode & 0o077 == 0
    earlier_peers = dict(bursting.peers)
    bursting.run_round(1800, padova_1="IDLE POWERING_DOWN")
    assert len(bursting.settled_vm_ids()) == 1 and [*bursting.peers.values()] == ["10.99.0.3"]
    bursting.start_workers(1)
    assert len(bursting.peers) == 2 and len(bursting.peers.keys() & earlier_peers) == 1
    assert bursting.report["hours"] == {"2027-01": 1.0} and bursting.updates == []
    assert bursting.report["started"] == {"2027-01": 3}


@pytest.mark.slow
def test_kill_at_any_step_leaves_no_untracked_vm(bursting, monkeypatch):
    """Kill the program before or after each ledger write, launch and removal in turn.

    Each pass takes one worker through its whole life. The ledger must never count fewer VMs than
    exist. The loop ends with the first pass that has no step left to kill at.
    """
    steps_until_kill = [0]
    bursting.run_round()

    def with_kill_points(function):
        def maybe_kill():
            steps_until_kill[0] -= 1
            if steps_until_kill[0] == 0:
                raise SimulatedKill

        def call(*arguments):
            maybe_kill()
            result = function(*arguments)
            maybe_kill()
            return result

        return call

    cloud_class = scaler.CLOUD_CLASSES[bursting.cloud["kind"]]
    for owner, name in ((ledger, "replace_file"), (cloud_class, "start"), (cloud_class, "remove")):
        monkeypatch.setattr(owner, name, with_kill_points(getattr(owner, name)))
    for kill_step in itertools.count(1):
        steps_until_kill[0] = kill_step
        for state in (POWERING_UP, ALLOCATED, POWERED_DOWN):
            try:
                bursting.run_round(1, padova_1=state)
            except SimulatedKill:
                assert len(bursting.settled_vm_ids()) <= bursting.report["machines"] <= 1
                bursting.restart()
                bursting.run_round(1)
            assert len(bursting.settled_vm_ids()) <= 1
        assert bursting.vms == [] and bursting.peers == {}
        ran_without_kill = steps_until_kill[0] > 0
        steps_until_kill[0] = 0
        bursting.run_round(scaler.SETTLE_S + 1)
        bursting.run_round(slurm.FULL_CLOUD_PAUSE_S + 1)
        assert bursting.report["machines"] == 0 and bursting.nodes["padova-1"] == POWERED_DOWN
        if ran_without_kill:
            break
    assert kill_step > 10


def test_after_losing_the_ledger_only_own_vms_with_the_mark_are_removed(bursting):
    """The mark is the label by which a site finds its VMs in a remote cloud.

    Four other VMs have a similar name, another site's mark, or another owner, and must stay.
    """
    ada, bob = (Client(bursting.other.oned, f"{name}:{PASSWORD}") for name in ("ada", "bob"))
    unrelated_vms = [
        ada("one.template.instantiate", 0, f"{SITE_MARK}-mine"),
        bob("one.template.instantiate", 0, f"{SITE_MARK}-{'0' * 32}"),
    ]
    for user, mark in (("ada", "b2ct-other-0123456789"), ("bob", SITE_MARK)):
        password = SECRETS[user] if bursting.is_ec2 else PASSWORD
        settings = bursting.cloud | {"user": user, "password": password, "mark": mark}
        scaler.CLOUD_CLASSES[bursting.cloud["kind"]](settings).start("1" * 32, b"")
        unrelated_vms.append(bursting.vms[-1]["id"])
    assert len(bursting.start_workers(1)) == 5
    Path(ledger.LEDGER_FILE).unlink()
    bursting.restart()
    bursting.run_round()
    assert bursting.settled_vm_ids() == unrelated_vms
    assert ("padova-1", "power_down_force", "its machine is gone") in bursting.updates


@pytest.mark.parametrize("fault", ["502", "garbage", "refuse"])
def test_failed_vm_listing_removes_no_vm_and_pauses_the_cloud(bursting, fault):
    """After the second failure, the cloud's unused Slurm nodes are drained for a while.

    The running worker stays, and its two rounds of 900 s are still counted.
    """
    vms_before = bursting.start_workers(1)
    bursting.other.oned.faults += [
        Fault(f"one.vmpool.{method}", fault, times=99) for method in ("info", "infoextended")
    ]
    bursting.run_round(900, padova_2=POWERING_UP)
    assert bursting.updates == [], "one failure may be transient"
    (problem,) = bursting.run_round(900)
    assert problem.startswith("padova: its machines cannot be listed")
    assert bursting.settled_vm_ids() == vms_before and len(bursting.peers) == 1
    assert bursting.nodes["padova-1"] == ALLOCATED and "DRAIN" in bursting.nodes["padova-3"]
    assert bursting.updates[0][:2] == ("padova-2", "power_down_force")
    assert bursting.report["hours"] == {"2027-01": 0.5}
    bursting.other.oned.faults.clear()
    assert bursting.run_round(60) == [] and not bursting.is_offered
    assert bursting.run_round(slurm.FULL_CLOUD_PAUSE_S) == [] and bursting.is_offered


def test_no_vm_is_removed_when_slurm_lists_no_nodes(bursting):
    vms_before = bursting.start_workers(1)
    bursting.nodes = {}
    assert bursting.run_round(600) == ["Slurm lists no nodes"]
    assert bursting.settled_vm_ids() == vms_before


def test_lost_launch_response_does_not_create_a_second_vm(bursting):
    bursting.other.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    bursting.run_round(padova_1=POWERING_UP)
    bursting.settled_vm_ids()
    bursting.run_round(15)
    assert len(bursting.settled_vm_ids()) == len(bursting.peers) == 1


def test_exceeded_quota_pauses_the_cloud_without_reporting_a_problem(bursting):
    bursting.other("one.user.quota", bursting.other.users["ada"], "VM=[VMS=1]")
    assert (
        bursting.run_round(padova_1=POWERING_UP, padova_2=POWERING_UP, padova_3=POWERING_UP) == []
    )
    assert len(bursting.settled_vm_ids()) == len(bursting.peers) == 1
    assert [update[:2] for update in bursting.updates[:2]] == [
        (f"padova-{node_number}", "power_down_force") for node_number in (2, 3)
    ]
    assert "quota" in bursting.report["paused"].lower()


def test_cloud_without_a_free_host_is_paused(bursting):
    """The remote cloud's only host is disabled, so the new VM stays pending."""
    bursting.other("one.host.status", 0, 1)
    bursting.is_full = True
    bursting.run_round(padova_1=POWERING_UP)
    assert len(bursting.settled_vm_ids()) == 1
    bursting.run_round(slurm.MAX_PENDING_S + 1)
    if bursting.is_ec2:  # EC2 does not say why an instance is pending, so Slurm times out
        bursting.run_round(600, padova_1="DOWN POWERED_DOWN")
    until("it is gone", lambda: not bursting.vms)
    assert not bursting.is_offered and bursting.report["paused"]


def test_number_of_remote_vms_stays_within_the_configured_limit(bursting):
    """Slurm asks for four nodes, but the cloud's ``number`` is 3."""
    bursting.run_round(**{f"padova_{node_number}": POWERING_UP for node_number in range(1, 5)})
    bursting.run_round(15)
    assert len(bursting.settled_vm_ids()) == 3


def test_exhausted_monthly_hours_remove_all_vms_until_next_month(bursting):
    """Two workers use up a budget of three hours in 90 minutes. A third is refused early.

    The clock starts on 15 January, so February begins 17 days later.
    """
    bursting.cloud["hours_per_month"] = 3
    bursting.start_workers(1, 2)
    bursting.run_round(1800, padova_3=POWERING_UP)
    assert bursting.updates[0] == (
        "padova-3",
        "power_down_force",
        "too few hours are left this month",
    )
    bursting.restart()
    (problem,) = bursting.run_round(3600)
    assert (problem, problem.cause) == ("padova: the hours of this month are used up", "limit")
    assert bursting.settled_vm_ids() == [] and bursting.peers == {}
    bursting.run_round(15)
    bursting.run_round(17 * 86400)
    assert bursting.is_offered and len(bursting.start_workers(1)) == 1


def test_a_worker_that_has_switched_itself_off_is_removed(bursting):
    (vm_id,) = bursting.start_workers(1)
    bursting.other("one.vm.action", "poweroff-hard", vm_id)
    until("it is off", lambda: bursting.vms[0]["state"] == 8)
    bursting.run_round(scaler.SETTLE_S)
    # With EC2, the VM already counts as terminating, and the remote site's hook removes it.
    until("it is gone", lambda: bursting.is_ec2 or not bursting.vms)
    assert bursting.peers == {}
    assert bursting.updates == [("padova-1", "power_down_force", "its machine is gone")]


def test_cloud_removed_from_site_yml_loses_its_vms_and_stored_password(bursting):
    """The controller restarts with only the cloud ``next``. padova's used hours are kept."""
    bursting.start_workers(1)
    bursting.restart(
        bursting.cloud | {"name": "next", "nodes": "next", "mark": "b2ct-next", "password": ""}
    )
    bursting.run_round(3600)
    assert bursting.settled_vm_ids() == []
    bursting.run_round()
    assert bursting.cloud["password"] not in Path(ledger.LEDGER_FILE).read_text()
    assert bursting.report["hours"] == {"2027-01": 1.0}


def test_restoring_a_saved_report_never_lowers_the_used_hours(bursting):
    """A report saved after one hour changes nothing after two, but refills a lost ledger."""
    bursting.start_workers(1)
    bursting.run_round(3600)
    saved_report = json.loads(json.dumps(ledger.Ledger().report()))
    bursting.run_round(3600)
    ledger.Ledger().import_report(saved_report)
    assert bursting.report["hours"] == {"2027-01": 2.0}
    Path(ledger.LEDGER_FILE).unlink()
    ledger.Ledger().import_report(saved_report)
    assert bursting.report["hours"] == bursting.report["started"] == {"2027-01": 1}


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_other_users_template_of_the_configured_name_is_not_used(bursting):
    """A VM from the other user's template would receive a VPN key."""
    template_id = bursting.other("one.template.allocate", "NAME=large\nCPU=1\nMEMORY=64")
    bursting.other("one.template.chown", template_id, bursting.other.users["bob"], -1)
    bursting.other.share("template", template_id)
    bursting.cloud["type"] = "large"
    (problem,) = bursting.run_round(padova_1=POWERING_UP)
    assert "ada may use no template 'large' there" in problem and bursting.vms == []


@pytest.fixture
def upload_image(bursting, tmp_path, monkeypatch):
    """Return a function that uploads bytes to the remote cloud as the worker image."""

    def run(content):
        (file := tmp_path / "image").write_bytes(content)
        image = SimpleNamespace(system=file, sha256=hashlib.sha256(content).hexdigest())
        monkeypatch.setattr(send_image, "worker_image", lambda _: image)
        source = send_image.SendOptions(None, "127.0.0.1:0", None)
        site = SimpleNamespace(clouds={"padova": SimpleNamespace(**bursting.cloud)})
        api = {"endpoint": bursting.other.oned.endpoint, "password": PASSWORD, "image": ""}
        cloud = OpenNebula(bursting.cloud | (api | {"name": "api"} if bursting.is_ec2 else {}))
        return send_image.send_worker_image(site, cloud, source, 600, lambda *_: None)

    return run


def test_uploaded_image_is_kept_while_site_yml_refers_to_it(bursting, upload_image):
    """site.yml names the first upload, so the second only warns, and removes nothing."""
    json_key = "ec2_id" if bursting.is_ec2 else "image"
    bursting.cloud["image"] = upload_image(b"first").as_json()[json_key]
    second_upload = upload_image(b"second")
    (warning,) = second_upload.warnings
    assert f"set clouds.padova.image to {second_upload.as_json()[json_key]}" in warning
    assert second_upload.removed == [] and len(bursting.start_workers(1)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_uploaded_image_boots_new_workers_and_replaces_unused_images(bursting, upload_image):
    """With no ``image`` in site.yml, workers boot the newest upload.

    An older upload is removed unless a VM uses it. Sending that older image again only advises to
    name it in site.yml.
    """
    bursting.cloud["image"] = ""
    assert "run: b2ct workers send-image" in bursting.run_round(padova_1=POWERING_UP)[0]
    first = upload_image(b"first")
    assert first.changed and not upload_image(b"first").changed
    bursting.run_round(slurm.FULL_CLOUD_PAUSE_S + 1)
    bursting.start_workers(1)
    assert dict(bursting.vms[0]["machine"])["DISK"]["IMAGE"] == first.image
    second = upload_image(b"second")
    assert second.removed == [] and upload_image(b"third").removed == [second.image]
    bursting.start_workers(2)
    assert second.warnings == [] and f"image to {first.image}" in upload_image(b"first").as_text()


def test_image_is_served_only_at_its_generated_url(tmp_path):
    (tmp_path / "image").write_bytes(b"disk")
    no_proxy_opener = build_opener(ProxyHandler({}))
    with send_image._serve_file(tmp_path / "image", ("127.0.0.1", 0)) as url:
        assert no_proxy_opener.open(url).read() == b"disk"
        with pytest.raises(OSError, match="404"):
            no_proxy_opener.open(url.rpartition("/")[0] + "/image")


def test_retiring_controller_removes_its_vms_but_not_its_successors(bursting):
    """``clear`` removes only the VMs in this controller's own ledger.

    The second VM is started with the same settings, as a new controller would.
    """
    bursting.start_workers(1)
    scaler.CLOUD_CLASSES[bursting.cloud["kind"]](bursting.cloud).start("1" * 32, b"")
    _, successor_vm = bursting.settled_vm_ids()
    overflow.clear()
    assert bursting.settled_vm_ids() == [successor_vm]
    assert overflow.clear() == 0
    assert bursting.cloud["password"] not in Path(ledger.LEDGER_FILE).read_text()


def test_job_goes_elsewhere_if_an_unremovable_vm_occupies_the_limit(bursting):
    """The limit is one VM, and the remote cloud refuses to terminate the old one.

    The waiting node padova-2 is forced down after a while, so that Slurm requeues its job.
    """
    bursting.cloud["number"] = 1
    bursting.start_workers(1)
    bursting.other.oned.faults.append(Fault("one.vm.action", "refuse", times=99))
    bursting.run_round(padova_1=POWERED_DOWN, padova_2=POWERING_UP)
    assert bursting.updates == []
    bursting.run_round(slurm.MAX_PENDING_S + 1)
    assert bursting.updates[0][:2] == ("padova-2", "power_down_force") and not bursting.is_offered
    assert "cannot be removed" in bursting.run_round(900)[0] and len(bursting.vms) == 1


@pytest.mark.parametrize("bursting", ["ec2"], indirect=True)
def test_worker_survives_a_changed_access_key_and_another_broken_cloud(bursting):
    """padova gets an access key that the cloud refuses, and a second cloud is unreachable."""
    vms_before = bursting.start_workers(1)
    broken_cloud = {"name": "broken", "nodes": "broken", "endpoint": "https://no_host.invalid/"}
    bursting.restart(bursting.cloud | broken_cloud, bursting.cloud | {"user": "the-next-key"})
    assert [problem.partition(":")[0] for problem in bursting.run_round(600)] == [
        "padova",
        "broken",
    ]
    assert bursting.settled_vm_ids() == vms_before and len(bursting.peers) == 1


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_launch_keeps_template_disks_and_actions_and_adds_the_lifetime(bursting):
    """The lifetime of 96 hours becomes a scheduled terminate-hard after 345600 s."""
    template_additions = """DISK=[IMAGE="other",IMAGE_UNAME="oneadmin"]
        DISK=[TYPE=swap,SIZE=10]
        SCHED_ACTION=[ACTION=reboot,TIME="+9999"]"""
    bursting.other("one.template.update", 0, template_additions, 1)
    bursting.start_workers(1)
    (launch_template,) = [
        call[3] for name, call, _ in bursting.other.oned.calls if "instantiate" in name
    ]
    assert all(
        fragment in launch_template for fragment in ("swap", "reboot", "terminate-hard", "+345600")
    )


@pytest.mark.parametrize("busy_nodes", [(), (1,)])
def test_missing_image_is_reported_before_any_job_needs_it(bursting, busy_nodes):
    bursting.start_workers(*busy_nodes)
    valid_image = bursting.cloud["image"]
    bursting.cloud["image"] = image_id("gone")
    (problem,) = bursting.run_round(300)
    assert "no machine starts" in problem and image_id("gone") in problem
    assert bursting.run_round(3600) == [problem]
    bursting.cloud["image"] = valid_image
    assert bursting.run_round(61) == []


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_remote_cloud_gets_more_time_to_schedule_while_workers_start(bursting):
    """While another worker boots, a pending VM means "full" after 6 minutes instead of 3."""
    bursting.run_round(padova_1=POWERING_UP)
    bursting.settled_vm_ids()
    bursting.other("one.host.status", 0, 1)
    bursting.run_round(padova_2=POWERING_UP)
    bursting.run_round(181)
    assert bursting.is_offered
    bursting.run_round(180)
    assert bursting.report["paused"] == "it is full"


def test_join_failure_is_reported_until_a_worker_joins(bursting):
    """A worker boots but never registers with Slurm, which marks its node DOWN.

    The problem outlasts an unrelated, temporary one. Only one node is offered to Slurm for the next
    attempt.
    """
    bursting.run_round(padova_1=POWERING_UP)
    bursting.settled_vm_ids()
    (problem,) = bursting.run_round(600, padova_1="DOWN POWERED_DOWN")
    bursting.settled_vm_ids()
    bursting.other.oned.faults.append(Fault("one.imagepool.info", "refuse", times=4))
    assert bursting.run_round(300) != [problem], "another one comes and goes"
    bursting.other.oned.faults.clear()
    assert bursting.run_round(301) == [problem]
    assert [name for name, state in bursting.nodes.items() if state == POWERED_DOWN] == ["padova-1"]
    assert bursting.run_round(600, padova_1=POWERING_UP) == [problem]
    bursting.settled_vm_ids()
    assert bursting.run_round(60, padova_1=ALLOCATED) == [] and bursting.is_offered


@pytest.mark.parametrize("state", ["IDLE COMPLETING DRAIN INVALID_REG", "IDLE DRAIN", "DOWN"])
@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_worker_that_slurm_refuses_is_removed_and_pauses_the_cloud(bursting, state):
    bursting.run_round(padova_1=POWERING_UP)
    bursting.settled_vm_ids()
    assert bursting.run_round(60, padova_1=state) == ["padova: Slurm refuses a worker: Low CPUs"]
    assert bursting.settled_vm_ids() == [] and bursting.peers == {}
    assert bursting.updates[0][:2] == ("padova-1", "power_down_force")
    assert "Low CPUs" in bursting.report["paused"]


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_joined_worker_stays_if_drained_but_is_removed_if_invalid(bursting):
    """Slurm sets INVALID_REG on a node that registers with fewer resources than configured."""
    drained_vm, _ = bursting.start_workers(1, 2)
    bursting.run_round(60, padova_1="IDLE DRAIN", padova_2="IDLE DRAIN INVALID_REG")
    assert bursting.settled_vm_ids() == [drained_vm]


class MeteredCloud:
    """An in-memory cloud that counts the run time of its VMs, and a Slurm with endless jobs."""

    def __init__(self, bursting, monkeypatch, node_count):
        self.bursting = bursting
        self.running = set()
        self.woken_at = {}
        bursting.nodes = {f"padova-{index}": POWERED_DOWN for index in range(1, node_count + 1)}
        bursting.cloud |= {"number": node_count, "hours_per_month": 10**6}
        monkeypatch.setitem(scaler.CLOUD_CLASSES, "opennebula", lambda _: self)
        monkeypatch.setattr(Tunnel, "new_peer", lambda *_: ("private", "public", "10.99.0.2"))
        monkeypatch.setattr(ledger, "replace_file", lambda path, text, _: path.write_text(text))
        self.remove = self.running.remove
        self.check = lambda: None

    def list_vms(self):
        return [ListedVm(token, token, VM_RUNNING) for token in self.running]

    def start(self, token, _):
        self.running.add(token)

    def simulate(self, hours, timeout_s, step_s=300):
        """Run for ``hours`` and return the VM-hours; all usable nodes power up, none joins."""
        bursting = self.bursting
        seconds = 0
        for _ in range(hours * 3600 // step_s):
            for name, state in bursting.nodes.items():
                if state == POWERED_DOWN:
                    bursting.nodes[name], self.woken_at[name] = POWERING_UP, bursting.now
                elif state == POWERING_UP and bursting.now >= self.woken_at[name] + timeout_s:
                    bursting.nodes[name] = "DOWN POWERED_DOWN"
            bursting.run_round()
            seconds += len(self.running) * step_s
            bursting.now += step_s
        return seconds / 3600


@pytest.mark.parametrize(("node_count", "timeout_s"), [(4, 600), (50, 600), (4, 3600), (4, 86400)])
@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_workers_that_never_join_cost_at_most_six_hours_a_day(
    bursting, monkeypatch, node_count, timeout_s
):
    """Simulate 50 hours in which Slurm gives up on each worker after ``timeout_s``.

    The first attempt starts all nodes, for at least ten minutes each. After it, any 24 hours must
    have some retry, but at most six VM-hours.
    """
    meter = MeteredCloud(bursting, monkeypatch, node_count)
    hourly_usage = []
    for _ in range(50):
        # the back-off must survive a restart
        bursting.program = overflow.BurstController(bursting.settings)
        hourly_usage.append(meter.simulate(1, timeout_s))
    first_attempt_hours = 1 if timeout_s <= 600 else min(timeout_s // 3600, 2)
    assert sum(hourly_usage[:first_attempt_hours]) >= node_count / 6
    daily_usage = [
        sum(hourly_usage[first_hour : first_hour + 24])
        for first_hour in range(first_attempt_hours, len(hourly_usage) - 23)
    ]
    assert min(daily_usage) > 0 and max(daily_usage) <= 6


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_retry_command_starts_one_worker_whose_join_reopens_the_cloud(bursting, monkeypatch):
    """After an hour in which no worker has joined Slurm, the cloud is paused."""
    meter = MeteredCloud(bursting, monkeypatch, 4)
    bursting.restart()
    meter.simulate(1, 600)
    assert not meter.running and "has not joined" in bursting.report["paused"]
    assert "powered down in Slurm" in bursting.report["paused"]
    monkeypatch.setattr("sys.argv", ["b2ct-overflow", "retry"])
    assert overflow.main() == 0
    bursting.run_round(padova_1=POWERING_UP, padova_2=POWERING_UP)
    assert len(meter.running) == 1
    assert (
        bursting.run_round(60, padova_1=ALLOCATED, padova_2=POWERING_UP, padova_3=POWERING_UP) == []
    )
    assert len(meter.running) == 3


@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_controller_downtime_is_not_charged_as_worker_hours(bursting, is_listed):
    """The worker powers off while the controller is down for 60 hours.

    Only 20 minutes are charged, whether or not the cloud can be listed afterwards.
    """
    (vm_id,) = bursting.start_workers(1)
    bursting.other("one.vm.action", "poweroff-hard", vm_id)
    until("it is off", lambda: bursting.vms[0]["state"] == 8)
    if not is_listed:
        bursting.other.oned.faults.append(Fault("one.vmpool.info", "refuse", times=99))
    bursting.restart()
    bursting.run_round(60 * 3600)
    bursting.run_round(15)
    assert bursting.report["hours"]["2027-01"] == pytest.approx(20 / 60)


@pytest.mark.parametrize("bursting", ["ec2"], indirect=True)
def test_throttled_ec2_calls_are_retried_without_pausing_the_cloud(bursting, monkeypatch):
    calls = itertools.count()
    real_enter = account.Account.__enter__

    def throttle_every_second_call(self):
        if next(calls) % 2 == 0:
            raise Ec2Error("RequestLimitExceeded", "Request limit exceeded.", 503)
        real_enter(self)

    monkeypatch.setattr(account.Account, "__enter__", throttle_every_second_call)
    assert len(bursting.start_workers(1)) == 1 and bursting.updates == []


@pytest.mark.parametrize("bursting", ["opennebula"], indirect=True)
def test_new_vm_may_be_missing_from_listings_for_some_minutes(bursting, monkeypatch):
    """A cloud's listing may lag behind a launch, so a VM counts as gone only after 300 s."""
    bursting.start_workers(1)
    monkeypatch.setattr(OpenNebula, "list_vms", lambda _: [])
    assert bursting.run_round(290) == [] and bursting.updates == [] and len(bursting.peers) == 1


def test_ec2_launch_sets_delete_on_termination_for_every_volume():
    """Both the image and the site's parameters ask to keep volumes, and are overruled.

    /dev/sdb, which the site suppresses with ``NoDevice``, is passed on unchanged.
    """
    keep_volume = {"DeleteOnTermination": False}
    image_mappings = [
        {"DeviceName": name, "Ebs": keep_volume} for name in ("/dev/xvda", "/dev/sdb", "/dev/sdc")
    ]
    configured_mappings = [
        {"DeviceName": "/dev/sdb", "NoDevice": ""},
        {"DeviceName": "/dev/sdc", "Ebs": keep_volume | {"VolumeSize": 80}},
    ]
    cloud = scaler.Ec2({
        "mark": SITE_MARK, "endpoint": "http://127.0.0.1:1", "region": "one", "authority": "",
        "user": "dummy", "password": "dummy", "image": "ami-1", "type": "small",
        "parameters": {"BlockDeviceMappings": configured_mappings},
    })  # fmt: skip
    cloud._ec2 = cloud._new_client()
    delete_volume = {"DeleteOnTermination": True}
    tags = [{"Key": "b2ct-mark", "Value": SITE_MARK}]
    expected = {
        "BlockDeviceMappings": [
            configured_mappings[0],
            {"DeviceName": "/dev/sdc", "Ebs": delete_volume | {"VolumeSize": 80}},
            {"DeviceName": "/dev/xvda", "Ebs": delete_volume},
        ],
        "TagSpecifications": [
            {"ResourceType": resource_type, "Tags": tags}
            for resource_type in ("instance", "volume")
        ],
    }
    unchecked_parameters = (
        "ImageId InstanceType MinCount MaxCount ClientToken UserData"
        " InstanceInitiatedShutdownBehavior"
    )
    with Stubber(cloud._ec2) as stub:
        image = {"State": "available", "BlockDeviceMappings": image_mappings}
        stub.add_response("describe_images", {"Images": [image]})
        stub.add_response(
            "run_instances", {}, dict.fromkeys(unchecked_parameters.split(), ANY) | expected
        )
        cloud.start("1" * 32, b"")
        stub.assert_no_pending_responses()


def test_ledger_or_report_in_a_newer_format_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(file := tmp_path / "ledger.json"))
    file.write_text('{"seconds": {}, "books": {}}')
    with pytest.raises(SystemExit, match="newer b2ct"):
        ledger.Ledger().import_report({"format": 2})
    file.write_text('{"format": 2}')
    with pytest.raises(SystemExit, match="newer b2ct"):
        ledger.Ledger()


@pytest.mark.parametrize("bursting", ["ec2"], indirect=True)
def test_misspelt_ec2_parameter_is_reported_and_no_vm_is_recorded(bursting):
    bursting.cloud["parameters"] = {"SubnetID": "x"}
    bursting.run_round(padova_1=POWERING_UP)
    assert bursting.report["machines"] == 0
    assert '"SubnetID"' in bursting.run_round(scaler.SETTLE_S + 1)[0]


@pytest.mark.parametrize(
    ("first_node_state", "waited_s", "is_full"),
    [(ALLOCATED, 181, True), (POWERING_UP, 181, False), (POWERING_UP, 361, True)],
)
def test_local_pool_gets_more_time_to_schedule_while_workers_start(
    tmp_path, monkeypatch, first_node_state, waited_s, is_full
):
    """While another worker boots, a waiting VM means "full" after 6 minutes instead of 3."""

    def vms_in_state(state):
        started_at = int(time.time()) - waited_s
        return [Vm(read_xml(f"<VM><STATE>{state}</STATE><STIME>{started_at}</STIME></VM>"))]

    nodes = {"jobs-1": {*first_node_state.split()}, "jobs-2": {*POWERING_UP.split()}}
    monkeypatch.setattr(slurm, "slurm_nodes", lambda: nodes)
    monkeypatch.setattr(batch, "set_node_state", lambda *_: None)
    monkeypatch.setattr(batch, "CLOUD_FULL_DIR", str(tmp_path))
    settings = {"name": "jobs", "nodes": "jobs", "password": "x", "lifetime_hours": 96}
    pool = batch.WorkerPool("http://127.0.0.1:1", settings | {"overflows": True})
    pool.template = lambda: (None, "")
    pool.vms_by_node = lambda: {"jobs-1": vms_in_state(ACTIVE), "jobs-2": vms_in_state(HOLD)}
    pool.adjust()
    assert pool.is_full() is is_full
