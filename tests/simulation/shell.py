"""Answers b2ct's commands on a node without a process, which would cost a hundred times as much.

It knows lists of simple commands on the node's files, the roles' programs, and a table of the other
scripts. Anything else is an error of the simulation, never a guess.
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

from b2ct.node.programs.transfers import busy_objects
from tests.simulation import programs
from tests.simulation.programs import FailedError, need
from tests.simulation.repository import unpacked

_SECTION = re.compile(r"^echo '?(@@.*?)'?\n", re.MULTILINE)
#: The text of a role's program is replaced by +ROLE.
_PROGRAM = re.compile(r"sh -c \S*\+(\w+) ([\w-]+)\.sh([^&|;'>\n]*)")

_SIMULATED_UNITS = ("heartbeat", "opennebula", "corosync", "pacemaker")


class UnknownCommandError(Exception):
    """b2ct has sent something new; teach it to tests/simulation/shell.py or programs.py."""


def answer(world, node, script, feed=""):
    """Return exit code and output."""
    first, *parts = _SECTION.split(script)
    if not parts:
        return Shell(world, node, feed).run(first)
    parts[-1] = parts[-1].removesuffix("\ntrue")
    said = (Shell(world, node, feed).run(one.strip())[1] for one in parts[1::2])
    return 0, "".join(f"{name}\n{text}\n" for name, text in zip(parts[::2], said, strict=True))


class Shell:
    def __init__(self, world, node, feed):
        self.world = world
        self.node = node
        self.files = node.files
        self.feed = feed
        self.here = "/"

    def run(self, script):
        method, groups = _meaning(script)
        try:
            return 0, method(self, *groups) or ""
        except FailedError as error:
            return error.code, error.text

    def path(self, name):
        return normpath(join(self.here, name))

    def matching(self, *patterns):
        """Return the files that some patterns match, and those in the folders that they match."""
        paths = [self.path(one) for one in patterns]
        return [
            file
            for file in sorted(self.files)
            if any(fnmatchcase(file, it) or file.startswith(f"{it}/") for it in paths)
        ]

    def commands(self, *commands):
        said = []
        good = True
        for joint, words, target in commands:
            if joint != ";" and good != (joint == "&&"):
                continue
            try:
                text = self.simple(*words)
                good = True
            except FailedError:
                good = False
                continue
            if target:
                self.files[self.path(target)] = text
            elif text:
                said.append(text)
        need(good, "\n".join(said))
        return "\n".join(said)

    def simple(self, *words):
        match words:
            case ["mkdir", "-p", programs.MARKS as folder]:
                self.files[f"{folder}/."] = ""
            case ["ls", "-a", folder]:
                return "\n".join(it.rpartition("/")[2] for it in self.matching(folder))
            case ["true" | ":" | "mkdir" | "umask" | "sync" | "date", *_]:
                pass
            case ["cd", folder]:
                self.here = self.path(folder)
            case ["echo", *rest]:
                return " ".join(rest)
            case ["cat"]:
                return self.feed
            case ["cat", "/proc/sys/kernel/random/boot_id"]:
                return f"boot-{self.node.boots}"
            case ["cat", file]:
                need(self.path(file) in self.files)
                return self.files[self.path(file)]
            case ["mv", old, new]:
                self.files[self.path(new)] = self.files.pop(self.path(old))
            case ["rm", _, *patterns]:
                for file in self.matching(*patterns):
                    del self.files[file]
            case ["ls", pattern]:
                need(found := self.matching(pattern))
                return "\n".join(found)
            case ["test", "-e" | "-s", file]:
                need(self.matching(file))
            case ["!", "test", "-e", file]:
                need(not self.matching(file))
            case ["grep", "-H", "", *patterns]:
                return "\n".join(f"{it}:{self.files[it]}" for it in self.matching(*patterns))
            case _:
                raise UnknownCommandError(shlex.join(words))
        return ""

    def programs(self, *calls):
        said = ""
        for function, words in calls:
            said = function(self.world, self.node, *words)
        return said

    def marks(self, patterns):
        self.here = folder = "/var/lib/b2ct"
        found = [it for it in self.matching(*patterns.split()) if it.startswith(f"{folder}/")]
        return "\n".join(f"{it.removeprefix(f'{folder}/')}:{self.files[it]}" for it in found)

    def guests(self):
        need(self.node.fault != "without libvirt", "error: failed to connect to the hypervisor")
        return "\n".join(sorted(self.node.guests))

    def restart(self):
        programs.go_down(self.world, self.node, restart=True)

    def fence(self, name, verb):
        target = self.world.nodes[name]
        need(self.node.line, "b2ct-fence: not found", 127)
        need(self.world.shape.has_boards and target.fault != "burnt", "no device has answered")
        if verb == "off":
            self.world.switch_off(target)
        else:
            need(target.on, "off", 2)
        return "on" * target.on

    def quorum(self):
        need("pacemaker" in self.node.active, "crm_node: Could not connect to the cluster", 102)
        return str(int(self.world.has_quorum()))

    def cluster(self):
        world = self.world
        need("pacemaker" in self.node.active, "crm_mon: Connection to cluster failed", 102)
        nodes = "".join(
            f'<node name="{name}" online="{json.dumps("pacemaker" in world.nodes[name].active)}"/>'
            for name in world.members
        )
        summary = f'<summary><current_dc with_quorum="{json.dumps(world.has_quorum())}"/></summary>'
        return f"<pacemaker-result>{summary}<nodes>{nodes}</nodes></pacemaker-result>"

    @property
    def peer(self):
        return next(one for one in self.world.control if one is not self.node)

    def units(self, names):
        def state(unit):
            is_up = unit.partition("-")[0].removesuffix(".service") in self.node.active
            if is_up and unit == "heartbeat.service" and not self.world.holder:
                return "ActiveState=activating"
            if unit != "heartbeat.service" and not self.node.line:
                return "LoadState=not-found"
            return f"ActiveState={'active' if is_up else 'inactive'}"

        return "\n\n".join(map(state, names.split()))

    def needed_units(self, names):
        """Answer the question of `b2ct status`. A unit that is not simulated always runs."""
        lines = []
        for unit in names.split():
            name = unit.removesuffix(".service")
            is_up = name in self.node.active or name not in _SIMULATED_UNITS
            state = "active" if is_up else "inactive"
            lines.append(f"Id={unit}\nLoadState=loaded\nActiveState={state}")
        return "\n\n".join(lines)

    def user_login(self):
        need("opennebula" in self.node.active, "Connection refused")

    def volume(self):
        if "heartbeat" not in self.node.active:
            return ""
        link = "Connected" if "heartbeat" in self.peer.active else "WFConnection"
        disk = "Outdated" if self.node.name in self.world.outdated else "UpToDate"
        holds = self.node is self.world.holder
        return f"{'Primary' if holds else 'Secondary'} {link} {disk}/DUnknown{' mounted' * holds}"

    def sees(self, what):
        word = "up" if what == "hblink" else "active"
        return word if "heartbeat" in self.peer.active else "dead"

    def stand_by(self):
        if self.node is self.world.holder and "heartbeat" in self.peer.active:
            self.world.hand_over(self.peer)

    def digest(self, file, salt=""):
        return file in self.files and sha256(f"{salt}{self.files[file]}".encode()).hexdigest()

    def survey(self):
        self.guests()
        return json.dumps(self.world.cloud.survey(self.node))

    def transfers(self):
        def ask(*call):
            return fromstring(self.world.cloud.call(*call)[1])

        runs = "opennebula" in self.node.active
        return json.dumps(dict(busy_objects(ask, print)) if runs else {})

    def reconcile(self):
        need(self.node is self.world.front and self.world.cloud.exists, "no such table")
        if self.world.serves:
            self.world.blame("b2ct has changed the database under a running oned")
        return self.world.cloud.reconcile(json.loads(self.feed))

    def unpack(self, left):
        files = unpacked(self.feed)
        new = {it: text for it, text in files.items() if not it.startswith(tuple(left.split()))}
        # The packages' own files survive.
        new = {
            it: text for it, text in new.items() if "/remotes/" not in it or it not in self.files
        }
        replaced = {it: "aside" for it, text in new.items() if self.files.get(it, text) != text}
        self.files.update(new)
        done = {"first": next(iter(files)), "replaced": replaced, "differ": [], "blocked": []}
        return json.dumps(done)

    def has_database(self):
        return "yes" * (self.node is self.world.front and self.world.cloud.exists)

    def note_backup(self, age_s, file):
        self.files[file] = str(int(self.world.now) - int(age_s))


_SCRIPTS = {
    r"for file in (update .*?); do": Shell.marks,
    r"^virsh \S+ \S+ list": Shell.guests,
    r"^systemctl reboot$": Shell.restart,
    r"^\S+/b2ct-fence (\S+) (off|status)$": Shell.fence,
    r"^crm_mon ": Shell.cluster,
    r"^crm_node --quorum$": Shell.quorum,
    r"systemctl show --all \S+ (.*)": Shell.needed_units,
    r"^python3 -c client_": Shell.user_login,
    r"^date \+%s$": lambda shell: str(int(shell.world.now)),
    r"^ip -oneline address": lambda it: "inet" * (it.node is it.world.holder),
    r"^systemctl show \S+ (.*)": Shell.units,
    r"^echo \$\(drbdadm role": Shell.volume,
    r"^if crm_resource .* --locate": lambda _: "",  # the pair has Heartbeat
    r"^cl_status rscstatus": lambda _: "all",
    r"^cl_status (node|hblink)status": Shell.sees,
    r"/hb_standby all$": Shell.stand_by,
    r"^test -s (\S+) && { printf (\w+);": Shell.digest,
    r"^sha256sum (\S+)": Shell.digest,
    r"^python3 -Ic survey": Shell.survey,
    r"^python3 -Ic transfers": Shell.transfers,
    r"^python3 -Ic reconcile": Shell.reconcile,
    r"^python3 -Ic unpack \S+ \S+ \S+ \S+(.*)": Shell.unpack,
    r"^sh -c 'test -s /var/lib/one/one.db'": Shell.has_database,
    r"^sh -c 'test -e (\S+)' \w+ >": lambda it, file: "yes" * (file in it.files),
    r"touch -d '(\d+) seconds ago' (\S+)\.part": Shell.note_backup,
    r"^stat --format=%Y (\S+)": lambda it, file: it.files.get(file),
    r"^\. /etc/os-release": lambda _: "debian 12",
    r"^if .* dpkg-query --show": lambda it: it.node.line and f"{it.node.line}.0-1",
    r"(?m)^existing=\$0$": lambda _: "1 1000000 4096",
    r"(?m)^need\(\)": lambda _: "1 1000000 4096 1 /usr",
    # Nothing of these is simulated: full disks, RAID, certificates, survivors, keys, host names.
    r"list-units --failed|^df |/md/degraded|openssl x509|\.kept\.part|^read -r key|awk -v name=": (
        lambda _: ""
    ),
    r"b2ct-held-packages security": lambda _: "",
    r"^cat >\S+ && .*\.before-|restored\.txt\.part": lambda _: "",
}


@lru_cache(maxsize=4096)
def _meaning(script):
    for pattern, method in _SCRIPTS.items():
        if found := re.search(pattern, script):
            return method, found.groups()
    if calls := _PROGRAM.findall(script):
        names = [(f"{role}_{name}".replace("-", "_"), words) for role, name, words in calls]
        if unknown := [name for name, _ in names if not hasattr(programs, name)]:
            raise UnknownCommandError(unknown[0])
        return Shell.programs, [(getattr(programs, name), words.split()) for name, words in names]
    lexer = shlex.shlex(script.replace("2>/dev/null", ""), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    commands = [[";", [], ""]]
    for word in lexer:
        if word in ("&&", "||", ";"):
            commands.append([word, [], ""])
        elif word == ">":
            commands[-1][2] = next(lexer)
        else:
            commands[-1][1].append(word)
    return Shell.commands, commands
