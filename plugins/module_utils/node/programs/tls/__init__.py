"""b2ct-tls: manage this node's keys, requests and certificates, and the site's CA.

The role ``tls`` calls it, and so does the timer that renews certificates. It requires ``openssl``.
Private keys never leave the node that created them: the CA gets a certificate signing request (CSR)
and returns a certificate.

The result is one JSON object on standard output, an error is one line on standard error.
"""

import argparse
import json
import os
import sys
from typing import Any

from .authority import make_authority
from .own import import_certificate, install, request
from .pem import TlsError
from .renewal import reload, renew
from .signing import approve, serve_certificate


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
    parser = argparse.ArgumentParser(prog="b2ct-tls", description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--check", action="store_true", help="change nothing")
    commands = parser.add_subparsers(dest="command")
    commands.required = True

    def add_command(handler: Any, command_name: str, *positionals: str) -> argparse.ArgumentParser:  # noqa: ANN401
        """Add a subcommand whose help is the first line of the handler's docstring."""
        subparser = commands.add_parser(command_name, help=(handler.__doc__ or "").split("\n")[0])
        subparser.set_defaults(run=handler)
        for name in positionals:
            subparser.add_argument(name)
        return subparser

    authority_parser = add_command(make_authority, "authority")
    authority_parser.add_argument("--subject", required=True)
    authority_parser.add_argument("--days", type=int, default=3650)
    authority_parser.add_argument("--permit", nargs="*", default=[])
    approve_parser = add_command(approve, "approve", "host", "name")
    approve_parser.add_argument("--names", nargs="+", required=True)
    approve_parser.add_argument("--days", type=int, required=True)
    approve_parser.add_argument("--renew-days", type=int, required=True)
    for subparser in (authority_parser, approve_parser):
        subparser.add_argument("--key-type", choices=("ec", "rsa"), default="ec")
    add_command(request, "request", "name")
    add_command(install, "install", "name")
    add_command(import_certificate, "import", "name")
    add_command(reload, "reload", "name")
    add_command(renew, "renew")
    add_command(serve_certificate, "answer")
    return parser


def main() -> int:
    """Run one command."""
    options = build_parser().parse_args()
    os.umask(0o077)
    try:
        result = options.run(options)
    except TlsError as error:
        print(f"b2ct-tls: {error}", file=sys.stderr)
        return 1
    if result is not None:
        print(json.dumps(result, sort_keys=True))
    return 0
