"""What the front-end's VM driver and the hypervisors need of each other."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from b2ct.verify.checks.test_security_groups import CONSOLES_SCRIPT
from tests.support.opennebula.node_role import ROOT, node_folder, run_node_tasks

__all__ = ["node_folder"]

ROUTE = ROOT / "roles/opennebula_frontend/files/route_ports.rb"
NODE_FILES = ROOT / "roles/opennebula_node/files"
#: Prints the command for a script, as OpenNebula's driver builds it.
DRIVER = """
module DriverExecHelper
    def action_command_line(script, parameters) "#{script} #{parameters}" end
end
puts Class.new { include DriverExecHelper }.new.action_command_line(ARGV[0], 'one-1')
"""


def write_script(file: Path, text: str) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/bash\n{text}\n")
    file.chmod(0o755)
    return file


def shell(command: str, programs: Path) -> str:
    environment = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}"}
    return subprocess.check_output(["sh", "-c", command], env=environment, text=True)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "export"),
    [
        ("restore", "save-image-dumpxml"),
        ("snapshot_create", "snapshot-dumpxml"),
        ("snapshot_delete", "snapshot-dumpxml"),
    ],
)
def test_exported_definition_keeps_the_password(tmp_path: Path, name: str, export: str) -> None:
    """Like OpenNebula's, the script also calls virsh from a second shell."""
    write_script(tmp_path / "virsh", 'echo "$@"')
    calls = f'virsh -c uri {export} $1; echo "virsh {export} $1" | bash -s; virsh dominfo $1'
    script = write_script(tmp_path / "vmm/kvm" / name, calls)
    driver = tmp_path / "one_vmm_exec.rb"
    driver.write_text(DRIVER)
    command = subprocess.check_output(["ruby", f"-r{ROUTE}", driver, script], text=True)
    assert shell(command.replace("/etc/b2ct", str(NODE_FILES)), tmp_path).splitlines() == [
        f"-c uri {export} one-1 --security-info",
        f"{export} one-1 --security-info",
        "dominfo one-1",
    ]


def test_verify_finds_consoles_without_a_password(tmp_path: Path) -> None:
    answers = """case $* in
        *list*) echo one-1 one-2 one-3 ;;
        *--security-info\\ one-1) echo "<graphics type='vnc' port='5901' passwd='marker'>" ;;
        *one-[12]) echo "<graphics type='vnc' port='5902'>" ;;
    esac"""
    write_script(tmp_path / "virsh", answers)
    assert shell(CONSOLES_SCRIPT, tmp_path) == "one-2\n"


def test_verify_reads_a_definition_past_a_backslash(tmp_path: Path) -> None:
    """To the echo of dash, the two characters after "marker" mean the end of the output."""
    (tmp_path / "domain").write_text("<title>marker\\c</title>\n<graphics type='vnc'>\n")
    answers = f"case $* in *list*) echo one-1 ;; *) cat {tmp_path}/domain ;; esac"
    write_script(tmp_path / "virsh", answers)
    assert shell(CONSOLES_SCRIPT, tmp_path) == "one-1\n"


def test_verify_does_not_take_an_unreadable_vm_for_a_safe_one(tmp_path: Path) -> None:
    write_script(tmp_path / "virsh", "case $* in *list*) echo one-1 ;; *) exit 1 ;; esac")
    with pytest.raises(subprocess.CalledProcessError):
        shell(CONSOLES_SCRIPT, tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize(("rubyopt", "code"), [("", 3), (f"-r{ROUTE}", 0)], ids=["old", "new"])
def test_running_driver_must_call_the_port_filter(tmp_path: Path, rubyopt: str, code: int) -> None:
    driver = tmp_path / "one_vmm_exec.rb"
    driver.write_text(f"exit system('unset RUBYOPT; sh {NODE_FILES}/driver.sh') ? 0 : 3")
    own_processes = ["unshare", "--map-root-user", "--pid", "--fork", "--mount-proc"]
    environment = os.environ | {"RUBYOPT": rubyopt}
    result = subprocess.run([*own_processes, "ruby", driver], env=environment, check=False)
    assert result.returncode == code


@pytest.mark.integration
def test_filter_is_not_installed_before_the_front_end_is_ready(node_folder: Path) -> None:
    (node_folder / "etc/one").mkdir()
    (node_folder / "etc/one/oned.conf").touch()
    with pytest.raises(AssertionError, match="oned on node1 does not call the port filter"):
        run_node_tasks(node_folder, "frontend_ready", opennebula_node_frontends=["node1"])
