"""Filters of EC2's Describe actions, and the handling of tags."""

import fnmatch
from collections.abc import Iterator
from typing import Any

from .errors import Ec2Error, invalid_parameter
from .wire import Values

#: Filters for all resources with tags: filter name and the path to its values in a description.
TAG_FILTERS = {"tag-key": "Tags.Key", "tag-value": "Tags.Value"}
_MAX_FILTER_VALUES = 200
_MAX_WILDCARDS = 3
_MAX_TAGS = 50


def _values_at(value: Values, path: "list[str]") -> "Iterator[str]":
    """Yield as strings the values at a path of keys, descending into lists on the way."""
    if isinstance(value, list):
        for part in value:
            yield from _values_at(part, path)
    elif path and isinstance(value, dict):
        yield from _values_at(value.get(path[0]), path[1:])
    elif value is not None:
        yield str(value).lower() if isinstance(value, bool) else str(value)


def apply_filters(
    descriptions: "list[Values]", request: Values, paths: "dict[str, str]"
) -> "list[Values]":
    """Return the descriptions that match all ``Filters`` of a request.

    ``paths`` maps each supported filter name to the dotted path of its values in a description.
    """
    filters = request.get("Filters", [])
    all_values = [value for ec2_filter in filters for value in ec2_filter.get("Values", [])]
    # Before Python 3.9, each star multiplies the time of a match.
    if len(all_values) > _MAX_FILTER_VALUES or any(
        pattern.count("*") > _MAX_WILDCARDS for pattern in all_values
    ):
        raise Ec2Error("FilterLimitExceeded", "The filters have too many values or wildcards")
    for ec2_filter in filters:
        name = ec2_filter.get("Name", "")
        if name not in paths and not (name.startswith("tag:") and "tag-key" in paths):
            raise Ec2Error("InvalidParameterValue", f"The filter '{name}' is invalid")
        patterns = [value.replace("[", "[[]") for value in ec2_filter.get("Values", [])]
        descriptions = [
            description
            for description in descriptions
            if _matches_filter(description, name, paths, patterns)
        ]
    return descriptions


def _matches_filter(
    description: Values, name: str, paths: "dict[str, str]", patterns: "list[str]"
) -> bool:
    """Return whether any of a description's values for a filter matches any pattern."""
    if name in paths:
        values = list(_values_at(description, paths[name].split(".")))
    else:
        values = [tag["Value"] for tag in description["Tags"] if f"tag:{tag['Key']}" == name]
    return any(fnmatch.fnmatchcase(value, pattern) for value in values for pattern in patterns)


def select_by_key(
    descriptions: "list[Values]", key: str, requested: "list[str]", error_code: str
) -> "list[Values]":
    """Return the descriptions whose ``key`` has a requested value; all if none is requested.

    Raise an Ec2Error with ``error_code`` if a requested value does not exist.
    """
    missing = set(requested) - {description[key] for description in descriptions}
    if missing:
        raise Ec2Error(error_code, f"'{min(missing)}' does not exist")
    return [
        description
        for description in descriptions
        if not requested or description[key] in requested
    ]


def merge_tags(tags: "dict[str, str]", new_tags: "list[dict[str, Any]]") -> "dict[str, str]":
    """Return the tags merged with a request's new tags, and enforce EC2's tag limits."""
    tags = {**tags, **{tag.get("Key", ""): tag.get("Value", "") for tag in new_tags}}
    if not all(0 < len(key) <= 128 and len(value) <= 256 for key, value in tags.items()):
        raise invalid_parameter(
            "Tag", "needs a key of 1 to 128 characters, and a value of at most 256"
        )
    if len(tags) > _MAX_TAGS:
        raise Ec2Error("TagLimitExceeded", f"At most {_MAX_TAGS} tags are possible")
    return tags


def initial_tags(request: Values, resource_type: str) -> "dict[str, str]":
    """Return the tags that a request's ``TagSpecifications`` give to a new resource."""
    specifications = [
        spec
        for spec in request.get("TagSpecifications", [])
        if spec.get("ResourceType") == resource_type
    ]
    return merge_tags({}, [tag for spec in specifications for tag in spec.get("Tags", [])])


def tag_list(tags: "dict[str, str]") -> "list[dict[str, str]]":
    """Return tags as EC2's sorted list of ``Key`` and ``Value`` pairs."""
    return [{"Key": key, "Value": value} for key, value in sorted(tags.items())]
