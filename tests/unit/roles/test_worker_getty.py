"""Tests that a batch worker starts a serial getty only if its VM has a serial port."""

from __future__ import annotations

import subprocess

import pytest

from tests.support.doubles.remote_clouds import control_node_variables, worker_files


@pytest.mark.parametrize(("uart_type", "exit_code"), [("0", 1), ("4", 0), ("10", 0)])
def test_serial_getty_starts_only_if_port_has_a_uart(tmp_path, uart_type, exit_code):
    """sysfs gives type 0 for a port without a UART. Exit code 1 makes systemd skip the unit."""
    files = worker_files(control_node_variables(tmp_path))
    unit = files["/etc/systemd/system/serial-getty@ttyS0.service.d/b2ct.conf"]
    command = unit.partition("ExecCondition=")[2].replace("/sys/class/tty/%I", str(tmp_path))
    (tmp_path / "type").write_text(f"{uart_type}\n")
    assert subprocess.run(command.split(), check=False).returncode == exit_code
