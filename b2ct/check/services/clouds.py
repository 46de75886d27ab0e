"""Rules about other clouds: the admin has consented, and their workers can join the queue."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from typing import Final
from urllib.parse import SplitResult

from b2ct.check.report import Report
from b2ct.derived.batch_resolved import batch_workers
from b2ct.model import Site
from b2ct.model.services.clouds import CloudKind, OtherCloud
from b2ct.text.suggest import did_you_mean

_SECTION: Final = "clouds"
_CONSENT: Final = "operator_can_read_all_jobs_and_homes"
#: What makes sure that a machine is known, counted and ended.
_OWN_PARAMETERS: Final = (
    *("ImageId", "InstanceType", "MinCount", "MaxCount", "ClientToken", "UserData"),
    *("InstanceInitiatedShutdownBehavior", "TagSpecifications", "DisableApiTermination"),
)
#: Settings of slurm.conf without which no job, or no message, reaches such a worker.
_OWN_SETTINGS: Final = ("jobsubmitplugins", "treewidth")


def accounts(report: Report) -> None:
    """Each cloud takes the jobs of workers of Slurm, and has what its interface needs."""
    site = report.site
    for name, one in site.clouds.items():
        for key, message, hint in (*_of_queue(site, name, one), *_of_interface(one)):
            path = (_SECTION, name, *key.split())
            report.problem(path, message, hint, depends_on=[("workers",)])
    if site.clouds and site.vpn is None:
        report.problem(
            (_SECTION,),
            "their workers join the queue over a VPN, and the site has none",
            "add the name or address at which they reach the controller: vpn: {endpoint: …}",
            depends_on=[("vpn",)],
        )
    if not site.clouds:
        return
    for key in site.batch.settings:
        if key.lower() in _OWN_SETTINGS:
            report.problem(("batch", "settings", key), "b2ct sets it for the clouds", "remove it")


def _of_queue(site: Site, name: str, one: OtherCloud) -> Iterator[tuple[str, str, str]]:
    if not one.operator_can_read_all_jobs_and_homes:
        yield (
            _CONSENT,
            "its operator can read the queue's munge key from a worker, run jobs as each user of"
            " the queue and as root of your workers, change the home directories, and run "
            "programs on the"
            " controller as Slurm's user",
            f"if you accept that, write {_CONSENT}: true",
        )
    if name in site.workers:
        yield "", "workers have this name, and each is a partition", "choose another name"
    if name == "default":
        yield "", "Slurm takes no partition of this name", "choose another name"
    queue = batch_workers(site)
    if one.overflow_of not in queue:
        hint = did_you_mean(one.overflow_of, queue) or "add workers with started_by: slurm"
        yield "overflow_of", f"Slurm starts no workers {one.overflow_of!r}", hint


def _of_interface(one: OtherCloud) -> Iterator[tuple[str, str, str]]:
    if fault := _endpoint_fault(one.endpoint_parts):
        yield "endpoint", fault, "write it like https://cloud.example.org/RPC2"
    if one.authority:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=one.authority)
        except ssl.SSLError:
            yield "authority", "this certificate is damaged", "copy it again, as a YAML block: |"
    if one.kind is CloudKind.OPENNEBULA:
        for key in sorted({"region", "parameters"} & one.model_fields_set):
            yield key, "only EC2 has this", "remove it"
        return
    if not (one.image or "").startswith("ami-"):
        yield "image", "EC2 needs the ID of the workers' image", "write image: ami-…"
    for key in one.parameters:
        if key in _OWN_PARAMETERS:
            yield f"parameters {key}", "b2ct decides that", "remove it"


def _has_valid_port(parts: SplitResult) -> bool:
    try:
        _ = parts.port
    except ValueError:
        return False
    return True


def _endpoint_fault(parts: SplitResult | None) -> str:
    if parts is None or not _has_valid_port(parts):
        return "its host or port is not valid"
    if parts.scheme != "https":
        return "the queue's munge key would cross the network in the clear"
    return "it contains credentials or a query" if parts.query or "@" in parts.netloc else ""
