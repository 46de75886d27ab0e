"""Answers one request: checks its signature, and does its action as the signer."""

import sys
import time
import traceback
from collections.abc import Callable, Iterator
from email.message import Message
from typing import Any

from ...client import AUTHENTICATION, AUTHORIZATION, Client, OneError, RefusedError
from ...pools import NewerFormatError
from . import attributes, catalogue, instances, key_pairs, launch, wire
from .account import Account
from .errors import Ec2Error, denied
from .signature import Request, signer

_FUNCTIONS: "tuple[Callable[[Account, Any], Any], ...]" = (
    launch.run_instances,
    instances.describe_instances,
    instances.describe_instance_status,
    attributes.describe_instance_attribute,
    attributes.modify_instance_attribute,
    instances.start_instances,
    instances.stop_instances,
    instances.reboot_instances,
    instances.terminate_instances,
    instances.create_tags,
    instances.delete_tags,
    instances.describe_tags,
    key_pairs.create_key_pair,
    key_pairs.import_key_pair,
    key_pairs.describe_key_pairs,
    key_pairs.delete_key_pair,
    catalogue.describe_images,
    catalogue.describe_instance_types,
    catalogue.describe_addresses,
)
ACTIONS = {one.__name__.title().replace("_", ""): one for one in _FUNCTIONS}


class Gateway:
    """The settings have ``secrets`` and ``passwords`` by user, ``endpoint``, and an account's."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._secrets = settings["secrets"]
        model = wire.load_model()
        self._operations = {name: model.operation_model(name) for name in ACTIONS}
        self._accounts = {
            name: Account(
                Client(settings["endpoint"], login=f"{name}:{settings['passwords'][name]}"),
                settings,
            )
            for name in self._secrets
        }

    def answer(
        self, method: str, target: str, headers: Message, body: bytes
    ) -> "tuple[int, bytes]":
        """Return status and body. The log gets nothing that a client has written."""
        who = "a request"
        try:
            request = Request(method, target, headers, body)
            who = user = signer(request, self._secrets, time.time())
            action, account = request.parameters.get("Action", ""), self._accounts[user]
            with account:
                if action not in ACTIONS:
                    words = f"The action {action} is not valid for this web service."
                    raise Ec2Error("InvalidAction", words)
                who, operation = f"{user}: {action}", self._operations[action]
                values = wire.read_request(operation, request.parameters)
                account.log_in()
                if values.pop("DryRun", False):
                    raise Ec2Error("DryRunOperation", "The login is valid; DryRun is set", 412)
                answer = wire.write_answer(operation, ACTIONS[action](account, values))
        except Exception as failure:
            error = _as_ec2(failure)
            print(f"{who}: {error.code}", file=sys.stderr)
            return error.status, wire.write_error(error)
        if not action.startswith("Describe"):
            print(who)
        return 200, answer

    def problems(self) -> "Iterator[str]":
        """Yield the users whom the gateway refuses although OpenNebula lets them in."""
        for name, account in self._accounts.items():
            try:
                account.log_in()
            except Ec2Error:
                yield f"{name} is an administrator, and cannot use EC2"
            except RefusedError:
                continue  # such as a banned one


def _refusal(error: RefusedError) -> Ec2Error:
    if error.code == AUTHENTICATION:
        return denied("OpenNebula refuses this user")
    if error.code == AUTHORIZATION:
        return Ec2Error("UnauthorizedOperation", error.reason, 403)
    return Ec2Error("InvalidParameterCombination", error.reason)


def _as_ec2(error: Exception) -> Ec2Error:
    if isinstance(error, Ec2Error):
        return error
    if isinstance(error, RefusedError):
        return _refusal(error)
    if isinstance(error, NewerFormatError):
        return Ec2Error("UnsupportedOperation", error.message)
    if isinstance(error, OneError):
        return Ec2Error("Unavailable", "OpenNebula has not answered; try again", 503)
    # Without its text, which may quote the request.
    print(type(error).__name__, *traceback.format_tb(error.__traceback__), file=sys.stderr)
    return Ec2Error("InternalError", "An internal error has occurred", 500)
