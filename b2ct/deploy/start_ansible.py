"""Start ansible-playbook, tuned for speed and patched to catch up on unfinished runs.

The first argument is a directory with ``unfinished.json``; the others are passed to Ansible.
"""

import contextlib
import os
import sys
from importlib import import_module
from pathlib import Path

from b2ct.data import collection_folder
from b2ct.deploy import ansible_patches, catch_up, own_playbooks
from b2ct.system.gc_tuning import collect_rarely

#: Import these before Ansible forks for each task and host, or every fork would import them again.
_PRELOADED_MODULES = (
    "ansible.module_utils._internal._json._profiles._module_legacy_m2c",
    "ansible.plugins.action.copy",
    "ansible.plugins.action.normal",
    "b2ct.inventory",
)
#: With at least this many CPUs, Mitogen's CPU pinning leaves enough of them for tasks.
_MIN_CPUS_FOR_PINNING = 4

if __name__ == "__main__":
    collect_rarely()
    # Import the CLI first, because it sets up the locale and the display.
    playbook_cli = import_module("ansible.cli.playbook")
    for name in _PRELOADED_MODULES:
        with contextlib.suppress(ModuleNotFoundError):
            import_module(name)
    ansible_patches.poll_less_often()
    ansible_patches.keep_warnings()
    if (
        "mitogen" in os.environ.get("ANSIBLE_STRATEGY", "")
        and (os.cpu_count() or 1) < _MIN_CPUS_FOR_PINNING
    ):
        ansible_patches.use_all_processors()
    catch_up.install(Path(sys.argv[1], "unfinished.json"))
    if site_dir := os.environ.get(own_playbooks.WATCH_ENV_VAR):
        collection_dirs = [
            str(collection_folder(name)) for name in ("meta", "playbooks", "plugins", "roles")
        ]
        # b2ct has put a link to its collection first on Ansible's path.
        collection_dirs.append(import_module("ansible.constants").COLLECTIONS_PATHS[0])
        own_playbooks.report_outside_reads(site_dir, [sys.argv[1], *collection_dirs])
    playbook_cli.main(["ansible-playbook", *sys.argv[2:]])
