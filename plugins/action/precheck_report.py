"""The action plugin ``b2ct.cloud.precheck_report``: one failure with the problems of all nodes."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.module_utils.precheck import clock_problems

#: Shown instead of a node's name for problems of the site's files.
_VAULT = "vault.yml"
_SITE = "site.yml"


class ActionModule(ActionBase):
    """Combine the precheck results of all nodes into one report, on the Ansible controller."""

    _requires_connection = False

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Fail with the precheck problems of all nodes and secrets, in one message.

        ``found`` has each node's precheck result. Unreachable optional nodes (``left_out``) are
        tolerated, unless no node answers at all. With ``leave_out``, the task instead marks its own
        node as unreachable.
        """
        result: dict[str, Any] = super().run(tmp, task_vars)
        if host_result := self._task.args.get("leave_out"):
            # Ansible runs no later play on an unreachable node, and ends with code 4.
            lines = [
                f"{problem['what']}; {problem['remedy']}" for problem in host_result["problems"]
            ]
            return result | {"changed": False, "unreachable": True, "msg": "\n".join(lines)}
        results_by_host = self._task.args["found"]
        left_out = {
            host for host, host_result in results_by_host.items() if host_result.get("left_out")
        }
        clock_limit_s = float(self._task.args.get("clock_limit", 2.0))
        clock_offsets = {
            host: host_result["clock"]
            for host, host_result in results_by_host.items()
            if "clock" in host_result
        }
        wrong_clocks = clock_problems(clock_offsets, clock_limit_s)
        problems = [
            {"host": host, **problem}
            for host, host_result in results_by_host.items()
            for problem in (*host_result["problems"], *wrong_clocks.get(host, ()))
        ]
        # Several nodes may need the same secret; its problem is reported once.
        secret_problems = [
            problem
            for host_result in results_by_host.values()
            for problem in host_result.get("secrets", ())
        ]
        distinct = dict.fromkeys(
            (problem["what"], problem["remedy"]) for problem in secret_problems
        )
        vault_problems = [
            {"host": _VAULT, "what": description, "remedy": remedy}
            for description, remedy in distinct
        ]
        host_count = len({problem["host"] for problem in problems})
        # The inventory plugin lists the unsafe choices that the site has not accepted.
        site_problems = [
            {"host": _SITE, "what": hazard["message"], "remedy": hazard["hint"]}
            for hazard in (task_vars or {}).get("b2ct_hazards", ())
        ]
        problems = [*site_problems, *vault_problems, *problems]
        result |= {"changed": False, "problems": problems}
        # b2ct deploy skips the precheck of unchanged nodes.
        all_unreachable = left_out == set(results_by_host) and not (task_vars or {}).get(
            "__b2ct_others_answer"
        )
        if all_unreachable or any(problem["host"] not in left_out for problem in problems):
            lines = [
                f"{problem['host']}: {problem['what']}; {problem['remedy']}" for problem in problems
            ]
            places = [f"in {_SITE}"] if site_problems else []
            places += [f"in {_VAULT}"] if vault_problems else []
            places += [f"on {_pluralize(host_count, 'node')}"] if host_count else []
            counts = f"{_pluralize(len(problems), 'problem')} {' and '.join(places)}"
            result["failed"] = True
            result["msg"] = "\n".join([f"{counts}; nothing was changed.", *lines])
        else:
            result["msg"] = (
                f"no problem on {_pluralize(len(results_by_host) - len(left_out), 'node')}"
            )
        return result


def _pluralize(count: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 node`` or ``2 nodes``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"
