"""Give Slurm's accounting the groups, shares and users of site.yml, and print each change.

It changes only what differs, so Slurm remembers what each group has used. Accounts whose
organization is not b2ct are left alone. With --check it changes nothing.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

from ..commands import capture
from ..user_text import printable

SETTINGS = "/etc/b2ct/batch/shares.json"
ORGANIZATION = "b2ct"


def run(*argv: str) -> "list[list[str]]":
    """Run a Slurm command, and return its output as rows split at ``|``; exit on failure."""
    result = capture(argv)
    if result.returncode:
        sys.exit(f"{' '.join(argv)}: {printable((result.stderr + result.stdout).strip())}")
    return [line.split("|") for line in result.stdout.splitlines()]


def sacctmgr_show(kind: str, columns: str) -> "list[list[str]]":
    """Return the rows of ``sacctmgr show`` for a kind of entity."""
    return run("sacctmgr", "--noheader", "--parsable2", "show", kind, f"format={columns}")


def needed_changes(shares: "dict[str, int]", groups: "dict[str, str]") -> "Iterator[str]":
    """Yield the sacctmgr commands that make Slurm's accounting match the settings.

    ``shares`` maps each group to its fair share, and ``groups`` maps each user to a group.
    """
    associations = {
        (row[0], row[1]): row[2] for row in sacctmgr_show("association", "account,user,share")
    }
    if not associations:
        sys.exit("the controller has not registered with slurmdbd; see: journalctl -u slurmctld")
    managed_accounts = {
        name
        for name, organization in sacctmgr_show("account", "account,organization")
        if organization == ORGANIZATION
    }
    default_accounts = {row[0]: row[1] for row in sacctmgr_show("user", "user,defaultaccount")}
    for group, share in shares.items():
        if (group, "") not in associations:
            yield f"add account name={group} organization={ORGANIZATION} fairshare={share}"
        elif associations[group, ""] != str(share):
            yield f"modify account where name={group} set fairshare={share}"
    for user, group in groups.items():
        if (group, user) not in associations:
            yield f"add user name={user} account={group}"
        if default_accounts.get(user, group) != group:
            yield f"modify user where name={user} set defaultaccount={group}"
    # Keep associations and accounts that have jobs: the jobs could not run without them.
    job_owners = run("squeue", "--all", "--noheader", "--format=%a|%u")
    for group, user in associations:
        if user and group in managed_accounts and groups.get(user) != group:
            if [group, user] in job_owners:
                print(f"{user} has jobs in {group}; deploy again after them", file=sys.stderr)
            else:
                yield f"delete user where name={user} account={group}"
    for group in sorted(managed_accounts - set(shares) - {row[0] for row in job_owners}):
        yield f"delete account where name={group}"


def main() -> None:
    """Print the needed changes, and apply them unless --check is given."""
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit(__doc__)
    settings = json.loads(Path(SETTINGS).read_text(encoding="utf-8"))
    for change in needed_changes(settings["shares"], settings["groups"]):
        print(change)
        if not sys.argv[1:]:
            run("sacctmgr", "--immediate", *change.split())
