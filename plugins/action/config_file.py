"""The action plugin ``b2ct.cloud.config_file``: a template whose comments change nothing."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase

_ATTRIBUTES = ("owner", "group", "mode")


def settings(text: str, path: str = "") -> list[str]:
    """Return the lines of a text without empty ones and comments; in doubt, a line is kept.

    Programs differ in what they make of a comment in or with a continued line.
    """
    lines = text.split("\n")
    comments = ("#", "Description=") if "/systemd/" in path else ("#",)
    return [
        line
        for before, line in zip(["", *lines], lines, strict=False)
        if (line.strip() and not line.strip().startswith(comments))
        or line.startswith("#!")
        or before.endswith("\\")
        or line.endswith("\\")
    ]


class ActionModule(ActionBase):
    """Runs ``template``, unless that would change only comments."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return the result of ``template``, or that of setting only owner and mode."""
        super().run(tmp, task_vars)
        trial = self._template(task_vars, check_mode=True, diff=True)
        # Ansible's diff lacks the texts if they are large, binary or secret: then they differ.
        texts = trial["diff"][0] if isinstance(trial.get("diff"), list) and trial["diff"] else {}
        before = texts.get("before")
        after = texts.get("after")
        given = self._task.args
        path = str(given.get("dest"))
        if before and after and before != after and settings(before, path) == settings(after, path):
            attributes = {name: given[name] for name in _ATTRIBUTES if name in given}
            arguments = {"dest": path, "state": "file", **attributes}
            return dict(self._execute_module("ansible.legacy.file", arguments, task_vars=task_vars))
        if trial.get("changed"):
            return self._template(task_vars, check_mode=self._task.check_mode, diff=self._task.diff)
        trial.pop("diff", None)
        return trial

    def _template(self, task_vars: Any, *, check_mode: bool, diff: bool) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        task = self._task.copy()
        task.check_mode = check_mode
        task.diff = diff
        action = self._shared_loader_obj.action_loader.get(
            "ansible.legacy.template",
            task=task,
            connection=self._connection,
            play_context=self._play_context,
            loader=self._loader,
            templar=self._templar,
            shared_loader_obj=self._shared_loader_obj,
        )
        result: dict[str, Any] = action.run(task_vars=task_vars)
        return result
