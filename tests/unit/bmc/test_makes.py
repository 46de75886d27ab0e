"""`b2ct install` with boards that differ from the emulator, as Ironic and sushy describe them."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
from sushy import ManagerType
from sushy.oem.dell.resources.manager.manager import DellManagerExtension
from sushy_tools.emulator import main
from werkzeug.wrappers import Response

from b2ct.bmc import idrac, run
from b2ct.errors import B2ctError
from tests.support.doubles.bmc_fixtures import BmcSite
from tests.support.doubles.bmc_install import assert_clean, edit_answers, resets, watch_insertions

IMPORT = "/redfish/v1/Managers/iDRAC.Embedded.1/Actions/Oem/OemManager.ImportSystemConfiguration"
TASK = "/redfish/v1/TaskService/Tasks/JID_1"


def reply(status: int = 200, headers: dict | None = None, **body: object) -> Response:
    return Response(json.dumps(body), status, headers, mimetype="application/json")


def error(status: int, ident: str) -> Response:
    info = [{"MessageId": ident, "Message": f"It says {ident}.", "Severity": "Warning"}]
    return reply(status, error={"code": "Base.1.18.GeneralError", "@Message.ExtendedInfo": info})


def add_drive(room: BmcSite, name: str, status: int, *, first: bool = True) -> None:
    """List a further CD drive, without actions; it answers a PATCH with ``status``."""

    def change(request, answer):
        if request.path.endswith(f"/VirtualMedia/{name}"):
            if request.method == "PATCH":
                return Response(status=status)
            return reply(200, {"Allow": "GET, PATCH"}, Id=name, Name=name, MediaTypes=["CD", "DVD"])
        response = previous(request, answer)
        if request.path.endswith("/VirtualMedia"):
            members = response.json["Members"]
            members.insert(0 if first else len(members), {"@odata.id": f"{request.path}/{name}"})
            response.set_data(json.dumps(response.json | {"Members": members}))
        return response

    previous = room.bmcs.change
    room.bmcs.change = change


@pytest.mark.slow
def test_drives_that_take_no_address_are_passed_over(bmc_site: BmcSite) -> None:
    """redfish/boot.py of Ironic, _insert_vmedia_in_resource."""
    addresses = watch_insertions(bmc_site)
    add_drive(bmc_site, "RDOC2", 400)
    add_drive(bmc_site, "RDOC1", 405)
    bmc_site.install("node1")
    assert [one.rpartition("/")[2] for one in bmc_site.bmcs.changes[:2]] == ["RDOC1", "RDOC2"]
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
@pytest.mark.parametrize(("status", "firewall"), [(405, False), (400, True)])
def test_the_firewall_is_suspected_only_if_a_drive_may_have_tried(
    bmc_site, status, firewall
) -> None:
    refusal = Response(status=status)
    watch_insertions(
        bmc_site, lambda asked, answer: refusal if "Insert" in asked.path else answer()
    )
    add_drive(bmc_site, "RDOC1", 405, first=False)
    told = bmc_site.install("node1", code=1).stdout
    assert ("firewall" in told, "none of its virtual drives" in told) == (firewall, not firewall)
    assert not resets(bmc_site)


@pytest.mark.slow
def test_a_board_that_wants_the_mode_gets_its_own(bmc_site: BmcSite) -> None:
    """redfish/management.py of Ironic, VENDORS_REQUIRING_FULL_BOOT_REQUEST."""
    main.app.systems.set_boot_mode(bmc_site.bmcs.system("node1")["uuid"], "Legacy")

    def ami(request, answer):
        fields = {f"BootSourceOverride{name}" for name in ("Target", "Enabled", "Mode")}
        if request.method == "PATCH" and not fields <= set(request.json["Boot"]):
            return error(400, "Base.1.5.PropertyMissing")
        return answer()

    addresses = watch_insertions(bmc_site, ami)
    bmc_site.install("node1")
    assert bmc_site.bmcs.system("node1")["boot_mode"] == "Legacy"
    assert_clean(bmc_site, addresses)


@dataclass
class Idrac:
    """An iDRAC 10. It starts from drive 1, which it lists second, and only after Dell's call.

    ``busy`` and ``unsettled`` are how often it refuses that call, and to switch on.
    """

    room: BmcSite
    busy: int = 0
    unsettled: int = 0
    switches_on: bool = False
    result: dict = field(default_factory=lambda: {"TaskState": "Completed", "TaskStatus": "OK"})
    imports: list[dict] = field(default_factory=list)
    looks: int = 0

    def __post_init__(self) -> None:
        self.addresses = watch_insertions(self.room, self.answer)
        edit_answers(self.room, "Systems", Manufacturer="Dell Inc.", Model="PowerEdge R670")
        edit_answers(self.room, "Managers", Model="17G Monolithic", FirmwareVersion="1.20.25.00")
        actions = {"Oem": {"#OemManager.ImportSystemConfiguration": {"target": IMPORT}}}
        edit_answers(self.room, "Managers", Id="iDRAC.Embedded.1", Actions=actions)
        edit_answers(self.room, "VirtualMedia", Id="1")
        add_drive(self.room, "2", 204)

    def answer(self, request, answer):
        if request.method == "PATCH":
            return Response(status=204)  # Redfish's CD is the physical drive
        if request.path.endswith(".Reset") and request.json["ResetType"] == "On":
            self.unsettled -= 1
            if self.unsettled >= 0 or self.room.bmcs.system("node1")["power_state"] == "On":
                return error(409, "Base.1.18.ActionParameterValueConflict")
        if request.path == IMPORT:
            self.busy -= 1
            if self.busy >= 0:
                return error(400, "IDRAC.2.9.RAC0679")
            self.imports.append(request.json)
            self.looks = 0
            return Response(status=202, headers={"Location": TASK})
        return self.job() if request.path == TASK else answer()

    def job(self) -> Response:
        self.looks += 1
        if self.looks < 3:
            return reply(202 if self.looks == 1 else 200, TaskState="Running")
        if self.result.get("TaskStatus") == "OK":
            profile = ElementTree.fromstring(self.imports[-1]["ImportBuffer"])
            device = profile.findtext(".//*[@Name='ServerBoot.1#FirstBootDevice']")
            system = self.room.bmcs.system("node1")["uuid"]
            main.app.systems.set_boot_device(system, {"VCD-DVD": "Cd", "Normal": "Hdd"}[device])
            if self.switches_on:
                main.app.systems.set_power_state(system, "On")
        return reply(**self.result)


@pytest.mark.slow
@pytest.mark.parametrize("how", [{"busy": 2, "unsettled": 2}, {"switches_on": True}])
def test_an_idrac_10_gets_the_call_that_sushy_makes(bmc_site: BmcSite, how: dict) -> None:
    board = Idrac(bmc_site, **how)
    bmc_site.install("node1", "--dry-run")
    assert bmc_site.bmcs.changes == []
    bmc_site.install("node1")
    profile = DellManagerExtension.IDRAC_CONFIG_CD % ("iDRAC.Embedded.1", "Enabled")
    assert board.imports == [DellManagerExtension.ACTION_DATA | {"ImportBuffer": profile}]
    assert "node1" in bmc_site.started and bmc_site.bmcs.cd("node1") == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "said"),
    [
        ({"TaskState": "Exception"}, "Exception"),
        ({"TaskStatus": "Critical", "Messages": [{"Message": "No."}]}, "No."),
        ({"TaskState": "Running"}, "it has not ended"),
    ],
)
def test_after_a_failed_job_the_old_system_is_not_started(
    bmc_site, monkeypatch, result, said
) -> None:
    if result.get("TaskState") == "Running":
        monkeypatch.setattr(idrac, "JOB_TIMEOUT_S", 0.05)
    Idrac(bmc_site, result={"TaskState": "Completed"} | result)
    (node,) = json.loads(bmc_site.install("node1", "--json", code=1).stdout)["nodes"]
    assert f"VCD-DVD: {said}" in node["reason"]
    assert not resets(bmc_site) and bmc_site.bmcs.cd("node1") == ""


@pytest.mark.slow
def test_an_idrac_10_that_does_not_switch_on_forgets_the_cd(bmc_site: BmcSite, monkeypatch) -> None:
    monkeypatch.setattr(run, "BMC_TIMEOUT_S", 0.0)
    board = Idrac(bmc_site, unsettled=1000)
    assert "has not switched it on" in bmc_site.install("node1", code=1).stdout
    assert board.imports[-1]["HostPowerState"] == "Off"
    assert_clean(bmc_site, board.addresses)


@pytest.mark.parametrize(
    ("model", "firmware", "said"),
    [
        ("16G Monolithic", "7.10.30.00", ""),
        ("14G Monolithic", "5.10.50.00", "update this iDRAC 9"),
        ("13G Monolithic", "2.86.86.86", "before iDRAC 9 are not supported"),
        ("17G Monolithic", "6.00.00.00", "does not offer ImportSystemConfiguration"),
        (None, "1.20.25.00", "does not offer ImportSystemConfiguration"),
    ],
)
def test_other_idracs_get_advice_that_fits_them(model, firmware, said) -> None:
    manager = SimpleNamespace(
        manager_type=ManagerType.BMC, model=model, firmware_version=firmware, json={}
    )
    system = SimpleNamespace(manufacturer="Dell Inc.", managers=[manager])
    if not said:
        assert idrac.detect_idrac_10(system, None) is None
        return
    with pytest.raises(B2ctError) as refusal:
        idrac.detect_idrac_10(system, None)
    assert said in refusal.value.hint
