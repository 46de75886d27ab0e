"""Canned command output of the members of a SAN cluster."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from b2ct.clusters.cluster import ClusterMembers
from b2ct.load import load_site
from b2ct.remote.hosts import CommandResult

EXAMPLE = Path(__file__).parents[3] / "inventories" / "example"
SITE = load_site(EXAMPLE)

CLUSTER = SITE.cluster

CRM_MON_TEMPLATE = """\
<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary>
<nodes><node name="node1" online="{one}"/><node name="node2" online="true"/></nodes>
<resources>
<resource id="fence-node1-1" role="Started" active="true" failed="false">
<node name="node2"/></resource>
<resource id="fence-node2-1" role="Started" active="true" failed="false">
<node name="node1"/></resource>
</resources>
<failures>{failures}</failures></pacemaker-result>
"""
HEALTHY_CRM_MON = CRM_MON_TEMPLATE.format(one="true", failures="")
UNREACHABLE = CommandResult(-1, "", "no route to host")

Reply = Callable[[str, str], CommandResult]


class ScriptedMembers(ClusterMembers):
    """Cluster members that reply with ``reply(name, command)``, and record each command."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(SITE, {}, Path("/tmp"))
        object.__setattr__(self, "reply", reply)
        object.__setattr__(self, "commands", [])

    def run(self, name: str, command: str, *args: str, **_: object) -> CommandResult:
        line = command % args if args else command
        self.commands.append((name, line))
        return self.reply(name, line)


def no_progress(description: str, done: int, total: int) -> None:
    """Show no progress."""


MULTIPATH_PATHS = "".join(
    f"  |- {n}:0:0:1 sd{chr(98 + n)} 8:16 active ready running\n" for n in range(4)
)
GROUP = "  2000000,1000000,{missing},{lock}"
SHARED = GROUP.format(missing=0, lock="dlm,1.0.0:{cluster}")


def member(
    disk2_paths: str = MULTIPATH_PATHS,
    options: str = "rw",
    used: int = 10,
    group: str = "",
    mount: str = "gfs2",
) -> CommandResult:
    """Return the SAN status output of a member of the example site; healthy by default.

    ``group`` is the line of the volume group. ``mount`` and ``options`` are the file system's type
    and mount options, and ``used`` is its use out of 1,000,000.
    """
    group = group or SHARED.format(cluster=CLUSTER.name)
    return CommandResult(
        0,
        f"@@disk disk1\nmap\n{MULTIPATH_PATHS}@@disk disk2\nmap\n{disk2_paths}@@group\n{group}\n"
        f"@@mount\n{mount}   {options},noatime\n@@room\n1000000 {used}\n",
    )
