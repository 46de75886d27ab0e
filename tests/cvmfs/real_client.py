"""The real CVMFS client behind the real squid: ``make real-cvmfs-test``, see README.md."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from b2ct.collection.roles import role_variables
from b2ct.derived.stratum_ones import SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY, server_urls
from b2ct.inventory.roles.cache import site_variables, stratum_ones
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.opennebula.workers import software
from b2ct.render.role import role_file
from tests.containers.vendor import File
from tests.cvmfs import real
from tests.cvmfs.world import CACHE, EXAMPLE, Box, World, cache_log, dirac_settings, mounting

RUNS = int(os.environ.get("CVMFS_RUNS") or 20)
WORKERS = 10
MOST_COPIES = 1.05
SETTINGS = pytest.mark.parametrize("dirac", [False, True], ids=["image", "dirac"])


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory):
    with World(tmp_path_factory.mktemp("world")).entered() as entered:
        yield entered


def with_cvmfs(world: World, **settings: object) -> Site:
    file = world.folder / "site.yml"
    file.write_text(f"{(EXAMPLE / 'site.yml').read_text()}\ncvmfs: {json.dumps(settings)}\n")
    return load_site(file)


def checked(world: World, box: Box) -> list[str]:
    """Return what ``b2ct workers check`` finds on a worker."""
    workers = world.site.workers["belle"]
    box.run(mounting(*workers.needed_repositories))
    return software.worker_problems(box.run(software.worker_script(world.site, workers)))


def test_the_check_has_diracs_settings() -> None:
    assert dirac_settings() == software.DIRAC_SETTINGS


def test_the_table_has_the_servers_that_the_client_reads(world: World) -> None:
    folder = real.given("CVMFS_CONFIG_TREE") / "etc/cvmfs"
    domains = {path.stem for path in folder.glob("domain.d/*.conf")}
    assert domains - set(SERVERS_BY_DOMAIN) == {"pacific-neutrino.org"}
    names = {*(f"any.{name}" for name in SERVERS_BY_DOMAIN), *SERVERS_BY_REPOSITORY}
    names |= {path.stem for path in folder.glob("config.d/*.conf")}
    with world.cache(), world.worker(dirac=False) as box:
        box.run(mounting())
        for name, urls in server_urls(sorted(names), {}).items():
            shown = box.run(f"cvmfs2 -o parse {name} /cvmfs/{name} | grep ^CVMFS_SERVER_URL=")
            read = shown.split()[0].partition("=")[2].strip("'").replace("@fqrn@", name)
            hosts = [{url.split("/")[2] for url in one} for one in (read.split(";"), urls)]
            assert hosts[0] - {"NULL"} == hosts[1], name


def test_the_check_passes_and_the_second_worker_has_hits(world: World) -> None:
    with world.cache() as cache:
        for warm in (False, True):
            with world.worker(dirac=True) as box:
                assert checked(world, box) == []
                logs = {"cache1": cache_log(cache, box.address)}
                assert list(software.cache_problems(logs, warm=warm)) == []
        assert set(world.sent) == {"cache"}


def test_the_check_names_a_refused_server_whatever_the_mount_asked(world: World) -> None:
    allowed = [one for one in stratum_ones(world.site) if one != "grid-cvmfs-one.desy.de"]
    site = with_cvmfs(world, stratum_ones=allowed)
    with world.cache(site) as cache, world.worker(dirac=True) as box:
        assert f"http://{CACHE}:3128 refuses grid-cvmfs-one.desy.de:8000" in str(
            checked(world, box)
        )
        assert list(cache_log(cache)["refused"]) == ["grid-cvmfs-one.desy.de"]


def test_the_check_finds_an_image_that_has_the_cache_only_in_default_local(world: World) -> None:
    with world.cache(), world.worker(dirac=True) as box:
        box.run("rm /etc/cvmfs/default.d/90-b2ct.conf /etc/cvmfs/domain.d/*.local")
        assert "belle.cern.ch goes past the cache: its proxy is DIRECT" in checked(world, box)


@SETTINGS
@pytest.mark.parametrize("backup", [True, False], ids=["backup proxies", "no backup proxies"])
def test_software_comes_while_the_cache_is_down(world: World, *, dirac: bool, backup: bool) -> None:
    names = ("belle.cern.ch", "belle.kek.jp")
    world.sent.clear()
    with world.worker(dirac=dirac) as box:
        if not backup:
            box.run("ip rule add ipproto tcp dport 3126 prohibit")
        said = box.run(mounting(*names) + "".join(f"/cvmfs/{one}/bin/hello\n" for one in names))
        assert said.splitlines() == [f"hello from {name}" for name in names]
        # With DIRAC's settings the vendor's configuration names no backup proxies.
        assert ("backup" in world.sent) is (backup and not dirac)


def test_software_comes_when_the_cache_fails_after_the_mount(world: World) -> None:
    with world.worker(dirac=True) as box:
        with world.cache():
            box.run(mounting("belle.cern.ch"))
        assert box.run("/cvmfs/belle.cern.ch/bin/hello") == "hello from belle.cern.ch\n"
        assert set(world.sent) == {"cache", "direct"}


@SETTINGS
def test_a_worker_waits_for_a_cache_that_stalls(world: World, *, dirac: bool) -> None:
    """For longer than the client's default of two attempts with five seconds each."""
    with world.cache() as cache, world.worker(dirac=dirac) as box:
        box.run(mounting("belle.cern.ch"))
        cache.run("pkill -STOP squid; (sleep 15; pkill -CONT squid) >/dev/null 2>&1 &")
        assert box.run("/cvmfs/belle.cern.ch/bin/hello") == "hello from belle.cern.ch\n"
        assert set(world.sent) == {"cache"}


def test_a_node_mounts_while_the_cache_is_down(world: World) -> None:
    """With the file of the role ``cvmfs_client`` alone."""
    variables = role_variables("cvmfs_client", "defaults/main") | site_variables(world.site)
    text = role_file("cvmfs_client", "etc/cvmfs/default.local", variables)
    with world.worker(dirac=False) as box:
        box.run("rm /etc/cvmfs/default.d/90-b2ct.conf /etc/cvmfs/domain.d/*.local")
        box.write({"/etc/cvmfs/default.local": File(text)})
        assert "hello" in box.run(mounting("belle.kek.jp") + "/cvmfs/belle.kek.jp/bin/hello")


def test_another_domain_comes_through_the_cache(world: World) -> None:
    name = "software.eessi.io"
    site = with_cvmfs(world, repositories=[name])
    with world.cache(site) as cache, world.worker(site, dirac=True) as box:
        assert box.run(f"{mounting(name)}/cvmfs/{name}/bin/hello") == f"hello from {name}\n"
        assert (set(world.sent), cache_log(cache)["refusals"]) == ({"cache"}, 0)


@SETTINGS
@pytest.mark.parametrize("number", range(1, RUNS + 1))
def test_ten_workers_cost_one_copy(world: World, number: int, *, dirac: bool) -> None:
    """All start at the same time, before an empty cache."""
    names = world.site.workers["belle"].needed_repositories
    reading = f"{mounting(*names)}cat /cvmfs/{real.REPOSITORIES[0]}/data/* | cksum"
    with world.cache() as cache, ExitStack() as stack, ThreadPoolExecutor(WORKERS) as pool:
        boxes = [stack.enter_context(world.worker(dirac=dirac)) for _ in range(WORKERS)]
        sums = set(pool.map(lambda box: box.run(reading).strip(), boxes))
        copies = world.sent.total() / sum(real.SIZES)
        print(f"\nrun {number}, {'DIRAC' if dirac else 'image'}: {copies:.4f} copies, {world.sent}")
        assert sums == {real.checksum()}
        assert 1 <= copies <= MOST_COPIES
        assert (set(world.sent), cache_log(cache)["refusals"]) == ({"cache"}, 0)
