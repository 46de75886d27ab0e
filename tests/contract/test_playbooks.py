"""Each stage's playbook carries the stage's tag and uses fully qualified role names."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.declarations.stages import STAGES

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("stage", STAGES)
def test_stage_plays_have_stage_tag_and_fully_qualified_roles(stage: str) -> None:
    plays = yaml.safe_load((ROOT / "playbooks" / f"{stage}.yml").read_text())
    for play in plays:
        assert stage in play["tags"], play["name"]
        for role in play.get("roles", ()):
            name = role if isinstance(role, str) else role["role"]
            # Ansible cannot resolve a short role name when run from a wheel or from another folder.
            assert name.startswith("b2ct.cloud."), f"{stage}: write b2ct.cloud.{name}"
            assert (ROOT / "roles" / name.rpartition(".")[2]).is_dir(), name


def tasks_in_order(file: Path) -> Iterator[dict]:
    """Yield a file's tasks in execution order, following imports and includes."""
    for task in yaml.safe_load(file.read_text()):
        yield task
        for verb in ("import", "include"):
            included = file.parent / str(task.get(f"ansible.builtin.{verb}_tasks"))
            if included.is_file():
                yield from tasks_in_order(included)


@pytest.mark.parametrize("stage", STAGES)
def test_a_role_with_its_own_tag_gathers_its_facts(stage: str) -> None:
    """With `--tags ROLE`, Ansible gathers no facts for a play that has other tags."""
    plays = yaml.safe_load((ROOT / "playbooks" / f"{stage}.yml").read_text())
    tagged = [role["role"] for play in plays for role in play.get("roles", ()) if "tags" in role]
    without_facts = []
    for name in tagged:
        tasks = tasks_in_order(ROOT / "roles" / name.rpartition(".")[2] / "tasks/main.yml")
        first_use = next((task for task in tasks if "ansible_facts" in str(task)), None)
        if first_use and "ansible.builtin.setup" not in first_use:
            without_facts.append(name)
    assert without_facts == []


def test_guard_play_also_runs_under_opennebula_role_tags() -> None:
    """The first play refuses a change of the first control node; `--tags` must not skip it."""
    guard = yaml.safe_load((ROOT / "playbooks/opennebula.yml").read_text())[0]
    assert guard["vars"]["b2ct_guard"]
    assert {"opennebula_frontend", "opennebula_node"} <= set(guard["tags"])
