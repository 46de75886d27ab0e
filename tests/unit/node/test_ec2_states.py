"""The EC2 state and the result of each EC2 action, for every VM state of oned 7.4."""

from types import SimpleNamespace

import pytest

from b2ct.shared.node.client import ACTION, RefusedError
from b2ct.shared.node.programs.ec2 import instances
from b2ct.shared.node.programs.ec2.errors import Ec2Error
from b2ct.shared.node.user_text import read_xml

#: The enums of include/VirtualMachine.h, in order; ``-`` marks an unused number.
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
STATE_CODES = {oned_state: (number, 0) for number, oned_state in enumerate(STATES.split())}
STATE_CODES |= {oned_state: (3, number) for number, oned_state in enumerate(LCM_STATES.split())}
del STATE_CODES["-"]
OFF_STATES = {"STOPPED", "SUSPENDED", "POWEROFF", "UNDEPLOYED"}
FAILED_STATES = {oned_state for oned_state in STATE_CODES if oned_state.endswith("_FAILURE")}
UP_STATES = {"RUNNING", "UNKNOWN"}
WAITING_STATES = {"INIT", "PENDING", "HOLD", "CLONING"}
#: The states in which oned accepts each action (src/dm/DispatchManagerActions.cc).
STATES_BY_ACTION = {
    "resume": OFF_STATES | {"UNKNOWN"},
    "reboot": {"RUNNING"},
    "poweroff": UP_STATES,
    "poweroff-hard": UP_STATES | {"SHUTDOWN_POWEROFF"},
    "terminate-hard": UP_STATES
    | OFF_STATES
    | FAILED_STATES
    | WAITING_STATES
    | {"DONE", "SHUTDOWN"},
}


def expected_state(oned_state: str) -> str:
    """Derive the EC2 state from the name of oned's state; the gateway uses the numbers."""
    if oned_state in ("DONE", "EPILOG", "SHUTDOWN", "CLEANUP_DELETE"):
        return "terminated" if oned_state == "DONE" else "shutting-down"
    if oned_state in FAILED_STATES | {"RESTORE"}:
        return "stopped"
    if oned_state.endswith("MIGRATE"):
        return "running"
    if oned_state.startswith(("SAVE_", "EPILOG_", "SHUTDOWN_")):
        return "stopping"
    if not oned_state.startswith("BOOT") and oned_state.endswith((*OFF_STATES, "SUSPEND")):
        return "stopped"
    is_starting = oned_state in WAITING_STATES or oned_state.startswith(
        ("BOOT", "PROLOG", "LCM_INIT", "CLEANUP")
    )
    return "pending" if is_starting else "running"


def run_ec2_action(oned_state: str, action, **request):
    """Run an EC2 action on a VM in the given oned state, and return the outcome.

    The outcome is the EC2 error code, the response of a describe action, or else the action that
    oned accepted (empty if none was sent).
    """
    accepted_actions = []

    def call(_method, oned_action, _vm_id):
        if oned_state not in STATES_BY_ACTION[oned_action]:
            raise RefusedError("", "", ACTION, f"wrong state {oned_state}")
        accepted_actions.append(oned_action)

    state, lcm = STATE_CODES[oned_state]
    vm = read_xml(
        f"<VM><ID>1</ID><UID>2</UID><STATE>{state}</STATE><LCM_STATE>{lcm}</LCM_STATE></VM>"
    )
    account = SimpleNamespace(
        user_id=2, oned=SimpleNamespace(user="ada", call=call, info=lambda *_: vm)
    )
    try:
        response = action(account, {"InstanceIds": ["i-00000001"], **request})
    except Ec2Error as error:
        return error.code
    return response if action.__name__.startswith("describe") else "".join(accepted_actions)


@pytest.mark.parametrize("oned_state", STATE_CODES)
def test_each_oned_state_maps_to_the_right_ec2_state_and_actions(oned_state):
    """An outcome is the action sent to oned, an EC2 error code, or "" if nothing is to do.

    In a transient state, oned's refusal becomes ``RequestLimitExceeded``, which EC2 clients retry.
    """

    def expected_outcome(oned_action: str) -> str:
        if oned_state in STATES_BY_ACTION[oned_action]:
            return oned_action
        return wrong_state if oned_state in FAILED_STATES | UP_STATES else "RequestLimitExceeded"

    ec2_state = expected_state(oned_state)
    wrong_state = "IncorrectInstanceState"
    (instance,) = run_ec2_action(oned_state, instances.describe_instances)["Reservations"][0][
        "Instances"
    ]
    assert instance["State"]["Name"] == ec2_state
    assert ((instance["StateReason"] or {}).get("Code") == "Server.InternalError") == (
        oned_state in FAILED_STATES
    )
    rows = run_ec2_action(oned_state, instances.describe_instance_status)["InstanceStatuses"]
    status = ["impaired" if oned_state == "UNKNOWN" else "ok"] * (ec2_state == "running")
    assert [row["InstanceStatus"]["Status"] for row in rows] == status

    start_outcomes = {"stopped": expected_outcome("resume"), "pending": "", "running": ""}
    assert run_ec2_action(oned_state, instances.start_instances) == start_outcomes.get(
        ec2_state, wrong_state
    )
    stop_outcomes = {"running": expected_outcome("poweroff"), "stopping": "", "stopped": ""}
    assert run_ec2_action(oned_state, instances.stop_instances) == stop_outcomes.get(
        ec2_state, wrong_state
    )
    forced_outcome = (
        "poweroff-hard"
        if oned_state in STATES_BY_ACTION["poweroff-hard"]
        else stop_outcomes.get(ec2_state, wrong_state)
    )
    assert run_ec2_action(oned_state, instances.stop_instances, Force=True) == forced_outcome
    reboot_outcomes = {"running": expected_outcome("reboot"), "terminated": ""}
    assert run_ec2_action(oned_state, instances.reboot_instances) == reboot_outcomes.get(
        ec2_state, wrong_state
    )
    terminate_outcome = (
        "" if ec2_state in ("shutting-down", "terminated") else expected_outcome("terminate-hard")
    )
    assert run_ec2_action(oned_state, instances.terminate_instances) == terminate_outcome
