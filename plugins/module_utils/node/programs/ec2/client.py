"""A minimal EC2 client, for b2ct's checks."""

import http.client
import ssl
import time
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

from ...user_text import UnreadableError, read_xml
from .errors import Ec2Error
from .signature import canonical_query, signature_v2, timestamp


def signed_query(url: str, access_key: str, secret: str, action: str) -> str:
    """Return the signed POST body (signature version 2) for an action without parameters."""
    parts = urlsplit(url)
    values = {
        "Action": action, "Version": "2016-11-15", "AWSAccessKeyId": access_key,
        "SignatureVersion": "2",
        "SignatureMethod": "HmacSHA256", "Timestamp": timestamp(time.time()),
    }  # fmt: skip
    values["Signature"] = signature_v2(secret, "POST", parts.netloc, parts.path, values)
    return canonical_query(values.items())


def call_action(
    url: str, access_key: str, secret: str, action: str, context: ssl.SSLContext
) -> Element:
    """Call an EC2 action without parameters over HTTPS, and return the response's XML.

    :raises Ec2Error: the action is refused, or the endpoint does not answer.
    """
    parts = urlsplit(url)
    connection = http.client.HTTPSConnection(parts.netloc, timeout=60, context=context)
    try:
        body = signed_query(url, access_key, secret, action)
        connection.request("POST", parts.path, body, {"Host": parts.netloc})
        response = connection.getresponse()
        root = read_xml(response.read().decode("utf-8", "replace"))
    except (OSError, http.client.HTTPException, UnreadableError) as error:
        raise Ec2Error("Unavailable", f"{url} does not answer as EC2 ({error})") from None
    finally:
        connection.close()
    if response.status != http.client.OK:
        code = root.findtext(".//Code") or f"status {response.status}"
        raise Ec2Error(code, f"{code}: {root.findtext('.//Message', '')}")
    return root
