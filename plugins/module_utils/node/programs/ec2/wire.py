"""Parses requests and writes responses of EC2's query protocol, using botocore's service model."""

import importlib
import re
import uuid
from functools import lru_cache
from typing import Any
from xml.etree.ElementTree import Element, SubElement, tostring
from xml.sax.saxutils import escape

from ...user_text import printable
from .errors import Ec2Error, invalid_parameter
from .signature import COMMON_PARAMETERS

#: HTCondor trusts client tokens only if a response starts like this, and has a requestId.
_DECLARATION = b'<?xml version="1.0" encoding="UTF-8"?>\n'
_NAMESPACE = "http://ec2.amazonaws.com/doc/2016-11-15/"
_INVALID_XML_CHARS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_MAX_DEPTH = 10
Values = Any


@lru_cache(maxsize=None)
def load_model() -> Any:  # noqa: ANN401 - botocore has no types
    """Return botocore's service model of EC2."""
    return importlib.import_module("botocore.session").get_session().get_service_model("ec2")


def read_request(operation: Any, parameters: "dict[str, str]") -> Values:  # noqa: ANN401
    """Convert flat query parameters into the nested values that a boto3 caller passes.

    A name such as ``Filter.1.Name`` is a path in a tree, whose leaves have their text under the key
    ``.``. ``operation`` is botocore's model of the action.
    """
    tree: dict[str, Any] = {}  # novermin
    for name, value in parameters.items():
        if name not in COMMON_PARAMETERS:
            subtree = tree
            for part in name.split(".", _MAX_DEPTH):
                subtree = subtree.setdefault(part, {})
            subtree["."] = value
    return _parse_value(operation.input_shape, tree, "")


def _parse_value(shape: Any, tree: "dict[str, Any]", path: str) -> Values:  # noqa: ANN401
    """Convert a subtree of query parameters to the type of a botocore shape.

    The key ``.`` holds a leaf's text; ``path`` is the parameter's name for error messages.
    """
    if shape.type_name == "structure":
        return _parse_structure(shape, tree, path)
    if shape.type_name == "list":
        if tree == {".": ""}:
            return []
        # HTCondor counts from 0, and older clients leave the number out.
        tree = tree if all(re.fullmatch("[0-9]{1,6}", key) for key in tree) else {"1": tree}
        return [
            _parse_value(shape.member, tree[key], f"{path}.{key}") for key in sorted(tree, key=int)
        ]
    if set(tree) != {"."}:
        raise invalid_parameter(path, "has no parts")
    text = tree["."]
    if shape.type_name == "boolean":
        if text.lower() not in ("true", "false"):
            raise invalid_parameter(path, "is neither true nor false")
        return text.lower() == "true"
    if shape.type_name in ("integer", "long"):
        if not re.fullmatch("-?[0-9]{1,9}", text):
            raise invalid_parameter(path, "is not a number")
        return int(text)
    return text


def _parse_structure(shape: Any, tree: "dict[str, Any]", path: str) -> Values:  # noqa: ANN401
    """Convert a subtree to a dict of a structure's members; refuse unknown or missing ones."""
    member_names = {}
    for name, member in shape.members.items():  # as botocore's EC2Serializer names them
        wire_name = member.serialization.get("name", name)
        member_names[
            member.serialization.get("queryName", wire_name[0].upper() + wire_name[1:])
        ] = name
    values = {}
    for key, subtree in tree.items():
        member_path = f"{path}.{key}".lstrip(".")
        if key not in member_names:
            raise Ec2Error("UnknownParameter", f"The parameter {member_path} is not recognized")
        values[member_names[key]] = _parse_value(
            shape.members[member_names[key]], subtree, member_path
        )
    for name in shape.required_members:
        if name not in values:
            raise Ec2Error("MissingParameter", f"The request must contain the parameter {name}")
    return values


def write_answer(operation: Any, values: Values) -> bytes:  # noqa: ANN401
    """Return the XML response that boto3 parses into these values."""
    root = f"{operation.name}Response"
    shape = operation.output_shape
    body = "<return>true</return>" if shape is None else _to_xml(shape, values)
    text = f'<{root} xmlns="{_NAMESPACE}"><requestId>{uuid.uuid4()}</requestId>{body}</{root}>'
    return _DECLARATION + _INVALID_XML_CHARS.sub("\ufffd", text).encode()


def _to_xml(shape: Any, value: Values) -> str:  # noqa: ANN401
    """Serialize a value as XML content, with the tag names of its botocore shape."""
    if isinstance(value, str):
        return escape(value, {"\r": "&#13;"})
    if isinstance(value, list):
        return "".join(f"<item>{_to_xml(shape.member, part)}</item>" for part in value)
    if not isinstance(value, dict):
        return str(value).lower()
    parts = []
    for name, part in value.items():
        member = shape.members.get(name)  # an old botocore lacks some members
        if member is not None and part is not None:
            tag = member.serialization.get("name", name)
            parts.append(f"<{tag}>{_to_xml(member, part)}</{tag}>")
    return "".join(parts)


def write_error(error: Ec2Error) -> bytes:
    """Return the XML response for an EC2 error."""
    root = Element("Response")
    error_element = SubElement(SubElement(root, "Errors"), "Error")
    SubElement(error_element, "Code").text = error.code
    SubElement(error_element, "Message").text = printable(error, 500)
    SubElement(root, "RequestID").text = str(uuid.uuid4())
    return _DECLARATION + tostring(root, "unicode").encode()
