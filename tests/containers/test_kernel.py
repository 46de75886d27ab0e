"""``vacate_root_cgroup`` acts only on the root of a cgroup v2 namespace.

These tests use plain files; tests/lab/test_cgroup_v2.py uses a real kernel.
"""

from pathlib import Path

import pytest

from tests.containers.kernel import vacate_root_cgroup


@pytest.mark.parametrize(
    "files",
    [
        pytest.param({}, id="v1 or hybrid"),
        pytest.param({"cgroup.procs": "1\n"}, id="the real root"),
        pytest.param({"cgroup.procs": "", "cgroup.type": "domain\n"}, id="a container's systemd"),
    ],
)
def test_vacate_changes_nothing_unless_namespace_root_has_processes(
    tmp_path: Path, files: dict[str, str]
) -> None:
    """Plain files imitate a cgroup. Only the root of a v2 namespace has cgroup.type."""
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    vacate_root_cgroup(tmp_path)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == files


def test_vacate_moves_processes_from_namespace_root_to_child_cgroup(tmp_path: Path) -> None:
    """Plain files imitate a cgroup. PID 0, a process outside the namespace, is not moved."""
    (tmp_path / "cgroup.type").write_text("domain\n")
    (tmp_path / "cgroup.procs").write_text("0\n7\n")
    vacate_root_cgroup(tmp_path)
    assert (tmp_path / "init/cgroup.procs").read_text() == "7"
