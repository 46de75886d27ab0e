"""Handles an EC2 request: verifies its signature, and runs its action as the signing user."""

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
from .errors import Ec2Error, auth_failure
from .signature import Request, authenticate

_HANDLERS: "tuple[Callable[[Account, Any], Any], ...]" = (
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
ACTIONS = {handler.__name__.title().replace("_", ""): handler for handler in _HANDLERS}


class Gateway:
    """Authenticates EC2 requests, and dispatches them to the action handlers.

    ``settings`` has ``secrets`` and ``passwords`` by user, ``endpoint``, and the keys that
    ``Account`` needs.
    """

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
        """Authenticate an EC2 request and run its action; return HTTP status and body.

        Errors and all actions except Describe* are logged, but never with text that a client wrote.
        """
        log_prefix = "a request"
        try:
            request = Request(method, target, headers, body)
            log_prefix = user = authenticate(request, self._secrets, time.time())
            action, account = request.parameters.get("Action", ""), self._accounts[user]
            with account:
                if action not in ACTIONS:
                    message = f"The action {action} is not valid for this web service."
                    raise Ec2Error("InvalidAction", message)
                log_prefix, operation = f"{user}: {action}", self._operations[action]
                values = wire.read_request(operation, request.parameters)
                account.log_in()
                if values.pop("DryRun", False):
                    raise Ec2Error("DryRunOperation", "The login is valid; DryRun is set", 412)
                response = wire.write_answer(operation, ACTIONS[action](account, values))
        except Exception as failure:
            error = _to_ec2_error(failure)
            print(f"{log_prefix}: {error.code}", file=sys.stderr)
            return error.status, wire.write_error(error)
        if not action.startswith("Describe"):
            print(log_prefix)
        return 200, response

    def problems(self) -> "Iterator[str]":
        """Yield a message for each user whom OpenNebula accepts but the gateway refuses."""
        for name, account in self._accounts.items():
            try:
                account.log_in()
            except Ec2Error:
                yield f"{name} is an administrator, and cannot use EC2"
            except RefusedError:
                continue  # such as a banned user


def _translate_refusal(error: RefusedError) -> Ec2Error:
    """Return the EC2 error that corresponds to a refusal by oned."""
    if error.code == AUTHENTICATION:
        return auth_failure("OpenNebula refuses this user")
    if error.code == AUTHORIZATION:
        return Ec2Error("UnauthorizedOperation", error.reason, 403)
    return Ec2Error("InvalidParameterCombination", error.reason)


def _to_ec2_error(error: Exception) -> Ec2Error:
    """Return the EC2 error for any exception; log the traceback of an unexpected one."""
    if isinstance(error, Ec2Error):
        return error
    if isinstance(error, RefusedError):
        return _translate_refusal(error)
    if isinstance(error, NewerFormatError):
        return Ec2Error("UnsupportedOperation", error.message)
    if isinstance(error, OneError):
        return Ec2Error("Unavailable", "OpenNebula has not answered; try again", 503)
    # Omit the exception's message, which may quote the request.
    print(type(error).__name__, *traceback.format_tb(error.__traceback__), file=sys.stderr)
    return Ec2Error("InternalError", "An internal error has occurred", 500)
