"""Simulate b2ct's shell commands on a node; real processes would be a hundred times slower.

It supports lists of simple commands on the node's files, the roles' scripts, and the other scripts
in ``_SCRIPT_HANDLERS``. Anything else raises ``UnknownCommandError``; it never guesses.
"""

from __future__ import annotations

import json
import re
import shlex
from fnmatch import fnmatchcase
from functools import lru_cache
from hashlib import sha256
from posixpath import join, normpath
from xml.etree.ElementTree import fromstring

from b2ct.shared.node.programs.transfers import busy_objects
from tests.simulation import programs
from tests.simulation.programs import CommandFailedError, require
from tests.simulation.repository import unpack_tar

_SECTION_HEADER = re.compile(r"^echo '?(@@.*?)'?\n", re.MULTILINE)
#: wiring.py replaces the text of a role's script by +ROLE.
_ROLE_SCRIPT_CALL = re.compile(r"sh -c \S*\+(\w+) ([\w-]+)\.sh([^&|;'>\n]*)")

_SIMULATED_UNITS = ("heartbeat", "opennebula", "corosync", "pacemaker")


class UnknownCommandError(Exception):
    """b2ct sent an unknown command; add it to tests/simulation/shell.py or programs.py."""


def run_script(world, node, script, stdin=""):
    """Simulate a script on a node, and return its exit code and output.

    A script may bundle several queries, each after a line ``echo @@NAME``. These sections are
    simulated one by one, and the exit code is then always 0.
    """
    preamble, *parts = _SECTION_HEADER.split(script)
    if not parts:
        return SimulatedShell(world, node, stdin).run(preamble)
    parts[-1] = parts[-1].removesuffix("\ntrue")
    outputs = (
        SimulatedShell(world, node, stdin).run(section.strip())[1] for section in parts[1::2]
    )
    return 0, "".join(f"{name}\n{text}\n" for name, text in zip(parts[::2], outputs, strict=True))


class SimulatedShell:
    """Simulates one script on one node. Most methods handle one kind of script."""

    def __init__(self, world, node, stdin):
        self.world = world
        self.node = node
        self.files = node.files
        self.stdin = stdin
        self.cwd = "/"

    def run(self, script):
        """Return the exit code and output of a script."""
        handler, arguments = _parse_script(script)
        try:
            return 0, handler(self, *arguments) or ""
        except CommandFailedError as error:
            return error.code, error.text

    def path(self, name):
        return normpath(join(self.cwd, name))

    def matching_files(self, *patterns):
        """Return the files that match a glob pattern, or lie below a folder named by one."""
        paths = [self.path(pattern) for pattern in patterns]
        return [
            file
            for file in sorted(self.files)
            if any(fnmatchcase(file, path) or file.startswith(f"{path}/") for path in paths)
        ]

    def run_command_list(self, *commands):
        """Run (operator, argv, redirect target) commands, honouring ``&&``, ``||`` and ``;``."""
        outputs = []
        succeeded = True
        for operator, argv, redirect in commands:
            if operator != ";" and succeeded != (operator == "&&"):
                continue
            try:
                text = self.run_simple_command(*argv)
                succeeded = True
            except CommandFailedError:
                succeeded = False
                continue
            if redirect:
                self.files[self.path(redirect)] = text
            elif text:
                outputs.append(text)
        require(succeeded, "\n".join(outputs))
        return "\n".join(outputs)

    def run_simple_command(self, *argv):
        """Simulate one basic shell command on the node's files, and return its output."""
        match argv:
            case ["mkdir", "-p", programs.UPGRADE_MARKS as folder]:
                self.files[f"{folder}/."] = ""
            case ["ls", "-a", folder]:
                return "\n".join(path.rpartition("/")[2] for path in self.matching_files(folder))
            case ["true" | ":" | "mkdir" | "umask" | "sync" | "date", *_]:
                pass
            case ["cd", folder]:
                self.cwd = self.path(folder)
            case ["echo", *arguments]:
                return " ".join(arguments)
            case ["cat"]:
                return self.stdin
            case ["cat", "/proc/sys/kernel/random/boot_id"]:
                return f"boot-{self.node.boots}"
            case ["cat", file]:
                require(self.path(file) in self.files)
                return self.files[self.path(file)]
            case ["mv", old, new]:
                self.files[self.path(new)] = self.files.pop(self.path(old))
            case ["rm", _, *patterns]:
                for file in self.matching_files(*patterns):
                    del self.files[file]
            case ["ls", pattern]:
                require(matches := self.matching_files(pattern))
                return "\n".join(matches)
            case ["test", "-e" | "-s", file]:
                require(self.matching_files(file))
            case ["!", "test", "-e", file]:
                require(not self.matching_files(file))
            case ["grep", "-H", "", *patterns]:
                return "\n".join(
                    f"{path}:{self.files[path]}" for path in self.matching_files(*patterns)
                )
            case _:
                raise UnknownCommandError(shlex.join(argv))
        return ""

    def programs(self, *calls):
        """Run the models of role scripts in order, and return the output of the last one."""
        output = ""
        for function, arguments in calls:
            output = function(self.world, self.node, *arguments)
        return output

    def read_marker_files(self, patterns):
        """Return ``NAME:CONTENT`` for each matching marker file below /var/lib/b2ct."""
        self.cwd = folder = "/var/lib/b2ct"
        marker_files = [
            path for path in self.matching_files(*patterns.split()) if path.startswith(f"{folder}/")
        ]
        return "\n".join(
            f"{path.removeprefix(f'{folder}/')}:{self.files[path]}" for path in marker_files
        )

    def guests(self):
        """Simulate ``virsh list``: return the names of the running guests."""
        require(self.node.fault != "without libvirt", "error: failed to connect to the hypervisor")
        return "\n".join(sorted(self.node.guests))

    def restart(self):
        programs.shut_down(self.world, self.node, restart=True)

    def fence(self, name, verb):
        """Simulate ``b2ct-fence``: power a node off, or query its power state, through its BMC."""
        target = self.world.nodes[name]
        require(self.node.line, "b2ct-fence: not found", 127)
        require(self.world.shape.has_bmcs and target.fault != "burnt", "no device has answered")
        if verb == "off":
            self.world.switch_off(target)
        else:
            require(target.on, "off", 2)
        return "on" * target.on

    def quorum(self):
        """Simulate ``crm_node --quorum``."""
        require("pacemaker" in self.node.active, "crm_node: Could not connect to the cluster", 102)
        return str(int(self.world.has_quorum()))

    def crm_mon(self):
        """Return the XML of ``crm_mon``: the quorum, and which members are online."""
        world = self.world
        require("pacemaker" in self.node.active, "crm_mon: Connection to cluster failed", 102)
        nodes = "".join(
            f'<node name="{name}" online="{json.dumps("pacemaker" in world.nodes[name].active)}"/>'
            for name in world.members
        )
        summary = f'<summary><current_dc with_quorum="{json.dumps(world.has_quorum())}"/></summary>'
        return f"<pacemaker-result>{summary}<nodes>{nodes}</nodes></pacemaker-result>"

    @property
    def peer(self):
        """The other control node of the HA pair."""
        return next(control for control in self.world.control if control is not self.node)

    def unit_states(self, names):
        """Simulate ``systemctl show`` for Heartbeat and OpenNebula's units."""

        def state(unit):
            is_up = unit.partition("-")[0].removesuffix(".service") in self.node.active
            if is_up and unit == "heartbeat.service" and not self.world.active_control:
                return "ActiveState=activating"
            if unit != "heartbeat.service" and not self.node.line:
                return "LoadState=not-found"
            return f"ActiveState={'active' if is_up else 'inactive'}"

        return "\n\n".join(map(state, names.split()))

    def needed_units(self, names):
        """Simulate the unit query of `b2ct status`. A unit that is not simulated is active."""
        lines = []
        for unit in names.split():
            name = unit.removesuffix(".service")
            is_up = name in self.node.active or name not in _SIMULATED_UNITS
            state = "active" if is_up else "inactive"
            lines.append(f"Id={unit}\nLoadState=loaded\nActiveState={state}")
        return "\n\n".join(lines)

    def user_login(self):
        """Simulate a user's test login, which works if oned runs on this node."""
        require("opennebula" in self.node.active, "Connection refused")

    def drbd_status(self):
        """Return the DRBD volume's role, connection state, disk state and mount state."""
        if "heartbeat" not in self.node.active:
            return ""
        link = "Connected" if "heartbeat" in self.peer.active else "WFConnection"
        disk = "Outdated" if self.node.name in self.world.outdated else "UpToDate"
        is_primary = self.node is self.world.active_control
        return (
            f"{'Primary' if is_primary else 'Secondary'} {link}"
            f" {disk}/DUnknown{' mounted' * is_primary}"
        )

    def peer_status(self, subject):
        """Simulate ``cl_status``: return how Heartbeat sees the peer node or the link to it."""
        healthy_status = "up" if subject == "hblink" else "active"
        return healthy_status if "heartbeat" in self.peer.active else "dead"

    def stand_by(self):
        """Simulate ``hb_standby``: hand the services to the peer, if its Heartbeat runs."""
        if self.node is self.world.active_control and "heartbeat" in self.peer.active:
            self.world.hand_over(self.peer)

    def digest(self, file, salt=""):
        """Return the salted SHA-256 of a file on the node, or False if the file is missing."""
        return file in self.files and sha256(f"{salt}{self.files[file]}".encode()).hexdigest()

    def survey(self):
        """Simulate the node program ``survey``, which fails without libvirt."""
        self.guests()
        return json.dumps(self.world.cloud.survey(self.node))

    def transfers(self):
        """Return the objects that oned is busy with, as JSON; none if oned does not run."""

        def query_oned(*call):
            return fromstring(self.world.cloud.call(*call)[1])

        oned_runs = "opennebula" in self.node.active
        return json.dumps(dict(busy_objects(query_oned, print)) if oned_runs else {})

    def reconcile(self):
        """Run the post-restore comparison; doing so under a running oned is a violation."""
        require(self.node is self.world.frontend and self.world.cloud.exists, "no such table")
        if self.world.oned_runs:
            self.world.blame_b2ct("b2ct has changed the database under a running oned")
        return self.world.cloud.reconcile(json.loads(self.stdin))

    def unpack(self, excluded):
        """Simulate the node program ``unpack``: extract stdin, except the ``excluded`` prefixes."""
        files = unpack_tar(self.stdin)
        extracted = {
            path: text
            for path, text in files.items()
            if not path.startswith(tuple(excluded.split()))
        }
        # Existing files below remotes/ come from the packages, and are not overwritten.
        extracted = {
            path: text
            for path, text in extracted.items()
            if "/remotes/" not in path or path not in self.files
        }
        replaced = {
            path: "aside" for path, text in extracted.items() if self.files.get(path, text) != text
        }
        self.files.update(extracted)
        report = {"first": next(iter(files)), "replaced": replaced, "differ": [], "blocked": []}
        return json.dumps(report)

    def has_database(self):
        """Return "yes" if this node has OpenNebula's database, and otherwise ""."""
        return "yes" * (self.node is self.world.frontend and self.world.cloud.exists)

    def note_backup(self, age_s, file):
        """Record the time of the last backup in ``file``, as if by ``touch -d``."""
        self.files[file] = str(int(self.world.now) - int(age_s))


_SCRIPT_HANDLERS = {
    r"for file in (update .*?); do": SimulatedShell.read_marker_files,
    r"^virsh \S+ \S+ list": SimulatedShell.guests,
    r"^systemctl reboot$": SimulatedShell.restart,
    r"^\S+/b2ct-fence (\S+) (off|status)$": SimulatedShell.fence,
    r"^crm_mon ": SimulatedShell.crm_mon,
    r"^crm_node --quorum$": SimulatedShell.quorum,
    r"systemctl show --all \S+ (.*)": SimulatedShell.needed_units,
    r"^python3 -c client_": SimulatedShell.user_login,
    r"^date \+%s$": lambda shell: str(int(shell.world.now)),
    r"^ip -oneline address": lambda shell: "inet" * (shell.node is shell.world.active_control),
    r"^systemctl show \S+ (.*)": SimulatedShell.unit_states,
    r"^echo \$\(drbdadm role": SimulatedShell.drbd_status,
    r"^if crm_resource .* --locate": lambda _: "",  # the pair has Heartbeat
    r"^cl_status rscstatus": lambda _: "all",
    r"^cl_status (node|hblink)status": SimulatedShell.peer_status,
    r"/hb_standby all$": SimulatedShell.stand_by,
    r"^test -s (\S+) && { printf (\w+);": SimulatedShell.digest,
    r"^sha256sum (\S+)": SimulatedShell.digest,
    r"^python3 -Ic survey": SimulatedShell.survey,
    r"^python3 -Ic transfers": SimulatedShell.transfers,
    r"^python3 -Ic reconcile": SimulatedShell.reconcile,
    r"^python3 -Ic unpack \S+ \S+ \S+ \S+(.*)": SimulatedShell.unpack,
    r"^sh -c 'test -s /var/lib/one/one.db'": SimulatedShell.has_database,
    r"^sh -c 'test -e (\S+)' \w+ >": lambda shell, file: "yes" * (file in shell.files),
    r"touch -d '(\d+) seconds ago' (\S+)\.part": SimulatedShell.note_backup,
    r"^stat --format=%Y (\S+)": lambda shell, file: shell.files.get(file),
    r"^\. /etc/os-release": lambda _: "debian 12",
    r"^if .* dpkg-query --show": lambda shell: shell.node.line and f"{shell.node.line}.0-1",
    r"(?m)^existing=\$0$": lambda _: "1 1000000 4096",
    r"(?m)^need\(\)": lambda _: "1 1000000 4096 1 /usr",
    # Not simulated: full disks, RAID, certificates, files that survive a restore, keys, host names.
    r"list-units --failed|^df |/md/degraded|openssl x509|\.kept\.part|^read -r key|awk -v name=": (
        lambda _: ""
    ),
    r"b2ct-port-filter check": lambda _: '{"problems": [], "notes": []}',
    r"b2ct-held-packages security": lambda _: "",
    r"^cat >\S+ && .*\.before-|restored\.txt\.part": lambda _: "",
}


@lru_cache(maxsize=4096)
def _parse_script(script):
    """Return the ``SimulatedShell`` method that handles a script, and its arguments.

    Known scripts are tried first, then calls of the roles' scripts. Anything else is parsed as a
    list of simple commands, each as [operator, argv, redirect target].
    """
    for pattern, handler in _SCRIPT_HANDLERS.items():
        if match := re.search(pattern, script):
            return handler, match.groups()
    if calls := _ROLE_SCRIPT_CALL.findall(script):
        names = [(f"{role}_{name}".replace("-", "_"), arguments) for role, name, arguments in calls]
        if unknown := [name for name, _ in names if not hasattr(programs, name)]:
            raise UnknownCommandError(unknown[0])
        return SimulatedShell.programs, [
            (getattr(programs, name), arguments.split()) for name, arguments in names
        ]
    lexer = shlex.shlex(script.replace("2>/dev/null", ""), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    commands = [[";", [], ""]]
    for token in lexer:
        if token in ("&&", "||", ";"):
            commands.append([token, [], ""])
        elif token == ">":
            commands[-1][2] = next(lexer)
        else:
            commands[-1][1].append(token)
    return SimulatedShell.run_command_list, commands
