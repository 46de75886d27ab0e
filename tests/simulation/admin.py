"""A simulated admin who repairs the hardware, then follows the advice of b2ct and its docs."""

from __future__ import annotations

import re

from tests.simulation.world import ONE_KEY_FILE

_OPERATIONS = "update|upgrade|restore|startup|node|drain|resume|remove|evacuate|check"
#: ``b2ct verify`` is excluded: it changes nothing, and its checks need real services.
_ADVISED_COMMAND = re.compile(
    r"b2ct (?!verify)((?:[a-z-]+ ){1,2}SITE"
    rf"(?: (?:--[a-z-]+|node\d|control\d|hall-\w|[0-9a-f]{{8}}|{_OPERATIONS})\b)*)"
)
#: Matches a consent option that b2ct asks for. The admin has reviewed what it allows, and adds it.
_CONSENT_OPTION = re.compile(r"(?:or add(?= --consent)|(?:add|with)(?= --interrupt)) (--[a-z]+)")
_MAX_ROUNDS = 14


def recover_site(simulation):
    """Follow b2ct's advice until `b2ct status` passes and the original cloud is back.

    The original cloud has the first database (``birth`` 1) and its key. Each round tries the
    advised commands, and whatever their failures advise, until one succeeds. If the same problems
    come up again, it tries them all. A third time fails the simulation.
    """
    world = simulation.world
    seen_states = []
    simulation.log("the admin sets to work")
    simulation.repair_nodes()
    for _ in range(_MAX_ROUNDS):
        code, output = simulation.run_b2ct("status SITE")
        is_original = (
            world.cloud.data.get("birth") == 1
            and world.control[0].files.get(ONE_KEY_FILE) == simulation.original_key
        )
        if code == 0 and is_original:
            return
        problems = "\n".join(
            output_line for output_line in output.splitlines() if output_line.startswith("problem:")
        )
        problems = output if "error: no node answers" in output else problems
        commands = [*_follow_advice(simulation, problems)]
        tried = set()
        if not is_original and "b2ct restore" not in problems:
            # docs/guides/back-up-and-restore.md
            commands.insert(0, f"restore SITE --backup {simulation.good_backups[-1]}")
        state = problems, tuple(commands)
        while commands := [candidate for candidate in commands if candidate not in tried]:
            tried.add(command := commands[0])
            code, output = simulation.run_b2ct(command)
            if code == 0 and seen_states.count(state) == 0:
                break
            failure_text = output.rpartition("Stopped at")[2]
            commands = (
                [*_follow_advice(simulation, failure_text, command), *commands]
                if code
                else commands
            )
        seen_states.append(state)
        if seen_states.count(state) > 2:
            break
    simulation.fail(
        f"b2ct's advice does not heal the site: {problems.splitlines()[0] if problems else ''}"
    )


def advised_commands(output):
    """Return the b2ct commands that the ``problem:`` lines of an output recommend."""
    return [
        command
        for line in output.splitlines()
        if "problem:" in line
        for command in _ADVISED_COMMAND.findall(line)
    ]


def _follow_advice(simulation, text, failed_command=""):
    """Do the manual steps that ``text`` advises, and yield the b2ct commands that it advises.

    ``failed_command`` is the command that printed ``text``; it may be yielded again, with the
    options that the text asks for.
    """
    world = simulation.world
    cloud = simulation.world.cloud
    text = "\n".join(line for line in text.splitlines() if not line.startswith("note:"))
    if "No route to host" in text and "b2ct startup" not in text:
        simulation.repair_nodes(only_off=True)
    for host, guests in re.findall(r"(node\d) (?:still )?runs ((?:one-\d+(?:, )?)+)", text):
        simulation.log(f"on {host}: virsh shutdown {guests}")
        world.nodes[host].guests -= set(guests.split(", "))
    for host, guest in re.findall(r"(node\d) runs it, .*?virsh shutdown (one-\d+)", text):
        simulation.log(f"on {host}: virsh shutdown {guest}")
        world.nodes[host].guests.discard(guest)
    for vm_id in re.findall(r"onevm unlock (\d+)", text):
        simulation.log(f"onevm unlock {vm_id}")
        cloud.oned.world.get("vm", int(vm_id))["lock"] = 0
    locked_workers = (
        candidate
        for candidate in cloud.oned.world.live_vms()
        if candidate["uid"] and candidate.get("lock")
    )
    for worker in locked_workers if "too little memory" in text else ():
        # A restore has locked this worker, so it cannot be preempted.
        simulation.log(f"onevm unlock {worker['id']}")
        worker["lock"] = 0
    stranded_vm_ids = re.findall(r"VM (\d+) .*: its disks are on its host, which is off", text)
    for vm in cloud.oned.world.live_vms():
        if ("in the state failed" in text and vm.get("move")) or str(vm["id"]) in stranded_vm_ids:
            simulation.log(f"onevm recover --delete {vm['id']}")
            vm["move"] = None
            vm["lock"] = 0
            cloud.call("one.vm.recover", vm["id"], 3)
    if match := re.search(r'set opennebula.version to "(\S+)"', text):
        simulation.set_release_line(match[1])
        yield failed_command
    elif match := re.search(r"has OpenNebula (\d\.\d)\.0, and site.yml has (\d\.\d)", text):
        if failed_command or match[1] > match[2]:
            simulation.set_release_line(match[1])
        yield failed_command or "upgrade SITE"
    if (
        failed_command
        and (match := _CONSENT_OPTION.search(text))
        and match[1] not in failed_command
    ):
        yield f"{failed_command} {match[1]}"
    if failed_command and "add --is-off" in text and "node1" not in world.listed:
        world.switch_off(world.nodes["node1"])
        yield f"{failed_command} --is-off"
    if "choose one with --backup" in text:
        yield f"{failed_command} --backup {simulation.good_backups[-1]}"
    yield from (command.removesuffix(" --dry-run") for command in _ADVISED_COMMAND.findall(text))
    if "run b2ct backup" in text:
        yield "backup SITE"
