"""Carries out the idle policy's verdicts: sends mails, writes notes and runs VM actions."""

from collections import defaultdict

from ...client import RefusedError
from ...mail import Mailer
from ...user_text import number_of
from .notes import Note
from .policy import DAY, IdlePolicy, format_time
from .vm import IdleVm

#: By task: the subject of a mail, and the text below its list of VMs.
MAILS = {
    "tell": (
        "idle virtual machines",
        """These VMs of yours have hardly used their processors or the network.
If you no longer need one, please terminate or undeploy it.

An undeployed VM is shut down, and keeps its disks and addresses.
You can start it again at any time: onevm resume ID

To keep a VM running, give it this attribute, in the web interface or
with onevm update --append ID. A last day (YYYY-MM-DD) can replace YES.

    B2CT_EXEMPT = "YES"
""",
    ),
    "confirm": (
        "idle virtual machines were undeployed",
        """These VMs of yours were idle, and have been shut down. Their disks and
addresses are kept. To get one back, resume it in the web interface, or run:

    onevm resume ID
""",
    ),
}


def mail_owner(policy: IdlePolicy, task: str, vms_with_details: "list[tuple[IdleVm, str]]") -> None:
    """Send an owner one mail about several VMs, then record that in each VM's note.

    ``task`` is ``tell`` for a warning about idle VMs, or ``confirm`` after they were undeployed.
    """
    settings = policy.settings
    first_vm = vms_with_details[0][0]
    subject, text = MAILS[task]
    note = Note("told" if task == "tell" else "off", policy.now, first_vm.owner)
    if task == "tell" and settings["action"] == "undeploy":
        note = note._replace(due=policy.now + int(settings["grace_days"] * DAY))
        subject += " will be undeployed"
        text = f"If they stay idle, they are undeployed after {format_time(note.due)}.\n\n{text}"
    address = policy.owner_address(first_vm)
    lines = "".join(f"{vm}: {detail}\n" for vm, detail in vms_with_details)
    # The address is the user's choice, so it may be somebody else's.
    footer = f"You get this mail because the account {first_vm.owner_name} has your address.\n"
    Mailer(settings["mail"], settings["mail_password"]).send(
        address, f"Cloud {settings['site']}: {subject}", f"{lines}\n{text}\n{footer}"
    )
    for vm, _ in vms_with_details:
        print(f"{vm}: mail to {address}: {subject}")
        policy.cloud.write_note(vm.vm_id, note)


def perform_task(policy: IdlePolicy, vm: IdleVm, task: str) -> None:
    """Do a task that needs no mail: write the VM's new note, then run its action, if any.

    The note tells the next run what was done. It is written first, and restored if oned refuses the
    action.
    """
    cloud = policy.cloud
    now = policy.now
    old_note = vm.note
    state = vm.state_code
    record = number_of(vm.last, "SEQ")
    note, action = {
        # Wait a day before the next mail, or each change of an exemption would cause one.
        "forget": (Note("on", due=old_note.time + DAY), ""),
        "note on": (Note("on", now), ""),
        "note off": (Note("off", policy.off_since(vm)), ""),
        "note back": (Note("off", now), ""),
        "undeploy": (Note("undeploying", now), "undeploy"),
        "wake": (Note("waking", now, state=state, record=record), "resume"),
        "undeploy again": (old_note, "undeploy"),
        "poweroff": (old_note, "poweroff"),
    }[task]
    # Do not rewrite an unchanged note: an unsigned note must not get a signature.
    if note != old_note:
        cloud.write_note(vm.vm_id, note)
    if not action:
        return
    print(f"{vm}: {task}")
    try:
        cloud.oned.call("one.vm.action", action, vm.vm_id)
    except RefusedError:
        if note != old_note:
            cloud.write_note(vm.vm_id, old_note)
        raise
    if action == "undeploy":
        cloud.undeployed_ids.add(vm.vm_id)
    elif action == "resume":
        cloud.write_note(vm.vm_id, note._replace(step="woken"))


def apply_verdicts(policy: IdlePolicy) -> "list[str]":
    """Do the next step for each VM, and return the messages of all failures."""
    cloud = policy.cloud
    mails = defaultdict(list)
    # Woken VMs first, as they may free a wake slot; then the VMs that have been off longest.
    for listed_vm in sorted(
        cloud.vms.values(), key=lambda vm: (not vm.is_woken, policy.off_since(vm), vm.vm_id)
    ):
        if not policy.verdict(listed_vm).task:
            continue
        with cloud.isolating_errors(listed_vm):
            # Reload and decide again: owners and admins may have changed things in the meantime.
            cloud.refresh()
            vm = cloud.reload_vm(listed_vm.vm_id)
            verdict = policy.verdict(vm)
            if verdict.task in MAILS:
                mails[verdict.task, vm.owner].append((vm, verdict.detail))
            elif verdict.task:
                perform_task(policy, vm, verdict.task)
    for (task, owner), vms_with_details in mails.items():
        try:
            with cloud.isolating_errors(vms_with_details[0][0]):
                mail_owner(policy, task, vms_with_details)
        except OSError as error:
            cloud.failures.append(f"the mail to user {owner} has failed: {error}")
    cloud.notebook.remove_stale_copies({*cloud.vms, *cloud.left_out})
    return [*cloud.failures, *policy.problems]
