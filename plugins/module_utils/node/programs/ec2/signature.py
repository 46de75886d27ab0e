"""AWS's signatures of versions 4 and 2. Any region and service counts: HTCondor makes them up."""

import base64
import calendar
import hashlib
import hmac
import re
import time
from collections.abc import Iterable
from email.message import Message
from urllib.parse import parse_qsl, quote

from .errors import Ec2Error, denied

WINDOW_S = 15 * 60
#: Parameters that belong to no action.
COMMON = frozenset((
    "Action", "Version", "AWSAccessKeyId", "Signature", "SignatureMethod", "SignatureVersion",
    "Timestamp", "Expires",
))  # fmt: skip
_VERSION_4 = re.compile(
    r"AWS4-HMAC-SHA256 Credential=([^/]+)/([0-9]{8}/[^/]*/[^/]*/aws4_request), ?"
    r"SignedHeaders=([a-z0-9;-]+), ?Signature=([0-9a-f]{64})"
)
_TIME = re.compile(r"(\d{4})-?(\d\d)-?(\d\d)T(\d\d):?(\d\d):?(\d\d)(?:\.\d+)?(?:Z|\+00:?00)?")
_DIGESTS = {"HmacSHA256": hashlib.sha256, "HmacSHA1": hashlib.sha1}


class Request:
    """A request, whose parameters are in its address or its body."""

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


def canonical(pairs: "Iterable[tuple[str, str]]") -> str:
    """Return parameters in the form that is signed."""
    quoted = sorted((quote(key, "~"), quote(value, "~")) for key, value in pairs)
    return "&".join(map("=".join, quoted))


def version_2(secret: str, method: str, host: str, path: str, values: "dict[str, str]") -> str:
    """Return the signature of some parameters."""
    signed = canonical(pair for pair in values.items() if pair[0] != "Signature")
    text = "\n".join((method, host.lower(), path, signed)).encode()
    digest = hmac.new(secret.encode(), text, _DIGESTS[values["SignatureMethod"]]).digest()
    return base64.b64encode(digest).decode()


def _version_4(secret: str, request: Request, scope: str, names: str) -> str:
    def header(name: str) -> str:
        return ",".join(" ".join(str(one).split()) for one in request.headers.get_all(name, []))

    def hashed(text: str) -> str:
        return hashlib.sha256(text.encode()).hexdigest()

    headers = "".join(f"{name}:{header(name)}\n" for name in names.split(";"))
    body = hashlib.sha256(request.body).hexdigest()
    whole = (request.method, request.path, canonical(request.query), headers, names, body)
    text = "\n".join(("AWS4-HMAC-SHA256", header("x-amz-date"), scope, hashed("\n".join(whole))))
    key = f"AWS4{secret}".encode()
    for part in (*scope.split("/"), text):
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    return key.hex()


def signer(request: Request, secrets: "dict[str, str]", now: float) -> str:
    """Return the access key that has signed a request within the last minutes."""
    values = request.parameters
    host = str(request.headers.get("Host", ""))
    four = _VERSION_4.fullmatch(str(request.headers.get("Authorization", "")))
    if four and "host" in four.group(3).split(";"):
        key, scope, names, given = four.groups()
        right = _version_4(secrets.get(key, ""), request, scope, names)
        stamp = str(request.headers.get("X-Amz-Date", ""))
    elif values.get("SignatureVersion") == "2" and values.get("SignatureMethod") in _DIGESTS:
        key = values.get("AWSAccessKeyId", "")
        given = values.get("Signature", "")
        right = version_2(secrets.get(key, ""), request.method, host, request.path, values)
        stamp = values.get("Timestamp") or values.get("Expires", "")
    else:
        raise denied("The request has no signature of version 4 or 2")
    if not hmac.compare_digest(given.encode(), right.encode()) or not secrets.get(key):
        raise denied()
    parts = _TIME.fullmatch(stamp)
    try:
        signed = calendar.timegm(tuple(map(int, parts.groups()))) if parts else 0
    except ValueError:
        signed = 0
    if abs(now - signed) > WINDOW_S:
        raise Ec2Error("RequestExpired", f"The request is not of about {timestamp(now)}")
    return key


def timestamp(seconds: float) -> str:
    """Return a time as EC2 writes it."""
    return time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(seconds))
