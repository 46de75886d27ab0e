"""Rules about the options of fence agents, whose metadata are in ``data/fence_agents.txt``.

An agent ignores an option that it does not know, and a newer release may know more. So such an
option gets only a note, unless it stands in the place of the address or the user name.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from importlib import resources
from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import FENCE_AGENTS, FenceDevice
from b2ct.text.suggest import nearest

#: The options without which an agent cannot log in to its device.
_LOGIN: Final = {"ip": "the address of the device", "username": "a user name"}
#: What other programs, and board: in site.yml, call an option.
_USUAL_WORDS: Final = {
    **dict.fromkeys(("user", "userid", "user_id", "account"), "username"),
    **dict.fromkeys(("address", "host", "hostname", "ip_address", "url"), "ip"),
    "outlet": "plug",
}
#: A slash, or a port after the only colon: an IPv6 address has several.
_MORE_THAN_HOST: Final = re.compile(r"/|^[^:]*:\d+$")
#: Pacemaker reads these itself, like those that begin with pcmk_.
_OF_PACEMAKER: Final = ("priority", "provides")
#: The agent that `b2ct lab` puts in the place of a site's own.
_LAB_AGENT: Final = "fence_b2ctlab"


@dataclass(frozen=True)
class Agent:
    """The options of an agent: today's name for each of their names, and the required ones."""

    options: Mapping[str, str]
    required: frozenset[str]


@functools.cache
def agents() -> dict[str, Agent]:
    """Return the agents of the project fence-agents, by name."""
    text = resources.files("b2ct.check").joinpath("data", "fence_agents.txt").read_text("utf-8")
    lines = (line.split() for line in text.replace("\n ", " ").splitlines() if line[0] != "#")
    entries = {name: words for name, *words in lines}
    common = entries.pop("all")
    return {name: _agent([*common, *words]) for name, words in entries.items()}


def _agent(words: list[str]) -> Agent:
    names = [word.rstrip("!").split("=") for word in words]
    required = frozenset(word.rstrip("!") for word in words if word.endswith("!"))
    return Agent({spellings[0]: spellings[-1] for spellings in names}, required)


def check_options(report: Report, path: YamlPath, device: FenceDevice) -> None:
    """The agent of the device at ``path`` knows its options, and has those that it needs."""
    agent = agents().get(device.agent)
    if agent is None:
        _unknown_agent(report, (*path, "agent"), device.agent)
        return
    path = (*path, "options")
    given = {agent.options.get(name) for name in device.options}
    absent = [name for name in _LOGIN if name in agent.options and name not in given]
    for name, value in device.options.items():
        if agent.options.get(name) == "ip" and _MORE_THAN_HOST.search(str(value)):
            message = f"{device.agent} takes a host name or an address, not a URL, port or prefix"
            report.fault((*path, name), message, "write only the host; a port belongs in ipport")
        if name in agent.options or name in _OF_PACEMAKER or name.startswith("pcmk_"):
            continue
        message = f"{device.agent} has no such option"
        meant = _meant(name, agent)
        hint = f"did you mean {meant!r}?" if meant else f"see {device.agent} -o metadata"
        if meant in absent:
            absent.remove(meant)
            report.fault((*path, name), message, hint)
        else:
            report.note((*path, name), f"{message}, unless it is newer than b2ct", hint)
    for name in absent:
        if name in agent.required:
            report.fault(path, f"{device.agent} needs {_LOGIN[name]}", f"add the option {name}")


def _meant(name: str, agent: Agent) -> str | None:
    """Return today's name of the option that ``name`` probably stands for."""
    near = _USUAL_WORDS.get(name) or nearest(name, agent.options, likeness=0.75)
    return agent.options.get(near or "")


def _unknown_agent(report: Report, path: YamlPath, name: str) -> None:
    if name in FENCE_AGENTS or name == _LAB_AGENT:
        return
    near = nearest(name, agents(), likeness=0.85)
    report.note(
        path,
        f"b2ct does not know {name}, and cannot check its options",
        f"did you mean {near!r}?" if near else "make sure that the nodes have this agent",
    )
