"""Every command says whether it changes the nodes; those that do are refused during another run."""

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

#: The commands that take the lock, with what they need after SITE.
LOCKING = {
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
#: Why the others do not.
NOT_LOCKING = {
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
    "it is urgent, and no deployment undoes it": "user ban",
    "it works on the lab's machines; what it deploys there takes their lock": """
        rehearse, lab cable, lab disk, lab down, lab freeze, lab image, lab inventory,
        lab power, lab ssh, lab status, lab up
    """,
    "it does not log in to the nodes": """
        new, check, show, schema, kickstart, base add, base fetch, base list, base remove,
        base verify, image build, image import, image list, image publish, image revoke,
        iso build, iso inspect, iso verify, usb image, usb inspect, usb list, usb write, oemdrv,
        backups, discover, vault create, vault edit, vault encrypt, vault rekey, vault view,
        backup list, vpn handover, workers send-image
    """,
}


def commands(group: click.Group, *above: str) -> Iterator[str]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, *above, name)
        if command.params or not isinstance(command, click.Group):
            yield " ".join([*above, name])


def test_each_command_says_whether_it_locks() -> None:
    others = [name.strip() for names in NOT_LOCKING.values() for name in names.split(",")]
    assert sorted(commands(main)) == sorted([*LOCKING, *others]), "see b2ct.deploy.session.locked"


@pytest.mark.slow
@pytest.mark.parametrize("name", LOCKING)
def test_it_is_refused_while_a_run_from_another_folder_holds_the_lock(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unlocked(*_: object, **__: object) -> None:
        raise AssertionError("it works on the nodes without the lock")

    # The nodes are this machine.
    monkeypatch.setattr("b2ct.deploy.playbook.AnsibleProcess.__init__", unlocked)
    monkeypatch.setattr("b2ct.remote.connection.NodeBackend.run", unlocked)
    monkeypatch.setenv("B2CT_LOCK_FILE", str(tmp_path / "lock"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    (site / "group_vars/all.yml").write_text("{ansible_connection: local, ansible_become: false}")
    shutil.copy(EXAMPLE / "vault.yml", site)
    mirror = "raid: 1\n      count: 2\n      rule: {type: nvme"
    example = (EXAMPLE / "site.yml").read_text().replace("rule: {type: nvme", mirror)
    (site / "site.yml").write_text(PAIR if "ha " in name else example)
    here = Connection("localhost", local=True, become=False)
    words = [*name.split(), str(site), *LOCKING[name].split(), "--vault-password-file", PASSWORD]
    with site_lock.hold(load_site(site), lambda _: here, tmp_path):
        done = CliRunner().invoke(main, words, catch_exceptions=False)
    assert done.exit_code == 2, done.output
    assert "another run is changing the nodes of this site" in done.stderr


def test_the_table_of_unfinished_work_has_each_command_that_locks() -> None:
    named = {"san" if name.startswith("san ") else name for name in LOCKING}
    assert named == unfinished.COMMANDS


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
