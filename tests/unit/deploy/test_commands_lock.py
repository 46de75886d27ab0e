"""Every command is listed as locking or not; locking ones are refused during another run."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy import site_lock, unfinished
from b2ct.load import VaultOptions, load_site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Login, connection_lookup
from tests.support.deploy.fixtures import EXAMPLE, PASSWORD
from tests.support.sites.ha import SITE as PAIR

#: The commands that take the site lock, with the arguments that they need after SITE.
LOCKING_COMMANDS = {
    "deploy": "cache1",
    "install": "node3",
    "disk replace": "node1",
    "node drain": "node1",
    "node resume": "node1",
    "node remove": "node1",
    "rotate": "oneadmin",
    "user unban": "ada",
    "update": "",
    "give-up": "",
    "upgrade": "",
    "evacuate": "hall",
    "shutdown": "--consent",
    "startup": "",
    "backup": "",
    "restore": "",
    "prune": "--consent",
    "san check": "",
    "san grow": "",
    "ha switch": "",
    "ha drill": "",
    "fence test": "--consent",
    "database restore": "a.sql.gz --consent",
}
#: The commands that take no lock, grouped by the reason.
LOCK_FREE_BY_REASON = {
    "it only reads from the nodes": """
        plan, status, ha status, san status, fence status, support-bundle,
        workers handover, workers probe, image capture, user list, usage, idle,
        database list
    """,
    "it changes only a virtual machine of its own, as any user of the cloud may": """
        verify, vm try, workers check
    """,
    "it only makes images and templates, as any user of the cloud may": "vm import, vm export",
    "it only makes an image that site.yml does not name": "image endorse",
    "it only fills caches, as the start of a machine does": "image stage",
    "it waits without the lock; its deployment takes it": "up",
    "it is urgent, and no deployment undoes it": "user ban",
    "it works on the lab's machines; what it deploys there takes their lock": """
        rehearse, lab cable, lab disk, lab down, lab freeze, lab image, lab inventory,
        lab power, lab ssh, lab status, lab up
    """,
    "it does not log in to the nodes": """
        new, check, show, schema, kickstart, base add, base fetch, base list, base remove,
        base verify, image build, image import, image list, image publish, image revoke,
        iso build, iso inspect, iso verify, usb create, usb image, usb inspect, usb list,
        usb write, oemdrv, discover,
        vault create, vault edit, vault encrypt, vault rekey, vault view,
        backup list, vpn handover, workers send-image
    """,
}


def command_names(group: click.Group, *parents: str) -> Iterator[str]:
    """Yield the full name of each command below a click group, such as ``node drain``."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from command_names(command, *parents, name)
        if command.params or not isinstance(command, click.Group):
            yield " ".join([*parents, name])


def test_every_command_is_listed_as_locking_or_lock_free() -> None:
    lock_free = [
        name.strip() for names in LOCK_FREE_BY_REASON.values() for name in names.split(",")
    ]
    assert sorted(command_names(main)) == sorted([*LOCKING_COMMANDS, *lock_free]), (
        "see b2ct.deploy.locking.locked"
    )


@pytest.mark.slow
@pytest.mark.parametrize("command", LOCKING_COMMANDS)
def test_command_is_refused_while_run_from_other_folder_holds_lock(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The test holds the lock on the nodes, as an admin with another copy of the site would."""

    def fail_on_node_access(*_: object, **__: object) -> None:
        raise AssertionError("it works on the nodes without the lock")

    # All nodes are the local host.
    monkeypatch.setattr("b2ct.deploy.playbook.AnsibleProcess.__init__", fail_on_node_access)
    monkeypatch.setattr("b2ct.remote.connection.NodeBackend.run", fail_on_node_access)
    monkeypatch.setenv("B2CT_LOCK_FILE", str(tmp_path / "lock"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    (site / "group_vars/all.yml").write_text("{ansible_connection: local, ansible_become: false}")
    shutil.copy(EXAMPLE / "vault.yml", site)
    mirror = "raid: 1\n      count: 2\n      rule: {type: nvme"
    example = (EXAMPLE / "site.yml").read_text().replace("rule: {type: nvme", mirror)
    (site / "site.yml").write_text(PAIR if "ha " in command else example)
    local_connection = Connection("localhost", local=True, become=False)
    argv = [
        *command.split(),
        str(site),
        *LOCKING_COMMANDS[command].split(),
        "--vault-password-file",
        PASSWORD,
    ]
    with site_lock.hold(load_site(site), lambda _: local_connection, tmp_path):
        result = CliRunner().invoke(main, argv, catch_exceptions=False)
    assert result.exit_code == 2, result.output
    assert "another run is changing the nodes of this site" in result.stderr


def test_unfinished_operations_table_lists_every_locking_command() -> None:
    """``unfinished.COMMANDS`` has the commands that are checked against unfinished operations.

    All `san` commands share one entry.
    """
    expected = {"san" if name.startswith("san ") else name for name in LOCKING_COMMANDS}
    assert expected == unfinished.COMMANDS


def test_the_lock_does_not_ask_for_the_vault_password_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A command reads the inventory once for itself, and once for the lock."""
    answers = [Path(PASSWORD).read_text().strip(), "asked again"]
    monkeypatch.setattr("ansible.utils.display.Display.prompt", lambda *_, **__: answers.pop(0))
    options = VaultOptions(ask=True)
    for _ in range(2):
        connection_lookup(EXAMPLE / "site.yml", options, Login())
    assert answers == ["asked again"]
