"""Workers through EC2, with boto3. A tag has the mark, and the client token is the token."""

import tempfile
from typing import Any

from ...client import OneError
from .cloud import ANSWER_S, IS_OFF, RUNS, Cloud, Found, FullError, NotStartedError

_TAG = "b2ct-mark"
#: Of each call. The client token makes a second RunInstances harmless.
_ATTEMPTS = 4
_STATES = {"pending": RUNS, "running": RUNS, "stopping": IS_OFF, "stopped": IS_OFF}
#: Amazon EC2 API Reference, "Error codes".
_FULL = (
    "InstanceLimitExceeded", "VcpuLimitExceeded", "InsufficientInstanceCapacity",
    "InsufficientFreeAddressesInSubnet", "RequestLimitExceeded",
)  # fmt: skip


class Ec2(Cloud):
    """An access key of EC2."""

    _ec2: Any = None
    #: The device names of the image's EBS volumes, once the image was looked up.
    _volumes: "list[str] | None" = None

    def _client(self) -> Any:  # noqa: ANN401 - boto3 is untyped
        import boto3
        from botocore.config import Config

        given = self.settings
        # boto3 reads the file for each connection, so it must outlive this call.
        self._authority = tempfile.NamedTemporaryFile("w", buffering=1)  # noqa: SIM115
        print(given["authority"], file=self._authority)
        return boto3.client(
            "ec2",
            endpoint_url=given["endpoint"],
            region_name=given["region"],
            aws_access_key_id=given["user"],
            aws_secret_access_key=given["password"],
            verify=self._authority.name if given["authority"] else None,
            config=Config(
                connect_timeout=ANSWER_S,
                read_timeout=ANSWER_S,
                retries={"mode": "standard", "total_max_attempts": _ATTEMPTS},
            ),
        )

    def _call(self, action: str, **values: object) -> Any:  # noqa: ANN401 - boto3 is untyped
        from botocore import exceptions, parsers

        try:
            self._ec2 = self._ec2 or self._client()
            return getattr(self._ec2, action)(**values)
        except exceptions.ClientError as error:
            if error.response.get("Error", {}).get("Code") in _FULL:
                raise FullError(str(error)) from None
            is_refused = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 500) < 500
            raise (NotStartedError if is_refused else OneError)(str(error)) from None
        except exceptions.ParamValidationError as error:
            raise NotStartedError(" ".join(str(error).split())[:300]) from None
        except (exceptions.BotoCoreError, parsers.ResponseParserError, ValueError) as error:
            raise OneError(str(error)[:300]) from None

    def machines(self) -> "list[Found]":
        """Return the instances with the mark. Not every cloud obeys a filter."""
        found: list[Found] = []  # novermin
        marked = {"Name": f"tag:{_TAG}", "Values": [self.mark]}
        page: dict[str, Any] = {"Filters": [marked]}  # novermin
        while page.get("NextToken", True):
            answer = self._call("describe_instances", **page)
            if "Reservations" not in answer:
                raise OneError("the answer is not a list of instances")
            for one in (it for group in answer["Reservations"] for it in group["Instances"]):
                state = _STATES.get(one["State"]["Name"])
                if state and {"Key": _TAG, "Value": self.mark} in one.get("Tags", []):
                    found.append(Found(one["InstanceId"], one.get("ClientToken", ""), state))
            page["NextToken"] = answer.get("NextToken")
        return found

    def check(self) -> None:
        """Look for the image. Not every cloud describes its types."""
        found = self._call("describe_images", ImageIds=[self.settings["image"]]).get("Images", ())
        if not any(one.get("State") == "available" for one in found):
            raise NotStartedError(f"the image {self.settings['image']} is not available")
        disks = found[0].get("BlockDeviceMappings", ())
        self._volumes = [disk["DeviceName"] for disk in disks if "Ebs" in disk]

    def _disks(self) -> "list[dict[str, Any]]":
        """Return the block devices. No volume may outlive its worker: it has the queue's key."""
        if self._volumes is None:
            self.check()
        given = self.settings["parameters"].get("BlockDeviceMappings", [])
        named = {disk.get("DeviceName") for disk in given}
        of_image = [{"DeviceName": name} for name in self._volumes or () if name not in named]
        disks = []
        for disk in [*given, *of_image]:
            is_replaced = "NoDevice" in disk or "VirtualName" in disk
            volume = {**disk.get("Ebs", {}), "DeleteOnTermination": True}
            disks.append(disk if is_replaced else {**disk, "Ebs": volume})
        return disks

    def start(self, token: str, user_data: bytes) -> None:
        """Run an instance."""
        disks = self._disks()
        # EC2 refuses tags for a kind of resource that the request does not create.
        kinds = ["instance", "volume"] if any("Ebs" in disk for disk in disks) else ["instance"]
        tags = [{"Key": _TAG, "Value": self.mark}]
        own = {
            "ImageId": self.settings["image"],
            "InstanceType": self.settings["type"],
            "MinCount": 1,
            "MaxCount": 1,
            "ClientToken": token,
            "UserData": user_data,
            "InstanceInitiatedShutdownBehavior": "terminate",
            "TagSpecifications": [{"ResourceType": kind, "Tags": tags} for kind in kinds],
        }
        if disks:
            own["BlockDeviceMappings"] = disks
        self._call("run_instances", **{**self.settings["parameters"], **own})

    def remove(self, ident: str) -> None:
        """Terminate an instance."""
        self._call("terminate_instances", InstanceIds=[ident])
