"""Rules about remote clouds: the admin has consented, and their workers can join the queue."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from typing import Final
from urllib.parse import SplitResult

from b2ct.check.report import Report
from b2ct.derived.batch_resolved import batch_workers
from b2ct.model import Site
from b2ct.model.services.clouds import CloudKind, OtherCloud
from b2ct.shared.suggest import did_you_mean

_CLOUDS_SECTION: Final = "clouds"
_CONSENT_SETTING: Final = "operator_can_read_all_jobs_and_homes"
#: The RunInstances parameters that b2ct sets to identify, count and terminate each VM.
_RESERVED_PARAMETERS: Final = (
    *("ImageId", "InstanceType", "MinCount", "MaxCount", "ClientToken", "UserData"),
    *("InstanceInitiatedShutdownBehavior", "TagSpecifications", "DisableApiTermination"),
)
#: Settings of slurm.conf without which no job, or no message, reaches a remote worker.
_RESERVED_SLURM_SETTINGS: Final = ("jobsubmitplugins", "treewidth")


def check_clouds(report: Report) -> None:
    """Check each remote cloud's queue and API settings, and that the site has a VPN for it."""
    site = report.site
    for name, cloud in site.clouds.items():
        for key, message, hint in (*_queue_problems(site, name, cloud), *_api_problems(cloud)):
            path = (_CLOUDS_SECTION, name, *key.split())
            report.problem(path, message, hint, depends_on=[("workers",)])
    if site.clouds and site.vpn is None:
        report.problem(
            (_CLOUDS_SECTION,),
            "their workers join the queue over a VPN, and the site has none",
            "add the name or address at which they reach the controller: vpn: {endpoint: …}",
            depends_on=[("vpn",)],
        )
    if not site.clouds:
        return
    for key in site.batch.settings:
        if key.lower() in _RESERVED_SLURM_SETTINGS:
            report.problem(("batch", "settings", key), "b2ct sets it for the clouds", "remove it")


def _queue_problems(site: Site, name: str, cloud: OtherCloud) -> Iterator[tuple[str, str, str]]:
    """Yield (setting, message, hint) for each problem with a cloud's consent or partition.

    Each remote cloud becomes a Slurm partition. It takes the excess jobs of the local workers that
    ``overflow_of`` names. An empty setting stands for the cloud's whole entry.
    """
    if not cloud.operator_can_read_all_jobs_and_homes:
        yield (
            _CONSENT_SETTING,
            "its operator can read the queue's munge key from a worker, run jobs as each user of"
            " the queue and as root of your workers, change the home directories, and run "
            "programs on the"
            " controller as Slurm's user",
            f"if you accept that, write {_CONSENT_SETTING}: true",
        )
    if name in site.workers:
        yield "", "workers have this name, and each is a partition", "choose another name"
    if name == "default":
        yield "", "Slurm takes no partition of this name", "choose another name"
    queue_workers = batch_workers(site)
    if cloud.overflow_of not in queue_workers:
        hint = (
            did_you_mean(cloud.overflow_of, queue_workers) or "add workers with started_by: slurm"
        )
        yield "overflow_of", f"Slurm starts no workers {cloud.overflow_of!r}", hint


def _api_problems(cloud: OtherCloud) -> Iterator[tuple[str, str, str]]:
    """Yield (setting, message, hint) for each problem with a cloud's API settings.

    A nested setting is given as its keys with spaces between them. ``authority`` is the CA
    certificate of the cloud's API.
    """
    if fault := _endpoint_fault(cloud.endpoint_parts):
        yield "endpoint", fault, "write it like https://cloud.example.org/RPC2"
    if cloud.authority:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=cloud.authority)
        except ssl.SSLError:
            yield "authority", "this certificate is damaged", "copy it again, as a YAML block: |"
    if cloud.kind is CloudKind.OPENNEBULA:
        for key in sorted({"region", "parameters"} & cloud.model_fields_set):
            yield key, "only EC2 has this", "remove it"
        return
    if not (cloud.image or "").startswith("ami-"):
        yield "image", "EC2 needs the ID of the workers' image", "write image: ami-…"
    for key in cloud.parameters:
        if key in _RESERVED_PARAMETERS:
            yield f"parameters {key}", "b2ct decides that", "remove it"


def _has_valid_port(parts: SplitResult) -> bool:
    try:
        _ = parts.port
    except ValueError:
        return False
    return True


def _endpoint_fault(parts: SplitResult | None) -> str:
    """Return why an endpoint URL is not acceptable, or an empty string if it is."""
    if parts is None or not _has_valid_port(parts):
        return "its host or port is not valid"
    if parts.scheme != "https":
        return "the queue's munge key would cross the network in the clear"
    return "it contains credentials or a query" if parts.query or "@" in parts.netloc else ""
