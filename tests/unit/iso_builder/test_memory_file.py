"""In-memory files also work with conda's Python, which lacks ``os.memfd_create``."""

import os
from pathlib import Path

from iso_builder.memory_file import memory_file


def test_memory_file_is_private_and_works_without_os_memfd_create(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with memory_file(b"secret") as file:
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == os.read(file.fileno(), 100) == b"secret"
        assert str(path.readlink()).startswith("/memfd:")
        assert path.stat().st_mode & 0o777 == 0o600
        assert not os.get_inheritable(file.fileno())
