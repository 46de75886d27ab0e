"""`b2ct schema`: print the JSON Schema of site.yml."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._options import output_option, write_output
from b2ct.schema import schema_text


@click.command()
@output_option
@click.option("--json", is_flag=True, expose_value=False, help="The output is always JSON.")
def command(output: Path | None) -> None:
    """Print the JSON Schema of site.yml, for editors.

    With the schema, an editor completes settings and flags mistakes as you type. Most editors find
    it through a comment at the top of site.yml:

    \b
      # yaml-language-server: $schema=../site.schema.json

    \b
    Example:
      b2ct schema -o inventories/site.schema.json
    """
    write_output(output, schema_text())
