"""Drive Podman or Docker for a scenario: label what it creates, and remove only that."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.containers.places import ROOT

UNMASK_SYSCTL = "--security-opt=unmask=/proc/sys"
BASIC_CAPABILITIES = frozenset({"AUDIT_WRITE", "DAC_READ_SEARCH", "NET_ADMIN", "NET_RAW"})


class ScenarioError(Exception):
    """A scenario cannot continue; the message gives the cause and the remedy."""


@dataclass(frozen=True)
class Container:
    """A host of a scenario's inventory."""

    name: str
    hostname: str
    address: str
    #: Such as debian13 or el9.
    image: str
    capabilities: Sequence[str] = ()
    #: Arguments of `podman run`.
    options: Sequence[str] = ()


@dataclass(frozen=True)
class EngineInfo:
    """Whether a container engine is rootless, and whether it uses cgroup v2."""

    rootless: bool
    cgroup_v2: bool


def in_session() -> bool:
    """Return whether tools/molecule started this process, with a private Podman."""
    return bool(os.environ.get("B2CT_SESSION"))


def _inline_script(script: str) -> list[str]:
    """Return a command that runs one of this folder's scripts in a container, passed inline."""
    return ["sh", "-c", Path(__file__).with_name(script).read_text(), script]


class Engine:
    """Base class for container engines. It labels all it creates with ``owner``."""

    program: str

    def __init__(self, owner: str, network: str) -> None:
        self.label = f"b2ct.session={owner}"
        self.network = network

    def run(self, *arguments: str) -> str:
        """Run a podman or docker command and return its output, or raise ScenarioError."""
        result = subprocess.run(
            [self.program, *arguments],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        )  # fmt: skip
        if result.returncode:
            output = (result.stdout + result.stderr).strip()
            raise ScenarioError(f"{self.program} {arguments[0]} failed: {output[-2000:]}")
        return result.stdout.strip()

    def image_id(self, image: str) -> str | None:
        """Return an image's ID, or None if the engine does not have it."""
        try:
            return self.run("image", "inspect", "--format={{.Id}}", image)
        except ScenarioError:
            return None

    def all_containers(self) -> list[str]:
        return self.run("ps", "--all", "--format={{.Names}}").split()

    def own_containers(self) -> dict[str, str]:
        """Return the IDs of the scenario's containers by name."""
        lines = self.run(
            "ps", "--all", "--no-trunc", f"--filter=label={self.label}",
            "--format={{.Names}} {{.ID}}",
        ).splitlines()  # fmt: skip
        return dict(line.split() for line in lines)

    def own_networks(self) -> list[str]:
        """Return the names of the networks that have this scenario's label."""
        selection = f"--filter=label={self.label}"
        return self.run("network", "ls", selection, "--format={{.Name}}").split()

    def _networks(self) -> list[dict]:
        names = self.run("network", "ls", "--quiet").split()
        return json.loads(self.run("network", "inspect", *names))

    def create_network(self, subnet: str, gateway: str) -> None:
        if self.network not in self.own_networks():
            self.run(
                "network", "create", f"--label={self.label}", f"--subnet={subnet}",
                f"--gateway={gateway}", self.network,
            )  # fmt: skip

    def start(self, container: Container, image: str, volumes: Sequence[str]) -> None:
        """Start a host's container from ``image``, with systemd, on the scenario's network."""
        capabilities = sorted(BASIC_CAPABILITIES.union(container.capabilities))
        self.run(
            "run", "--detach", "--pull=never", f"--label={self.label}", f"--name={container.name}",
            f"--hostname={container.hostname}", f"--network={self.network}",
            f"--ip={container.address}", *(f"--cap-add={name}" for name in capabilities),
            *(f"--volume={volume}" for volume in volumes),
            *self._options(container), image, *self._init(container),
        )  # fmt: skip

    def destroy(self) -> None:
        """Remove the containers and networks that have this scenario's label."""
        if containers := self.own_containers():
            self.remove(*containers.values())
        if networks := self.own_networks():
            self.run("network", "rm", *networks)

    def info(self) -> EngineInfo:
        raise NotImplementedError

    def subnets(self) -> dict[str, str]:
        """Return the name of the network of each subnet that is in use."""
        raise NotImplementedError

    def remove(self, *ids: str) -> None:
        raise NotImplementedError

    def _options(self, container: Container) -> list[str]:
        """Return the engine's own options for running a container with systemd."""
        raise NotImplementedError

    def _init(self, container: Container) -> list[str]:
        """Return the command that starts systemd in the container."""
        raise NotImplementedError


class Podman(Engine):
    program = "podman"

    def info(self) -> EngineInfo:
        host = json.loads(self.run("info", "--format=json"))["host"]
        return EngineInfo(host["security"]["rootless"], host["cgroupVersion"] == "v2")

    def subnets(self) -> dict[str, str]:
        return {
            entry["subnet"]: network["name"]
            for network in self._networks()
            for entry in network.get("subnets") or ()
        }

    def remove(self, *ids: str) -> None:
        self.run("rm", "--force", "--time=0", "--volumes", *ids)

    def _options(self, container: Container) -> list[str]:
        options = ["--systemd=always", "--no-hosts", *container.options]
        if "SYS_ADMIN" in container.capabilities:
            # The default profile forbids mounts.
            options.append("--security-opt=apparmor=unconfined")
        return options

    def _init(self, container: Container) -> list[str]:
        return [*_inline_script("own-cgroup.sh"), "/sbin/init"]


class Docker(Engine):
    program = "docker"

    def info(self) -> EngineInfo:
        server = json.loads(self.run("info", "--format={{json .}}"))
        if errors := server.get("ServerErrors"):
            raise ScenarioError(f"docker info failed: {errors[0]}")
        rootless = "name=rootless" in (server["SecurityOptions"] or ())
        return EngineInfo(rootless, server["CgroupVersion"] == "2")

    def subnets(self) -> dict[str, str]:
        return {
            entry["Subnet"]: network["Name"]
            for network in self._networks()
            for entry in network["IPAM"]["Config"] or ()
        }

    def remove(self, *ids: str) -> None:
        self.run("rm", "--force", "--volumes", *ids)

    def _options(self, container: Container) -> list[str]:
        """Return the options that systemd needs under Docker, and translate Podman's options."""
        translated = {UNMASK_SYSCTL: "--security-opt=systempaths=unconfined"}
        return [
            "--cgroupns=private", "--cap-add=SYS_ADMIN", "--security-opt=apparmor=unconfined",
            "--env=container=docker", "--stop-signal=SIGRTMIN+3",
            "--tmpfs=/run:exec,mode=755", "--tmpfs=/run/lock", "--tmpfs=/tmp:exec",
            *(translated.get(option, option) for option in container.options),
        ]  # fmt: skip

    def _init(self, container: Container) -> list[str]:
        """Return the init command, which drops SYS_ADMIN unless the container requests it."""
        command = _inline_script("docker-init.sh")
        if "SYS_ADMIN" not in container.capabilities:
            command += ["setpriv", "--bounding-set=-sys_admin"]
        return [*command, "/sbin/init"]


_ENGINES = {"podman": Podman, "docker": Docker}


def chosen_engine() -> Engine:
    """Return the session's Podman, else the engine in B2CT_ENGINE, else the installed one.

    Outside a session, the label and the network are named after the scenario and the checkout, so
    that runs in other checkouts are left alone.
    """
    if in_session():
        return Podman(os.environ["B2CT_SESSION"], "service")
    installed = [program for program in _ENGINES if shutil.which(program)]
    program = os.environ.get("B2CT_ENGINE") or next(iter(installed), "podman")
    if program not in _ENGINES:
        raise ScenarioError(f"B2CT_ENGINE is {program}; set it to podman or docker.")
    if program not in installed:
        raise ScenarioError(f"{program} is not installed; install it, or change B2CT_ENGINE.")
    checkout = hashlib.sha256(bytes(ROOT)).hexdigest()[:8]
    owner = f"b2ct-{os.environ['MOLECULE_SCENARIO_NAME']}-{checkout}"
    return _ENGINES[program](owner, owner)
