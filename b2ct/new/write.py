"""Write the files of a new site, never over files that exist."""

from __future__ import annotations

import json
import re
import secrets
import shlex
from importlib import resources
from pathlib import Path

import jinja2

from b2ct.check.machines.sources import ELREPO
from b2ct.errors import B2ctError
from b2ct.inventory import needed_secrets
from b2ct.inventory.secrets import ADMINS, BOOTLOADER, FENCES, ROOT, rule_for
from b2ct.load import VAULT_FILE, check_text
from b2ct.load.vault_passwords import Vault
from b2ct.model import RELEASES, Family, ReleaseId, Site
from b2ct.model.opennebula.lines import published_for
from b2ct.new.answers import Answers
from b2ct.new.disk import disk_lines, replicated_gib
from iso_builder.atomic import write_atomically
from iso_builder.errors import MediaError

_LABEL_LENGTH = 11
#: Image and template of the new site's first virtual machine.
_IMAGE = "debian-13"
#: 128 bits, as 32 digits of base 16.
_PASSWORD_BYTES = 16


def site_text(answers: Answers, file: Path, shown: str) -> str:
    """Return the text of the new site file; it passes ``b2ct check`` unchanged.

    :param shown: the site's folder as the admin typed it.
    """
    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        autoescape=False,  # noqa: S701 - YAML, quoted by the filter below
    )
    environment.filters["yaml"] = _scalar
    template = resources.files("b2ct.new").joinpath("site.yml.j2").read_text("utf-8")
    release = RELEASES[ReleaseId(answers.release)]
    return environment.from_string(template).render(
        answers=answers,
        shown=shown,
        schema=shlex.quote(str(file.with_name("site.schema.json"))),
        label=_label(answers.name),
        image=_IMAGE,
        version=published_for(release)[-1],
        elrepo=ELREPO if answers.boards and release.family is Family.EL else "",
        disk=disk_lines(answers.disk),
        replicated=replicated_gib(answers.disk),
    )


def vault_text(site: Site) -> str:
    """Return the plain text of a new vault, with a random password for each secret of the site."""
    lines = [
        f"# Passwords of the site {site.site.name}.",
        f"# Change them with: b2ct vault edit {VAULT_FILE}",
        f"{ROOT}: {_password()}",
        f"{ADMINS}:",
        *(f"  {admin.name}: {_password()}" for admin in site.site.admins),
        "# Required to edit boot entries; remove it for no boot menu password:",
        f"{BOOTLOADER}: {_password()}",
    ]
    for need in needed_secrets(site):
        lines.append(f"# For {rule_for(need.name).purpose}:")
        if need.name == FENCES:
            lines.append("# Replace these with the passwords of the BMCs.")
        lines.append(f"{need.name}:" if need.keys else f"{need.name}: {_password()}")
        lines += [f"  {key}: {_password()}" for key in need.keys]
    return "\n".join(lines) + "\n"


def write_site(answers: Answers, file: Path, shown: str, vault: Vault | None) -> tuple[Path, ...]:
    """Write the site file, and its vault if a vault password is known; return the written files.

    :raises B2ctError: one of the files exists.
    """
    vault_file = file.parent / VAULT_FILE
    for existing in (file, *((vault_file,) if vault else ())):
        if existing.exists() or existing.is_symlink():
            raise B2ctError(f"{existing} already exists", "choose another name, or remove it")
    text = site_text(answers, file, shown)
    site = check_text(text, file)
    cipher = vault.encrypt(vault_text(site)) if vault else None
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise B2ctError(
            f"cannot create the folder {file.parent}: {error.strerror}", "choose another place"
        ) from None
    written = [file]
    if cipher is not None:
        write_atomically(vault_file, cipher, mode=0o600)
        written.append(vault_file)
    try:
        write_atomically(file, text)
    except MediaError:  # such as a full disk: the next run must not find half a site
        if cipher is not None:
            vault_file.unlink()
        raise
    return tuple(written)


def _scalar(text: str) -> str:
    """Write a text plainly where YAML reads it as the same text, else in quotes."""
    if re.fullmatch(r"[A-Za-z][A-Za-z0-9_./@ +=-]*", text) and not text.endswith(" "):
        plain = text.lower() not in {"y", "n", "yes", "no", "on", "off", "true", "false", "null"}
        return text if plain else json.dumps(text)
    if re.fullmatch(r"\d+\.\d+\.\d+\.\d+(?:/\d+)?", text):
        return text
    return json.dumps(text, ensure_ascii=False)


def _label(name: str) -> str:
    return re.sub(r"[^A-Z0-9_-]", "-", name.upper())[:_LABEL_LENGTH].rstrip("-") or "B2CT"


def _password() -> str:
    # A letter first: other programs that read YAML must not take it for a number.
    return "p" + secrets.token_hex(_PASSWORD_BYTES)
