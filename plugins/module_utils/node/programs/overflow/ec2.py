"""Remote workers on EC2, with boto3. The site's mark is a tag; the token is the client token."""

import tempfile
from typing import Any

from ...client import OneError
from .cloud import (
    API_TIMEOUT_S,
    VM_OFF,
    VM_RUNNING,
    CloudFullError,
    ListedVm,
    NotStartedError,
    RemoteCloud,
)

_TAG = "b2ct-mark"
#: Attempts per call. The client token makes a repeated RunInstances harmless.
_MAX_ATTEMPTS = 4
_STATES = {"pending": VM_RUNNING, "running": VM_RUNNING, "stopping": VM_OFF, "stopped": VM_OFF}
#: Amazon EC2 API Reference, "Error codes".
_CAPACITY_ERRORS = (
    "InstanceLimitExceeded", "VcpuLimitExceeded", "InsufficientInstanceCapacity",
    "InsufficientFreeAddressesInSubnet", "RequestLimitExceeded",
)  # fmt: skip


class Ec2(RemoteCloud):
    """A remote cloud with an EC2 API, used with an access key."""

    _ec2: Any = None
    #: The device names of the image's EBS volumes, once the image was looked up.
    _volumes: "list[str] | None" = None

    def _new_client(self) -> Any:  # noqa: ANN401 - boto3 is untyped
        """Return a boto3 client for the configured endpoint, credentials and CA."""
        import boto3
        from botocore.config import Config

        settings = self.settings
        # boto3 reads the file for each connection, so it must outlive this call.
        self._ca_file = tempfile.NamedTemporaryFile("w", buffering=1)  # noqa: SIM115
        print(settings["authority"], file=self._ca_file)
        return boto3.client(
            "ec2",
            endpoint_url=settings["endpoint"],
            region_name=settings["region"],
            aws_access_key_id=settings["user"],
            aws_secret_access_key=settings["password"],
            verify=self._ca_file.name if settings["authority"] else None,
            config=Config(
                connect_timeout=API_TIMEOUT_S,
                read_timeout=API_TIMEOUT_S,
                retries={"mode": "standard", "total_max_attempts": _MAX_ATTEMPTS},
            ),
        )

    def _call(self, action: str, **parameters: object) -> Any:  # noqa: ANN401 - boto3 is untyped
        """Call a boto3 method, and translate its exceptions into the scaler's errors.

        ``NotStartedError`` means that the request was certainly refused. After a plain
        ``OneError``, it may have been carried out.
        """
        from botocore import exceptions, parsers

        try:
            self._ec2 = self._ec2 or self._new_client()
            return getattr(self._ec2, action)(**parameters)
        except exceptions.ClientError as error:
            if error.response.get("Error", {}).get("Code") in _CAPACITY_ERRORS:
                raise CloudFullError(str(error)) from None
            is_refused = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 500) < 500
            raise (NotStartedError if is_refused else OneError)(str(error)) from None
        except exceptions.ParamValidationError as error:
            raise NotStartedError(" ".join(str(error).split())[:300]) from None
        except (exceptions.BotoCoreError, parsers.ResponseParserError, ValueError) as error:
            raise OneError(str(error)[:300]) from None

    def list_vms(self) -> "list[ListedVm]":
        """Return the instances that have the site's tag and are not terminating.

        The tag is checked here again, because some clouds ignore filters.
        """
        vms: list[ListedVm] = []  # novermin
        tag_filter = {"Name": f"tag:{_TAG}", "Values": [self.mark]}
        request: dict[str, Any] = {"Filters": [tag_filter]}  # novermin
        while request.get("NextToken", True):
            response = self._call("describe_instances", **request)
            if "Reservations" not in response:
                raise OneError("the answer is not a list of instances")
            for instance in (
                member
                for reservation in response["Reservations"]
                for member in reservation["Instances"]
            ):
                state = _STATES.get(instance["State"]["Name"])
                if state and {"Key": _TAG, "Value": self.mark} in instance.get("Tags", []):
                    vms.append(
                        ListedVm(instance["InstanceId"], instance.get("ClientToken", ""), state)
                    )
            request["NextToken"] = response.get("NextToken")
        return vms

    def check(self) -> None:
        """Check that the image is available, and remember its EBS volumes.

        The instance type is not checked, because not every cloud describes its types.
        """
        images = self._call("describe_images", ImageIds=[self.settings["image"]]).get("Images", ())
        if not any(image.get("State") == "available" for image in images):
            raise NotStartedError(f"the image {self.settings['image']} is not available")
        disks = images[0].get("BlockDeviceMappings", ())
        self._volumes = [disk["DeviceName"] for disk in disks if "Ebs" in disk]

    def _block_devices(self) -> "list[dict[str, Any]]":
        """Return the block device mappings, with DeleteOnTermination on every EBS volume.

        No volume may outlive its worker, because it holds the batch queue's key.
        """
        if self._volumes is None:
            self.check()
        configured = self.settings["parameters"].get("BlockDeviceMappings", [])
        configured_names = {disk.get("DeviceName") for disk in configured}
        image_disks = [
            {"DeviceName": name} for name in self._volumes or () if name not in configured_names
        ]
        disks = []
        for disk in [*configured, *image_disks]:
            is_replaced = "NoDevice" in disk or "VirtualName" in disk
            volume = {**disk.get("Ebs", {}), "DeleteOnTermination": True}
            disks.append(disk if is_replaced else {**disk, "Ebs": volume})
        return disks

    def start(self, token: str, user_data: bytes) -> None:
        """Launch one tagged instance, which terminates when it shuts down."""
        disks = self._block_devices()
        # EC2 refuses tags for a kind of resource that the request does not create.
        resource_types = (
            ["instance", "volume"] if any("Ebs" in disk for disk in disks) else ["instance"]
        )
        tags = [{"Key": _TAG, "Value": self.mark}]
        required = {
            "ImageId": self.settings["image"],
            "InstanceType": self.settings["type"],
            "MinCount": 1,
            "MaxCount": 1,
            "ClientToken": token,
            "UserData": user_data,
            "InstanceInitiatedShutdownBehavior": "terminate",
            "TagSpecifications": [{"ResourceType": kind, "Tags": tags} for kind in resource_types],
        }
        if disks:
            required["BlockDeviceMappings"] = disks
        self._call("run_instances", **{**self.settings["parameters"], **required})

    def remove(self, vm_id: str) -> None:
        """Terminate an instance."""
        self._call("terminate_instances", InstanceIds=[vm_id])
