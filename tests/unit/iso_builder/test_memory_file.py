"""Files in memory also work with conda's Python."""

import os
from pathlib import Path

from iso_builder.memory_file import memory_file


def test_it_is_private_and_needs_no_support_from_python(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with memory_file(b"secret") as file:
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == os.read(file.fileno(), 100) == b"secret"
        assert str(path.readlink()).startswith("/memfd:")
        assert path.stat().st_mode & 0o777 == 0o600
        assert not os.get_inheritable(file.fileno())
