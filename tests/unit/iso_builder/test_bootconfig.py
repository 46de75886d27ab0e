"""Test editing boot menus: golden files, and invariants that every edit must keep."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iso_builder import bootconfig
from iso_builder.bootconfig import BootChange, Dialect, commandline
from iso_builder.errors import MediaError
from iso_builder.plan import BootEntry, MediaPlan

pytestmark = pytest.mark.integration

GOLDEN = Path(__file__).parents[2] / "golden" / "bootconfig"

PLAN = MediaPlan(
    label="B2CT-TORINO",
    title="b2ct: torino",
    entries=(BootEntry("node1", "Install node1 of torino", "/ks/node1.cfg"),),
    files={"/ks/node1.cfg": b""},
)
SERIAL_PLAN = replace(PLAN, serial="ttyS0,115200n8", timeout_s=5)
MULTI_ENTRY_PLAN = MediaPlan(
    label="B2CT",
    title="Università 'di' $Torino ^1",
    entries=(
        BootEntry(
            "ask", "Torino: it's the $dialog ^1 é", "/ks/ask.cfg", "inst.text ip=[fd00::1]:x"
        ),
        BootEntry(
            "node-2", "node-2 of torino", "/ks/node-2.cfg", initrds=("/extra/a.img", "/b.img")
        ),
    ),
    timeout_s=0,
    serial="ttyS1,9600",
)


@dataclass(frozen=True)
class GoldenCase:
    """The parameters of the edit that turns a golden .cfg file into its .result file."""

    old_label: str
    plan: MediaPlan
    dialect: Dialect
    argument: str = "inst.ks"
    media_check: bool = True


CASES = {
    "el6-isolinux": GoldenCase("EL6", PLAN, Dialect.ISOLINUX, argument="ks"),
    "el6-bootx64": GoldenCase("EL6", SERIAL_PLAN, Dialect.GRUB_LEGACY, argument="ks"),
    "el7-isolinux": GoldenCase("Example 7 x86_64", PLAN, Dialect.ISOLINUX),
    "el7-grub": GoldenCase("Example 7 x86_64", PLAN, Dialect.GRUB2),
    "el8-grub": GoldenCase("Example-8-10-x86_64-dvd", SERIAL_PLAN, Dialect.GRUB2),
    "el9-isolinux": GoldenCase("Example-9-4-x86_64-dvd", SERIAL_PLAN, Dialect.ISOLINUX),
    "el9-isolinux-unchecked": GoldenCase(
        "Example-9-4-x86_64-dvd", MULTI_ENTRY_PLAN, Dialect.ISOLINUX, media_check=False
    ),
    "el9-grub-unchecked": GoldenCase(
        "Example-9-4-x86_64-dvd", PLAN, Dialect.GRUB2, media_check=False
    ),
    "el10-grub-efi": GoldenCase("Example-10-0-x86_64-dvd", MULTI_ENTRY_PLAN, Dialect.GRUB2),
    "el10-grub-bios": GoldenCase("Example-10-0-x86_64-dvd", PLAN, Dialect.GRUB2),
    "legacy-checked": GoldenCase("Example 7 x86_64", PLAN, Dialect.GRUB_LEGACY, media_check=False),
    "odd-grub": GoldenCase("Old Label", PLAN, Dialect.GRUB2, media_check=False),
    "odd-isolinux": GoldenCase("OLD", MULTI_ENTRY_PLAN, Dialect.ISOLINUX),
}


def original_menu(name: str) -> str:
    return (GOLDEN / f"{name}.cfg").read_text()


def edited_menu(name: str) -> str:
    case = CASES[name]
    change = BootChange(case.plan, case.old_label, case.argument, case.media_check)
    return bootconfig.edit(original_menu(name), case.dialect, change)


def test_every_golden_file_is_used():
    assert {path.stem for path in GOLDEN.glob("*.cfg")} == set(CASES)
    assert {path.stem for path in GOLDEN.glob("*.result")} == set(CASES)


@pytest.mark.parametrize("name", CASES)
def test_edited_menu_matches_golden_result(name):
    assert edited_menu(name) == (GOLDEN / f"{name}.result").read_text()


@pytest.mark.parametrize("name", CASES)
def test_boot_loader_dialect_is_detected_before_and_after_edit(name):
    assert bootconfig.dialect_of(original_menu(name)) is CASES[name].dialect
    assert bootconfig.dialect_of(edited_menu(name)) is CASES[name].dialect


@pytest.mark.parametrize("name", CASES)
def test_first_b2ct_entry_is_only_default_and_each_has_its_kickstart(name):
    case = CASES[name]
    entries = bootconfig.read_entries(edited_menu(name), case.dialect)
    first = case.plan.entries[0]
    assert [entry.ident for entry in entries if entry.is_default] == [f"b2ct-{first.ident}"]
    b2ct_entries = {entry.ident: entry for entry in entries if entry.is_own}
    assert {f"b2ct-{entry.ident}" for entry in case.plan.entries} < set(b2ct_entries)
    assert "b2ct-local" in b2ct_entries
    for entry in case.plan.entries:
        arguments = b2ct_entries[f"b2ct-{entry.ident}"].command_line.split()
        kickstart = f"{case.argument}=hd:LABEL={case.plan.label}:{entry.kickstart}"
        assert [argument for argument in arguments if argument.startswith(("ks=", "inst.ks="))] == [
            kickstart
        ]


@pytest.mark.parametrize("name", CASES)
def test_no_reference_to_the_old_label_is_left(name):
    case = CASES[name]
    before = bootconfig.label_references(original_menu(name), case.dialect)
    after = bootconfig.label_references(edited_menu(name), case.dialect)
    assert case.old_label not in {reference.label for reference in after}
    other_labels = {reference.label for reference in before} - {case.old_label}
    # Labels other than the base's (such as OEMDRV) may stay, unless b2ct's entries replace them.
    assert {reference.label for reference in after} - {case.plan.label} <= other_labels


@pytest.mark.parametrize("name", CASES)
def test_original_entries_stay_except_media_test_without_checksum(name):
    """Without a checksum on the ISO, "Test this media" cannot work, so only it is dropped."""
    case = CASES[name]

    def original_titles(text):
        return [
            entry.title for entry in bootconfig.read_entries(text, case.dialect) if not entry.is_own
        ]

    before = original_titles(original_menu(name))
    after = original_titles(edited_menu(name))
    dropped = [title for title in before if title not in after]
    if case.media_check:
        assert before == after
    else:
        assert all("Test this media" in title for title in dropped)
        assert "rd.live.check" not in edited_menu(name)


@pytest.mark.parametrize("name", CASES)
def test_a_second_edit_replaces_the_first(name):
    """Editing an already edited menu must not duplicate b2ct's own entries."""
    case = CASES[name]
    change = BootChange(case.plan, case.plan.label, case.argument, case.media_check)
    twice = bootconfig.edit(edited_menu(name), case.dialect, change)
    idents = [entry.ident for entry in bootconfig.read_entries(twice, case.dialect) if entry.is_own]
    assert len(idents) == len(set(idents))


@pytest.mark.parametrize("name", ["el7-isolinux", "el7-grub", "legacy-checked"])
def test_relabel_alone_changes_only_the_label(name):
    case = CASES[name]
    text = original_menu(name)
    relabelled = bootconfig.relabel(text, case.dialect, case.old_label, "KEY")
    assert relabelled != text
    escaped = case.old_label.replace(" ", "\\x20")
    assert relabelled == text.replace(escaped, "KEY").replace(f"'{case.old_label}'", "'KEY'")


def test_text_without_boot_menu_has_no_dialect():
    for text in ("", "hello\n", "[settings]\ntitle=x\n", "\x00\x01"):
        assert bootconfig.dialect_of(text) is None


@pytest.mark.parametrize(
    ("text", "dialect"),
    [
        ("label local\n  localboot 0xffff\n", Dialect.ISOLINUX),
        ("menuentry 'x' {\n\tchainloader +1\n}\n", Dialect.GRUB2),
        ("title x\n\troot (hd0)\n", Dialect.GRUB_LEGACY),
        (
            "menuentry 'Rescue' {\n\tlinux /vmlinuz inst.rescue\n\tinitrd /initrd\n}\n",
            Dialect.GRUB2,
        ),
    ],
)
def test_a_menu_without_installer_is_refused(text, dialect):
    with pytest.raises(MediaError, match="no entry that starts an installer") as caught:
        bootconfig.edit(text, dialect, BootChange(PLAN, "OLD"))
    assert "b2ct oemdrv" in caught.value.hint


def test_too_long_a_command_line_is_refused():
    entry = replace(PLAN.entries[0], arguments="a" * 2000)
    change = BootChange(replace(PLAN, entries=(entry,)), "Example-8-10-x86_64-dvd")
    with pytest.raises(MediaError, match="boot loaders pass 2047"):
        bootconfig.edit(original_menu("el8-grub"), Dialect.GRUB2, change)


def test_continued_grub_line_is_refused():
    text = "menuentry 'x' {\n\tlinux /vmlinuz quiet \\\n\t more\n\tinitrd /i\n}\n"
    with pytest.raises(MediaError, match="second line") as caught:
        bootconfig.edit(text, Dialect.GRUB2, BootChange(PLAN, "OLD"))
    assert "b2ct oemdrv" in caught.value.hint


def test_grub_legacy_loads_one_initrd_only():
    change = BootChange(MULTI_ENTRY_PLAN, "EL6", "ks")
    with pytest.raises(MediaError, match="one initrd only"):
        bootconfig.edit(original_menu("el6-bootx64"), Dialect.GRUB_LEGACY, change)


# Command lines -------------------------------------------------------------------------

KERNEL_ARGUMENT = st.from_regex(r'[a-z.]{1,8}(=[A-Za-z0-9:/\\x."-]{0,8})?', fullmatch=True).filter(
    lambda text: text.count('"') % 2 == 0
)


@given(st.lists(KERNEL_ARGUMENT, max_size=8))
def test_removing_kernel_arguments_leaves_the_others_unchanged(arguments):
    text = " ".join(arguments)
    kept = commandline.remove_arguments(text, "quiet", "ks")
    expected = [word.text for word in commandline.words(text) if word.name not in ("quiet", "ks")]
    assert [word.text for word in commandline.words(kept)] == expected


@given(st.text(alphabet="ab c\\x20", min_size=1, max_size=12), KERNEL_ARGUMENT)
def test_moving_an_absent_label_changes_nothing(label, argument):
    """The command line's label is "Z" plus ``label``, so a partial match must not be renamed."""
    text = f"inst.stage2=hd:LABEL=Z{label.replace(' ', chr(92) + 'x20')} {argument}"
    assert commandline.move_label(text, label, "NEW") == text


@given(st.from_regex(r"[A-Za-z0-9 _.-]{1,32}", fullmatch=True))
def test_escaped_labels_are_read_and_moved(label):
    """Spaces in a volume label are escaped on the command line. To move a label is to rename it."""
    escaped = label.replace(" ", "\\x20")
    text = f"initrd=initrd.img inst.stage2=hd:LABEL={escaped}:/x root=live:CDLABEL={escaped} quiet"
    assert [parsed for _, parsed in commandline.labels(text)] == [label, label]
    moved = commandline.move_label(text, label, "NEW")
    assert moved == "initrd=initrd.img inst.stage2=hd:LABEL=NEW:/x root=live:CDLABEL=NEW quiet"
