"""AWS request signatures, versions 4 and 2.

Any region and service is accepted, because HTCondor makes them up.
"""

import base64
import calendar
import hashlib
import hmac
import re
import time
from collections.abc import Iterable
from email.message import Message
from urllib.parse import parse_qsl, quote

from .errors import Ec2Error, auth_failure

MAX_CLOCK_SKEW_S = 15 * 60
#: Parameters of the protocol itself, which do not belong to any action.
COMMON_PARAMETERS = frozenset((
    "Action", "Version", "AWSAccessKeyId", "Signature", "SignatureMethod", "SignatureVersion",
    "Timestamp", "Expires",
))  # fmt: skip
_V4_AUTHORIZATION = re.compile(
    r"AWS4-HMAC-SHA256 Credential=([^/]+)/([0-9]{8}/[^/]*/[^/]*/aws4_request), ?"
    r"SignedHeaders=([a-z0-9;-]+), ?Signature=([0-9a-f]{64})"
)
_TIMESTAMP = re.compile(r"(\d{4})-?(\d\d)-?(\d\d)T(\d\d):?(\d\d):?(\d\d)(?:\.\d+)?(?:Z|\+00:?00)?")
_DIGESTS = {"HmacSHA256": hashlib.sha256, "HmacSHA1": hashlib.sha1}


class Request:
    """An HTTP request, with the parameters from its query string and its body."""

    def __init__(self, method: str, target: str, headers: Message, body: bytes) -> None:
        self.method = method
        self.headers = headers
        self.body = body
        self.path, _, query = target.partition("?")
        try:
            self.query = parse_qsl(query, keep_blank_values=True, errors="strict")
            pairs = self.query + parse_qsl(body.decode(), keep_blank_values=True, errors="strict")
        except ValueError:
            raise Ec2Error("MalformedQueryString", "The parameters are not UTF-8") from None
        self.parameters = dict(pairs)
        if len(self.parameters) < len(pairs):
            raise Ec2Error("MalformedQueryString", "A parameter is given twice")


def canonical_query(pairs: "Iterable[tuple[str, str]]") -> str:
    """Return parameters as AWS's canonical query string: URL-encoded and sorted."""
    quoted = sorted((quote(key, "~"), quote(value, "~")) for key, value in pairs)
    return "&".join(map("=".join, quoted))


def signature_v2(
    secret: str, method: str, host: str, path: str, parameters: "dict[str, str]"
) -> str:
    """Return the AWS version 2 signature of a request's parameters."""
    query = canonical_query(pair for pair in parameters.items() if pair[0] != "Signature")
    string_to_sign = "\n".join((method, host.lower(), path, query)).encode()
    digest = hmac.new(
        secret.encode(), string_to_sign, _DIGESTS[parameters["SignatureMethod"]]
    ).digest()
    return base64.b64encode(digest).decode()


def _signature_v4(secret: str, request: Request, scope: str, signed_headers: str) -> str:
    """Return the AWS version 4 signature that the request must have for this secret."""

    def header_value(name: str) -> str:
        return ",".join(" ".join(str(value).split()) for value in request.headers.get_all(name, []))

    def sha256_hex(text: str) -> str:
        return hashlib.sha256(text.encode()).hexdigest()

    headers = "".join(f"{name}:{header_value(name)}\n" for name in signed_headers.split(";"))
    body_hash = hashlib.sha256(request.body).hexdigest()
    canonical_parts = (
        request.method,
        request.path,
        canonical_query(request.query),
        headers,
        signed_headers,
        body_hash,
    )
    string_to_sign = "\n".join(
        (
            "AWS4-HMAC-SHA256",
            header_value("x-amz-date"),
            scope,
            sha256_hex("\n".join(canonical_parts)),
        )
    )
    key = f"AWS4{secret}".encode()
    for part in (*scope.split("/"), string_to_sign):
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    return key.hex()


def authenticate(request: Request, secrets: "dict[str, str]", now: float) -> str:
    """Verify a request's signature and timestamp, and return the signer's access key."""
    parameters = request.parameters
    host = str(request.headers.get("Host", ""))
    v4_match = _V4_AUTHORIZATION.fullmatch(str(request.headers.get("Authorization", "")))
    if v4_match and "host" in v4_match.group(3).split(";"):
        access_key, scope, signed_headers, signature = v4_match.groups()
        expected = _signature_v4(secrets.get(access_key, ""), request, scope, signed_headers)
        request_time = str(request.headers.get("X-Amz-Date", ""))
    elif (
        parameters.get("SignatureVersion") == "2" and parameters.get("SignatureMethod") in _DIGESTS
    ):
        access_key = parameters.get("AWSAccessKeyId", "")
        signature = parameters.get("Signature", "")
        expected = signature_v2(
            secrets.get(access_key, ""), request.method, host, request.path, parameters
        )
        request_time = parameters.get("Timestamp") or parameters.get("Expires", "")
    else:
        raise auth_failure("The request has no signature of version 4 or 2")
    if not hmac.compare_digest(signature.encode(), expected.encode()) or not secrets.get(
        access_key
    ):
        raise auth_failure()
    time_match = _TIMESTAMP.fullmatch(request_time)
    try:
        signed_at = calendar.timegm(tuple(map(int, time_match.groups()))) if time_match else 0
    except ValueError:
        signed_at = 0
    if abs(now - signed_at) > MAX_CLOCK_SKEW_S:
        raise Ec2Error("RequestExpired", f"The request is not of about {timestamp(now)}")
    return access_key


def timestamp(seconds: float) -> str:
    """Format a Unix time as an EC2 timestamp (ISO 8601, UTC)."""
    return time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(seconds))
