"""ansible-playbook, tuned, and able to make up for what earlier runs left unfinished.

The first argument is a folder with ``unfinished.json``; the others are Ansible's.
"""

import json
import os
import sys
import time
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

from b2ct.data import collection_folder
from b2ct.deploy import catch_up, own_playbooks
from b2ct.system.gc_tuning import collect_rarely

#: Ansible forks for each task and host, and each of these processes would import them again.
_IMPORTED_ONCE = (
    *(f"ansible.plugins.filter.{name}" for name in ("core", "mathstuff", "urls")),
    *(f"ansible.plugins.test.{name}" for name in ("core", "files", "mathstuff")),
    *("b2ct.inventory", "b2ct.render.debian.network", "b2ct.render.el.network_files"),
)
#: From so many processors on, Mitogen's way to bind processes to them leaves enough for tasks.
_MANY = 4

if __name__ == "__main__":
    collect_rarely()
    # The command comes first, because it prepares the locale and the display.
    command = import_module("ansible.cli.playbook")
    for name in _IMPORTED_ONCE:
        import_module(name)
    # It would look for results a thousand times a second, and for a free fork ten times as often:
    # that takes a whole core if there are more hosts than forks.
    patient = vars(time) | {"sleep": lambda seconds: time.sleep(max(seconds, 0.01))}
    for name in ("ansible.plugins.strategy", "ansible.plugins.strategy.free"):
        vars(import_module(name))["time"] = SimpleNamespace(**patient)
    # With two or three processors, Mitogen keeps one for a process that is mostly idle.
    if "mitogen" in os.environ.get("ANSIBLE_STRATEGY", "") and (os.cpu_count() or 1) < _MANY:
        affinity = import_module("ansible_mitogen.affinity")
        vars(affinity)["policy"] = affinity.Policy()
    # Before ansible-core 2.19, no_log also hides a module's warnings.
    results = vars(import_module("ansible.executor.task_result"))
    results["_PRESERVE"] = {*results["_PRESERVE"], "warnings"}
    if unfinished := json.loads(Path(sys.argv[1], "unfinished.json").read_text()):
        catch_up.install(unfinished)
    if site := os.environ.get(own_playbooks.WATCH):
        ours = [str(collection_folder(name)) for name in ("meta", "playbooks", "plugins", "roles")]
        own_playbooks.watch(site, [sys.argv[1], *ours])
    command.main(["ansible-playbook", *sys.argv[2:]])
