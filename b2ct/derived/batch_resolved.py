"""The workers and the controller of the batch queue."""

from __future__ import annotations

from b2ct.model.services.workers import StartedBy, Workers
from b2ct.model.site import Site
from b2ct.model.types import Role


def batch_workers(site: Site) -> dict[str, Workers]:
    """Return the workers that Slurm starts."""
    return {
        name: workers
        for name, workers in site.workers.items()
        if workers.started_by is StartedBy.SLURM
    }


def batch_node(site: Site) -> str | None:
    """Return the node that runs the Slurm controller; None if Slurm starts no workers."""
    if not batch_workers(site):
        return None
    return site.batch.node or next(iter(site.with_role(Role.CONTROL)), None)
