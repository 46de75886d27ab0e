"""dlm's fence helper gets the library that it asks for. The lab's host_stays_dead shows why."""

import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "roles/cluster/files/fence-library.sh"


@pytest.mark.parametrize("folder", ["usr/lib/x86_64-linux-gnu", "usr/lib64"])
def test_a_link_is_needed_only_while_the_name_is_missing(tmp_path, folder):
    def needed():
        return subprocess.check_output(["sh", SCRIPT, tmp_path], text=True).splitlines()

    library = tmp_path / folder / "libstonithd.so.56"
    library.parent.mkdir(parents=True)
    library.touch()
    assert needed() == []
    program = tmp_path / "usr/sbin/dlm_stonith"
    program.parent.mkdir()
    program.write_bytes(b"\x7fELF\0libstonithd.so.26\0stonith_api_time\0")
    link = library.with_name("libstonithd.so.26")
    assert needed() == [str(link), str(library)]
    link.symlink_to(library)
    assert needed() == []
