"""Rules about the calls to other clouds, with botocore's model of EC2."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from typing import Any

from b2ct.check.report import Report
from b2ct.model.services.clouds import CloudKind
from b2ct.text.suggest import did_you_mean


def endpoints(report: Report) -> None:
    """An endpoint is the cloud's API, in the region that the site names."""
    for name, cloud in report.site.clouds.items():
        parts = cloud.endpoint_parts
        is_web_page = parts and parts.path and not parts.path.endswith("/RPC2")
        if cloud.kind is CloudKind.OPENNEBULA and is_web_page:
            report.note(
                ("clouds", name, "endpoint"),
                "this does not look like OpenNebula's XML-RPC API",
                "its URL usually ends with /RPC2",
            )
        if (
            "region" in cloud.model_fields_set
            and cloud.region.lower() != cloud.signing_region.lower()
        ):
            report.fault(
                ("clouds", name, "region"),
                f"the endpoint is in the region {cloud.signing_region}",
                "remove it, or write the endpoint of this region",
            )


def parameters(report: Report) -> None:
    """The controller's boto3 accepts each parameter of RunInstances."""
    for name, cloud in report.site.clouds.items():
        if cloud.kind is CloudKind.EC2:
            for key, message, hint in _refusals(cloud.parameters):
                report.fault(("clouds", name, "parameters", key), message, hint)
            if _keeps_a_volume(cloud.parameters.get("BlockDeviceMappings")):
                report.note(
                    ("clouds", name, "parameters", "BlockDeviceMappings"),
                    "a worker's disks have the munge key, and are always deleted with it",
                    "remove DeleteOnTermination",
                )


def _keeps_a_volume(mappings: object) -> bool:
    if not isinstance(mappings, list):
        return False
    volumes = [mapping.get("Ebs") for mapping in mappings if isinstance(mapping, dict)]
    return any(isinstance(ebs, dict) and ebs.get("DeleteOnTermination") is False for ebs in volumes)


def _refusals(given: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    for key, value in given.items():
        # Most sites have no parameters, and need not wait for botocore.
        from botocore.validate import ParamValidator

        call = _run_instances()
        if key not in call.members:
            yield key, "RunInstances has no such parameter", did_you_mean(key, call.members)
            continue
        errors = ParamValidator().validate({"MinCount": 1, "MaxCount": 1, key: value}, call)
        if errors.has_errors():
            reason = errors.generate_report().splitlines()[0]
            needs_list = call.members[key].type_name == "list" and not isinstance(value, list)
            hint = f"write [{value}]" if needs_list else "see run_instances in boto3's reference"
            yield key, f"boto3 refuses it: {reason}", hint


@functools.cache
def _run_instances() -> Any:  # noqa: ANN401 - botocore is untyped
    from botocore.loaders import Loader
    from botocore.model import ServiceModel

    service = ServiceModel(Loader().load_service_model("ec2", "service-2"))
    return service.operation_model("RunInstances").input_shape
