"""Rules about API calls to remote clouds; EC2 parameters are validated with botocore's model."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from typing import Any

from b2ct.check.report import Report
from b2ct.model.services.clouds import CloudKind
from b2ct.shared.suggest import did_you_mean


def check_endpoints(report: Report) -> None:
    """Check that each endpoint looks like the cloud's API, and is in the configured region."""
    for name, cloud in report.site.clouds.items():
        url = cloud.endpoint_parts
        is_web_page = url and url.path and not url.path.endswith("/RPC2")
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


def check_parameters(report: Report) -> None:
    """Check that boto3 accepts each RunInstances parameter, and that none keeps a volume.

    A remote worker's disks hold the munge key, so they are always deleted with it.
    """
    for name, cloud in report.site.clouds.items():
        if cloud.kind is CloudKind.EC2:
            for key, message, hint in _parameter_errors(cloud.parameters):
                report.fault(("clouds", name, "parameters", key), message, hint)
            if _keeps_a_volume(cloud.parameters.get("BlockDeviceMappings")):
                report.note(
                    ("clouds", name, "parameters", "BlockDeviceMappings"),
                    "a worker's disks have the munge key, and are always deleted with it",
                    "remove DeleteOnTermination",
                )


def _keeps_a_volume(mappings: object) -> bool:
    """Return whether BlockDeviceMappings sets DeleteOnTermination to false for a volume."""
    if not isinstance(mappings, list):
        return False
    volumes = [mapping.get("Ebs") for mapping in mappings if isinstance(mapping, dict)]
    return any(isinstance(ebs, dict) and ebs.get("DeleteOnTermination") is False for ebs in volumes)


def _parameter_errors(parameters: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """Yield (parameter, message, hint) for each RunInstances parameter that boto3 refuses."""
    for key, value in parameters.items():
        # Imported late: most sites have no parameters, and need not wait for botocore to load.
        from botocore.validate import ParamValidator

        input_shape = _run_instances_shape()
        if key not in input_shape.members:
            yield key, "RunInstances has no such parameter", did_you_mean(key, input_shape.members)
            continue
        errors = ParamValidator().validate({"MinCount": 1, "MaxCount": 1, key: value}, input_shape)
        if errors.has_errors():
            reason = errors.generate_report().splitlines()[0]
            needs_list = input_shape.members[key].type_name == "list" and not isinstance(
                value, list
            )
            hint = f"write [{value}]" if needs_list else "see run_instances in boto3's reference"
            yield key, f"boto3 refuses it: {reason}", hint


@functools.cache
def _run_instances_shape() -> Any:  # noqa: ANN401 - botocore is untyped
    """Return botocore's input shape of EC2's RunInstances call."""
    from botocore.loaders import Loader
    from botocore.model import ServiceModel

    service = ServiceModel(Loader().load_service_model("ec2", "service-2"))
    return service.operation_model("RunInstances").input_shape
