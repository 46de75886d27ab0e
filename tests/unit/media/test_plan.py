"""Test which nodes a USB key or ISO is made for, and what its boot menu offers."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from b2ct.errors import B2ctError
from b2ct.media.manifest import Manifest
from b2ct.media.plan import (
    boot_menu,
    media_plan,
    oemdrv_files,
    oemdrv_releases,
    refuse_kept_volumes,
    require_release,
    select_nodes,
)
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, ReleaseId, Site
from b2ct.render import Rendered

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture(scope="module")
def site() -> Site:
    text = (ROOT / "inventories/example/site.yml").read_text()
    return Site.model_validate(yaml.safe_load(text))


def sample_kickstart(site: Site, release: ReleaseId = ReleaseId.ALMALINUX_9) -> Rendered:
    return Rendered("example", None, RELEASES[release], "example.ks", "text\n")


def sample_manifest() -> Manifest:
    return Manifest(
        kind="usb",
        site="example",
        release="almalinux-9",
        label="B2CT-EXAMPL",
        nodes=("control1",),
        kickstarts={"/b2ct/example.ks": "00"},
    )


def test_menu_for_one_node_has_a_single_entry(site: Site) -> None:
    selection = select_nodes(site, MediumRequest(("control1",)))
    (entry,) = boot_menu(selection, "/b2ct/control1.ks")
    assert not selection.whole_site
    assert (entry.ident, entry.kickstart, entry.arguments) == (
        "control1",
        "/b2ct/control1.ks",
        "",
    )
    assert selection.title == "b2ct: site example, node control1"


@pytest.mark.parametrize(
    ("medium_request", "hint"),
    [
        (
            MediumRequest(("node3",)),
            "which keeps them: b2ct usb image example node3 -o KEY.img",
        ),
        (
            MediumRequest(everything=True, release=ReleaseId.DEBIAN_13),
            "b2ct usb image example --all --release debian-13",
        ),
        (
            MediumRequest(("node1",)),
            "no installer of AlmaLinux 9 keeps them: save the data elsewhere",
        ),
    ],
)
def test_installer_that_would_erase_kept_volumes_is_refused(
    site: Site, medium_request: MediumRequest, hint: str
) -> None:
    """The hypervisors' ``images`` volume is given ``keep: true``.

    The hint names the command for an installer that keeps such volumes, if there is one. The last
    line shows that the same request passes without ``keep``.
    """
    hardware = site.hardware["hypervisor"]
    images = hardware.volumes["images"].model_copy(update={"keep": True})
    keeping_hardware = hardware.model_copy(
        update={"volumes": hardware.volumes | {"images": images}}
    )
    keeping_site = site.with_sections(hardware=site.hardware | {"hypervisor": keeping_hardware})
    selection = select_nodes(keeping_site, medium_request)
    with pytest.raises(B2ctError, match=r"keep: true \(node\d: images\)") as caught:
        refuse_kept_volumes(selection, medium_request)
    assert hint in caught.value.hint
    refuse_kept_volumes(select_nodes(site, medium_request), medium_request)


def test_whole_site_menu_offers_autodetect_each_node_and_dialog(site: Site) -> None:
    selection = select_nodes(site, MediumRequest(everything=True, release=ReleaseId.ALMALINUX_9))
    assert [node.name for node in selection.nodes] == ["control1", "control2", "node1", "node2"]
    assert [node.name for node in selection.left_out] == ["node3", "cache1"]
    entries = boot_menu(selection, "/b2ct/example.ks")
    assert [entry.arguments for entry in entries] == [
        "",
        "b2ct.node=control1",
        "b2ct.node=control2",
        "b2ct.node=node1",
        "b2ct.node=node2",
        "b2ct.ask=1",
    ]


def test_boot_menu_has_no_dialog_entry_if_install_ask_is_empty(site: Site) -> None:
    """With an empty ``install.ask``, the installer refuses servers that it does not know."""
    site_without_ask = site.model_copy(
        update={"install": site.install.model_copy(update={"ask": ()})}
    )
    selection = select_nodes(
        site_without_ask, MediumRequest(everything=True, release=ReleaseId.ALMALINUX_9)
    )
    assert "b2ct.ask=1" not in [entry.arguments for entry in boot_menu(selection, "/b2ct/x.ks")]


@pytest.mark.parametrize(
    ("names", "everything", "release", "message", "hint"),
    [
        (["control1"], True, None, "--all goes with no node names", "--all"),
        (["contrl1"], False, None, "did you mean control1?", "it has: control1"),
        (["control1", "node3"], False, None, "several releases", "--release"),
        ([], True, None, "several releases: almalinux-9, debian-12, debian-13", "--release"),
        (
            ["control1", "node3"],
            False,
            ReleaseId.DEBIAN_13,
            "Debian 13 does not install control1 (almalinux-9)",
            "leave them out",
        ),
        ([], True, ReleaseId.ROCKY_8, "no chosen node is installed with Rocky Linux 8", "base"),
    ],
)
def test_invalid_node_selection_is_refused_with_hint(
    site: Site,
    names: list[str],
    everything: bool,
    release: ReleaseId | None,
    message: str,
    hint: str,
) -> None:
    with pytest.raises(B2ctError) as error:
        select_nodes(site, MediumRequest(tuple(names), everything, release))
    assert message in error.value.message
    assert hint in error.value.hint


def test_oemdrv_is_for_anaconda_only(site: Site) -> None:
    """Only EL installers newer than CentOS 6 read an OEMDRV volume; node3 runs Debian."""
    releases = oemdrv_releases()
    assert {release.family for release in releases} == {Family.EL}
    assert RELEASES[ReleaseId.CENTOS_6] not in releases
    selection = select_nodes(site, MediumRequest(everything=True), among=releases)
    assert selection.release.id is ReleaseId.ALMALINUX_9
    with pytest.raises(B2ctError, match="no chosen node"):
        select_nodes(site, MediumRequest(("node3",)), among=releases)
    files = oemdrv_files(sample_kickstart(site), sample_manifest())
    assert files["/ks.cfg"] == b"text\n"


def test_base_must_install_the_release(site: Site) -> None:
    """node1 needs AlmaLinux 9, so the base ISO must be of that release.

    The arguments are the ISO's ID and the major release that its layout shows. An ISO without an ID
    is judged by its layout.
    """
    selection = select_nodes(site, MediumRequest(("node1",)))
    require_release(selection, "almalinux-9", 9)
    require_release(selection, None, 9)
    with pytest.raises(B2ctError, match="the base is rocky-9"):
        require_release(selection, "rocky-9", 9)
    with pytest.raises(B2ctError, match="laid out as EL 8"):
        require_release(selection, None, 8)


def test_media_plan_contains_kickstart_and_manifest(site: Site) -> None:
    selection = select_nodes(site, MediumRequest(("node1",)))
    plan = media_plan(selection, sample_manifest(), [sample_kickstart(site)], {})
    assert plan.label == "B2CT-EXAMPL"
    assert plan.serial == "ttyS0,115200n8"
    assert plan.files["/b2ct/example.ks"] == b"text\n"
    assert json.loads(plan.files["/b2ct/manifest.json"])["kickstarts"] == {"/b2ct/example.ks": "00"}


def test_narrowed_site_forgets_the_other_nodes(site: Site) -> None:
    """A site reduced to node1 still treats the other nodes' addresses as taken."""
    assert set(site.resolved) > {"node1"}
    narrowed = site.narrowed({"node1"})
    assert set(narrowed.resolved) == {"node1"}
    assert set(narrowed.nodes) == {"node1"}
    assert narrowed.taken_service_ipv4 == site.taken_service_ipv4, "other servers have these"


def test_manifest_is_reproducible_and_describes_the_finished_image(tmp_path: Path) -> None:
    assert sample_manifest().text() == sample_manifest().text()
    output = tmp_path / "key.img"
    output.write_bytes(b"12345")
    finished = json.loads(sample_manifest().finished(output, sha256="ab").text())
    assert (finished["output"], finished["size"], finished["sha256"]) == ("key.img", 5, "ab")
    assert "media_check" not in finished
