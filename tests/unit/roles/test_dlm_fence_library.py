"""Tests that dlm's fence helper, dlm_stonith, finds the libstonithd that it loads.

The lab scenario host_stays_dead shows why this matters.
"""

import subprocess
from pathlib import Path

import pytest
import testinfra

from b2ct.verify.checks import test_cluster

SCRIPT = Path(__file__).parents[3] / "roles/cluster/files/fence-library.sh"


@pytest.mark.parametrize("folder", ["usr/lib/x86_64-linux-gnu", "usr/lib64"])
def test_symlink_is_proposed_only_while_required_library_name_is_missing(tmp_path, folder):
    """dlm_stonith loads libstonithd by an outdated name, here .so.26 instead of .so.56.

    Nothing is proposed before dlm_stonith is installed, or once the link exists.
    """

    def proposed_link():
        """Return the link to create and its target, or an empty list."""
        return subprocess.check_output(["sh", SCRIPT, tmp_path], text=True).splitlines()

    library = tmp_path / folder / "libstonithd.so.56"
    library.parent.mkdir(parents=True)
    library.touch()
    assert proposed_link() == []
    program = tmp_path / "usr/sbin/dlm_stonith"
    program.parent.mkdir()
    program.write_bytes(b"\x7fELF\0libstonithd.so.26\0stonith_api_time\0")
    link = library.with_name("libstonithd.so.26")
    assert proposed_link() == [str(link), str(library)]
    link.symlink_to(library)
    assert proposed_link() == []


def test_verify_needs_dlm_stonith_its_library_and_both_api_functions(tmp_path, monkeypatch):
    """Add the program, its library and each function in turn, until the check passes."""

    def verify():
        host = testinfra.get_host("local://")
        test_cluster.test_dlm_learns_of_fencing(host, {"cluster_locks": True})

    def build_library(*functions):
        source = "".join(f".globl {name}\n{name}: .byte 0\n" for name in functions)
        subprocess.run(["as", "-o", tmp_path / "code"], input=source, text=True, check=True)
        subprocess.run(["ld", "-shared", "-o", library, tmp_path / "code"], check=True)

    program = tmp_path / "dlm_stonith"
    library = tmp_path / "libstonithd.so.99"
    monkeypatch.setattr(test_cluster, "DLM_STONITH", str(program))
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    with pytest.raises(AssertionError, match="is missing"):
        verify()
    program.write_bytes(b"\x7fELF\0libstonithd.so.99\0")
    with pytest.raises(AssertionError, match="cannot load stonith_api_time"):
        verify()
    build_library("stonith_api_time")
    with pytest.raises(AssertionError, match="cannot load stonith_api_kick"):
        verify()
    build_library("stonith_api_time", "stonith_api_kick")
    verify()
