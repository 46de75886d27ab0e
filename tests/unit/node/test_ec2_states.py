"""EC2's state and actions for every state of oned 7.4."""

from types import SimpleNamespace

import pytest

from b2ct.node.client import ACTION, RefusedError
from b2ct.node.programs.ec2 import instances
from b2ct.node.programs.ec2.errors import Ec2Error
from b2ct.node.user_text import read_xml

#: The enums of include/VirtualMachine.h, in their order; - is a number that is no longer used.
STATES = """INIT PENDING HOLD - STOPPED SUSPENDED DONE - POWEROFF UNDEPLOYED CLONING
CLONING_FAILURE"""
LCM_STATES = """LCM_INIT PROLOG BOOT RUNNING MIGRATE SAVE_STOP SAVE_SUSPEND SAVE_MIGRATE
PROLOG_MIGRATE PROLOG_RESUME EPILOG_STOP EPILOG SHUTDOWN - - CLEANUP_RESUBMIT UNKNOWN HOTPLUG
SHUTDOWN_POWEROFF BOOT_UNKNOWN BOOT_POWEROFF BOOT_SUSPENDED BOOT_STOPPED CLEANUP_DELETE
HOTPLUG_SNAPSHOT HOTPLUG_NIC HOTPLUG_SAVEAS HOTPLUG_SAVEAS_POWEROFF HOTPLUG_SAVEAS_SUSPENDED
SHUTDOWN_UNDEPLOY EPILOG_UNDEPLOY PROLOG_UNDEPLOY BOOT_UNDEPLOY HOTPLUG_PROLOG_POWEROFF
HOTPLUG_EPILOG_POWEROFF BOOT_MIGRATE BOOT_FAILURE BOOT_MIGRATE_FAILURE PROLOG_MIGRATE_FAILURE
PROLOG_FAILURE EPILOG_FAILURE EPILOG_STOP_FAILURE EPILOG_UNDEPLOY_FAILURE PROLOG_MIGRATE_POWEROFF
PROLOG_MIGRATE_POWEROFF_FAILURE PROLOG_MIGRATE_SUSPEND PROLOG_MIGRATE_SUSPEND_FAILURE
BOOT_UNDEPLOY_FAILURE BOOT_STOPPED_FAILURE PROLOG_RESUME_FAILURE PROLOG_UNDEPLOY_FAILURE
DISK_SNAPSHOT_POWEROFF DISK_SNAPSHOT_REVERT_POWEROFF DISK_SNAPSHOT_DELETE_POWEROFF
DISK_SNAPSHOT_SUSPENDED - DISK_SNAPSHOT_DELETE_SUSPENDED DISK_SNAPSHOT - DISK_SNAPSHOT_DELETE
PROLOG_MIGRATE_UNKNOWN PROLOG_MIGRATE_UNKNOWN_FAILURE DISK_RESIZE DISK_RESIZE_POWEROFF
DISK_RESIZE_UNDEPLOYED HOTPLUG_NIC_POWEROFF HOTPLUG_RESIZE HOTPLUG_SAVEAS_UNDEPLOYED
HOTPLUG_SAVEAS_STOPPED BACKUP BACKUP_POWEROFF RESTORE"""
NUMBERS = {name: (number, 0) for number, name in enumerate(STATES.split())}
NUMBERS |= {name: (3, number) for number, name in enumerate(LCM_STATES.split())}
del NUMBERS["-"]
OFF = {"STOPPED", "SUSPENDED", "POWEROFF", "UNDEPLOYED"}
FAILED = {name for name in NUMBERS if name.endswith("_FAILURE")}
UP = {"RUNNING", "UNKNOWN"}
WAITING = {"INIT", "PENDING", "HOLD", "CLONING"}
#: Where oned accepts an action (src/dm/DispatchManagerActions.cc).
ACCEPTED = {
    "resume": OFF | {"UNKNOWN"},
    "reboot": {"RUNNING"},
    "poweroff": UP,
    "poweroff-hard": UP | {"SHUTDOWN_POWEROFF"},
    "terminate-hard": UP | OFF | FAILED | WAITING | {"DONE", "SHUTDOWN"},
}


def expected_state(name: str) -> str:
    """Derive it from oned's name, where the gateway has numbers."""
    if name in ("DONE", "EPILOG", "SHUTDOWN", "CLEANUP_DELETE"):
        return "terminated" if name == "DONE" else "shutting-down"
    if name in FAILED | {"RESTORE"}:
        return "stopped"
    if name.endswith("MIGRATE"):
        return "running"
    if name.startswith(("SAVE_", "EPILOG_", "SHUTDOWN_")):
        return "stopping"
    if not name.startswith("BOOT") and name.endswith((*OFF, "SUSPEND")):
        return "stopped"
    is_starting = name in WAITING or name.startswith(("BOOT", "PROLOG", "LCM_INIT", "CLEANUP"))
    return "pending" if is_starting else "running"


def outcome(name: str, action, **request):
    """Return the answer, the action that oned has accepted, or the error's code."""
    accepted = []

    def call(_method, word, _number):
        if name not in ACCEPTED[word]:
            raise RefusedError("", "", ACTION, f"wrong state {name}")
        accepted.append(word)

    state, lcm = NUMBERS[name]
    vm = read_xml(
        f"<VM><ID>1</ID><UID>2</UID><STATE>{state}</STATE><LCM_STATE>{lcm}</LCM_STATE></VM>"
    )
    account = SimpleNamespace(
        number=2, oned=SimpleNamespace(user="ada", call=call, info=lambda *_: vm)
    )
    try:
        answer = action(account, {"InstanceIds": ["i-00000001"], **request})
    except Ec2Error as error:
        return error.code
    return answer if action.__name__.startswith("describe") else "".join(accepted)


@pytest.mark.parametrize("name", NUMBERS)
def test_state_and_actions(name):
    def when_accepted(word: str) -> str:
        if name in ACCEPTED[word]:
            return word
        return wrong if name in FAILED | UP else "RequestLimitExceeded"

    state = expected_state(name)
    wrong = "IncorrectInstanceState"
    (instance,) = outcome(name, instances.describe_instances)["Reservations"][0]["Instances"]
    assert instance["State"]["Name"] == state
    assert ((instance["StateReason"] or {}).get("Code") == "Server.InternalError") == (
        name in FAILED
    )
    rows = outcome(name, instances.describe_instance_status)["InstanceStatuses"]
    status = ["impaired" if name == "UNKNOWN" else "ok"] * (state == "running")
    assert [row["InstanceStatus"]["Status"] for row in rows] == status

    start = {"stopped": when_accepted("resume"), "pending": "", "running": ""}
    assert outcome(name, instances.start_instances) == start.get(state, wrong)
    stop = {"running": when_accepted("poweroff"), "stopping": "", "stopped": ""}
    assert outcome(name, instances.stop_instances) == stop.get(state, wrong)
    forced = "poweroff-hard" if name in ACCEPTED["poweroff-hard"] else stop.get(state, wrong)
    assert outcome(name, instances.stop_instances, Force=True) == forced
    reboot = {"running": when_accepted("reboot"), "terminated": ""}
    assert outcome(name, instances.reboot_instances) == reboot.get(state, wrong)
    end = "" if state in ("shutting-down", "terminated") else when_accepted("terminate-hard")
    assert outcome(name, instances.terminate_instances) == end
