"""`b2ct install` through an emulated board, in front of a virtual server, up to a login."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from click.testing import CliRunner
from pydantic import SecretStr

from b2ct.bmc import isos
from b2ct.cli import main
from b2ct.lab.qemu import SPEEDUP_ARGUMENTS
from b2ct.load import Secrets
from tests.boot.installer import blank_disk, digest
from tests.boot.qemu import Drive, Machine, free_port
from tests.boot.ssh import Ssh
from tests.support.doubles.fake_bmc import PASSWORD, USER, emulated_bmcs
from tests.support.installers.image_install import STORE, site_text, ssh_key
from tests.support.installers.vm_install import FIRST_MAC, TARGET, machine_spec, public
from tests.support.waiting import until

__all__ = ["ssh_key"]
pytestmark = [pytest.mark.boot, pytest.mark.install]


def test_from_the_board_to_ssh(tmp_path: Path, ssh_key: Path, monkeypatch) -> None:
    port = free_port()
    over = Event()
    other = blank_disk(tmp_path / "other.img", 16)
    disks = (
        Drive(other, "virtio", serial="WRONG01", keep_writes=True),
        Drive(blank_disk(tmp_path / "own.img", 16), "virtio", serial=TARGET, keep_writes=True),
    )
    before = digest(other)

    def server(cd: Path) -> None:
        """Start from the CD once, as a firmware does; a board's virtual CD is a USB device."""
        virtual = ("-device", "qemu-xhci,id=board", "-device", "usb-bot,id=bot,bus=board.0")
        virtual += ("-drive", f"if=none,id=cd,format=raw,media=cdrom,readonly=on,file={cd}")
        virtual += ("-device", "scsi-cd,bus=bot.0,drive=cd,bootindex=0")
        for name, extra in (("installer", virtual), ("installed", ())):
            spec = dataclasses.replace(
                machine_spec(name, disks, port),
                firmware="uefi",
                efi_variables=tmp_path / "efi-variables.fd",
                extra=extra,
            )
            # The cards lead to the forwarded port only.
            cards = tuple(dataclasses.replace(one, restrict=True) for one in spec.networks)
            with Machine(dataclasses.replace(spec, networks=cards), tmp_path) as machine:
                machine.qmp("set_link", name="net1", up=False)
                until("its end", lambda m=machine: m.ended() or over.is_set(), 7200, 0.5)
            if over.is_set():
                return

    monkeypatch.setenv("B2CT_BASE_DIR", str(STORE))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    faster = functools.partial(isos.MediumRequest, kernel_arguments=SPEEDUP_ARGUMENTS["tcg"])
    monkeypatch.setattr(isos, "MediumRequest", faster)
    secrets = Secrets("lab", bmc_passwords={"server1": SecretStr(PASSWORD)})
    monkeypatch.setattr("b2ct.commands.install.load_secrets", lambda *_: secrets)
    # It would end the virtual server, which this process starts while the command runs.
    monkeypatch.setattr("b2ct.system.process.contained", contextlib.nullcontext)
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    known = tmp_path / "known_hosts"
    known.write_text(f"[127.0.0.1]:{port} {public(ssh_key)}\n")  # the key of an earlier system
    login = {
        "ansible_host": "127.0.0.1",
        "ansible_port": port,
        "ansible_user": "ada",
        "ansible_ssh_private_key_file": str(ssh_key),
        "ansible_ssh_common_args": f"-o UserKnownHostsFile={known} -o StrictHostKeyChecking=yes",
        "precheck_memory_mb": 0,  # the VM is smaller than a server
    }
    (site / "group_vars/all.yml").write_text(json.dumps(login))
    with contextlib.ExitStack() as stack:
        boards = stack.enter_context(emulated_bmcs(tmp_path / "boards", {"server1": FIRST_MAC}))
        pool = stack.enter_context(ThreadPoolExecutor(1))
        stack.callback(over.set)
        starts = []
        boards.on_power = lambda _, on, cd: starts.append(pool.submit(server, cd))
        board = f'{{url: "{boards.url}", user: {USER}, fingerprint: "{boards.fingerprint}"}}'
        text = site_text("http://mirror.example.org/debian", public(ssh_key))
        (site / "site.yml").write_text(
            text.replace("  server1:\n", f"  server1:\n    board: {board}\n")
        )

        done = CliRunner().invoke(main, ["install", str(site), "server1", "--json"])
        print(done.output)
        assert done.exit_code == 0, [start.done() and start.exception() for start in starts]
        (node,) = json.loads(done.stdout)["nodes"]
        key = Ssh(ssh_key, port).run("ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub")
        assert node["result"] == "installed" and node["host_key"] == key.split()[1]
        assert len(starts) == 1 and boards.cd("server1") == ""
        assert known.read_text().count("\n") == 1

        again = CliRunner().invoke(main, ["install", str(site), "server1"])
        assert again.exit_code == 2 and "it is installed" in again.stderr
    assert digest(other) == before
