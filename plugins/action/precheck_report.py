"""The action plugin ``b2ct.cloud.precheck_report``: one failure with the problems of all nodes."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.module_utils.precheck import clocks

#: Shown instead of a node's name for problems of secrets.
_VAULT = "vault.yml"


class ActionModule(ActionBase):
    """Runs on the controller only."""

    _requires_connection = False

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Fail if there is a problem."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        if part := self._task.args.get("leave_out"):
            # Ansible runs no later play on an unreachable node, and ends with code 4.
            lines = [f"{problem['what']}; {problem['remedy']}" for problem in part["problems"]]
            return result | {"changed": False, "unreachable": True, "msg": "\n".join(lines)}
        found = self._task.args["found"]
        left_out = {host for host, part in found.items() if part.get("left_out")}
        limit = float(self._task.args.get("clock_limit", 2.0))
        measured = {host: part["clock"] for host, part in found.items() if "clock" in part}
        wrong_clocks = clocks(measured, limit)
        problems = [
            {"host": host, **problem}
            for host, part in found.items()
            for problem in (*part["problems"], *wrong_clocks.get(host, ()))
        ]
        # Several nodes may need the same secret; its problem is reported once.
        secrets = [problem for part in found.values() for problem in part.get("secrets", ())]
        unfit = [
            {"host": _VAULT, "what": what, "remedy": remedy}
            for what, remedy in dict.fromkeys((one["what"], one["remedy"]) for one in secrets)
        ]
        hosts = len({problem["host"] for problem in problems})
        problems = [*unfit, *problems]
        result |= {"changed": False, "problems": problems}
        # b2ct deploy skips the precheck of unchanged nodes.
        none_answers = left_out == set(found) and not (task_vars or {}).get("__b2ct_others_answer")
        if none_answers or any(problem["host"] not in left_out for problem in problems):
            lines = [
                f"{problem['host']}: {problem['what']}; {problem['remedy']}" for problem in problems
            ]
            places = [f"in {_VAULT}"] if unfit else []
            places += [f"on {_count(hosts, 'node')}"] if hosts else []
            counts = f"{_count(len(problems), 'problem')} {' and '.join(places)}"
            result["failed"] = True
            result["msg"] = "\n".join([f"{counts}; nothing was changed.", *lines])
        else:
            result["msg"] = f"no problem on {_count(len(found) - len(left_out), 'node')}"
        return result


def _count(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"
