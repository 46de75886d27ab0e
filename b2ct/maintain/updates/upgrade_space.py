"""Check that the nodes have the disk space for an OpenNebula upgrade and its rollback."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from b2ct.maintain.site import RunningSite
from b2ct.model import HaService, Role
from b2ct.remote.liveness import query_failure_message
from b2ct.text.console import human_size

#: Kept free on each file system, for logs, state files and the package database.
_RESERVE_BYTES: Final = 100 * 2**20
#: Defines ``need FOLDER KIB``, which prints device, free blocks, block size, KiB and folder.
_SPACE_SCRIPT: Final = Path(__file__).with_name("upgrade_space.sh").read_text("utf-8")
_OLD_PACKAGES: Final = "need /var/backups/b2ct $((size / 2))"
#: A migration copies tables. A roll-back keeps the database that it replaces.
_SQLITE: Final = (
    "size=$(kib /var/lib/one/one.db); need /var/backups/b2ct $size; need /var/lib/one $((size * 2))"
)
_MARIADB: Final = (
    "data=$(mariadb --batch --skip-column-names --execute 'SELECT @@datadir') &&"
    ' size=$(kib "$data/"{name}) && need {dumps} $size && need "${{data:-/var/lib/mysql}}" $size'
)


def upgrade_space_problems(
    running: RunningSite, names: Sequence[str], frontend: str
) -> Iterator[str]:
    """Yield a problem for each file system that is too full for the upgrade.

    The new packages are assumed to be as large as the installed ones. Control nodes also keep the
    old packages for a rollback, and the database needs space for its dump and its migration.
    """
    site = running.site
    scripts = {name: [_SPACE_SCRIPT] for name in names}
    for name in set(names) & set(site.with_role(Role.CONTROL)):
        scripts[name].append(_OLD_PACKAGES)
    variables = running.targets[frontend].variables
    if frontend in names and variables["opennebula_frontend_db_backend"] == "sqlite":
        scripts[frontend].append(_SQLITE)
    elif frontend in names:
        database = shlex.quote(variables["opennebula_frontend_db_name"])
        # If the database fails over with the HA pair, it runs only on the active node.
        database_fails_over = site.ha and HaService.MARIADB in site.ha.services
        for name in [frontend] if database_fails_over else site.database_nodes:
            dump_folder = running.targets[name].variables.get(
                "mariadb_backup_folder", "/var/backups/b2ct"
            )
            mariadb_script = _MARIADB.format(name=database, dumps=shlex.quote(dump_folder))
            scripts.setdefault(name, [_SPACE_SCRIPT]).append(mariadb_script)
    joined = {name: "\n".join(parts) for name, parts in scripts.items()}
    for name, result in running.hosts.run_each(joined).items():
        if result.code != 0:
            yield query_failure_message(name, result)
        else:
            yield from _space_shortages(name, result.text)


def _space_shortages(node: str, output: str) -> Iterator[str]:
    """Sum a node's ``need`` lines per device, and yield a problem for each that is too full."""
    needs_by_device: dict[str, list[tuple[int, int, str]]] = defaultdict(list)
    for line in output.splitlines():
        device, free_blocks, block_size, needed_kib, folder = line.split(None, 4)
        needed_bytes = int(needed_kib) * 1024
        free_bytes = int(free_blocks) * int(block_size)
        needs_by_device[device].append((needed_bytes, free_bytes, folder))
    for needs in needs_by_device.values():
        # The message names the folder that needs the most space.
        _, free_bytes, folder = max(needs)
        total_bytes = _RESERVE_BYTES + sum(size for size, _, _ in needs)
        if total_bytes > free_bytes:
            yield (
                f"{node} has {human_size(free_bytes)} free for {folder}; the upgrade and its"
                f" rollback need {human_size(total_bytes)} on that file system"
            )
