"""An admin who mends the hardware, and then does what b2ct or its handbook says."""

from __future__ import annotations

import re

from tests.simulation.world import KEY

_WORK = "update|upgrade|restore|startup|node|drain|resume|remove|evacuate|check"
#: verify only looks, and its checks need real services.
_COMMAND = re.compile(
    r"b2ct (?!verify)((?:[a-z-]+ ){1,2}SITE"
    rf"(?: (?:--[a-z-]+|node\d|control\d|hall-\w|[0-9a-f]{{8}}|{_WORK})\b)*)"
)
#: She has looked at what they allow.
_CONSENTS = re.compile(r"(?:or add(?= --consent)|(?:add|with)(?= --interrupt)) (--[a-z]+)")
_TRIES = 14


def heal(life):
    """Fail unless `b2ct status` is content in the end, and the cloud is the site's own."""
    world = life.world
    said = []
    life.tell("the admin sets to work")
    life.mend()
    for _ in range(_TRIES):
        code, output = life.b2ct("status SITE")
        is_own = world.cloud.data.get("birth") == 1 and world.control[0].files.get(KEY) == life.key
        if code == 0 and is_own:
            return
        told = "\n".join(line for line in output.splitlines() if line.startswith("problem:"))
        told = output if "error: no node answers" in output else told
        lines = [*_advice(life, told)]
        tried = set()
        if not is_own and "b2ct restore" not in told:
            # docs/guides/back-up-and-restore.md
            lines.insert(0, f"restore SITE --backup {life.good[-1]}")
        state = told, tuple(lines)
        while lines := [one for one in lines if one not in tried]:
            tried.add(line := lines[0])
            code, output = life.b2ct(line)
            if code == 0 and said.count(state) == 0:
                break
            last = output.rpartition("Stopped at")[2]
            lines = [*_advice(life, last, line), *lines] if code else lines
        said.append(state)
        if said.count(state) > 2:
            break
    life.fail(f"b2ct's advice does not heal the site: {told.splitlines()[0] if told else ''}")


def advised(output):
    """Return the commands that the problems in an output name."""
    return [it for one in output.splitlines() if "problem:" in one for it in _COMMAND.findall(one)]


def _advice(life, text, line=""):
    """Do what a text asks for apart from b2ct's commands, and iterate over those."""
    world = life.world
    cloud = life.world.cloud
    text = "\n".join(one for one in text.splitlines() if not one.startswith("note:"))
    if "No route to host" in text and "b2ct startup" not in text:
        life.mend(only_off=True)
    for host, guests in re.findall(r"(node\d) (?:still )?runs ((?:one-\d+(?:, )?)+)", text):
        life.tell(f"on {host}: virsh shutdown {guests}")
        world.nodes[host].guests -= set(guests.split(", "))
    for host, guest in re.findall(r"(node\d) runs it, .*?virsh shutdown (one-\d+)", text):
        life.tell(f"on {host}: virsh shutdown {guest}")
        world.nodes[host].guests.discard(guest)
    for number in re.findall(r"onevm unlock (\d+)", text):
        life.tell(f"onevm unlock {number}")
        cloud.oned.world.get("vm", int(number))["lock"] = 0
    workers = (it for it in cloud.oned.world.live_vms() if it["uid"] and it.get("lock"))
    for worker in workers if "too little memory" in text else ():
        # A restore has locked it, so nothing preempts it.
        life.tell(f"onevm unlock {worker['id']}")
        worker["lock"] = 0
    hopeless = re.findall(r"VM (\d+) .*: its disks are on its host, which is off", text)
    for one in cloud.oned.world.live_vms():
        if ("in the state failed" in text and one.get("move")) or str(one["id"]) in hopeless:
            life.tell(f"onevm recover --delete {one['id']}")
            one["move"] = None
            one["lock"] = 0
            cloud.call("one.vm.recover", one["id"], 3)
    if found := re.search(r'set opennebula.version to "(\S+)"', text):
        life.set_line(found[1])
        yield line
    elif found := re.search(r"has OpenNebula (\d\.\d)\.0, and site.yml has (\d\.\d)", text):
        if line or found[1] > found[2]:
            life.set_line(found[1])
        yield line or "upgrade SITE"
    if line and (found := _CONSENTS.search(text)) and found[1] not in line:
        yield f"{line} {found[1]}"
    if line and "add --is-off" in text and "node1" not in world.listed:
        world.switch_off(world.nodes["node1"])
        yield f"{line} --is-off"
    if "choose one with --backup" in text:
        yield f"{line} --backup {life.good[-1]}"
    yield from (one.removesuffix(" --dry-run") for one in _COMMAND.findall(text))
    if "run b2ct backup" in text:
        yield "backup SITE"
