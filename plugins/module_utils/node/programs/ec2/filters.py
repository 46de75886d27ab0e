"""The filters of the actions that describe things, and tags."""

import fnmatch
from collections.abc import Iterator
from typing import Any

from .errors import Ec2Error, invalid
from .wire import Values

#: By filter: the path to its values in a description. These are for all that has tags.
TAGS = {"tag-key": "Tags.Key", "tag-value": "Tags.Value"}
_MOST_VALUES = 200
_MOST_STARS = 3
_MOST_TAGS = 50


def _leaves(value: Values, path: "list[str]") -> "Iterator[str]":
    if isinstance(value, list):
        for part in value:
            yield from _leaves(part, path)
    elif path and isinstance(value, dict):
        yield from _leaves(value.get(path[0]), path[1:])
    elif value is not None:
        yield str(value).lower() if isinstance(value, bool) else str(value)


def filtered(found: "list[Values]", request: Values, paths: "dict[str, str]") -> "list[Values]":
    """Return the descriptions that pass all filters of a request."""
    filters = request.get("Filters", [])
    every = [value for one in filters for value in one.get("Values", [])]
    # Before Python 3.9, each star multiplies the time of a match.
    if len(every) > _MOST_VALUES or any(one.count("*") > _MOST_STARS for one in every):
        raise Ec2Error("FilterLimitExceeded", "The filters have too many values or wildcards")
    for one in filters:
        name = one.get("Name", "")
        if name not in paths and not (name.startswith("tag:") and "tag-key" in paths):
            raise Ec2Error("InvalidParameterValue", f"The filter '{name}' is invalid")
        patterns = [value.replace("[", "[[]") for value in one.get("Values", [])]
        found = [it for it in found if _passes(it, name, paths, patterns)]
    return found


def _passes(one: Values, name: str, paths: "dict[str, str]", patterns: "list[str]") -> bool:
    if name in paths:
        values = list(_leaves(one, paths[name].split(".")))
    else:
        values = [tag["Value"] for tag in one["Tags"] if f"tag:{tag['Key']}" == name]
    return any(fnmatch.fnmatchcase(value, pattern) for value in values for pattern in patterns)


def named(found: "list[Values]", key: str, wanted: "list[str]", code: str) -> "list[Values]":
    """Return the descriptions with these names or IDs; all without any."""
    missing = set(wanted) - {one[key] for one in found}
    if missing:
        raise Ec2Error(code, f"'{min(missing)}' does not exist")
    return [one for one in found if not wanted or one[key] in wanted]


def with_tags(tags: "dict[str, str]", given: "list[dict[str, Any]]") -> "dict[str, str]":
    """Return tags with those of a request."""
    tags = {**tags, **{one.get("Key", ""): one.get("Value", "") for one in given}}
    if not all(0 < len(key) <= 128 and len(value) <= 256 for key, value in tags.items()):
        raise invalid("Tag", "needs a key of 1 to 128 characters, and a value of at most 256")
    if len(tags) > _MOST_TAGS:
        raise Ec2Error("TagLimitExceeded", f"At most {_MOST_TAGS} tags are possible")
    return tags


def first_tags(request: Values, kind: str) -> "dict[str, str]":
    """Return the tags that a request gives to a new thing."""
    parts = [one for one in request.get("TagSpecifications", []) if one.get("ResourceType") == kind]
    return with_tags({}, [tag for one in parts for tag in one.get("Tags", [])])


def tag_list(tags: "dict[str, str]") -> "list[dict[str, str]]":
    """Return tags for a description."""
    return [{"Key": key, "Value": value} for key, value in sorted(tags.items())]
