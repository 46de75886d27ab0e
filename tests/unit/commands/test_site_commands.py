"""`b2ct check`, `b2ct schema` and `b2ct show`, tested through the command line."""

from __future__ import annotations

import json
import xml.etree.ElementTree as ET
from html.parser import HTMLParser
from pathlib import Path

import jsonschema
import pytest
import yaml
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.schema import schema_text
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "inventories" / "example"


@pytest.fixture(autouse=True)
def isolated_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide the workstation's own base media and vault password from the tests."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "base"))
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        monkeypatch.delenv(name, raising=False)


def run_b2ct(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


@pytest.fixture
def broken_site(tmp_path: Path) -> Path:
    """Return the folder of a site with two problems: a bad time zone and a duplicate address."""
    folder = tmp_path / "inventories" / "unit"
    folder.mkdir(parents=True)
    text = BASE.replace("Europe/Rome", "Mars").replace("10.20.0.21", "10.20.0.11")
    (folder / "site.yml").write_text(text)
    return folder


class TestCheck:
    def test_valid_site_exits_with_0_and_a_summary(self) -> None:
        password = EXAMPLE / "vault-password.example"
        result = run_b2ct("check", EXAMPLE, "--vault-password-file", password)
        assert result.exit_code == 0
        assert result.stdout.endswith("site.yml: 6 nodes on 3 networks, no problems, 1 note.\n")
        assert result.stderr == ""

    def test_broken_site_lists_all_problems_with_file_and_line(self, broken_site: Path) -> None:
        result = run_b2ct("check", broken_site)
        assert result.exit_code == 2
        first, second, last = result.stderr.splitlines()
        assert first.startswith(
            f"{broken_site}/site.yml:6: site.timezone: 'Mars' is not a time zone; "
        )
        assert second.startswith(f"{broken_site}/site.yml:56: nodes.node1.addresses.service: ")
        assert last == "2 problems found."

    def test_unencrypted_vault_is_reported_with_the_other_problems(self, broken_site: Path) -> None:
        (broken_site / "vault.yml").write_text("vault_root_password: clear\n")
        result = run_b2ct("check", broken_site)
        assert "3 problems found." in result.stderr
        assert "vault.yml: is not encrypted; encrypt it with: b2ct vault encrypt" in result.stderr

    def test_json_report_has_problems_with_line_and_hint(self, broken_site: Path) -> None:
        result = run_b2ct("check", broken_site, "--json")
        assert result.exit_code == 2
        report = json.loads(result.stdout)
        assert report["site"] is None
        assert [problem["line"] for problem in report["problems"]] == [6, 56]
        assert report["problems"][0]["hint"] == "write one like Europe/Rome or Etc/UTC"
        assert report["notes"][0]["message"].startswith("does not exist")
        for finding in (*report["problems"], *report["notes"]):
            assert list(finding) == ["file", "line", "message", "hint"]
        assert result.stderr == ""

    @pytest.mark.parametrize("name", ["unit", "inventories/unit", "inventories/unit/site.yml"])
    def test_site_may_be_given_as_name_folder_or_file(
        self, name: str, broken_site: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.chdir(broken_site.parents[1])
        result = run_b2ct("check", name)
        assert result.stderr.startswith("inventories/unit/site.yml:6: ")

    def test_wrong_vault_password_is_reported(self, tmp_path: Path) -> None:
        (tmp_path / "wrong").write_text("wrong")
        result = run_b2ct("check", EXAMPLE, "--vault-password-file", tmp_path / "wrong")
        assert result.exit_code == 2
        assert "vault.yml: the vault password is wrong" in result.stderr

    def test_missing_vault_password_file_is_reported(self, tmp_path: Path) -> None:
        result = run_b2ct("check", EXAMPLE, "--vault-password-file", tmp_path / "nowhere")
        assert result.exit_code == 2
        assert "nowhere was not found" in result.stderr

    def test_missing_site_is_reported_with_hint_to_create_it(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.chdir(tmp_path)
        result = run_b2ct("check", "torino")
        assert result.exit_code == 2
        assert result.stderr.splitlines() == [
            "error: inventories/torino does not exist",
            "  hint: create a new site with: b2ct new torino",
        ]


class TestSchema:
    def test_schema_is_valid_and_accepts_the_example_sites(self) -> None:
        schema = json.loads(schema_text())
        jsonschema.Draft202012Validator.check_schema(schema)
        validator = jsonschema.Draft202012Validator(schema)
        for text in ((EXAMPLE / "site.yml").read_text(), BASE):
            assert list(validator.iter_errors(yaml.safe_load(text))) == []

    @pytest.mark.parametrize(
        ("old", "new"),
        [
            ("keyboard: it", "keybord: it"),
            ("roles: [control]", "roles: [controll]"),
            ("size: 40GiB", "size: 40 bananas"),
            ("subnet: 10.20.0.0/24", "subnet: 10.20.0.0"),
            ('"52:54:00:20:00:11"', '"52:54:00"'),
            ("purpose: service", "purpose: servic"),
            ("label: UNIT", "label: unit"),
            ("vlan: 30", "vlan: 5000"),
            ("  private:\n    purpose", "  Private:\n    purpose"),
            ("release: almalinux-9", "release: almalinux-11"),
            ("images: {purpose: datastore, size: rest, mount: /var/lib/one}", "images: none"),
        ],
    )
    def test_schema_rejects_misspelt_or_malformed_settings(self, old: str, new: str) -> None:
        assert BASE.count(old) == 1
        validator = jsonschema.Draft202012Validator(json.loads(schema_text()))
        assert list(validator.iter_errors(yaml.safe_load(BASE.replace(old, new))))

    def test_settings_of_the_main_sections_have_descriptions(self) -> None:
        """An editor shows the description next to the setting."""
        schema = json.loads(schema_text())
        for name in ("Node", "General", "Install", "Network", "Disk", "Volume"):
            for key, value in schema["$defs"][name]["properties"].items():
                assert "description" in value or "$ref" in json.dumps(value), f"{name}.{key}"
        assert schema["$defs"]["MariaDb"]["properties"]["buffer_pool"]["default"] == "256 MiB"

    def test_schema_is_the_same_in_output_file_and_on_stdout(self, tmp_path: Path) -> None:
        result = run_b2ct("schema", "-o", tmp_path / "s.json")
        assert result.exit_code == 0
        assert (tmp_path / "s.json").read_text() == schema_text() == run_b2ct("schema").stdout


class TestShow:
    def test_text_diagram_marks_the_networks_of_each_node(self) -> None:
        """Each network is a vertical line (│), with a ● in the row of each attached node."""
        lines = run_b2ct("show", EXAMPLE).stdout.splitlines()
        assert lines[0] == "Site example"
        assert any(line.split()[:2] == ["control1", "control"] for line in lines)
        node1_rows = [line for line in lines if line.startswith("  node1 ─")]
        assert len(node1_rows) == 1
        assert node1_rows[0].count("●") == 3
        assert "10.20.0.21" in node1_rows[0]
        (cache_row,) = [line for line in lines if line.startswith("  cache1 ─")]
        assert (cache_row.count("●"), cache_row.count("│")) == (1, 2)

    def test_network_columns_of_the_text_diagram_are_aligned(self) -> None:
        lines = run_b2ct("show", EXAMPLE).stdout.splitlines()
        spacer_row = next(line for line in lines if line.split() == ["│", "│", "│"])
        columns = [index for index, character in enumerate(spacer_row) if character == "│"]
        for name in ("control1", "node3", "cache1"):
            (line,) = [line for line in lines if line.startswith(f"  {name} ─")]
            assert all(line[column] in "●┼│" for column in columns)

    def test_narrow_terminal_drops_devices_and_then_ipv6_addresses(
        self, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setenv("COLUMNS", "200")
        assert "[bond0 (eno1+eno2)]" in run_b2ct("show", EXAMPLE).stdout
        monkeypatch.setenv("COLUMNS", "100")
        output = run_b2ct("show", EXAMPLE).stdout
        assert "[bond0" not in output
        assert "● 198.51.100.11 2001:db8:40::11" in output
        monkeypatch.setenv("COLUMNS", "80")
        lines = run_b2ct("show", EXAMPLE).stdout.splitlines()
        assert any(line.endswith("● 198.51.100.11") for line in lines)

    def test_svg_is_well_formed_and_complete(self) -> None:
        root = ET.fromstring(run_b2ct("show", EXAMPLE, "--format", "svg").stdout)
        texts = {element.text for element in root.iter("{http://www.w3.org/2000/svg}text")}
        assert {"control1", "cache1", "10.20.0.11", "2001:db8:40::12", "private"} <= texts
        width = float(root.attrib["width"])
        height = float(root.attrib["height"])
        for element in root.iter():
            for name, limit in (("x", width), ("y", height), ("cy", height), ("y2", height)):
                assert 0 <= float(element.attrib.get(name, 0)) <= limit

    def test_html_is_well_formed_and_loads_no_external_resources(self, tmp_path: Path) -> None:
        result = run_b2ct("show", EXAMPLE, "-o", tmp_path / "site.html")
        assert result.exit_code == 0
        page = (tmp_path / "site.html").read_text()
        # Once in the table of nodes, and once in the table of fencing.
        assert page.count("<td>control1</td>") == 2
        assert "src=" not in page
        assert "http" not in page.replace("http://www.w3.org/2000/svg", "")
        open_tags: list[str] = []

        class NestingChecker(HTMLParser):
            def handle_starttag(self, tag: str, attrs: object) -> None:
                if tag not in {"meta", "br"}:
                    open_tags.append(tag)

            def handle_startendtag(self, tag: str, attrs: object) -> None:
                pass

            def handle_endtag(self, tag: str) -> None:
                assert open_tags.pop() == tag

        NestingChecker().feed(page)
        assert open_tags == []

    def test_site_values_are_escaped_in_html(self, tmp_path: Path) -> None:
        text = BASE.replace("serial: SN0001", "serial: '<b>&\"'")
        (tmp_path / "site.yml").write_text(text)
        assert "<b>" not in run_b2ct("show", tmp_path, "--format", "html").stdout
        assert "serial &lt;b&gt;&amp;" in run_b2ct("show", tmp_path, "--format", "html").stdout

    def test_json_has_the_site_name_and_all_nodes(self) -> None:
        report = json.loads(run_b2ct("show", EXAMPLE, "--format", "json").stdout)
        assert list(report["nodes"]) == list(load_site(EXAMPLE).nodes)
        assert report["site"]["site"] == "example"
        assert report["nodes"]["node3"]["release"] == "debian-13"

    def test_all_formats_handle_fifty_nodes_without_disk_size(self, tmp_path: Path) -> None:
        text = BASE.replace("      size: 960GB\n", "")
        for index in range(50):
            text += (
                f"  worker{index}:\n    roles: [hypervisor, cache]\n    hardware: box\n"
                f"    nics: [eno1, ens1f0, ens1f1]\n    serial: W{index:03d}\n"
                f"    addresses: {{service: 10.20.0.{100 + index}}}\n"
            )
        (tmp_path / "site.yml").write_text(text)
        for output_format in ("text", "svg", "html", "json"):
            result = run_b2ct("show", tmp_path, "--format", output_format)
            assert result.exit_code == 0
            assert result.stdout.count("worker49") >= 1

    def test_broken_site_writes_no_output_file(self, broken_site: Path, tmp_path: Path) -> None:
        result = run_b2ct("show", broken_site, "-o", tmp_path / "out.svg")
        assert result.exit_code == 2
        assert not (tmp_path / "out.svg").exists()
