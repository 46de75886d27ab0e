"""`b2ct install` installs a QEMU server through an emulated BMC, up to an SSH login."""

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
from tests.boot.installer import blank_disk, sparse_file_digest
from tests.boot.qemu import Drive, QemuVm, free_port
from tests.boot.ssh import Ssh
from tests.support.doubles.fake_bmc import PASSWORD, USER, emulated_bmcs
from tests.support.installers.image_install import IMAGE_STORE, site_text, ssh_key
from tests.support.installers.vm_install import (
    FIRST_MAC,
    TARGET_SERIAL,
    read_public_key,
    server_spec,
)
from tests.support.waiting import until

__all__ = ["ssh_key"]
pytestmark = [pytest.mark.boot, pytest.mark.install]


def test_install_through_bmc_ends_with_ssh_login(
    tmp_path: Path, ssh_key: Path, monkeypatch
) -> None:
    """`b2ct install` boots a server from its BMC's virtual CD, and ends with a working SSH login.

    Powering on the emulated BMC starts the QEMU server. Afterwards the CD is ejected, the new host
    key has replaced the old in known_hosts, and the other disk is unchanged. A second run is
    refused, because the server is installed.
    """
    port = free_port()
    test_finished = Event()
    decoy_disk = blank_disk(tmp_path / "other.img", 16)
    disks = (
        Drive(decoy_disk, "virtio", serial="WRONG01", keep_writes=True),
        Drive(
            blank_disk(tmp_path / "own.img", 16), "virtio", serial=TARGET_SERIAL, keep_writes=True
        ),
    )
    decoy_digest = sparse_file_digest(decoy_disk)

    def run_server(cd: Path) -> None:
        """Boot the virtual CD (a USB device) once, then the installed disk, as firmware does."""
        virtual_cd = ("-device", "qemu-xhci,id=board", "-device", "usb-bot,id=bot,bus=board.0")
        virtual_cd += ("-drive", f"if=none,id=cd,format=raw,media=cdrom,readonly=on,file={cd}")
        virtual_cd += ("-device", "scsi-cd,bus=bot.0,drive=cd,bootindex=0")
        for name, extra in (("installer", virtual_cd), ("installed", ())):
            spec = dataclasses.replace(
                server_spec(name, disks, port),
                firmware="uefi",
                efi_variables=tmp_path / "efi-variables.fd",
                extra=extra,
            )
            # The NICs can reach only the forwarded port.
            nics = tuple(dataclasses.replace(nic, restrict=True) for nic in spec.networks)
            with QemuVm(dataclasses.replace(spec, networks=nics), tmp_path) as vm:
                vm.qmp("set_link", name="net1", up=False)
                until(
                    "its end", lambda guest=vm: guest.ended() or test_finished.is_set(), 7200, 0.5
                )
            if test_finished.is_set():
                return

    monkeypatch.setenv("B2CT_BASE_DIR", str(IMAGE_STORE))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    fast_request = functools.partial(isos.MediumRequest, kernel_arguments=SPEEDUP_ARGUMENTS["tcg"])
    monkeypatch.setattr(isos, "MediumRequest", fast_request)
    secrets = Secrets("lab", bmc_passwords={"server1": SecretStr(PASSWORD)})
    monkeypatch.setattr("b2ct.commands.install.load_install_secrets", lambda *_: secrets)
    # ``contained`` would kill the QEMU server, which this process starts while the command runs.
    monkeypatch.setattr("b2ct.system.process.contained", contextlib.nullcontext)
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    known_hosts = tmp_path / "known_hosts"
    # the host key of an earlier installation
    known_hosts.write_text(f"[127.0.0.1]:{port} {read_public_key(ssh_key)}\n")
    group_vars = {
        "ansible_host": "127.0.0.1",
        "ansible_port": port,
        "ansible_user": "ada",
        "ansible_ssh_private_key_file": str(ssh_key),
        "ansible_ssh_common_args": (
            f"-o UserKnownHostsFile={known_hosts} -o StrictHostKeyChecking=yes"
        ),
        "precheck_memory_mb": 0,  # the VM is smaller than a server
    }
    (site / "group_vars/all.yml").write_text(json.dumps(group_vars))
    with contextlib.ExitStack() as stack:
        bmcs = stack.enter_context(emulated_bmcs(tmp_path / "boards", {"server1": FIRST_MAC}))
        pool = stack.enter_context(ThreadPoolExecutor(1))
        stack.callback(test_finished.set)
        power_ons = []
        bmcs.on_power = lambda _, on, cd: power_ons.append(pool.submit(run_server, cd))
        bmc_settings = f'{{url: "{bmcs.url}", user: {USER}, fingerprint: "{bmcs.fingerprint}"}}'
        text = site_text("http://mirror.example.org/debian", read_public_key(ssh_key))
        (site / "site.yml").write_text(
            text.replace("  server1:\n", f"  server1:\n    board: {bmc_settings}\n")
        )

        result = CliRunner().invoke(main, ["install", str(site), "server1", "--json"])
        print(result.output)
        assert result.exit_code == 0, [future.done() and future.exception() for future in power_ons]
        (node,) = json.loads(result.stdout)["nodes"]
        host_key = Ssh(ssh_key, port).run("ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub")
        assert node["result"] == "installed" and node["host_key"] == host_key.split()[1]
        assert len(power_ons) == 1 and bmcs.cd("server1") == ""
        assert known_hosts.read_text().count("\n") == 1

        second_run = CliRunner().invoke(main, ["install", str(site), "server1"])
        assert second_run.exit_code == 2 and "it is installed" in second_run.stderr
    assert sparse_file_digest(decoy_disk) == decoy_digest
