"""The action plugin ``b2ct.cloud.config_file``: a template that ignores changed comments."""

from __future__ import annotations

from functools import partial
from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.plugin_utils.other_action import run_action

_FILE_ATTRIBUTES = ("owner", "group", "mode")


def settings(text: str, path: str = "") -> list[str]:
    """Return the lines of a configuration that are neither empty nor comments.

    A shebang and continued lines are always kept, because programs differ in how they treat a
    comment in or next to a continued line. If ``path`` is a systemd file, ``Description=`` counts
    as a comment.
    """
    lines = text.split("\n")
    comment_prefixes = ("#", "Description=") if "/systemd/" in path else ("#",)
    return [
        line
        for previous_line, line in zip(["", *lines], lines, strict=False)
        if (line.strip() and not line.strip().startswith(comment_prefixes))
        or line.startswith("#!")
        or previous_line.endswith("\\")
        or line.endswith("\\")
    ]


class ActionModule(ActionBase):
    """Runs ``template``, unless that would change only comments."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Run ``template``; if only comments would change, set just owner, group and mode.

        The file then keeps its old text, so that a reworded comment does not notify a handler.
        """
        super().run(tmp, task_vars)
        task_args = self._task.args
        run_template = partial(run_action, self, "b2ct.cloud.template", task_args, task_vars)
        dry_run = run_template(check_mode=True, diff=True)
        # Ansible's diff omits large, binary and secret texts; such files count as changed.
        diff = (
            dry_run["diff"][0] if isinstance(dry_run.get("diff"), list) and dry_run["diff"] else {}
        )
        before = diff.get("before")
        after = diff.get("after")
        path = str(task_args.get("dest"))
        if before and after and before != after and settings(before, path) == settings(after, path):
            attributes = {name: task_args[name] for name in _FILE_ATTRIBUTES if name in task_args}
            arguments = {"dest": path, "state": "file", **attributes}
            return dict(self._execute_module("ansible.legacy.file", arguments, task_vars=task_vars))
        if dry_run.get("changed"):
            return run_template(check_mode=self._task.check_mode, diff=self._task.diff)
        dry_run.pop("diff", None)
        return dry_run
