"""The action plugin ``b2ct.cloud.config_file``: a template that ignores changed comments."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase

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
        dry_run = self._run_template(task_vars, check_mode=True, diff=True)
        # Ansible's diff omits large, binary and secret texts; such files count as changed.
        diff = (
            dry_run["diff"][0] if isinstance(dry_run.get("diff"), list) and dry_run["diff"] else {}
        )
        before = diff.get("before")
        after = diff.get("after")
        task_args = self._task.args
        path = str(task_args.get("dest"))
        if before and after and before != after and settings(before, path) == settings(after, path):
            attributes = {name: task_args[name] for name in _FILE_ATTRIBUTES if name in task_args}
            arguments = {"dest": path, "state": "file", **attributes}
            return dict(self._execute_module("ansible.legacy.file", arguments, task_vars=task_vars))
        if dry_run.get("changed"):
            return self._run_template(
                task_vars, check_mode=self._task.check_mode, diff=self._task.diff
            )
        dry_run.pop("diff", None)
        return dry_run

    def _run_template(self, task_vars: Any, *, check_mode: bool, diff: bool) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Run the ``template`` action with this task's arguments, and the given check and diff."""
        task = self._task.copy()
        task.check_mode = check_mode
        task.diff = diff
        action = self._shared_loader_obj.action_loader.get(
            "b2ct.cloud.template",
            task=task,
            connection=self._connection,
            play_context=self._play_context,
            loader=self._loader,
            templar=self._templar,
            shared_loader_obj=self._shared_loader_obj,
        )
        result: dict[str, Any] = action.run(task_vars=task_vars)
        return result
