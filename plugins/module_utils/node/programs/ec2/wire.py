"""Requests and answers of EC2's query protocol, along botocore's model of the service."""

import importlib
import re
import uuid
from functools import lru_cache
from typing import Any
from xml.etree.ElementTree import Element, SubElement, tostring
from xml.sax.saxutils import escape

from ...user_text import printable
from .errors import Ec2Error, invalid
from .signature import COMMON

#: HTCondor trusts client tokens only if an answer begins like this, and has a requestId.
_DECLARATION = b'<?xml version="1.0" encoding="UTF-8"?>\n'
_NAMESPACE = "http://ec2.amazonaws.com/doc/2016-11-15/"
_NOT_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_DEEPEST = 10
Values = Any


@lru_cache(maxsize=None)
def load_model() -> Any:  # noqa: ANN401 - botocore has no types
    """Return the model of EC2."""
    return importlib.import_module("botocore.session").get_session().get_service_model("ec2")


def read_request(operation: Any, parameters: "dict[str, str]") -> Values:  # noqa: ANN401
    """Return parameters as boto3's caller has written them."""
    tree: dict[str, Any] = {}  # novermin
    for name, value in parameters.items():
        if name not in COMMON:
            place = tree
            for part in name.split(".", _DEEPEST):
                place = place.setdefault(part, {})
            place["."] = value
    return _read(operation.input_shape, tree, "")


def _read(shape: Any, tree: "dict[str, Any]", path: str) -> Values:  # noqa: ANN401
    if shape.type_name == "structure":
        return _read_members(shape, tree, path)
    if shape.type_name == "list":
        if tree == {".": ""}:
            return []
        # HTCondor counts from 0, and older clients leave the number out.
        tree = tree if all(re.fullmatch("[0-9]{1,6}", key) for key in tree) else {"1": tree}
        return [_read(shape.member, tree[key], f"{path}.{key}") for key in sorted(tree, key=int)]
    if set(tree) != {"."}:
        raise invalid(path, "has no parts")
    text = tree["."]
    if shape.type_name == "boolean":
        if text.lower() not in ("true", "false"):
            raise invalid(path, "is neither true nor false")
        return text.lower() == "true"
    if shape.type_name in ("integer", "long"):
        if not re.fullmatch("-?[0-9]{1,9}", text):
            raise invalid(path, "is not a number")
        return int(text)
    return text


def _read_members(shape: Any, tree: "dict[str, Any]", path: str) -> Values:  # noqa: ANN401
    names = {}
    for name, member in shape.members.items():  # as botocore's EC2Serializer names them
        local = member.serialization.get("name", name)
        names[member.serialization.get("queryName", local[0].upper() + local[1:])] = name
    values = {}
    for key, part in tree.items():
        whole = f"{path}.{key}".lstrip(".")
        if key not in names:
            raise Ec2Error("UnknownParameter", f"The parameter {whole} is not recognized")
        values[names[key]] = _read(shape.members[names[key]], part, whole)
    for name in shape.required_members:
        if name not in values:
            raise Ec2Error("MissingParameter", f"The request must contain the parameter {name}")
    return values


def write_answer(operation: Any, values: Values) -> bytes:  # noqa: ANN401
    """Return the answer that boto3 reads as these values."""
    root = f"{operation.name}Response"
    shape = operation.output_shape
    body = "<return>true</return>" if shape is None else _written(shape, values)
    text = f'<{root} xmlns="{_NAMESPACE}"><requestId>{uuid.uuid4()}</requestId>{body}</{root}>'
    return _DECLARATION + _NOT_XML.sub("\ufffd", text).encode()


def _written(shape: Any, value: Values) -> str:  # noqa: ANN401
    if isinstance(value, str):
        return escape(value, {"\r": "&#13;"})
    if isinstance(value, list):
        return "".join(f"<item>{_written(shape.member, part)}</item>" for part in value)
    if not isinstance(value, dict):
        return str(value).lower()
    parts = []
    for name, part in value.items():
        member = shape.members.get(name)  # an old botocore lacks some
        if member is not None and part is not None:
            tag = member.serialization.get("name", name)
            parts.append(f"<{tag}>{_written(member, part)}</{tag}>")
    return "".join(parts)


def write_error(error: Ec2Error) -> bytes:
    """Return the answer that refuses a request."""
    root = Element("Response")
    inner = SubElement(SubElement(root, "Errors"), "Error")
    SubElement(inner, "Code").text = error.code
    SubElement(inner, "Message").text = printable(error, 500)
    SubElement(root, "RequestID").text = str(uuid.uuid4())
    return _DECLARATION + tostring(root, "unicode").encode()
