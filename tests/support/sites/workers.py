"""A site with virtual workers."""

from __future__ import annotations

HERE = "hardware:\n  box:"
IMAGES = "\n  images:\n    worker: {path: /var/tmp/worker.qcow2}"


def workers(
    changed: str = "", *, cloud: str = "", number: int = 4, size: str = "", name: str = "belle"
) -> str:
    """Give the sections with good workers; ``changed`` has further or other keys."""
    keys = {
        "organisation": "belle",
        "image": "worker",
        "network": "private",
        "number": str(number),
        "size": size or "{cpu: 4, memory: 8GiB, disk: 20GiB}",
    }
    lines = [line for line in changed.splitlines() if line]
    said = {line.partition(":")[0] for line in lines}
    lines += [f"{key}: {value}" for key, value in keys.items() if key not in said]
    body = "".join(f"    {line}\n" for line in lines)
    return f"opennebula:{IMAGES}{cloud}\nworkers:\n  {name}:\n{body}{HERE}"
