"""The questions that `b2ct new` asks in a terminal."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

import click

from b2ct.errors import B2ctError
from b2ct.inventory.secrets import BMC_PASSWORDS, FENCE_PASSWORDS, check_secret
from b2ct.model import Site
from b2ct.new.answers import FIELDS, FIRST_ANSWERS, OPTIONS, suggestion
from b2ct.new.defaults import WorkstationDefaults
from b2ct.new.field import YES, Field
from b2ct.new.servers import Preset

_USED = "used"


def prompt_for_missing(
    values: dict[str, str | None],
    disks: dict[str, str],
    workstation: WorkstationDefaults,
    preset: Preset,
) -> None:
    """Prompt for each setting that is still open, and store the answers in ``values``.

    A question is repeated until its answer is valid. Options and defaults are validated along the
    way, because earlier answers decide which later questions apply. ``disks`` gets the disk of
    each kind of hardware, if there are several.
    """
    answers = {**FIRST_ANSWERS, **preset.known}
    kinds = list(dict.fromkeys(server.kind for server in preset.servers))
    for field in FIELDS:
        if not field.applies(answers) or field.key in preset.known:
            continue
        suggested = suggestion(field, preset, workstation, answers)
        if values[field.key] is None and field.question and field.key not in preset.unasked:
            for line in field.preface:
                click.echo(line)
            if field.key == "disk" and "used_disks" in preset.unasked:
                values.update(_prompt_for_disk_and_use(field, suggested, answers))
            elif field.key == "disk" and len(kinds) > 1:
                values["disk"] = _prompt_for_disks(field, suggested, kinds, disks)
            else:
                values.update(_prompt_for_field(field, suggested, answers))
        value = values[field.key]
        try:
            answers[field.key] = field.check(suggested if value is None else value)
        # the value came from an option; prompts validate their own input
        except ValueError as error:
            message, _, hint = str(error).partition("; ")
            raise B2ctError(f"{field.option}: {message}", hint) from None


def _prompt_for_disks(
    field: Field, suggested: str, kinds: Sequence[str], disks: dict[str, str]
) -> str:
    """Ask for the disk of each kind of hardware that ``disks`` lacks; return the last answer."""
    for kind in kinds:
        if kind not in disks:
            question = f"{kind or 'Other servers'}: {field.question}"
            suggested = _prompt_for_field(replace(field, question=question), suggested, {})["disk"]
            disks[kind] = suggested
    return suggested


def _prompt_for_disk_and_use(
    field: Field, suggested: str, earlier_answers: Mapping[str, str]
) -> dict[str, str]:
    """Ask for the disk and whether it is used with one prompt, which scripts already answer."""

    def validated(text: str) -> dict[str, str]:
        words = text.split()
        disk = " ".join(word for word in words if word.lower() != _USED)
        answer = {field.key: _validate_answer(field, disk or suggested, earlier_answers)}
        return {**answer, "used_disks": YES} if _USED in map(str.lower, words) else answer

    click.echo(f"Are the disks used? Then add '{_USED}', and the installer erases all on them.")
    answers: dict[str, str] = click.prompt(field.question, default=suggested, value_proc=validated)
    return answers


def _prompt_for_field(
    field: Field, suggested: str, earlier_answers: Mapping[str, str]
) -> dict[str, str]:
    """Prompt until the answer is valid, and return it under the field's key.

    One prompt can answer two fields. If ``field.second_word`` names another field, the first word
    answers this one and the remaining words answer the other. The result then has both keys.
    """

    def validated(text: str) -> dict[str, str]:
        """Split the input into the answers to one or two fields, and validate each."""
        first_word, *other_words = text.replace(",", " ").split() or [""]
        if not field.second_word or not other_words:
            return {field.key: _validate_answer(field, text.strip(), earlier_answers)}
        answer = {field.key: _validate_answer(field, first_word, earlier_answers)}
        second_answer = _validate_answer(
            OPTIONS[field.second_word], " ".join(other_words), {**earlier_answers, **answer}
        )
        return {**answer, field.second_word: second_answer}

    field_answers: dict[str, str] = click.prompt(
        field.question, default=suggested or None, value_proc=validated
    )
    return field_answers


def _validate_answer(field: Field, text: str, earlier_answers: Mapping[str, str]) -> str:
    """Return the normalised answer to a prompt, or raise a usage error to ask again.

    An answer is refused if it is malformed, if it conflicts with earlier answers, or if the field
    applies only to another kind of site (``field.only``).
    """
    if field.only is not None and not field.applies(earlier_answers):
        raise click.UsageError(f"{text!r} is only for {field.only.subject}")
    try:
        answer = field.check(text)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if conflict := field.conflict({**earlier_answers, field.key: answer}):
        raise click.UsageError(conflict)
    return answer


def prompt_for_bmc_passwords(site: Site) -> dict[str, str]:
    """Ask for the password of each BMC, and return them by node; none if the admin declines."""
    bmcs = {name: node.board for name, node in site.resolved.items() if node.board}
    is_needed = any(bmc.fences for bmc in bmcs.values())
    purpose = "Fencing" if is_needed else "Only b2ct install"
    question = f"{purpose} needs the passwords of the BMCs. Enter them now?"
    if not bmcs or not click.confirm(question, default=is_needed):
        return {}
    passwords: dict[str, str] = {}
    password = ""
    for name, bmc in bmcs.items():
        secret = (FENCE_PASSWORDS if bmc.fences else BMC_PASSWORDS, name)
        question = f"Password of {bmc.user} on the BMC of {name}"
        password = _prompt_for_password(question, secret, password)
        passwords[name] = password
    return passwords


def _prompt_for_password(question: str, secret: tuple[str, str], previous: str) -> str:
    """Ask until the vault accepts a password; Enter repeats the previous one."""
    while True:
        password: str = click.prompt(
            f"{question} (Enter: the same)" if previous else question,
            default=previous or None,
            hide_input=True,
            show_default=False,
        )
        fault = next(iter(check_secret(secret, password, "vault.yml")), None)
        if fault is None:
            return password
        click.echo(f"Error: {fault.message}", err=True)
