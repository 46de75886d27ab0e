"""Whether the nodes have room for an upgrade of OpenNebula, and for the way back."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from b2ct.maintain.site import RunningSite
from b2ct.model import HaService, Role
from b2ct.remote.life import not_asked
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
            continue
        needs: dict[str, list[tuple[int, int, str]]] = defaultdict(list)
        for device, blocks, size, kib, folder in (
            it.split(None, 4) for it in answer.text.splitlines()
        ):
            needs[device].append((int(kib) * 1024, int(blocks) * int(size), folder))
        for own in needs.values():
            _, free, folder = max(own)
            if (needed := _RESERVE + sum(one[0] for one in own)) > free:
                yield (
                    f"{name} has {human_size(free)} free for {folder}; the upgrade and its rollback"
                    f" need {human_size(needed)} on that file system"
                )
