"""`b2ct install` with BMC models that differ from the emulator, as Ironic and sushy describe."""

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

IMPORT_PATH = (
    "/redfish/v1/Managers/iDRAC.Embedded.1/Actions/Oem/OemManager.ImportSystemConfiguration"
)
TASK_PATH = "/redfish/v1/TaskService/Tasks/JID_1"


def json_response(status: int = 200, headers: dict | None = None, **body: object) -> Response:
    return Response(json.dumps(body), status, headers, mimetype="application/json")


def redfish_error(status: int, message_id: str) -> Response:
    info = [{"MessageId": message_id, "Message": f"It says {message_id}.", "Severity": "Warning"}]
    return json_response(
        status, error={"code": "Base.1.18.GeneralError", "@Message.ExtendedInfo": info}
    )


def add_drive(bmc_site: BmcSite, name: str, status: int, *, first: bool = True) -> None:
    """Add a virtual CD drive without actions to the BMC; it answers a PATCH with ``status``."""

    def intercept(request, emulate):
        if request.path.endswith(f"/VirtualMedia/{name}"):
            if request.method == "PATCH":
                return Response(status=status)
            return json_response(
                200, {"Allow": "GET, PATCH"}, Id=name, Name=name, MediaTypes=["CD", "DVD"]
            )
        response = previous_hook(request, emulate)
        if request.path.endswith("/VirtualMedia"):
            members = response.json["Members"]
            members.insert(0 if first else len(members), {"@odata.id": f"{request.path}/{name}"})
            response.set_data(json.dumps(response.json | {"Members": members}))
        return response

    previous_hook = bmc_site.bmcs.change
    bmc_site.bmcs.change = intercept


@pytest.mark.slow
def test_virtual_drives_that_reject_the_iso_url_are_skipped(bmc_site: BmcSite) -> None:
    """The first two drives answer 405 and 400, so the ISO goes into the third.

    Modelled on ``_insert_vmedia_in_resource`` in Ironic's redfish/boot.py.
    """
    iso_urls = watch_insertions(bmc_site)
    add_drive(bmc_site, "RDOC2", 400)
    add_drive(bmc_site, "RDOC1", 405)
    bmc_site.install("node1")
    assert [path.rpartition("/")[2] for path in bmc_site.bmcs.changes[:2]] == ["RDOC1", "RDOC2"]
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
@pytest.mark.parametrize(("status", "expects_hint"), [(405, False), (400, True)])
def test_firewall_hint_appears_only_if_bmc_may_have_tried_the_download(
    bmc_site, status, expects_hint
) -> None:
    """Status 405 means that a drive takes no URL, while 400 may mean a failed download."""
    refusal = Response(status=status)
    watch_insertions(
        bmc_site, lambda request, emulate: refusal if "Insert" in request.path else emulate()
    )
    add_drive(bmc_site, "RDOC1", 405, first=False)
    output = bmc_site.install("node1", code=1).stdout
    assert ("firewall" in output, "none of its virtual drives" in output) == (
        expects_hint,
        not expects_hint,
    )
    assert not resets(bmc_site)


@pytest.mark.slow
def test_bmc_that_requires_boot_mode_is_sent_its_current_mode(bmc_site: BmcSite) -> None:
    """An AMI BMC rejects a boot override without the mode. Sending it must not change it.

    Modelled on ``VENDORS_REQUIRING_FULL_BOOT_REQUEST`` in Ironic's redfish/management.py.
    """
    main.app.systems.set_boot_mode(bmc_site.bmcs.system("node1")["uuid"], "Legacy")

    def act_as_ami_bmc(request, emulate):
        fields = {f"BootSourceOverride{name}" for name in ("Target", "Enabled", "Mode")}
        if request.method == "PATCH" and not fields <= set(request.json["Boot"]):
            return redfish_error(400, "Base.1.5.PropertyMissing")
        return emulate()

    iso_urls = watch_insertions(bmc_site, act_as_ami_bmc)
    bmc_site.install("node1")
    assert bmc_site.bmcs.system("node1")["boot_mode"] == "Legacy"
    assert_clean(bmc_site, iso_urls)


@dataclass
class FakeIdrac10:
    """Makes the emulator act as an iDRAC 10.

    It boots from drive 1, which it lists second, and only after Dell's ImportSystemConfiguration
    call. ``busy`` is how often it refuses that call, and ``unsettled`` how often it refuses to
    power on.
    """

    bmc_site: BmcSite
    busy: int = 0
    unsettled: int = 0
    switches_on: bool = False
    result: dict = field(default_factory=lambda: {"TaskState": "Completed", "TaskStatus": "OK"})
    imports: list[dict] = field(default_factory=list)
    job_polls: int = 0

    def __post_init__(self) -> None:
        self.iso_urls = watch_insertions(self.bmc_site, self.answer)
        edit_answers(self.bmc_site, "Systems", Manufacturer="Dell Inc.", Model="PowerEdge R670")
        edit_answers(
            self.bmc_site, "Managers", Model="17G Monolithic", FirmwareVersion="1.20.25.00"
        )
        actions = {"Oem": {"#OemManager.ImportSystemConfiguration": {"target": IMPORT_PATH}}}
        edit_answers(self.bmc_site, "Managers", Id="iDRAC.Embedded.1", Actions=actions)
        edit_answers(self.bmc_site, "VirtualMedia", Id="1")
        add_drive(self.bmc_site, "2", 204)

    def answer(self, request, emulate):
        """Answer the requests in which an iDRAC 10 differs; pass the others to the emulator."""
        if request.method == "PATCH":
            return Response(status=204)  # Redfish's CD is the physical drive
        if request.path.endswith(".Reset") and request.json["ResetType"] == "On":
            self.unsettled -= 1
            if self.unsettled >= 0 or self.bmc_site.bmcs.system("node1")["power_state"] == "On":
                return redfish_error(409, "Base.1.18.ActionParameterValueConflict")
        if request.path == IMPORT_PATH:
            self.busy -= 1
            if self.busy >= 0:
                return redfish_error(400, "IDRAC.2.9.RAC0679")
            self.imports.append(request.json)
            self.job_polls = 0
            return Response(status=202, headers={"Location": TASK_PATH})
        return self.poll_job() if request.path == TASK_PATH else emulate()

    def poll_job(self) -> Response:
        """Report the import job as running twice; then apply it if OK, and return its result."""
        self.job_polls += 1
        if self.job_polls < 3:
            return json_response(202 if self.job_polls == 1 else 200, TaskState="Running")
        if self.result.get("TaskStatus") == "OK":
            profile = ElementTree.fromstring(self.imports[-1]["ImportBuffer"])
            device = profile.findtext(".//*[@Name='ServerBoot.1#FirstBootDevice']")
            system = self.bmc_site.bmcs.system("node1")["uuid"]
            main.app.systems.set_boot_device(system, {"VCD-DVD": "Cd", "Normal": "Hdd"}[device])
            if self.switches_on:
                main.app.systems.set_power_state(system, "On")
        return json_response(**self.result)


@pytest.mark.slow
@pytest.mark.parametrize("quirks", [{"busy": 2, "unsettled": 2}, {"switches_on": True}])
def test_idrac_10_gets_same_boot_configuration_as_sushy_sends(
    bmc_site: BmcSite, quirks: dict
) -> None:
    """b2ct's one-time boot from CD equals the request of sushy's Dell extension.

    In one case, the iDRAC twice refuses both the import and the power-on. In the other, the import
    job itself powers the server on.
    """
    bmc = FakeIdrac10(bmc_site, **quirks)
    bmc_site.install("node1", "--dry-run")
    assert bmc_site.bmcs.changes == []
    bmc_site.install("node1")
    profile = DellManagerExtension.IDRAC_CONFIG_CD % ("iDRAC.Embedded.1", "Enabled")
    assert bmc.imports == [DellManagerExtension.ACTION_DATA | {"ImportBuffer": profile}]
    assert "node1" in bmc_site.started and bmc_site.bmcs.cd("node1") == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "message"),
    [
        ({"TaskState": "Exception"}, "Exception"),
        ({"TaskStatus": "Critical", "Messages": [{"Message": "No."}]}, "No."),
        ({"TaskState": "Running"}, "it has not ended"),
    ],
)
def test_failed_idrac_job_ejects_iso_and_does_not_power_on(
    bmc_site, monkeypatch, result, message
) -> None:
    """The job that sets the boot device to the virtual CD (VCD-DVD) fails or never ends."""
    if result.get("TaskState") == "Running":
        monkeypatch.setattr(idrac, "JOB_TIMEOUT_S", 0.05)
    FakeIdrac10(bmc_site, result={"TaskState": "Completed"} | result)
    (node,) = json.loads(bmc_site.install("node1", "--json", code=1).stdout)["nodes"]
    assert f"VCD-DVD: {message}" in node["reason"]
    assert not resets(bmc_site) and bmc_site.bmcs.cd("node1") == ""


@pytest.mark.slow
def test_idrac_10_boot_override_is_undone_if_power_on_fails(bmc_site: BmcSite, monkeypatch) -> None:
    """The iDRAC refuses every power-on. The import that undoes the override leaves it off."""
    monkeypatch.setattr(run, "BMC_TIMEOUT_S", 0.0)
    bmc = FakeIdrac10(bmc_site, unsettled=1000)
    assert "has not switched it on" in bmc_site.install("node1", code=1).stdout
    assert bmc.imports[-1]["HostPowerState"] == "Off"
    assert_clean(bmc_site, bmc.iso_urls)


@pytest.mark.parametrize(
    ("model", "firmware", "hint"),
    [
        ("16G Monolithic", "7.10.30.00", ""),
        ("14G Monolithic", "5.10.50.00", "update this iDRAC 9"),
        ("13G Monolithic", "2.86.86.86", "before iDRAC 9 are not supported"),
        ("17G Monolithic", "6.00.00.00", "does not offer ImportSystemConfiguration"),
        (None, "1.20.25.00", "does not offer ImportSystemConfiguration"),
    ],
)
def test_unsupported_idrac_gets_hint_for_its_model_and_firmware(model, firmware, hint) -> None:
    """The case without a hint is a current iDRAC 9, which needs no special handling."""
    manager = SimpleNamespace(
        manager_type=ManagerType.BMC, model=model, firmware_version=firmware, json={}
    )
    system = SimpleNamespace(manufacturer="Dell Inc.", managers=[manager])
    if not hint:
        assert idrac.detect_idrac_10(system, None) is None
        return
    with pytest.raises(B2ctError) as refusal:
        idrac.detect_idrac_10(system, None)
    assert hint in refusal.value.hint
