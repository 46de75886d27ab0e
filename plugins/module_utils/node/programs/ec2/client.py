"""A small client of EC2, for the checks of b2ct."""

import http.client
import ssl
import time
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

from ...user_text import UnreadableError, read_xml
from .errors import Ec2Error
from .signature import canonical, timestamp, version_2


def signed_query(url: str, key: str, secret: str, action: str) -> str:
    """Return the body of a POST that does an action without parameters."""
    parts = urlsplit(url)
    values = {
        "Action": action, "Version": "2016-11-15", "AWSAccessKeyId": key, "SignatureVersion": "2",
        "SignatureMethod": "HmacSHA256", "Timestamp": timestamp(time.time()),
    }  # fmt: skip
    values["Signature"] = version_2(secret, "POST", parts.netloc, parts.path, values)
    return canonical(values.items())


def ask(url: str, key: str, secret: str, action: str, context: ssl.SSLContext) -> Element:
    """Do an action without parameters over HTTPS, and return the answer.

    :raises Ec2Error: it is refused, or nothing answers.
    """
    parts = urlsplit(url)
    connection = http.client.HTTPSConnection(parts.netloc, timeout=60, context=context)
    try:
        body = signed_query(url, key, secret, action)
        connection.request("POST", parts.path, body, {"Host": parts.netloc})
        answer = connection.getresponse()
        root = read_xml(answer.read().decode("utf-8", "replace"))
    except (OSError, http.client.HTTPException, UnreadableError) as error:
        raise Ec2Error("Unavailable", f"{url} does not answer as EC2 ({error})") from None
    finally:
        connection.close()
    if answer.status != http.client.OK:
        code = root.findtext(".//Code") or f"status {answer.status}"
        raise Ec2Error(code, f"{code}: {root.findtext('.//Message', '')}")
    return root
