"""Connect b2ct's commands to a simulation, replacing ssh, Ansible, restic, threads and time."""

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
from b2ct.commands import _workstation
from b2ct.commands import deploy as deploy_command
from b2ct.declarations.stages import STAGES
from b2ct.deploy import lock, locking, session, site_lock
from b2ct.errors import B2ctError
from b2ct.load import without
from b2ct.maintain import site, work
from b2ct.maintain.access import known_hosts
from b2ct.maintain.backups import archive, restic, restore_files
from b2ct.maintain.evacuation import remove
from b2ct.opennebula import oned as relay
from b2ct.remote import connection
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import packing
from b2ct.text.console import say
from b2ct.verify import clients
from tests.simulation import shell
from tests.simulation.cloud import empty_database
from tests.simulation.repository import pack_tar
from tests.simulation.sites import NEW_LINE, SiteShape, site_text
from tests.support.doubles.oned import Oned

#: A sleep advances the clock by this multiple, so that a timeout is reached after a few polls.
_SLEEP_FACTOR = 12
_USER_CLIENTS = ("XMLRPC", "FIREEDGE", "ONEFLOW", "SUNSTONE")
_ARCHIVED_FOLDERS = {"authority": ("/etc/b2ct/ca/",), "opennebula": ("/var/lib/one/", "/etc/one/")}


def patch_everywhere(patch, real, replacement):
    """Replace a function in all modules of b2ct that have imported it."""
    for name, module in list(sys.modules.items()):
        if name.startswith("b2ct") and vars(module).get(real.__name__) is real:
            patch.setattr(module, real.__name__, replacement)


def _refuse_process(*arguments, **_):
    """Refuse to start a process: the sites' addresses are made up, so no real ssh may run."""
    raise shell.UnknownCommandError(f"a simulated life starts no process: {arguments[1:2]}")


class _SynchronousExecutor(contextlib.nullcontext):
    """An executor that runs each job immediately: threads would make runs irreproducible."""

    map = staticmethod(map)

    def __init__(self, *_):
        super().__init__(self)

    def submit(self, function, *arguments, **options):
        future = Future()
        try:
            future.set_result(function(*arguments, **options))
        except B2ctError as error:
            future.set_exception(error)
        return future


class Wiring:
    """Patches b2ct, and reports each step, remote call and sleep to the current simulation."""

    def __init__(self, folder):
        self.file = folder / "site/site.yml"
        self.simulation = None
        self._is_broken = False
        self.file.parent.mkdir()
        (folder / "one_auth").write_text("oneadmin:correct-horse\n")
        self.oned = Oned(folder / "one_auth")
        self.empty_dump = empty_database(self.oned)

    @property
    def world(self):
        return self.simulation.world

    def connect(self, patch):
        """Replace everything through which b2ct reaches the outside with simulated versions."""
        self.file.write_text(site_text(SiteShape(False, False, False, NEW_LINE)))
        site.fleet(self.file, (), load.VaultOptions())  # Ansible's first start runs ldconfig
        for module in walk_packages(b2ct.maintain.__path__, "b2ct.maintain."):
            import_module(module.name)

        for real in (load.read_site, site.fleet, without.without_node):
            patch_everywhere(patch, real, self._cached_per_site_text(real))
        for real, replacement in {
            data.role_program: lambda role, _: f"+{role}",
            packing.script: lambda name: name,
            archive.from_node: self._from_node,
            restore_files.run_with_input: self._feed,
            restic.open_restic: lambda *_: self.world.repository,
            load.load_secrets: lambda *_: SimpleNamespace(oneadmin_password=None),
            known_hosts.host_key_lookup: lambda _: known_hosts.HostKeyLookup(),
            site.contained: contextlib.nullcontext,
            connection.socket_folder: lambda: contextlib.nullcontext(Path()),
            import_module("concurrent.futures").ThreadPoolExecutor: _SynchronousExecutor,
        }.items():
            patch_everywhere(patch, real, replacement)
        for owner, name, replacement in (
            (connection.NodeBackend, "run", partialmethod(partial(self._ssh))),
            (relay, "LineProgram", lambda *_: SimpleNamespace(close=lambda: None)),
            (relay.Oned, "call", partialmethod(partial(self._call_oned))),
            (verify, "find_areas", cache(verify.find_areas)),
            (verify, "verify", self._verify),
            (
                site.RunningSite,
                "check",
                partialmethod(partial(self._check, site.RunningSite.check)),
            ),
            (site.RunningSite, "deploy", lambda *arguments, **_: self._deploy(*arguments)),
            (site.RunningSite, "compare_settings", lambda _: []),
            (site.RunningSite, "play", partialmethod(partial(self._play))),
            (deploy_command, "deploy", self._deploy_command),
            (remove, "_prune_leftovers", lambda *_: []),
            (lock, "hold", lambda *_: contextlib.nullcontext()),
            (site_lock, "hold", lambda *_: contextlib.nullcontext("")),
            (locking, "warn_of_other_run", lambda *_: None),
            (work, "say", self._on_progress),
            (_workstation, "require_setpriv", lambda: None),
            *((clients, name, f"client_{name}") for name in _USER_CLIENTS),
            (time, "sleep", lambda seconds: self.simulation.pause(seconds * _SLEEP_FACTOR)),
            (time, "time", lambda: self.world.now),
            (time, "monotonic", lambda: self.world.now),
            (time, "time_ns", lambda: int(self.world.now * 1e9)),
            (secrets, "token_hex", lambda size: self.simulation.rng.randbytes(size).hex()),
            (subprocess.Popen, "__init__", _refuse_process),
            (os, "fork", _refuse_process),
            (sys, "argv", ["b2ct"]),
        ):
            patch.setattr(owner, name, replacement)

    def _on_progress(self, text):
        self.simulation.on_progress(text)

    def _cached_per_site_text(self, real):
        """Cache a function by the text of site.yml: loading a site is slower than a whole run."""
        cached = cache(lambda _, *arguments: real(*arguments))
        return lambda *words: cached(self.file.read_text(), *words)

    def _run_on_node(self, name, script, stdin=""):
        """Simulate a script on a node; return its exit code (255 if ssh fails) and output."""
        world = self.world
        self.simulation.on_contact(script, world.nodes[name])
        node = world.nodes[name]
        if ssh_error := "No route to host" if world.no_route else node.ssh_error:
            return 255, f"ssh: connect to host {name} port 22: {ssh_error}"
        if "+" in script and "@@" not in script and self.simulation.take_program_failure():
            return 1, "No space left on device"
        code, text = shell.run_script(world, node, script, stdin)
        return code, "Timeout, server not responding." if code == 255 else text

    def _ssh(self, backend, script, feed=""):
        """Replace ``NodeBackend.run``; the last digit of the address identifies the node."""
        names = (*self.world.shape.control, "node1", "node2", "node3")
        code, text = self._run_on_node(names[int(backend.hostname[-1])], script, feed)
        if code == 255:
            raise connection.NotReachableError(text)
        return SimpleNamespace(rc=code, stdout=text, stderr="")

    def _feed(self, _running, name, action, script, chunks):
        """Replace the restore's upload: run a script on a node with ``chunks`` as stdin."""
        code, text = self._run_on_node(name, script, b"".join(chunks))
        if code:
            raise B2ctError(f"{name}: cannot {action}: {text}")
        return text

    def _from_node(self, _hosts, name, description, script):
        """Replace the backup's download: yield a tar archive of the node's simulated files."""
        part = script.split()[-1]
        code, text = self._run_on_node(name, "true" if part in _ARCHIVED_FOLDERS else script)
        files = self.world.nodes[name].files
        prefixes = _ARCHIVED_FOLDERS.get(part, text)
        selected = {file: files[file] for file in files if file.startswith(prefixes)}
        if code or not selected:
            raise archive.TarError(
                name, description, code or 2, text or "No such file or directory"
            )
        yield pack_tar(selected)

    def _call_oned(self, oned, method, *arguments):
        """Replace ``Oned.call``: call the oned double, if its node is reachable and oned runs."""
        world = self.world
        self.simulation.on_contact(method, world.nodes[oned.name])
        node = world.nodes[oned.name]
        if world.no_route or node.ssh_error:
            oned._require_reachable()
        if "opennebula" not in node.active:
            raise B2ctError(f"{oned.name}: Connection refused", "look there: systemctl status")
        succeeded, value = world.cloud.call(method, *arguments)
        if not succeeded:
            raise relay.RefusedError(value)
        return value

    def _unreachable(self, names):
        """Return the ssh error of each unreachable node among ``names``, by node name."""
        results = {name: self._run_on_node(name, "true") for name in names}
        return {name: f"{name}: {text}" for name, (code, text) in results.items() if code}

    def _verify(self, _site, fleet, areas, *_, **__):
        """Replace ``b2ct verify``: derive the failed checks from the simulated world.

        It also notes in ``_is_broken`` whether the site itself is at fault, so that ``_check`` can
        judge b2ct's reaction. External problems that helper services report do not count.
        """
        names = [target.name for target in fleet.targets]
        services = self.simulation.services
        unreachable = self._unreachable(names)
        failures = [*unreachable.values()] or self.world.failing_checks(names)
        area = verify.CONNECTION if unreachable else "system"
        failed = [
            verify.Check(
                name, area, "test_no_unit_has_failed", "runs", verify.Outcome.FAILED, 0, 0, reason
            )
            for name, _, reason in (failure.partition(": ") for failure in failures)
        ]
        areas_by_name = {known_area.name: known_area for known_area in areas}
        for name in names if services else ():
            failed += services.failed_checks(name, areas_by_name)
        self._is_broken = bool(failures or (services and services.has_crashed_on(names)))
        return SimpleNamespace(checks=failed, failed=failed)

    def _check(self, real_check, running, *arguments):
        """Run b2ct's real health check of a step, and record a violation if its verdict is wrong.

        A step must be stopped exactly if the site is really broken, as noted by ``_verify``.
        """
        problems = real_check(running, *arguments)
        if problems and not self._is_broken:
            self.world.violations.append(
                f"a step is stopped although the site works: {problems[0]}"
            )
        if self._is_broken and not problems:
            self.world.violations.append("a step goes on although the site is broken")
        return problems

    def _deploy(self, running, stages=(), names=(), *, held=True):
        """Replace Ansible: apply the stages to the reachable nodes, and return the failures.

        b2ct's real refusal to deploy during an unfinished operation still applies. Nothing is
        deployed if one of the selected control nodes is unreachable.
        """
        loaded = site.read_site(self.file)
        self.world.listed = list(loaded.site.nodes)
        unreachable = self._unreachable(names := names or tuple(loaded.site.nodes))
        names = [name for name in names if name not in unreachable]
        connections = running.hosts.connections
        hosts = RemoteHosts(
            loaded.site, {name: connections[name] for name in loaded.site.nodes}, Path()
        )
        fake_session = SimpleNamespace(loaded=loaded, held=held)
        session.Session._refuse_unfinished(fake_session, hosts, names)
        if unreachable.keys() & set(self.world.shape.control):
            return [*unreachable.values()]
        for stage in stages or STAGES:
            if stage in ("base", "storage", "ha", "opennebula"):
                unreachable |= self._unreachable(names)
                names = [name for name in names if name not in unreachable]
                if self.simulation.take_program_failure():
                    return [f"{stage}: a mirror is down"]
                if failed := self.world.deploy([stage], names, loaded.site.opennebula.version):
                    return failed
        return [*unreachable.values()]

    def _deploy_command(self, vault, login, **_):
        """Replace the body of ``b2ct deploy``, and return whether it succeeded."""
        with site.open_site(site.read_site(self.file), vault, login) as running:
            self.simulation.on_progress("[1/1] Deploy")
            failed = self._deploy(running, held=False)
        say("\n".join(failed))
        return not failed

    def _play(self, running, _playbook, names, _option, tags, *_):
        """Replace a tagged playbook run, and return the failures.

        Depending on ``tags``, it switches the package repository or installs the front-end.
        """
        unreachable = self._unreachable(names)
        line = running.site.opennebula.version
        for node in (self.world.nodes[name] for name in names if name not in unreachable):
            if tags == "upgrade_repository":
                node.repository = line
            elif tags.startswith("opennebula_frontend") and node in self.world.control:
                self.world.install(node, line)
        return [
            *unreachable.values(),
            *["a mirror is down"] * self.simulation.take_program_failure(),
        ]


@contextlib.contextmanager
def patched_b2ct():
    """Patch b2ct and the clock, for any number of runs. Use it in a separate process only."""
    with tempfile.TemporaryDirectory() as name, pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", f"{name}/state")
        wiring = Wiring(Path(name))
        with wiring.oned._http:  # not served: its thread would advance the VMs by itself
            wiring.connect(patch)
            yield wiring, patch
