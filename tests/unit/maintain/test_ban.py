"""`b2ct user`, against the double of oned."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from b2ct.deploy import lock, state
from b2ct.errors import B2ctError
from b2ct.maintain.access import ban
from b2ct.node.pools import BAN_TYPE
from b2ct.opennebula.accounts import read_accounts
from b2ct.opennebula.oned import Oned as Relay
from b2ct.verify.checks import test_opennebula_objects as checks
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as at
from tests.support.maintain.fixtures import kill_at_each_change, killed_after, perform_successfully
from tests.support.node.odd_values import corrupt_info_xml
from tests.support.opennebula.deployed import password_of, role_tasks
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.opennebula.recorded_site import RecordedSite

pytestmark = pytest.mark.integration

USERS = {"ada": {"enabled": True}, "bob": {}}
BOTH = f"users: {json.dumps(USERS)}"
RESTART = "control1 try-restart opennebula-flow opennebula-gate opennebula-fireedge"


@pytest.fixture
def site(bench, tmp_path):
    """The deployments of the bench's users."""
    bench.data["opennebula"]["users"] = USERS
    bench.save()
    script = '#!/bin/sh\necho "$(cat $NODE/name) $*" >>$NODES/log\n'
    bench.program(bench.nodes / "bin/systemctl", script)
    site = RecordedSite(ModuleCloud(bench.oned, tmp_path / "one_auth"), tmp_path)
    site.write(BOTH).deploy()
    return site


@pytest.fixture
def running(bench, site):
    with bench.running() as one:
        yield one


def deploy_beside_the_ban(site):
    answers = [site.cloud.run_ok(kind, **task) for kind, task in role_tasks(site.variables)]
    assert "user 'ada' is banned" in str([one["warnings"] for one in answers])


def gate_key(site):
    return site.cloud.attributes("user", "ada")["TOKEN_PASSWORD"]


def machine(bench, owner="ada", **how):
    one = bench.oned.world.get("vm", bench.stage.add_vm("node1", **how))
    one["uid"] = bench.oned.world.named("user", owner)["id"]
    return one


@pytest.mark.main_path
def test_a_ban_works_on_a_locked_site_and_outlasts_deployments(bench, site):
    reason = 'sent "spam" <&> \\'
    _running = machine(bench)
    before = site.cloud.find_object("user", "serveradmin")["password"]
    with lock.hold(bench.folder, state.state_folder(bench.folder / "site.yml", "site")):
        done = bench.b2ct("user ban", "ada", "--reason", reason)
    assert "1 VM still running" in done.output
    assert (
        RESTART in bench.log()
        and site.cloud.find_object("user", "serveradmin")["password"] != before
    )
    assert bench.oned.changes()[-1] == "one.user.chauth", "the real oned keeps a session otherwise"
    deploy_beside_the_ban(site)
    assert not site.failures()
    assert (site.can_log_in("ada"), site.can_log_in("bob")) == (False, True)
    ada = json.loads(bench.b2ct("user list", "--json").stdout)["users"][0]
    assert (ada["state"], ada["ban"].partition("UTC ")[2]) == ("banned", reason)
    bench.b2ct("user unban", "ada")
    assert site.can_log_in("ada")
    assert "banned" not in bench.b2ct("user list").stdout


def test_a_ban_names_the_secrets_to_revoke(bench, site):
    grants = {
        name: {"owner": name, "files": {"key.pem": "vault_oneadmin_password"}} for name in USERS
    }
    bench.data["machine_secrets"] = grants
    bench.save()
    output = " ".join(bench.b2ct("user ban", "ada", "--dry-run").output.split())
    assert "revoke key.pem, and remove machine_secrets.ada" in output and "bob" not in output


def test_a_ban_without_a_format_holds_and_a_newer_one_is_refused(bench, running):
    with running.oned() as oned:
        number = oned.call("one.document.allocate", "NAME=b2ct-ban\nUSER=ada\nNOTE=old", BAN_TYPE)
        assert read_accounts(oned)["ada"].ban == "old"
        oned.call("one.document.update", number, "FORMAT=2", 1)
    changes = bench.oned.changes()
    with pytest.raises(B2ctError, match="written by a newer b2ct: it has format 2"):
        ban.unban(running, ["ada"])
    assert bench.oned.changes() == changes


def test_a_user_who_is_back_in_the_site_stays_banned(site, running):
    site.write("users: {bob: {}}").deploy()
    perform_successfully(ban.ban(running, ["ada"]))
    deploy_beside_the_ban(site.write(BOTH))
    assert not site.can_log_in("ada")


@pytest.mark.slow
def test_a_kill_after_each_change_loses_neither_the_ban_nor_the_key(site, running):
    key = gate_key(site)

    def undo():
        with killed_after(1):
            perform_successfully(ban.unban(running, ["ada"]))
        perform_successfully(ban.unban(running, ["ada"]))
        assert (site.can_log_in("ada"), gate_key(site)) == (True, key)

    for _ in kill_at_each_change(lambda: ban.ban(running, ["ada"]), undo):
        assert not site.can_log_in("ada")
        assert gate_key(site)[:32] != key[:32]


def test_a_ban_that_was_undone_is_reported_and_renewed(site, running):
    first, *rest = ban.ban(running, ["ada"]).steps
    first.do()
    ada = site.cloud.find_object("user", "ada")
    checks.test_bans_hold(SimpleNamespace(pools=site.pools().root), pytest.fail)
    ada["enabled"] = True
    # Only a failure makes a deployment run the role.
    with pytest.raises(AssertionError, match="banned, but enabled: ada"):
        checks.test_bans_hold(SimpleNamespace(pools=site.pools().root), print)
    assert "test_bans_hold" in checks.NOT_NEEDED
    at.take(ada["template"], "B2CT_BANNED")
    for step in rest:
        step.do()
    deploy_beside_the_ban(site)
    assert not site.can_log_in("ada")


@pytest.mark.slow
def test_only_their_machines_stop_and_none_starts_again(bench, running):
    machine(bench, "bob")
    machine(bench)["lock"] = 1
    actions = (f'SCHED_ACTION=[ACTION="{one}", TIME="+99999"]' for one in ("resume", "terminate"))
    planned = machine(bench, state="off", extra_template="\n".join(actions))
    machine(bench, gib=999).update(state=1, lcm=0)
    busy = machine(bench, state="backup")
    work = ban.ban(running, ["ada"], stop_within_s=0)
    work.perform()
    assert f"VM {busy['id']} " in "".join(work.problems)
    busy["lcm"] = 3
    perform_successfully(ban.ban(running, ["ada"], stop_within_s=600))
    states = [state for _host, state in bench.stage.vm_placements().values()]
    assert states == ["RUNNING", "POWEROFF", "POWEROFF", "HOLD", "POWEROFF"]
    assert [one["ACTION"] for one in planned["scheduled"]] == ["terminate"]


def test_wrong_names_are_refused(running):
    for name, message in ("oneadmin", "needs"), ("serveradmin", "needs"), ("adda", "has no user"):
        with pytest.raises(B2ctError, match=message):
            ban.ban(running, ["bob", name], in_advance=True)
    assert ban.unban(running, ["bob"]).notes == ["bob is not banned"]


def test_unban_gives_no_access_that_the_site_withholds(bench, site):
    bench.data["opennebula"]["users"] = {"ada": {"enabled": False}}
    bench.save()
    with bench.running() as running:
        perform_successfully(ban.ban(running, USERS))
        obstacles = ban.unban(running, USERS).obstacles
    assert obstacles == ["site.yml disables ada", "site.yml no longer has bob"]


def test_a_person_of_the_directory_is_banned_before_the_first_login(bench, site):
    ldap = {"servers": ["ldaps://ldap.example.org"], "base": "o=a", "groups": {"cn=b,o=a": "users"}}
    bench.data["identity"] = {"ldap": ldap}
    bench.save()
    with bench.running() as running:
        with pytest.raises(B2ctError, match="has no user"):
            ban.ban(running, ["eve"])
        with pytest.raises(B2ctError, match="makes no account"):
            ban.ban(running, ["Eve"], in_advance=True)
        perform_successfully(ban.ban(running, ["eve"], in_advance=True))
    eve = site.cloud.find_object("user", "eve")
    assert (eve["driver"], eve["enabled"]) == ("ldap", False)


# -- what a user, or the administrator of a group, does against a ban


def test_odd_sizes_of_a_machine_do_not_stop_a_ban(bench, site, running):
    at.put(machine(bench)["machine"], "DISK", {"DISK_ID": "0", "SIZE": "10G"})
    perform_successfully(ban.ban(running, ["ada"], stop_within_s=600))
    assert not site.can_log_in("ada")
    assert [state for _host, state in bench.stage.vm_placements().values()] == ["POWEROFF"]


def test_a_ban_goes_on_after_a_refused_mark(bench, site, running):
    before = site.cloud.find_object("user", "serveradmin")["password"]
    machine(bench)
    bench.oned.faults.append(Fault("one.user.update", "refuse", times=99))
    work = ban.ban(running, ["ada", "bob"], stop_within_s=600)
    work.perform()
    assert "the mark is missing" in work.as_text() and not work.good
    assert site.cloud.find_object("user", "serveradmin")["password"] != before
    assert [state for _host, state in bench.stage.vm_placements().values()] == ["POWEROFF"]
    deploy_beside_the_ban(site)
    assert not site.can_log_in("ada") and not site.can_log_in("bob")


@pytest.mark.parametrize("is_mendable", [True, False])
def test_an_account_that_oned_does_not_store(site, running, monkeypatch, is_mendable):
    """UserAPI::enable ignores that the database refuses the account."""
    ada = site.cloud.find_object("user", "ada")
    call = Relay.call
    at.merge(ada["template"], [["HUGE", "x"], ["EMAIL", "ada@example.org"]])

    def not_storing(oned, method, *arguments):
        is_stuck = at.get(ada["template"], "HUGE") or not is_mendable
        merges = method == "one.user.update" and arguments[2] == 1
        if is_stuck and (merges or method == "one.user.enable"):
            return arguments[0]
        return call(oned, method, *arguments)

    monkeypatch.setattr(Relay, "call", not_storing)
    work = ban.ban(running, ["ada"])
    work.perform()
    assert (work.good, site.can_log_in("ada")) == (is_mendable, not is_mendable)
    assert ("STILL ENABLED" in work.as_text()) != is_mendable
    assert at.get(ada["template"], "EMAIL") == "ada@example.org"


def test_a_mark_of_the_user_is_no_ban_and_that_of_an_earlier_release_is(bench, site):
    ada = site.cloud.find_object("user", "ada")
    at.put(ada["template"], "B2CT_BANNED", "2026-01-01 00:00 UTC spam")
    assert not site.failures()
    ada["enabled"] = False
    assert "enable user 'ada'" in site.deploy()
    ada["enabled"] = False
    at.put(ada["template"], "TOKEN_PASSWORD", f"{'0' * 32}-banned-{gate_key(site)}")
    deploy_beside_the_ban(site)
    assert not site.can_log_in("ada")
    bench.b2ct("user unban", "ada")
    assert site.can_log_in("ada") and "banned" not in gate_key(site)


def test_a_ban_holds_for_a_new_account_of_the_name(site, running):
    perform_successfully(ban.ban(running, ["ada"]))
    site.cloud.run_ok("user", name="ada", state="absent")
    site.client.call("one.user.allocate", "ada", password_of("ada"), "core", [1])
    assert "banned, but enabled: ada" in site.failures()
    deploy_beside_the_ban(site)
    assert not site.can_log_in("ada")


@pytest.mark.parametrize("users", [BOTH, "users: {ada: {}, bob: {}}"])
def test_a_deleted_account_returns_disabled(bench, site, running, users):
    perform_successfully(ban.ban(running, ["ada"]))
    site.cloud.run_ok("user", name="ada", state="absent")
    deploy_beside_the_ban(site.write(users))
    assert not site.can_log_in("ada") and not site.failures()
    perform_successfully(ban.unban(running, ["ada"]))
    assert site.can_log_in("ada")


def test_the_old_password_never_works_while_a_deleted_account_is_made(bench, site, running):
    perform_successfully(ban.ban(running, ["ada"]))
    site.cloud.run_ok("user", name="ada", state="absent")
    bench.oned.faults.append(Fault("one.user.enable", "drop-before"))
    site.cloud.run_failing("user", name="ada", password=password_of("ada"))
    assert not site.can_log_in("ada")
    site.cloud.run_ok("user", name="ada", password=password_of("ada"))
    assert not site.can_log_in("ada")


@pytest.mark.parametrize("moment", [0, -1], ids=["before", "after"])
def test_a_renewed_ban_changes_the_key_of_onegate_again(site, running, moment):
    perform_successfully(ban.ban(running, ["ada"]))
    site.client.call("one.user.enable", site.object_id("user", "ada"), True)
    at.put(site.cloud.find_object("user", "ada")["template"], "TOKEN_PASSWORD", "restored")
    site.cloud.run_ok("record", **role_tasks(site.variables)[moment][1])
    assert not site.can_log_in("ada")
    assert gate_key(site).endswith("-banned-restored")


def test_a_ban_that_cannot_be_renewed_fails_the_deployment_at_its_end(bench, site, running):
    perform_successfully(ban.ban(running, ["ada"]))
    site.client.call("one.user.enable", site.object_id("user", "ada"), True)
    bench.oned.faults.append(Fault("one.user.enable", "refuse", times=9))
    (_, before), *_, (_, after) = role_tasks(site.variables)
    site.cloud.run_ok("record", **before)
    assert "STILL ENABLED" in site.cloud.run_failing("record", **after)


def test_an_ill_formed_account_is_banned(site, running, monkeypatch):
    corrupt_info_xml(monkeypatch, "user", site.object_id("user", "ada"))
    perform_successfully(ban.ban(running, ["ada"]))
    assert not site.can_log_in("ada") and "banned" in gate_key(site)


def test_an_ill_formed_machine_keeps_no_other_running(bench, running, monkeypatch):
    corrupt_info_xml(monkeypatch, "vm", machine(bench)["id"])
    machine(bench)
    work = ban.ban(running, ["ada"], stop_within_s=1)
    work.perform()
    assert "RUNNING" not in [state for _host, state in bench.stage.vm_placements().values()]
