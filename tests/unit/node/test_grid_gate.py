"""The gate's cache of keys and its choice of an account. The scenario grid has real tokens."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.node.programs import grid_gate
from tests.support.ansible import role_settings


def test_keys_follow_a_rotation_and_outlast_an_outage_for_a_day(monkeypatch):
    world = SimpleNamespace(now=0, keys={"old": "first"}, fetches=0)
    monkeypatch.setattr(grid_gate, "time", SimpleNamespace(monotonic=lambda: world.now))
    issuer = grid_gate.Issuer("https://iam.example.org/", "")

    def fetch():
        world.fetches += 1
        if world.keys:
            issuer._keys = world.keys
            issuer._fetched_at = world.now

    monkeypatch.setattr(issuer, "fetch", fetch)
    assert issuer.key("old") == "first"
    world.keys = {"new": "second"}
    with pytest.raises(ValueError, match="key ID"):
        issuer.key("new")
    assert world.fetches == 1
    world.now += grid_gate.RETRY_S
    assert issuer.key("new") == "second"
    world.keys = None
    world.now += grid_gate.EXPIRY_S
    assert issuer.key("new") == "second"
    world.now += 1
    with pytest.raises(ConnectionError):
        issuer.key("new")


@pytest.mark.parametrize(
    "other",
    [{"iss": "other"}, {"aud": "ce2"}, {"wlcg.groups": "/vo/guests"}, {"scope": "compute.created"}],
)
def test_each_claim_must_match_as_a_whole(other):
    account = {"issuer": "iam", "audience": "ce", "group": "/vo", "scope": "compute.create"}
    claims = {
        "iss": "iam",
        "aud": ["se", "ce"],
        "wlcg.groups": ["/vo"],
        "scope": "a compute.create",
    }
    assert grid_gate.has_required_claims(account, claims)
    assert not grid_gate.has_required_claims(account, claims | other)


def test_a_ban_ignores_case_and_unreadable_bans_admit_nobody(monkeypatch, tmp_path):
    gate = grid_gate.Gate(role_settings.settings("grid/gate", grid_banned=[4711, "Eve"]), None)
    monkeypatch.setattr(gate, "_verified_claims", lambda subject: {"sub": subject})
    monkeypatch.setattr(grid_gate, "BAN_LIST_COPY", tmp_path / "listed")
    for subject in ("4711", "eVe"):
        with pytest.raises(ValueError, match="is banned"):
            gate.exchange(subject)
    (tmp_path / "listed").mkdir()
    with pytest.raises(IsADirectoryError):
        gate.exchange("pilot")


@pytest.mark.parametrize(
    ("scope", "admitted"),
    [
        ("", True),
        ("openid", True),
        ("storage.read:/", False),
        ("storage.read:/ compute.read", True),
    ],
)
def test_a_member_s_token_for_storage_submits_no_jobs(scope, admitted):
    claims = {"iss": "iam", "aud": "ce", "wlcg.groups": ["/vo"], "scope": scope}
    assert grid_gate.has_required_claims({"group": "/vo"}, claims) == admitted
    assert grid_gate.has_required_claims({"scope": "storage.read:/"}, claims) == (
        "storage" in scope
    )
