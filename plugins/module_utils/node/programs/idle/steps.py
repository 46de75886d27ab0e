"""The steps that follow from the verdicts: mails, notes and actions."""

from collections import defaultdict

from ...client import RefusedError
from ...mail import Mailer
from ...user_text import number_of
from .notes import Note
from .policy import DAY, Judge, when
from .vm import Machine

#: By task: the subject of a mail, and the text below its list of machines.
LETTERS = {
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


def send(judge: Judge, task: str, machines: "list[tuple[Machine, str]]") -> None:
    """Send one mail about some machines of an owner, and note that the server has taken it."""
    settings = judge.settings
    first = machines[0][0]
    subject, text = LETTERS[task]
    note = Note("told" if task == "tell" else "off", judge.now, first.owner)
    if task == "tell" and settings["action"] == "undeploy":
        note = note._replace(due=judge.now + int(settings["grace_days"] * DAY))
        subject += " will be undeployed"
        text = f"If they stay idle, they are undeployed after {when(note.due)}.\n\n{text}"
    address = judge.address(first)
    lines = "".join(f"{one}: {detail}\n" for one, detail in machines)
    # The address is the user's choice, so it may be somebody else's.
    origin = f"You get this mail because the account {first.owner_name} has your address.\n"
    Mailer(settings["mail"], settings["mail_password"]).send(
        address, f"Cloud {settings['site']}: {subject}", f"{lines}\n{text}\n{origin}"
    )
    for machine, _ in machines:
        print(f"{machine}: mail to {address}: {subject}")
        judge.cloud.write(machine.number, note)


def perform(judge: Judge, machine: Machine, task: str) -> None:
    """Do a task that needs no mail."""
    cloud = judge.cloud
    now = judge.now
    before = machine.note
    state = machine.code
    record = number_of(machine.last, "SEQ")
    note, action = {
        # Otherwise each change of an exemption would cause a mail.
        "forget": (Note("on", due=before.time + DAY), ""),
        "note on": (Note("on", now), ""),
        "note off": (Note("off", judge.off_since(machine)), ""),
        "note back": (Note("off", now), ""),
        "undeploy": (Note("undeploying", now), "undeploy"),
        "wake": (Note("waking", now, state=state, record=record), "resume"),
        "undeploy again": (before, "undeploy"),
        "poweroff": (before, "poweroff"),
    }[task]
    # An unsigned note must not get a signature.
    if note != before:
        cloud.write(machine.number, note)
    if not action:
        return
    print(f"{machine}: {task}")
    try:
        cloud.oned.call("one.vm.action", action, machine.number)
    except RefusedError:
        if note != before:
            cloud.write(machine.number, before)
        raise
    if action == "undeploy":
        cloud.leaving.add(machine.number)
    elif action == "resume":
        cloud.write(machine.number, note._replace(step="woken"))


def act(judge: Judge) -> "list[str]":
    """Do the next step for each machine, and return what has failed."""
    cloud = judge.cloud
    letters = defaultdict(list)
    # Those first that free a turn, then those that have been off for the longest time.
    for listed in sorted(
        cloud.machines.values(), key=lambda it: (not it.is_woken, judge.off_since(it), it.number)
    ):
        if not judge.verdict(listed).task:
            continue
        with cloud.apart(listed):
            # Owners and admins go on working meanwhile.
            cloud.refresh()
            machine = cloud.read(listed.number)
            verdict = judge.verdict(machine)
            if verdict.task in LETTERS:
                letters[verdict.task, machine.owner].append((machine, verdict.detail))
            elif verdict.task:
                perform(judge, machine, verdict.task)
    for (task, owner), machines in letters.items():
        try:
            with cloud.apart(machines[0][0]):
                send(judge, task, machines)
        except OSError as error:
            cloud.failures.append(f"the mail to user {owner} has failed: {error}")
    cloud.notebook.tidy({*cloud.machines, *cloud.left_out})
    return [*cloud.failures, *judge.problems]
