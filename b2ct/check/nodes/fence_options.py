"""Rules about the options of fence agents, whose metadata are in ``data/fence_agents.txt``.

An agent ignores unknown options, and a newer release may know more. So an unknown option gets only
a note, unless it is a misspelling of the missing address or user name.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from importlib import resources
from ipaddress import ip_address
from typing import Final

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import FENCE_AGENTS, FenceDevice
from b2ct.model.nodes.fencing import NODE_PLACEHOLDER
from b2ct.shared.suggest import nearest

#: The options without which an agent cannot log in to its device.
_LOGIN_OPTIONS: Final = {"ip": "the address of the device", "username": "a user name"}
#: Names that other programs, and ``board`` in site.yml, use for an agent's options.
_OPTION_SYNONYMS: Final = {
    **dict.fromkeys(("user", "userid", "user_id", "account"), "username"),
    **dict.fromkeys(("address", "host", "hostname", "ip_address", "url"), "ip"),
    "outlet": "plug",
}
#: Matches a slash, or a port after the only colon (an IPv6 address has several colons).
_MORE_THAN_HOST: Final = re.compile(r"/|^[^:]*:\d+$")
#: The last label is not a number, or a mistyped address would pass.
_HOST_NAME: Final = re.compile(r"([\w-]+\.)*(?!\d+\.?$)[\w-]+\.?", re.ASCII)
_NUMBER_OPTION: Final = re.compile(
    r"(?!disable_)\w*timeout|\w*retries|delay|power_wait|retry_on|stonith_status_sleep|cipher"
)
#: Pacemaker reads these options itself, like those that begin with pcmk_.
_PACEMAKER_OPTIONS: Final = ("priority", "provides")
#: The agent that `b2ct lab` substitutes for a site's own agents.
_LAB_AGENT: Final = "fence_b2ctlab"


@dataclass(frozen=True)
class AgentMetadata:
    """A fence agent's options (each alias maps to the current name), and the required ones."""

    options: Mapping[str, str]
    required: frozenset[str]


@functools.cache
def known_agents() -> dict[str, AgentMetadata]:
    """Return the metadata of the agents in the fence-agents project, by agent name."""
    text = resources.files("b2ct.check").joinpath("data", "fence_agents.txt").read_text("utf-8")
    lines = (line.split() for line in text.replace("\n ", " ").splitlines() if line[0] != "#")
    entries = {name: option_specs for name, *option_specs in lines}
    common_specs = entries.pop("all")
    return {
        name: _parse_agent([*common_specs, *option_specs]) for name, option_specs in entries.items()
    }


def _parse_agent(option_specs: list[str]) -> AgentMetadata:
    """Parse option specs: ``name``, ``alias=name``, or ``name!`` for a required option."""
    names = [spec.rstrip("!").split("=") for spec in option_specs]
    required = frozenset(spec.rstrip("!") for spec in option_specs if spec.endswith("!"))
    return AgentMetadata({spellings[0]: spellings[-1] for spellings in names}, required)


def check_options(report: Report, path: YamlPath, device: FenceDevice) -> None:
    """Check that a fence device's agent knows its options, and has the required ones.

    An unknown option gets only a note, because a newer agent may know it. It is an error if it is a
    misspelling of the missing address or user name.
    """
    agent = known_agents().get(device.agent)
    if agent is None:
        _note_unknown_agent(report, (*path, "agent"), device.agent)
        return
    path = (*path, "options")
    set_options = {agent.options.get(name) for name in device.options}
    missing_login = [
        name for name in _LOGIN_OPTIONS if name in agent.options and name not in set_options
    ]
    for name, value in device.options.items():
        fault = _value_fault(device.agent, agent.options.get(name, ""), str(value))
        if fault and str(value).isprintable():  # another rule refuses control characters
            report.fault((*path, name), *fault)
        if name in agent.options or name in _PACEMAKER_OPTIONS or name.startswith("pcmk_"):
            continue
        message = f"{device.agent} has no such option"
        intended = _intended_option(name, agent)
        hint = f"did you mean {intended!r}?" if intended else f"see {device.agent} -o metadata"
        if intended in missing_login:
            missing_login.remove(intended)
            report.fault((*path, name), message, hint)
        else:
            report.note((*path, name), f"{message}, unless it is newer than b2ct", hint)
    for name in missing_login:
        if name in agent.required:
            report.fault(
                path, f"{device.agent} needs {_LOGIN_OPTIONS[name]}", f"add the option {name}"
            )


def _value_fault(agent: str, option: str, text: str) -> tuple[str, str] | None:
    """Return the message and hint for a value that the agent cannot use; None for a good one."""
    filled = text.replace(NODE_PLACEHOLDER, "node")
    if option == "ip" and _MORE_THAN_HOST.search(text):
        message = f"{agent} takes a host name or an address, not a URL, port or prefix"
        return message, "write only the host; a port belongs in ipport"
    if option in {"ip", "plug", "username"} and re.search("[{}]", filled):
        return f"{text!r} has an unknown placeholder", f"only {NODE_PLACEHOLDER} is replaced"
    if option == "ip" and not _is_host(filled):
        return f"{text!r} is neither an address nor a host name", "write that of the device"
    if option == "ipport" and not (text.isdecimal() and 0 < int(text) < 65536):
        return f"{text!r} is not a port", "write 1 to 65535"
    if _NUMBER_OPTION.fullmatch(option) and not re.fullmatch(r"\d+(\.\d+)?", text):
        return f"{text!r} is not a number", "write it without a unit; times are in seconds"
    return None


def _is_host(text: str) -> bool:
    """Return whether a text is an IP address or a host name."""
    try:
        ip_address(text.strip("[]"))
    except ValueError:
        return bool(_HOST_NAME.fullmatch(text))
    return True


def _intended_option(name: str, agent: AgentMetadata) -> str | None:
    """Return the current name of the option that ``name`` probably stands for."""
    suggestion = _OPTION_SYNONYMS.get(name) or nearest(name, agent.options, likeness=0.75)
    return agent.options.get(suggestion or "")


def _note_unknown_agent(report: Report, path: YamlPath, name: str) -> None:
    """Note an agent whose options b2ct cannot check, unless b2ct itself supports or uses it."""
    if name in FENCE_AGENTS or name == _LAB_AGENT:
        return
    suggestion = nearest(name, known_agents(), likeness=0.85)
    report.note(
        path,
        f"b2ct does not know {name}, and cannot check its options",
        f"did you mean {suggestion!r}?"
        if suggestion
        else "make sure that the nodes have this agent",
    )
