"""Whether the nodes have room for an upgrade of OpenNebula, and for the way back."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from b2ct.maintain.site import RunningSite
from b2ct.model import HaService, Role
from b2ct.remote.liveness import not_asked
from b2ct.text.console import human_size

#: For logs, marks and the packages' own database, on each file system.
_RESERVE: Final = 100 * 2**20
#: ``need FOLDER KIB`` prints device, free blocks, their size, KiB and folder.
_NEED: Final = Path(__file__).with_name("upgrade_space.sh").read_text("utf-8")
_OLD_PACKAGES: Final = "need /var/backups/b2ct $((size / 2))"
#: A migration copies tables. A roll-back keeps the database that it replaces.
_SQLITE: Final = (
    "size=$(kib /var/lib/one/one.db); need /var/backups/b2ct $size; need /var/lib/one $((size * 2))"
)
_MARIADB: Final = (
    "data=$(mariadb --batch --skip-column-names --execute 'SELECT @@datadir') &&"
    ' size=$(kib "$data/"{name}) && need {dumps} $size && need "${{data:-/var/lib/mysql}}" $size'
)


def lacks_room(running: RunningSite, names: Sequence[str], front: str) -> Iterator[str]:
    """Say where room is missing. New packages are taken to be as large as the installed ones."""
    site = running.site
    scripts = {name: [_NEED] for name in names}
    for name in set(names) & set(site.with_role(Role.CONTROL)):
        scripts[name].append(_OLD_PACKAGES)
    variables = running.targets[front].variables
    if front in names and variables["opennebula_frontend_db_backend"] == "sqlite":
        scripts[front].append(_SQLITE)
    elif front in names:
        database = shlex.quote(variables["opennebula_frontend_db_name"])
        # A pair that moves the database runs it on its active node only.
        is_moved = site.ha and HaService.MARIADB in site.ha.services
        for name in [front] if is_moved else site.database_nodes:
            dumps = running.targets[name].variables.get(
                "mariadb_backup_folder", "/var/backups/b2ct"
            )
            asked = _MARIADB.format(name=database, dumps=shlex.quote(dumps))
            scripts.setdefault(name, [_NEED]).append(asked)
    joined = {name: "\n".join(parts) for name, parts in scripts.items()}
    for name, answer in running.hosts.run_each(joined).items():
        if answer.code != 0:
            yield not_asked(name, answer)
        else:
            yield from _space_shortages(name, answer.text)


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
        total_bytes = _RESERVE + sum(size for size, _, _ in needs)
        if total_bytes > free_bytes:
            yield (
                f"{node} has {human_size(free_bytes)} free for {folder}; the upgrade and its"
                f" rollback need {human_size(total_bytes)} on that file system"
            )
