"""Rules about grid jobs: the ARC CE can run, and each token maps to one account and partition."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from b2ct.check.report import Report
from b2ct.derived.batch_resolved import batch_node, batch_workers
from b2ct.model import Site
from b2ct.model.ports import GRID_PORT
from b2ct.model.services.grid import GridAccount
from b2ct.shared.suggest import did_you_mean

_DEPENDS_ON: Final = (("workers",), ("batch",), ("grid", "accounts"))


def check_controller(report: Report) -> None:
    """Check that the Slurm controller's release has ARC 7, and that the CE's port is free.

    The ARC compute element (CE), which accepts grid jobs, runs on the Slurm controller's node.
    """
    site = report.site
    name = batch_node(site)
    if site.grid is None and "grid" in site.tls.certificates:
        report.note(("tls", "certificates", "grid"), "it is not used without grid:", "remove it")
    if site.grid is None or name not in site.nodes:
        return
    release = site.release_of(site.nodes[name])
    if release.group != "debian13":
        report.problem(
            ("grid",),
            f"ARC 7 needs Debian 13; the Slurm controller {name} has {release.title}",
            "name a control node with Debian 13: batch: {node: …}",
            depends_on=[("install", "release"), ("nodes",), ("batch", "node")],
        )
    if site.rocci.enabled and site.rocci.port == GRID_PORT:
        report.problem(("grid",), f"the CE needs port {GRID_PORT}", "change rocci.port")


def check_accounts(report: Report) -> None:
    """Check that tokens can map to each grid account, and that it can run jobs.

    Also note a partition that several token issuers share, because APEL accounting counts its
    workers for one organisation.
    """
    site = report.site
    grid_accounts = site.grid.accounts if site.grid else ()
    for position, account in enumerate(grid_accounts):
        path = ("grid", "accounts", position)
        for setting, cause, remedy in _account_problems(site, account, grid_accounts[:position]):
            report.problem((*path, setting), cause, remedy, depends_on=_DEPENDS_ON)
        issuers = {other.issuer for other in grid_accounts if other.partition == account.partition}
        if site.usage and site.usage.apel and len(issuers) > 1:
            report.note(
                (*path, "partition"),
                "several issuers share these workers, but APEL counts them for one organisation",
                "give each organisation its own workers",
            )


def _account_problems(
    site: Site, account: GridAccount, earlier_accounts: Sequence[GridAccount]
) -> Iterator[tuple[str, str, str]]:
    """Yield the setting, cause and remedy of each problem of an account."""
    login_names = [person.name for person in (*site.site.admins, *site.batch.users)]
    if account.login in (*login_names, *(other.login for other in earlier_accounts)):
        yield "name", f"there is already an account {account.login!r}", "choose another name"
    if not account.group and not account.scope:
        remedy = "add group:, or scope: compute.create"
        yield "issuer", "every token of this issuer could submit jobs", remedy
    for other in earlier_accounts:
        if _shadows(other, account):
            yield "name", f"{other.name!r} gets all of its tokens", "list the narrower entry first"
    partitions = batch_workers(site)
    if account.partition not in partitions:
        remedy = (
            did_you_mean(account.partition, partitions)
            if partitions
            else "add workers with started_by: slurm"
        )
        yield "partition", f"Slurm starts no workers {account.partition!r}", remedy
    shares = site.batch.shares
    if account.share is None and shares:
        remedy = f"add share: with one of {', '.join(shares)}"
        yield "name", "Slurm refuses the jobs of an account without a share", remedy
    elif account.share is not None and account.share not in shares:
        remedy = did_you_mean(account.share, shares) if shares else "add it to batch.shares"
        yield "share", f"the group {account.share!r} has no share", remedy


def _shadows(first: GridAccount, second: GridAccount) -> bool:
    """Return whether ``first`` matches every token that ``second`` would match."""
    return (
        (first.issuer, first.audience) == (second.issuer, second.audience)
        and first.group in (None, second.group)
        and first.scope in (None, second.scope)
    )
