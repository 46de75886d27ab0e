"""The program for workers in other clouds, against the double of oned and the gateway for EC2.

Slurm's nodes are a table here; test_home_first.py has the real Slurm, test_tunnels.py the tunnel.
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

from b2ct.node import slurm
from b2ct.node.client import OneError
from b2ct.node.programs import batch, overflow
from b2ct.node.programs.ec2 import account
from b2ct.node.programs.ec2.account import Ec2Error
from b2ct.node.programs.ec2.catalogue import image_id
from b2ct.node.programs.overflow import ledger, scaler
from b2ct.node.programs.overflow.cloud import VM_RUNNING, ListedVm
from b2ct.node.programs.overflow.opennebula import OpenNebula
from b2ct.node.programs.overflow.tunnel import Tunnel
from b2ct.node.user_text import read_xml
from b2ct.node.vms import ACTIVE, HOLD, Vm
from b2ct.opennebula.workers import send_image
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault
from tests.support.node.ec2_gateway import PASSWORD, SECRETS, Ec2Site
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration

OFF = "IDLE POWERED_DOWN"
WANTED = "ALLOCATED POWERING_UP"
BUSY = "ALLOCATED"
MARK = "b2ct-torino-0123456789"


class Killed(BaseException):
    pass


class Abroad:
    """The controller, its clock and Slurm's nodes, and the other cloud."""

    def __init__(self, other, kind):
        self.other = other
        self.is_ec2 = kind == "ec2"
        self.cloud = {
            "name": "padova", "nodes": "padova", "kind": kind, "mark": MARK, "user": "ada",
            "endpoint": other.url if self.is_ec2 else other.oned.endpoint, "authority": "",
            "password": SECRETS["ada"] if self.is_ec2 else PASSWORD, "region": "one",
            "type": "small", "image": image_id("debian") if self.is_ec2 else "debian",
            "parameters": {}, "number": 3, "hours_per_month": 100, "lifetime_hours": 96,
        }  # fmt: skip
        self.nodes = {f"padova-{number}": OFF for number in range(1, 5)}
        self.now, self.peers, self.updates = 1_800_000_000.0, {}, []  # 15 January 2027

    def restart(self, *clouds):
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
        self.updates.append((names, state, reason))
        after = {"drain": f"{OFF} DRAIN", "power_down_asap": f"{BUSY} DRAIN"}.get(state, OFF)
        self.nodes |= dict.fromkeys(names.split(","), after)

    def round(self, later_s=0, **nodes):
        self.now += later_s
        self.nodes |= {name.replace("_", "-"): state for name, state in nodes.items()}
        return list(self.program.round())

    def settled(self):
        lasting = {(3, 3), (8, 0), (1, 0)} if self.is_full else {(3, 3), (8, 0)}
        until("they are quiet", lambda: {(m["state"], m["lcm"]) for m in self.machines} <= lasting)
        return [one["id"] for one in self.machines]

    is_full = False

    def working(self, *numbers):
        names = [f"padova_{number}" for number in numbers]
        assert self.round(**dict.fromkeys(names, WANTED)) == []
        self.settled()
        assert self.round(**dict.fromkeys(names, BUSY)) == []
        return self.settled()

    @property
    def machines(self):
        return list(self.other.oned.world.live_vms())

    @property
    def report(self):
        return ledger.Ledger().report()["clouds"]["padova"]

    @property
    def is_offered(self):
        return not any("DRAIN" in state for state in self.nodes.values())


@pytest.fixture(params=["opennebula", "ec2"])
def abroad(request, make_oned, tmp_path, monkeypatch):
    (tmp_path / "padova.cloud-config").write_text("@NODE@ @ADDRESS@ @KEY@ @CONTROLLER_KEY@")
    logged = []
    monkeypatch.setattr(account, "SETTLE_S", 0)
    with make_oned() as oned, (other := Ec2Site(oned)).serving():
        one = Abroad(other, request.param)
        clock = SimpleNamespace(time=lambda: one.now, strftime=time.strftime, gmtime=time.gmtime)
        for owner, name, value in (
            (scaler, "FOLDER", str(tmp_path)),
            (account, "REQUESTS_PER_S", 10_000),
            (overflow, "_CLEAR_PAUSES_S", (0, 0)),
            (scaler, "time", clock),
            (ledger, "time", clock),
            (ledger, "LEDGER_FILE", str(tmp_path / "ledger.json")),
            (overflow, "slurm_nodes", one.slurm_nodes),
            (overflow, "RETRY_FLAG_FILE", str(tmp_path / "retry")),
            (ExponentialBackoff, "delay_amount", lambda *_: 0),
            (slurm, "set_node_state", one.update),
            (slurm, "reason_of", lambda _: "Low CPUs"),
            (slurm.syslog, "syslog", lambda _, text: logged.append(text)),
            (Tunnel, "public_key", lambda _: "controller"),
            (Tunnel, "admit", lambda _, peers: setattr(one, "peers", peers)),
        ):
            monkeypatch.setattr(owner, name, value)
        one.restart()
        yield one
    assert one.cloud["password"] not in str([logged, one.updates])


def user_data(machine):
    return b64decode(dict(machine["machine"])["CONTEXT"]["USERDATA"]).decode().split()


def test_a_machine_and_its_key_last_as_long_as_slurm_needs_the_node(abroad):
    abroad.working(1, 2)
    first, second = map(user_data, abroad.machines)
    assert (first[:2], second[:2]) == (["padova-1", "10.99.0.2"], ["padova-2", "10.99.0.3"])
    assert first[2] != second[2] and first[2] not in Path(ledger.LEDGER_FILE).read_text()
    assert Path(ledger.LEDGER_FILE).stat().st_mode & 0o077 == 0
    keys = dict(abroad.peers)
    abroad.round(1800, padova_1="IDLE POWERING_DOWN")
    assert len(abroad.settled()) == 1 and [*abroad.peers.values()] == ["10.99.0.3"]
    abroad.working(1)
    assert len(abroad.peers) == 2 and len(abroad.peers.keys() & keys) == 1
    assert abroad.report["hours"] == {"2027-01": 1.0} and abroad.updates == []
    assert abroad.report["started"] == {"2027-01": 3}


@pytest.mark.slow
def test_after_a_kill_at_any_step_each_machine_is_known_or_removed(abroad, monkeypatch):
    left = [0]
    abroad.round()

    def mortal(function):
        def step():
            left[0] -= 1
            if left[0] == 0:
                raise Killed

        def call(*arguments):
            step()
            result = function(*arguments)
            step()
            return result

        return call

    kind = scaler.CLOUD_CLASSES[abroad.cloud["kind"]]
    for owner, name in ((ledger, "replace_file"), (kind, "start"), (kind, "remove")):
        monkeypatch.setattr(owner, name, mortal(getattr(owner, name)))
    for steps in itertools.count(1):
        left[0] = steps
        for state in (WANTED, BUSY, OFF):
            try:
                abroad.round(1, padova_1=state)
            except Killed:
                assert len(abroad.settled()) <= abroad.report["machines"] <= 1
                abroad.restart()
                abroad.round(1)
            assert len(abroad.settled()) <= 1
        assert abroad.machines == [] and abroad.peers == {}
        is_last = left[0] > 0
        left[0] = 0
        abroad.round(scaler.SETTLE_S + 1)
        abroad.round(slurm.FULL_CLOUD_PAUSE_S + 1)
        assert abroad.report["machines"] == 0 and abroad.nodes["padova-1"] == OFF
        if is_last:
            break
    assert steps > 10


def test_without_the_ledger_only_machines_with_the_mark_are_removed(abroad):
    ada, bob = (Client(abroad.other.oned, f"{name}:{PASSWORD}") for name in ("ada", "bob"))
    own = [
        ada("one.template.instantiate", 0, f"{MARK}-mine"),
        bob("one.template.instantiate", 0, f"{MARK}-{'0' * 32}"),
    ]
    for user, mark in (("ada", "b2ct-other-0123456789"), ("bob", MARK)):
        password = SECRETS[user] if abroad.is_ec2 else PASSWORD
        settings = abroad.cloud | {"user": user, "password": password, "mark": mark}
        scaler.CLOUD_CLASSES[abroad.cloud["kind"]](settings).start("1" * 32, b"")
        own.append(abroad.machines[-1]["id"])
    assert len(abroad.working(1)) == 5
    Path(ledger.LEDGER_FILE).unlink()
    abroad.restart()
    abroad.round()
    assert abroad.settled() == own
    assert ("padova-1", "power_down_force", "its machine is gone") in abroad.updates


@pytest.mark.parametrize("fault", ["502", "garbage", "refuse"])
def test_a_failed_listing_removes_nothing_and_the_cloud_is_left_alone(abroad, fault):
    before = abroad.working(1)
    abroad.other.oned.faults += [
        Fault(f"one.vmpool.{it}", fault, times=99) for it in ("info", "infoextended")
    ]
    abroad.round(900, padova_2=WANTED)
    assert abroad.updates == [], "one failure may be transient"
    (problem,) = abroad.round(900)
    assert problem.startswith("padova: its machines cannot be listed")
    assert abroad.settled() == before and len(abroad.peers) == 1
    assert abroad.nodes["padova-1"] == BUSY and "DRAIN" in abroad.nodes["padova-3"]
    assert abroad.updates[0][:2] == ("padova-2", "power_down_force")
    assert abroad.report["hours"] == {"2027-01": 0.5}
    abroad.other.oned.faults.clear()
    assert abroad.round(60) == [] and not abroad.is_offered
    assert abroad.round(slurm.FULL_CLOUD_PAUSE_S) == [] and abroad.is_offered


def test_without_an_answer_of_slurm_nothing_is_removed(abroad):
    before = abroad.working(1)
    abroad.nodes = {}
    assert abroad.round(600) == ["Slurm lists no nodes"]
    assert abroad.settled() == before


def test_a_lost_answer_makes_no_second_machine(abroad):
    abroad.other.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    abroad.round(padova_1=WANTED)
    abroad.settled()
    abroad.round(15)
    assert len(abroad.settled()) == len(abroad.peers) == 1


def test_a_quota_sends_the_jobs_elsewhere_and_is_no_problem(abroad):
    abroad.other("one.user.quota", abroad.other.users["ada"], "VM=[VMS=1]")
    assert abroad.round(padova_1=WANTED, padova_2=WANTED, padova_3=WANTED) == []
    assert len(abroad.settled()) == len(abroad.peers) == 1
    assert [one[:2] for one in abroad.updates[:2]] == [
        (f"padova-{number}", "power_down_force") for number in (2, 3)
    ]
    assert "quota" in abroad.report["paused"].lower()


def test_a_cloud_without_a_free_host_is_left_alone(abroad):
    abroad.other("one.host.status", 0, 1)
    abroad.is_full = True
    abroad.round(padova_1=WANTED)
    assert len(abroad.settled()) == 1
    abroad.round(slurm.MAX_PENDING_S + 1)
    if abroad.is_ec2:  # it does not say why an instance is pending; Slurm gives up
        abroad.round(600, padova_1="DOWN POWERED_DOWN")
    until("it is gone", lambda: not abroad.machines)
    assert not abroad.is_offered and abroad.report["paused"]


def test_no_more_machines_than_the_limit(abroad):
    abroad.round(**{f"padova_{number}": WANTED for number in range(1, 5)})
    abroad.round(15)
    assert len(abroad.settled()) == 3


def test_the_hours_of_a_month_end_all_machines_until_the_next_one(abroad):
    abroad.cloud["hours_per_month"] = 3
    abroad.working(1, 2)
    abroad.round(1800, padova_3=WANTED)
    assert abroad.updates[0] == (
        "padova-3",
        "power_down_force",
        "too few hours are left this month",
    )
    abroad.restart()
    (problem,) = abroad.round(3600)
    assert (problem, problem.cause) == ("padova: the hours of this month are used up", "limit")
    assert abroad.settled() == [] and abroad.peers == {}
    abroad.round(15)
    abroad.round(17 * 86400)
    assert abroad.is_offered and len(abroad.working(1)) == 1


def test_a_worker_that_has_switched_itself_off_is_removed(abroad):
    (number,) = abroad.working(1)
    abroad.other("one.vm.action", "poweroff-hard", number)
    until("it is off", lambda: abroad.machines[0]["state"] == 8)
    abroad.round(scaler.SETTLE_S)
    # For EC2 it is already on its way out: the other site's hook removes it.
    until("it is gone", lambda: abroad.is_ec2 or not abroad.machines)
    assert abroad.peers == {}
    assert abroad.updates == [("padova-1", "power_down_force", "its machine is gone")]


def test_a_cloud_that_has_left_the_site_is_emptied_and_its_login_forgotten(abroad):
    abroad.working(1)
    abroad.restart(
        abroad.cloud | {"name": "next", "nodes": "next", "mark": "b2ct-next", "password": ""}
    )
    abroad.round(3600)
    assert abroad.settled() == []
    abroad.round()
    assert abroad.cloud["password"] not in Path(ledger.LEDGER_FILE).read_text()
    assert abroad.report["hours"] == {"2027-01": 1.0}


def test_a_restored_backup_never_lowers_the_hours(abroad):
    abroad.working(1)
    abroad.round(3600)
    saved = json.loads(json.dumps(ledger.Ledger().report()))
    abroad.round(3600)
    ledger.Ledger().import_report(saved)
    assert abroad.report["hours"] == {"2027-01": 2.0}
    Path(ledger.LEDGER_FILE).unlink()
    ledger.Ledger().import_report(saved)
    assert abroad.report["hours"] == abroad.report["started"] == {"2027-01": 1}


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_another_users_template_of_the_name_gets_no_key(abroad):
    number = abroad.other("one.template.allocate", "NAME=large\nCPU=1\nMEMORY=64")
    abroad.other("one.template.chown", number, abroad.other.users["bob"], -1)
    abroad.other.share("template", number)
    abroad.cloud["type"] = "large"
    (problem,) = abroad.round(padova_1=WANTED)
    assert "ada may use no template 'large' there" in problem and abroad.machines == []


@pytest.fixture
def send(abroad, tmp_path, monkeypatch):
    def run(content):
        (file := tmp_path / "image").write_bytes(content)
        image = SimpleNamespace(system=file, sha256=hashlib.sha256(content).hexdigest())
        monkeypatch.setattr(send_image, "worker_image", lambda _: image)
        source = send_image.SendOptions(None, "127.0.0.1:0", None)
        site = SimpleNamespace(clouds={"padova": SimpleNamespace(**abroad.cloud)})
        api = {"endpoint": abroad.other.oned.endpoint, "password": PASSWORD, "image": ""}
        cloud = OpenNebula(abroad.cloud | (api | {"name": "api"} if abroad.is_ec2 else {}))
        return send_image.send_worker_image(site, cloud, source, 600, lambda *_: None)

    return run


def test_a_sent_image_stays_while_the_site_names_it(abroad, send):
    key = "ec2_id" if abroad.is_ec2 else "image"
    abroad.cloud["image"] = send(b"first").as_json()[key]
    second = send(b"second")
    (warning,) = second.warnings
    assert f"set clouds.padova.image to {second.as_json()[key]}" in warning
    assert second.removed == [] and len(abroad.working(1)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_a_sent_image_serves_new_workers_and_replaces_unused_ones(abroad, send):
    abroad.cloud["image"] = ""
    assert "run: b2ct workers send-image" in abroad.round(padova_1=WANTED)[0]
    first = send(b"first")
    assert first.changed and not send(b"first").changed
    abroad.round(slurm.FULL_CLOUD_PAUSE_S + 1)
    abroad.working(1)
    assert dict(abroad.machines[0]["machine"])["DISK"]["IMAGE"] == first.image
    second = send(b"second")
    assert second.removed == [] and send(b"third").removed == [second.image]
    abroad.working(2)
    assert second.warnings == [] and f"image to {first.image}" in send(b"first").as_text()


def test_the_image_is_served_under_one_name_only(tmp_path):
    (tmp_path / "image").write_bytes(b"disk")
    direct = build_opener(ProxyHandler({}))
    with send_image._serve_file(tmp_path / "image", ("127.0.0.1", 0)) as url:
        assert direct.open(url).read() == b"disk"
        with pytest.raises(OSError, match="404"):
            direct.open(url.rpartition("/")[0] + "/image")


def test_a_controller_that_leaves_removes_its_machines_and_not_those_of_the_next(abroad):
    abroad.working(1)
    scaler.CLOUD_CLASSES[abroad.cloud["kind"]](abroad.cloud).start("1" * 32, b"")
    _, of_next = abroad.settled()
    overflow.clear()
    assert abroad.settled() == [of_next]
    assert overflow.clear() == 0
    assert abroad.cloud["password"] not in Path(ledger.LEDGER_FILE).read_text()


def test_a_machine_that_cannot_be_removed_traps_no_job(abroad):
    abroad.cloud["number"] = 1
    abroad.working(1)
    abroad.other.oned.faults.append(Fault("one.vm.action", "refuse", times=99))
    abroad.round(padova_1=OFF, padova_2=WANTED)
    assert abroad.updates == []
    abroad.round(slurm.MAX_PENDING_S + 1)
    assert abroad.updates[0][:2] == ("padova-2", "power_down_force") and not abroad.is_offered
    assert "cannot be removed" in abroad.round(900)[0] and len(abroad.machines) == 1


@pytest.mark.parametrize("abroad", ["ec2"], indirect=True)
def test_neither_a_new_key_nor_a_broken_cloud_ends_a_worker(abroad):
    before = abroad.working(1)
    broken = {"name": "broken", "nodes": "broken", "endpoint": "https://no_host.invalid/"}
    abroad.restart(abroad.cloud | broken, abroad.cloud | {"user": "the-next-key"})
    assert [one.partition(":")[0] for one in abroad.round(600)] == ["padova", "broken"]
    assert abroad.settled() == before and len(abroad.peers) == 1


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_the_operators_disks_and_actions_stay_beside_the_end_of_the_lifetime(abroad):
    own = """DISK=[IMAGE="other",IMAGE_UNAME="oneadmin"]
        DISK=[TYPE=swap,SIZE=10]
        SCHED_ACTION=[ACTION=reboot,TIME="+9999"]"""
    abroad.other("one.template.update", 0, own, 1)
    abroad.working(1)
    (text,) = [call[3] for name, call, _ in abroad.other.oned.calls if "instantiate" in name]
    assert all(words in text for words in ("swap", "reboot", "terminate-hard", "+345600"))


@pytest.mark.parametrize("busy", [(), (1,)])
def test_a_missing_image_is_a_problem_before_any_job_needs_it(abroad, busy):
    abroad.working(*busy)
    right = abroad.cloud["image"]
    abroad.cloud["image"] = image_id("gone")
    (problem,) = abroad.round(300)
    assert "no machine starts" in problem and image_id("gone") in problem
    assert abroad.round(3600) == [problem]
    abroad.cloud["image"] = right
    assert abroad.round(61) == []


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_a_cloud_is_not_full_while_a_burst_starts(abroad):
    abroad.round(padova_1=WANTED)
    abroad.settled()
    abroad.other("one.host.status", 0, 1)
    abroad.round(padova_2=WANTED)
    abroad.round(181)
    assert abroad.is_offered
    abroad.round(180)
    assert abroad.report["paused"] == "it is full"


def test_workers_that_do_not_join_are_a_problem_until_one_does(abroad):
    abroad.round(padova_1=WANTED)
    abroad.settled()
    (problem,) = abroad.round(600, padova_1="DOWN POWERED_DOWN")
    abroad.settled()
    abroad.other.oned.faults.append(Fault("one.imagepool.info", "refuse", times=4))
    assert abroad.round(300) != [problem], "another one comes and goes"
    abroad.other.oned.faults.clear()
    assert abroad.round(301) == [problem]
    assert [name for name, state in abroad.nodes.items() if state == OFF] == ["padova-1"]
    assert abroad.round(600, padova_1=WANTED) == [problem]
    abroad.settled()
    assert abroad.round(60, padova_1=BUSY) == [] and abroad.is_offered


@pytest.mark.parametrize("state", ["IDLE COMPLETING DRAIN INVALID_REG", "IDLE DRAIN", "DOWN"])
@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_a_worker_that_slurm_refuses_has_not_joined(abroad, state):
    abroad.round(padova_1=WANTED)
    abroad.settled()
    assert abroad.round(60, padova_1=state) == ["padova: Slurm refuses a worker: Low CPUs"]
    assert abroad.settled() == [] and abroad.peers == {}
    assert abroad.updates[0][:2] == ("padova-1", "power_down_force")
    assert "Low CPUs" in abroad.report["paused"]


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_a_drained_worker_stays_but_an_invalid_one_goes_even_if_it_counted_as_joined(abroad):
    drained, _ = abroad.working(1, 2)
    abroad.round(60, padova_1="IDLE DRAIN", padova_2="IDLE DRAIN INVALID_REG")
    assert abroad.settled() == [drained]


class Meter:
    """A cloud in memory that counts the seconds of its VMs, and a Slurm with endless jobs."""

    def __init__(self, abroad, monkeypatch, number):
        self.abroad = abroad
        self.running = set()
        self.woken = {}
        abroad.nodes = {f"padova-{it}": OFF for it in range(1, number + 1)}
        abroad.cloud |= {"number": number, "hours_per_month": 10**6}
        monkeypatch.setitem(scaler.CLOUD_CLASSES, "opennebula", lambda _: self)
        monkeypatch.setattr(Tunnel, "new_peer", lambda *_: ("private", "public", "10.99.0.2"))
        monkeypatch.setattr(ledger, "replace_file", lambda path, text, _: path.write_text(text))
        self.remove = self.running.remove
        self.check = lambda: None

    def machines(self):
        return [ListedVm(token, token, VM_RUNNING) for token in self.running]

    def start(self, token, _):
        self.running.add(token)

    def live(self, hours, timeout_s, step_s=300):
        """Return the VM-hours. Each node that is offered is woken, and no worker joins."""
        abroad = self.abroad
        seconds = 0
        for _ in range(hours * 3600 // step_s):
            for name, state in abroad.nodes.items():
                if state == OFF:
                    abroad.nodes[name], self.woken[name] = WANTED, abroad.now
                elif state == WANTED and abroad.now >= self.woken[name] + timeout_s:
                    abroad.nodes[name] = "DOWN POWERED_DOWN"
            abroad.round()
            seconds += len(self.running) * step_s
            abroad.now += step_s
        return seconds / 3600


@pytest.mark.parametrize(("number", "timeout_s"), [(4, 600), (50, 600), (4, 3600), (4, 86400)])
@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_workers_that_never_join_cost_at_most_six_hours_a_day(
    abroad, monkeypatch, number, timeout_s
):
    meter = Meter(abroad, monkeypatch, number)
    hours = []
    for _ in range(50):
        abroad.program = overflow.BurstController(abroad.settings)  # a restart forgets nothing
        hours.append(meter.live(1, timeout_s))
    first_round = 1 if timeout_s <= 600 else min(timeout_s // 3600, 2)
    assert sum(hours[:first_round]) >= number / 6
    days = [sum(hours[first : first + 24]) for first in range(first_round, len(hours) - 23)]
    assert min(days) > 0 and max(days) <= 6


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_an_admin_ends_the_pause_and_one_worker_opens_the_cloud(abroad, monkeypatch):
    meter = Meter(abroad, monkeypatch, 4)
    abroad.restart()
    meter.live(1, 600)
    assert not meter.running and "has not joined" in abroad.report["paused"]
    assert "powered down in Slurm" in abroad.report["paused"]
    monkeypatch.setattr("sys.argv", ["b2ct-overflow", "retry"])
    assert overflow.main() == 0
    abroad.round(padova_1=WANTED, padova_2=WANTED)
    assert len(meter.running) == 1
    assert abroad.round(60, padova_1=BUSY, padova_2=WANTED, padova_3=WANTED) == []
    assert len(meter.running) == 3


@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_workers_are_not_charged_for_the_time_that_the_controller_was_off(abroad, is_listed):
    (number,) = abroad.working(1)
    abroad.other("one.vm.action", "poweroff-hard", number)
    until("it is off", lambda: abroad.machines[0]["state"] == 8)
    if not is_listed:
        abroad.other.oned.faults.append(Fault("one.vmpool.info", "refuse", times=99))
    abroad.restart()
    abroad.round(60 * 3600)
    abroad.round(15)
    assert abroad.report["hours"]["2027-01"] == pytest.approx(20 / 60)


@pytest.mark.parametrize("abroad", ["ec2"], indirect=True)
def test_throttled_calls_are_repeated_and_pause_nothing(abroad, monkeypatch):
    calls = itertools.count()
    enter = account.Account.__enter__

    def throttle(self):
        if next(calls) % 2 == 0:
            raise Ec2Error("RequestLimitExceeded", "Request limit exceeded.", 503)
        enter(self)

    monkeypatch.setattr(account.Account, "__enter__", throttle)
    assert len(abroad.working(1)) == 1 and abroad.updates == []


@pytest.mark.parametrize("abroad", ["opennebula"], indirect=True)
def test_a_listing_may_lack_a_new_machine_for_some_minutes(abroad, monkeypatch):
    abroad.working(1)
    monkeypatch.setattr(OpenNebula, "list_vms", lambda _: [])
    assert abroad.round(290) == [] and abroad.updates == [] and len(abroad.peers) == 1


def test_no_volume_outlives_its_worker():
    kept = {"DeleteOnTermination": False}
    in_image = [{"DeviceName": name, "Ebs": kept} for name in ("/dev/xvda", "/dev/sdb", "/dev/sdc")]
    given = [
        {"DeviceName": "/dev/sdb", "NoDevice": ""},
        {"DeviceName": "/dev/sdc", "Ebs": kept | {"VolumeSize": 80}},
    ]
    cloud = scaler.Ec2({
        "mark": MARK, "endpoint": "http://127.0.0.1:1", "region": "one", "authority": "",
        "user": "dummy", "password": "dummy", "image": "ami-1", "type": "small",
        "parameters": {"BlockDeviceMappings": given},
    })  # fmt: skip
    cloud._ec2 = cloud._new_client()
    deleted = {"DeleteOnTermination": True}
    tags = [{"Key": "b2ct-mark", "Value": MARK}]
    expected = {
        "BlockDeviceMappings": [
            given[0],
            {"DeviceName": "/dev/sdc", "Ebs": deleted | {"VolumeSize": 80}},
            {"DeviceName": "/dev/xvda", "Ebs": deleted},
        ],
        "TagSpecifications": [{"ResourceType": it, "Tags": tags} for it in ("instance", "volume")],
    }
    others = (
        "ImageId InstanceType MinCount MaxCount ClientToken UserData"
        " InstanceInitiatedShutdownBehavior"
    )
    with Stubber(cloud._ec2) as stub:
        image = {"State": "available", "BlockDeviceMappings": in_image}
        stub.add_response("describe_images", {"Images": [image]})
        stub.add_response("run_instances", {}, dict.fromkeys(others.split(), ANY) | expected)
        cloud.start("1" * 32, b"")
        stub.assert_no_pending_responses()


def test_a_newer_ledger_or_report_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(file := tmp_path / "ledger.json"))
    file.write_text('{"seconds": {}, "books": {}}')
    with pytest.raises(SystemExit, match="newer b2ct"):
        ledger.Ledger().import_report({"format": 2})
    file.write_text('{"format": 2}')
    with pytest.raises(SystemExit, match="newer b2ct"):
        ledger.Ledger()


@pytest.mark.parametrize("abroad", ["ec2"], indirect=True)
def test_a_misspelt_parameter_is_named_and_counts_no_machine(abroad):
    abroad.cloud["parameters"] = {"SubnetID": "x"}
    abroad.round(padova_1=WANTED)
    assert abroad.report["machines"] == 0
    assert '"SubnetID"' in abroad.round(scaler.SETTLE_S + 1)[0]


@pytest.mark.parametrize(
    ("other", "waited_s", "is_full"), [(BUSY, 181, True), (WANTED, 181, False), (WANTED, 361, True)]
)
def test_home_is_not_full_while_a_burst_starts(tmp_path, monkeypatch, other, waited_s, is_full):
    def machine(state):
        begun = int(time.time()) - waited_s
        return [Vm(read_xml(f"<VM><STATE>{state}</STATE><STIME>{begun}</STIME></VM>"))]

    nodes = {"jobs-1": {*other.split()}, "jobs-2": {*WANTED.split()}}
    monkeypatch.setattr(slurm, "slurm_nodes", lambda: nodes)
    monkeypatch.setattr(batch, "set_node_state", lambda *_: None)
    monkeypatch.setattr(batch, "CLOUD_FULL_DIR", str(tmp_path))
    settings = {"name": "jobs", "nodes": "jobs", "password": "x", "lifetime_hours": 96}
    pool = batch.WorkerPool("http://127.0.0.1:1", settings | {"overflows": True})
    pool.template = lambda: (None, "")
    pool.vms_by_node = lambda: {"jobs-1": machine(ACTIVE), "jobs-2": machine(HOLD)}
    pool.adjust()
    assert pool.is_full() is is_full
