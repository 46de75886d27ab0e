"""Rules about the options of fence agents, whose metadata are in ``fence_agents.txt``.

An agent ignores unknown options, and a newer release may know more. So an unknown option gets only
a note, unless it is a misspelling of the missing address or user name.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ..suggest import nearest
from .fencing import BMC_AGENTS, FENCE_AGENTS, NODE_PLACEHOLDER
from .finding import Finding, Severity
from .forms import is_host, is_port

#: Options that b2ct sets for the agent and for Pacemaker.
_RESERVED_OPTIONS = frozenset(
    {"action", "pcmk_host_list", "pcmk_host_map", "pcmk_host_check", "nodename"}
)
#: The options without which an agent cannot log in to its device.
_LOGIN_OPTIONS: Final = {"ip": "the address of the device", "username": "a user name"}
#: Names that other programs, and ``board`` in site.yml, use for an agent's options.
_OPTION_SYNONYMS: Final = {
    **dict.fromkeys(("user", "userid", "user_id", "account"), "username"),
    **dict.fromkeys(("address", "host", "hostname", "ip_address", "url"), "ip"),
    "outlet": "plug",
}
#: Matches a slash, a login, or a port after the only colon (an IPv6 address has several colons).
_MORE_THAN_HOST: Final = re.compile(r"[/@]|^[^:]*:\d+$")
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
    text = Path(__file__).with_name("fence_agents.txt").read_text("utf-8")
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


def wrong_agent_or_options(agent: str, options: Mapping[str, object]) -> Iterator[Finding]:
    """Find a fence device's misspelt agent, and its reserved, missing or unusable options."""
    is_known = agent in FENCE_AGENTS or agent in known_agents()
    if not is_known and (suggestion := nearest(agent, FENCE_AGENTS, likeness=0.88)):
        yield Finding(("agent",), f"unknown fence agent {agent!r}", f"did you mean {suggestion!r}?")
    for name, value in options.items():
        if not str(value).isprintable():
            yield Finding(("options", name), "has a line break or a control character", "remove it")
        elif name in _RESERVED_OPTIONS:
            yield Finding(("options", name), f"b2ct itself sets {name}", "remove it")
    if agent in BMC_AGENTS and "ip" not in options:
        yield Finding(("options",), f"{agent} needs the address of the BMC", "add ip: ADDRESS")
    if agent in known_agents():
        yield from _against_metadata(agent, options)
    else:
        yield from _unknown_agent(agent)


def _against_metadata(program: str, options: Mapping[str, object]) -> Iterator[Finding]:
    """Find the options that a known agent cannot use, and the required ones that are missing.

    An unknown option gets only a note, because a newer agent may know it. It is an error if it is a
    misspelling of the missing address or user name.
    """
    agent = known_agents()[program]
    set_options = {agent.options.get(name) for name in options}
    missing_login = [
        name for name in _LOGIN_OPTIONS if name in agent.options and name not in set_options
    ]
    for name, value in options.items():
        fault = _value_fault(program, agent.options.get(name, ""), str(value))
        if fault and str(value).isprintable():  # another rule refuses control characters
            yield Finding(("options", name), *fault, Severity.FAULT)
        if name in agent.options or name in _PACEMAKER_OPTIONS or name.startswith("pcmk_"):
            continue
        message = f"{program} has no such option"
        intended = _intended_option(name, agent)
        hint = f"did you mean {intended!r}?" if intended else f"see {program} -o metadata"
        if intended in missing_login:
            missing_login.remove(intended)
            yield Finding(("options", name), message, hint, Severity.FAULT)
        else:
            message += ", unless it is newer than b2ct"
            yield Finding(("options", name), message, hint, Severity.NOTE)
    for name in missing_login:
        if name in agent.required:
            message = f"{program} needs {_LOGIN_OPTIONS[name]}"
            yield Finding(("options",), message, f"add the option {name}", Severity.FAULT)


def _value_fault(agent: str, option: str, text: str) -> tuple[str, str] | None:
    """Return the message and hint for a value that the agent cannot use; None for a good one."""
    filled = text.replace(NODE_PLACEHOLDER, "node")
    if option == "ip" and _MORE_THAN_HOST.search(text):
        message = f"{agent} takes a host name or an address, not a URL, port or prefix"
        return message, "write only the host; a port belongs in ipport"
    if option in {"ip", "plug", "username"} and re.search("[{}]", filled):
        return f"{text!r} has an unknown placeholder", f"only {NODE_PLACEHOLDER} is replaced"
    if option == "ip" and not is_host(filled):
        return f"{text!r} is neither an address nor a host name", "write that of the device"
    if option == "ipport" and not is_port(text):
        return f"{text!r} is not a port", "write 1 to 65535"
    if _NUMBER_OPTION.fullmatch(option) and not re.fullmatch(r"\d+(\.\d+)?", text):
        return f"{text!r} is not a number", "write it without a unit; times are in seconds"
    return None


def _intended_option(name: str, agent: AgentMetadata) -> str | None:
    """Return the current name of the option that ``name`` probably stands for."""
    suggestion = _OPTION_SYNONYMS.get(name) or nearest(name, agent.options, likeness=0.75)
    return agent.options.get(suggestion or "")


def _unknown_agent(name: str) -> Iterator[Finding]:
    """Note an agent whose options b2ct cannot check, unless b2ct itself supports or uses it."""
    if name in FENCE_AGENTS or name == _LAB_AGENT:
        return
    suggestion = nearest(name, known_agents(), likeness=0.85)
    yield Finding(
        ("agent",),
        f"b2ct does not know {name}, and cannot check its options",
        f"did you mean {suggestion!r}?"
        if suggestion
        else "make sure that the nodes have this agent",
        Severity.NOTE,
    )
