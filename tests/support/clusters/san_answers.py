"""Scripted answers of the members of a SAN cluster."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from b2ct.clusters.cluster import ClusterMembers
from b2ct.load import load_site
from b2ct.remote.hosts import CommandResult

EXAMPLE = Path(__file__).parents[3] / "inventories" / "example"
SITE = load_site(EXAMPLE)

CLUSTER = SITE.cluster

MON = """\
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
WHOLE = MON.format(one="true", failures="")
SILENT = CommandResult(-1, "", "no route to host")

Reply = Callable[[str, str], CommandResult]


class Scripted(ClusterMembers):
    """Members that answer by a function of (name, command), and remember what they were told."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(SITE, {}, Path("/tmp"))
        object.__setattr__(self, "reply", reply)
        object.__setattr__(self, "told", [])

    def run(self, name: str, command: str, *args: str, **_: object) -> CommandResult:
        line = command % args if args else command
        self.told.append((name, line))
        return self.reply(name, line)


def quiet(what: str, done: int, total: int) -> None:
    """Show no progress."""


PATHS = "".join(f"  |- {n}:0:0:1 sd{chr(98 + n)} 8:16 active ready running\n" for n in range(4))
GROUP = "  2000000,1000000,{missing},{lock}"
SHARED = GROUP.format(missing=0, lock="dlm,1.0.0:{cluster}")


def member(
    second: str = PATHS, options: str = "rw", used: int = 10, group: str = "", mount: str = "gfs2"
) -> CommandResult:
    """What a member of the example's SAN answers."""
    group = group or SHARED.format(cluster=CLUSTER.name)
    return CommandResult(
        0,
        f"@@disk disk1\nmap\n{PATHS}@@disk disk2\nmap\n{second}@@group\n{group}\n"
        f"@@mount\n{mount}   {options},noatime\n@@room\n1000000 {used}\n",
    )
