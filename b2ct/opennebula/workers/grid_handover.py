"""The details that an organisation needs to submit grid jobs to a partition of the batch queue."""

from __future__ import annotations

from typing import Any, Final

from b2ct.inventory.roles import grid
from b2ct.model import Site, format_size

_CLAIMS: Final = {"issuer": "iss", "audience": "aud", "group": "wlcg.groups", "scope": "scope"}
_HANDOVER_TEMPLATE: Final = """\
Grid jobs for {workers.organisation} at the site {site.name} ({site.domain})

  ARC-CE 7:    {endpoint} (REST, tokens only)
  queue:       {queue}
  one worker:  {workers.size.cpu} processors, {memory} of memory
  limit:       {workers.number} workers at a time
  wall time:   at most {wall_minutes} minutes
  CVMFS:       {repositories}
  data:        upload input files with the job; the CE does not transfer URLs

A token needs all claims of one of these lines:

{claims}

With a token in BEARER_TOKEN:

  arcsub -C {endpoint} -Q NONE -T arcrest job.xrsl
"""


def grid_facts(site: Site, partition: str, ca_pem: str) -> dict[str, Any] | None:
    """Return what an organisation needs to submit grid jobs to a partition, as JSON data.

    That is the CE's endpoint and CA, the wall time limit (half a worker's lifetime), and the claims
    of each accepted token. The result is None if the partition takes no grid jobs.
    """
    tokens = []
    for account in grid.accounts(site):
        if account["partition"] == partition:
            claims = {claim: account[key] for key, claim in _CLAIMS.items() if key in account}
            tokens.append(claims)
    if not tokens:
        return None
    return {
        "endpoint": f"{grid.ce_origin(site)}/arex",
        "queue": partition,
        "wall_minutes": site.workers[partition].lifetime_hours * 60 // 2,
        "tokens": tokens,
        "authority": ca_pem,
    }


def grid_text(site: Site, facts: dict[str, Any]) -> str:
    """Return the instructions for submitting grid jobs, for the organisation's admins.

    ``facts`` has the endpoint, queue, limits and token claims from :func:`grid_facts`.
    """
    workers = site.workers[facts["queue"]]
    claims = []
    for token in facts["tokens"]:
        claims.append("".join(f"  {claim}={value}" for claim, value in token.items()))
    text = _HANDOVER_TEMPLATE.format(
        site=site.site,
        workers=workers,
        memory=format_size(workers.size.memory),
        repositories=", ".join(workers.needed_repositories) or "no repositories",
        claims="\n".join(claims),
        **facts,
    )
    if facts["authority"]:
        text += f"\nThe CE's certificate is signed by the site's own CA:\n\n{facts['authority']}"
    return text
