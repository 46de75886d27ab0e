"""A starting point for a new site: site.yml with comments, and its encrypted vault.yml."""

from b2ct.new.answers import FIELDS, FIRST_ANSWERS, check_answers
from b2ct.new.defaults import WorkstationDefaults, read_defaults
from b2ct.new.field import Field
from b2ct.new.vault import vault_text
from b2ct.new.write import write_site

__all__ = [
    "FIELDS",
    "FIRST_ANSWERS",
    "Field",
    "WorkstationDefaults",
    "check_answers",
    "read_defaults",
    "vault_text",
    "write_site",
]
