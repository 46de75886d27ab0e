"""A site with virtual workers."""

from __future__ import annotations

INSERTION_POINT = "hardware:\n  box:"
IMAGES = "\n  images:\n    worker: {path: /var/tmp/worker.qcow2}"


def workers(
    overrides: str = "",
    *,
    extra_opennebula: str = "",
    number: int = 4,
    size: str = "",
    name: str = "belle",
) -> str:
    """Return valid ``opennebula`` and ``workers`` sections to replace ``INSERTION_POINT``.

    ``overrides`` are YAML lines that add or replace settings of the workers.
    """
    defaults = {
        "organisation": "belle",
        "image": "worker",
        "network": "private",
        "number": str(number),
        "size": size or "{cpu: 4, memory: 8GiB, disk: 20GiB}",
    }
    lines = [line for line in overrides.splitlines() if line]
    overridden_keys = {line.partition(":")[0] for line in lines}
    lines += [f"{key}: {value}" for key, value in defaults.items() if key not in overridden_keys]
    body = "".join(f"    {line}\n" for line in lines)
    return f"opennebula:{IMAGES}{extra_opennebula}\nworkers:\n  {name}:\n{body}{INSERTION_POINT}"
