"""A batch queue whose home directories are backed up."""

from __future__ import annotations

import json

HOME_ROOT = "srv/batch"
FILES = {"anna/thesis": "her thesis", "bert/notes": "his notes"}


def add_batch_queue(bench):
    """Add a pool of Slurm workers to the bench's site.yml."""
    network = bench.data["networks"]["service"]["ipv4"]
    network["vm_ranges"] = ["10.20.0.150-10.20.0.169"]
    bench.data["opennebula"]["images"] = {"worker": {"cloud_image": "worker"}}
    size = {"cpu": 1, "memory": "1GiB", "disk": "8GiB"}
    jobs = {"organisation": "belle", "image": "worker", "size": size, "number": 2}
    jobs |= {"network": "service", "own_network": True, "started_by": "slurm"}
    bench.data["workers"] = {"jobs": jobs}
    bench.save()


def backup_problems(bench):
    """Return the problems about backups that ``b2ct status`` reports."""
    problems = json.loads(bench.b2ct("status", "--json", code=1).stdout)["problems"]
    return [problem for problem in problems if "backup" in problem]
