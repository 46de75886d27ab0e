"""Record on the hosts which roles have started, and write receipts for those that succeed."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from b2ct.declarations.stages import PRECHECK, StageRole
from b2ct.deploy.hashes import InputHashes
from b2ct.deploy.on_host import UnfinishedStage
from b2ct.deploy.profiles import role_profile
from b2ct.deploy.reasons import DueRoles
from b2ct.deploy.receipts import Messages
from b2ct.deploy.stage_run import StageRun
from b2ct.text.console import say

#: The directories with the files whose change makes a role reload a service.
WATCHED_DIRS: Final = ("/etc", "/usr/libexec/b2ct", "/usr/local/sbin", "/var/lib/one/.ssh")
#: Timeout for marking the roles of a stage as started. Long, so that a busy host does not fail it.
_BEGIN_TIMEOUT_S: Final = 600.0


class Recorder:
    """Writes the records of one run, stage by stage. In ``check`` mode it writes nothing."""

    def __init__(self, hashes: InputHashes, *, check: bool = False) -> None:
        self._hashes = hashes
        self._receipts = hashes.receipts
        self._check = check
        #: The hosts that were absent from the start, or have been excluded since.
        self._absent = self._receipts.absent
        #: A task went on without a host that is not among those.
        self._missed_other_host = False
        #: The next stage's roles, which :meth:`finish` has already marked, and the hosts' replies.
        self._prestarted: tuple[DueRoles, Messages] = {}, {}

    def begin(self, due: DueRoles) -> tuple[dict[str, UnfinishedStage], dict[str, str]]:
        """Mark the roles that are about to run as in progress, in place of their receipts.

        Return two mappings by host: the work that earlier runs left unfinished, and the error of
        each unreachable host. Check mode returns no errors.
        """
        prestarted_roles, prestarted_replies = self._prestarted
        early_replies = prestarted_replies if prestarted_roles == due else {}
        self._prestarted = {}, {}
        requests = self._begin_requests(due)
        requests = {host: requests[host] for host in requests if host not in early_replies}
        action = "look" if self._check else "write"
        replies, failures = self._receipts.send(action, requests, _BEGIN_TIMEOUT_S)
        replies = early_replies | replies
        unfinished = {
            host: reply["unfinished"] for host, reply in replies.items() if reply["unfinished"]
        }
        unreachable = {host: failure.reason for host, failure in failures.items()}
        return unfinished, {} if self._check else unreachable

    def note_absences(self, run: StageRun, excluded: Collection[str]) -> None:
        """Note the hosts that a playbook went without: roles that need them get no receipt."""
        self._absent = self._absent.union(excluded)
        self._missed_other_host |= not run.is_explained_by(self._absent)

    def finish(self, due: DueRoles, run: StageRun, next_stage: DueRoles) -> None:
        """Record how a stage has ended. After a success, later runs can skip its roles.

        The same request marks the roles of ``next_stage`` as started. An unreachable host is not an
        error here: a role without a receipt simply runs again.
        """
        if self._check:
            return
        if run.failed:
            self._unmark(run.settled_roles(due))
        elif run.outside_read:
            self._unmark(due)
            say(f"note: the stage {run.stage} runs each time, because it reads {run.outside_read}")
        else:
            self._write_receipts(due, run, next_stage)

    def _write_receipts(self, due: DueRoles, run: StageRun, next_stage: DueRoles) -> None:
        """Send each host the hashes of its due roles, and the paths that they manage."""
        complete_roles = {role for role in due if self._had_needed_hosts(role, run)}
        begin_requests = self._begin_requests(next_stage)
        requests = {}
        for host, roles in self._roles_by_host(due).items():
            new_receipts = {}
            for role in roles:
                paths = {*run.paths.get((host, role.name), ())}
                if due[role][host].steps:  # the rest of the role still manages its files
                    paths.update(self._receipts.replies[host]["receipts"][str(role)]["paths"])
                role_hash = None
                if role in complete_roles:
                    role_hash = self._hashes.receipt_hash(role, host, self._absent)
                new_receipts[str(role)] = [role_hash, sorted(paths)]
            requests[host] = {**begin_requests.get(host, {}), "receipts": new_receipts}
        replies, _ = self._receipts.send("write", requests)
        self._prestarted = next_stage, replies

    def _unmark(self, due: DueRoles) -> None:
        """Remove the roles' marks, so that they run again, but do not repeat their handlers."""
        by_host = self._roles_by_host(due)
        requests = {host: {"unmark": list(map(str, by_host[host]))} for host in by_host}
        self._receipts.send("write", requests)

    def _had_needed_hosts(self, role: StageRole, run: StageRun) -> bool:
        """Return whether all hosts that a role depends on, apart from its steps, were present."""
        host_scope = role_profile(role.name).others
        if not host_scope:
            return True
        if self._missed_other_host or role.name in run.incomplete:
            return False
        return self._absent.isdisjoint(self._receipts.needed_hosts(role, host_scope))

    def _roles_by_host(self, due: DueRoles) -> dict[str, list[StageRole]]:
        """Return the due roles of each host that has replied; omit hosts without any."""
        roles_by_host = {}
        for host in self._receipts.replies:
            if roles := [role for role in due if host in due[role]]:
                roles_by_host[host] = roles
        return roles_by_host

    def _begin_requests(self, due: DueRoles) -> Messages:
        """Return, by host, the request that marks a stage's due roles as started.

        ``watched`` lists the directories to snapshot, so that the next run can tell which files an
        interrupted run wrote. The precheck needs no snapshot.
        """
        return {
            host: {
                "stage": roles[0].stage,
                "roles": list(map(str, roles)),
                "watched": () if roles[-1].stage == PRECHECK else WATCHED_DIRS,
            }
            for host, roles in self._roles_by_host(due).items()
        }
