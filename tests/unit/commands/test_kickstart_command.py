"""`b2ct kickstart`, tested through the command line."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"


@pytest.fixture
def site_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a writable copy of the example site, with its vault password configured."""
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(EXAMPLE / "vault-password.example"))
    return Path(shutil.copytree(EXAMPLE, tmp_path / "site"))


def run_kickstart(*arguments: object) -> Result:
    """Run ``b2ct kickstart`` with these arguments, and assert that it prints no traceback."""
    result = CliRunner().invoke(main, ["kickstart", *map(str, arguments)])
    assert "Traceback" not in result.output
    return result


def test_writes_one_private_file_per_node_and_reports_the_count(
    site_dir: Path, tmp_path: Path
) -> None:
    out = tmp_path / "new/out"
    result = run_kickstart(site_dir, "-o", out)
    assert result.exit_code == 0, result.output
    assert {path.name for path in out.iterdir()} == {
        "control1.ks", "control2.ks", "node1.ks", "node2.ks", "node3.preseed", "cache1.preseed",
    }  # fmt: skip
    assert f"6 valid files written to {out}" in result.output
    assert all(path.stat().st_mode & 0o077 == 0 for path in out.iterdir())


def test_single_node_kickstart_is_printed_to_stdout(site_dir: Path, tmp_path: Path) -> None:
    result = run_kickstart(site_dir, "control1")
    assert result.exit_code == 0
    run_kickstart(site_dir, "control1", "-o", tmp_path / "out")
    assert result.stdout == (tmp_path / "out/control1.ks").read_text()


def test_whole_site_option_writes_one_file_per_release(site_dir: Path, tmp_path: Path) -> None:
    result = run_kickstart(site_dir, "--whole-site", "-o", tmp_path / "out")
    assert result.exit_code == 0, result.output
    assert {path.name for path in (tmp_path / "out").iterdir()} == {
        "example-almalinux-9.ks",
        "example-debian-12.preseed",
        "example-debian-13.preseed",
    }


def test_json_lists_name_kind_release_and_path_of_each_node(site_dir: Path) -> None:
    rows = json.loads(run_kickstart(site_dir, "control1", "node3", "--json").stdout)
    assert [(row["name"], row["kind"], row["release"], row["path"]) for row in rows] == [
        ("control1", "control", "almalinux-9", "control1.ks"),
        ("node3", "hypervisor", "debian-13", "node3.preseed"),
    ]


def test_cache_node_is_listed_as_cache_but_json_kind_stays_control(site_dir: Path) -> None:
    """The table shows a node's roles. In JSON, a cache node has the ``kind`` "control"."""
    assert run_kickstart(site_dir, "cache1", "node3").stdout.splitlines()[1].split()[:2] == [
        "cache1.preseed",
        "cache",
    ]
    (row,) = json.loads(run_kickstart(site_dir, "cache1", "--json").stdout)
    assert (row["roles"], row["kind"]) == (["cache"], "control")


def test_diff_shows_changes_against_earlier_output_without_writing(
    site_dir: Path, tmp_path: Path
) -> None:
    """Exit codes are those of diff(1). A single file can be compared with only one node."""
    out = tmp_path / "out"
    run_kickstart(site_dir, "-o", out)
    unchanged = run_kickstart(site_dir, "--diff", out)
    assert (unchanged.exit_code, unchanged.stdout) == (0, "")
    text = (site_dir / "site.yml").read_text()
    (site_dir / "site.yml").write_text(text.replace("Europe/Rome", "Europe/Paris"))
    changed = run_kickstart(site_dir, "control1", "--diff", out)
    assert changed.exit_code == 1
    assert [line for line in changed.stdout.splitlines() if "Europe" in line and line[0] in "+-"]
    assert "Europe/Rome" in (out / "control1.ks").read_text()
    single_file = run_kickstart(site_dir, "control1", "--diff", out / "control1.ks")
    assert single_file.exit_code == 1
    refused = run_kickstart(site_dir, "--diff", out / "control1.ks")
    assert refused.exit_code == 2
    assert "is one file, but 6 texts were rendered" in refused.stderr


def test_stale_file_in_output_folder_is_reported_and_kept(site_dir: Path, tmp_path: Path) -> None:
    out = tmp_path / "out"
    out.mkdir()
    (out / "old.ks").write_text("x\n")
    result = run_kickstart(site_dir, "-o", out)
    assert f"note: {out} also has files of an earlier run: old.ks" in result.stderr
    assert (out / "old.ks").read_text() == "x\n"


def test_bad_node_output_path_diff_path_or_job_count_exits_with_2(
    site_dir: Path, tmp_path: Path
) -> None:
    unknown = run_kickstart(site_dir, "contrl1")
    assert unknown.exit_code == 2
    assert "contrl1 (did you mean control1?)" in unknown.stderr
    plain_file = tmp_path / "file"
    plain_file.write_text("")
    assert run_kickstart(site_dir, "-o", plain_file / "below").exit_code == 2
    assert run_kickstart(site_dir, "--diff", tmp_path / "nothing").exit_code == 2
    assert run_kickstart(site_dir, "-j", "0").exit_code == 2


def test_nothing_is_written_for_a_site_with_problems(site_dir: Path, tmp_path: Path) -> None:
    """The edit gives two nodes the same address."""
    text = (site_dir / "site.yml").read_text()
    (site_dir / "site.yml").write_text(text.replace("10.20.0.12", "10.20.0.11"))
    result = run_kickstart(site_dir, "-o", tmp_path / "out")
    assert result.exit_code == 2
    assert "site.yml:" in result.stderr
    assert not (tmp_path / "out").exists()
