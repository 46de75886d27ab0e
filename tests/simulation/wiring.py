"""Connects b2ct's commands to a world: in place of ssh, Ansible, restic, threads and the clock."""

from __future__ import annotations

import contextlib
import os
import secrets
import subprocess
import sys
import tempfile
import time
from concurrent.futures import Future
from functools import cache, partial, partialmethod
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages
from types import SimpleNamespace

import pytest

import b2ct.maintain
from b2ct import data, load, verify
from b2ct.collection.stages import STAGES
from b2ct.commands import _workstation
from b2ct.commands import deploy as deploy_command
from b2ct.deploy import lock, session, site_lock
from b2ct.errors import B2ctError
from b2ct.load import without
from b2ct.maintain import site, work
from b2ct.maintain.access import known_hosts
from b2ct.maintain.backups import archive, restic, restore_files
from b2ct.maintain.evacuation import remove
from b2ct.node import packing
from b2ct.opennebula import oned as relay
from b2ct.remote import connection
from b2ct.remote.hosts import RemoteHosts
from b2ct.text.console import say
from b2ct.verify import clients
from tests.simulation import shell
from tests.simulation.cloud import empty_database
from tests.simulation.repository import packed
from tests.simulation.sites import NEW, Shape, site_text
from tests.support.doubles.oned import Oned

#: Waits pass so many times as fast, so that a time limit is reached after a few looks.
_HASTE = 12
_USER_CLIENTS = ("XMLRPC", "FIREEDGE", "ONEFLOW", "SUNSTONE")
_FOLDERS = {"authority": ("/etc/b2ct/ca/",), "opennebula": ("/var/lib/one/", "/etc/one/")}


def everywhere(patch, real, stand_in):
    """Replace a function in all modules of b2ct that have imported it."""
    for name, module in list(sys.modules.items()):
        if name.startswith("b2ct") and vars(module).get(real.__name__) is real:
            patch.setattr(module, real.__name__, stand_in)


def _refuse(*words, **_):
    """The sites' addresses are made up: no real ssh may try them."""
    raise shell.UnknownCommandError(f"a simulated life starts no process: {words[1:2]}")


class _AtOnce(contextlib.nullcontext):
    """A pool of threads without threads, whose order would not be the seed's."""

    map = staticmethod(map)

    def __init__(self, *_):
        super().__init__(self)

    def submit(self, function, *words, **options):
        future = Future()
        try:
            future.set_result(function(*words, **options))
        except B2ctError as error:
            future.set_exception(error)
        return future


class Wiring:
    """``life`` is the one that is lived now. It hears of each step, contact and pause."""

    def __init__(self, folder):
        self.file = folder / "site/site.yml"
        self.life = None
        self._is_broken = False
        self.file.parent.mkdir()
        (folder / "one_auth").write_text("oneadmin:correct-horse\n")
        self.oned = Oned(folder / "one_auth")
        self.empty = empty_database(self.oned)

    @property
    def world(self):
        return self.life.world

    def connect(self, patch):
        self.file.write_text(site_text(Shape(False, False, False, NEW)))
        site.fleet(self.file, (), load.VaultOptions())  # Ansible's first start runs ldconfig
        for module in walk_packages(b2ct.maintain.__path__, "b2ct.maintain."):
            import_module(module.name)

        for real in (load.read_site, site.fleet, without.without_node):
            everywhere(patch, real, self._for_each_text(real))
        for real, stand_in in {
            data.role_program: lambda role, _: f"+{role}",
            packing.script: lambda name: name,
            archive.from_node: self._from_node,
            restore_files.run_with_input: self._feed,
            restic.open_restic: lambda *_: self.world.repository,
            load.load_secrets: lambda *_: SimpleNamespace(oneadmin_password=None),
            known_hosts.host_key_lookup: lambda _: known_hosts.HostKeyLookup(),
            site.contained: contextlib.nullcontext,
            connection.socket_folder: lambda: contextlib.nullcontext(Path()),
            import_module("concurrent.futures").ThreadPoolExecutor: _AtOnce,
        }.items():
            everywhere(patch, real, stand_in)
        for where, name, stand_in in (
            (connection.NodeBackend, "run", partialmethod(partial(self._ssh))),
            (relay, "LineProgram", lambda *_: SimpleNamespace(close=lambda: None)),
            (relay.Oned, "call", partialmethod(partial(self._call))),
            (verify, "find_areas", cache(verify.find_areas)),
            (verify, "verify", self._verify),
            (
                site.RunningSite,
                "check",
                partialmethod(partial(self._check, site.RunningSite.check)),
            ),
            (site.RunningSite, "deploy", lambda *words, **_: self._deploy(*words)),
            (site.RunningSite, "compare_settings", lambda _: []),
            (site.RunningSite, "play", partialmethod(partial(self._play))),
            (deploy_command, "deploy", self._deploy_command),
            (remove, "_prune_leftovers", lambda *_: []),
            (lock, "hold", lambda *_: contextlib.nullcontext()),
            (site_lock, "hold", lambda *_: contextlib.nullcontext("")),
            (session, "warn_of_other_run", lambda *_: None),
            (work, "say", self._hear),
            (_workstation, "require_setpriv", lambda: None),
            *((clients, name, f"client_{name}") for name in _USER_CLIENTS),
            (time, "sleep", lambda seconds: self.life.pause(seconds * _HASTE)),
            (time, "time", lambda: self.world.now),
            (time, "monotonic", lambda: self.world.now),
            (time, "time_ns", lambda: int(self.world.now * 1e9)),
            (secrets, "token_hex", lambda size: self.life.dice.randbytes(size).hex()),
            (subprocess.Popen, "__init__", _refuse),
            (os, "fork", _refuse),
            (sys, "argv", ["b2ct"]),
        ):
            patch.setattr(where, name, stand_in)

    def _hear(self, text):
        self.life.hear(text)

    def _for_each_text(self, real):
        """Reading a site takes longer than a whole life."""
        cached = cache(lambda _, *words: real(*words))
        return lambda *words: cached(self.file.read_text(), *words)

    def _run(self, name, script, feed=""):
        """Return exit code and output; 255 is that of ssh."""
        world = self.world
        self.life.contact(script, world.nodes[name])
        node = world.nodes[name]
        if why := "No route to host" if world.no_route else node.silence:
            return 255, f"ssh: connect to host {name} port 22: {why}"
        if "+" in script and "@@" not in script and self.life.sabotage():
            return 1, "No space left on device"
        code, text = shell.answer(world, node, script, feed)
        return code, "Timeout, server not responding." if code == 255 else text

    def _ssh(self, backend, script, feed=""):
        names = (*self.world.shape.control, "node1", "node2", "node3")
        code, text = self._run(names[int(backend.hostname[-1])], script, feed)
        if code == 255:
            raise connection.NotReachableError(text)
        return SimpleNamespace(rc=code, stdout=text, stderr="")

    def _feed(self, _running, name, what, script, chunks):
        code, text = self._run(name, script, b"".join(chunks))
        if code:
            raise B2ctError(f"{name}: cannot {what}: {text}")
        return text

    def _from_node(self, _hosts, name, what, script):
        part = script.split()[-1]
        code, text = self._run(name, "true" if part in _FOLDERS else script)
        files = self.world.nodes[name].files
        wanted = _FOLDERS.get(part, text)
        found = {file: files[file] for file in files if file.startswith(wanted)}
        if code or not found:
            raise archive.TarError(name, what, code or 2, text or "No such file or directory")
        yield packed(found)

    def _call(self, oned, method, *arguments):
        world = self.world
        self.life.contact(method, world.nodes[oned.name])
        node = world.nodes[oned.name]
        if world.no_route or node.silence:
            oned._require_reachable()
        if "opennebula" not in node.active:
            raise B2ctError(f"{oned.name}: Connection refused", "look there: systemctl status")
        good, value = world.cloud.call(method, *arguments)
        if not good:
            raise relay.RefusedError(value)
        return value

    def _silent(self, names):
        answers = {name: self._run(name, "true") for name in names}
        return {name: f"{name}: {text}" for name, (code, text) in answers.items() if code}

    def _verify(self, _site, fleet, areas, *_, **__):
        names = [target.name for target in fleet.targets]
        services = self.life.services
        silent = self._silent(names)
        lines = [*silent.values()] or self.world.failing_checks(names)
        area = verify.CONNECTION if silent else "system"
        failed = [
            verify.Check(
                name, area, "test_no_unit_has_failed", "runs", verify.Outcome.FAILED, 0, 0, why
            )
            for name, _, why in (line.partition(": ") for line in lines)
        ]
        by_name = {one.name: one for one in areas}
        for name in names if services else ():
            failed += services.failed_checks(name, by_name)
        self._is_broken = bool(lines or (services and services.are_broken(names)))
        return SimpleNamespace(checks=failed, failed=failed)

    def _check(self, real, running, *words):
        """Let b2ct decide which failures stop a step, and judge that."""
        problems = real(running, *words)
        if problems and not self._is_broken:
            self.world.broken.append(f"a step is stopped although the site works: {problems[0]}")
        if self._is_broken and not problems:
            self.world.broken.append("a step goes on although the site is broken")
        return problems

    def _deploy(self, running, stages=(), names=(), *, held=True):
        loaded = site.read_site(self.file)
        self.world.listed = list(loaded.site.nodes)
        silent = self._silent(names := names or tuple(loaded.site.nodes))
        names = [name for name in names if name not in silent]
        known = running.hosts.connections
        hosts = RemoteHosts(loaded.site, {name: known[name] for name in loaded.site.nodes}, Path())
        this = SimpleNamespace(loaded=loaded, held=held)
        session.Session._refuse_unfinished(this, hosts, names)
        if silent.keys() & set(self.world.shape.control):
            return [*silent.values()]
        for stage in stages or STAGES:
            if stage in ("base", "storage", "ha", "opennebula"):
                silent |= self._silent(names)
                names = [name for name in names if name not in silent]
                if self.life.sabotage():
                    return [f"{stage}: a mirror is down"]
                if failed := self.world.deploy([stage], names, loaded.site.opennebula.version):
                    return failed
        return [*silent.values()]

    def _deploy_command(self, vault, login, **_):
        with site.open_site(site.read_site(self.file), vault, login) as running:
            self.life.hear("[1/1] Deploy")
            failed = self._deploy(running, held=False)
        say("\n".join(failed))
        return not failed

    def _play(self, running, _playbook, names, _option, tags, *_):
        silent = self._silent(names)
        line = running.site.opennebula.version
        for node in (self.world.nodes[name] for name in names if name not in silent):
            if tags == "upgrade_repository":
                node.repository = line
            elif tags.startswith("opennebula_frontend") and node in self.world.control:
                self.world.install(node, line)
        return [*silent.values(), *["a mirror is down"] * self.life.sabotage()]


@contextlib.contextmanager
def wired():
    """Patch b2ct and the clock, for any number of lives. It needs a process of its own."""
    with tempfile.TemporaryDirectory() as name, pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", f"{name}/state")
        wiring = Wiring(Path(name))
        with wiring.oned._http:  # never served: its thread would move the machines by itself
            wiring.connect(patch)
            yield wiring, patch
