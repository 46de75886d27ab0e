"""A member logs in to the targets that each portal offers. iscsiadm is a test double."""

from __future__ import annotations

from unittest import mock

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.san import SanError
from ansible_collections.b2ct.cloud.plugins.module_utils.san_iscsi import IscsiLogin, missing_logins
from ansible_collections.b2ct.cloud.plugins.modules import san_iscsi

PORTALS = ["192.0.2.1", "192.0.2.11"]
TARGETS = ["iqn.2001-04.org.example:a", "iqn.2001-04.org.example:b"]
ONE_EACH = [f"{portal}:3260,1 {target}" for portal, target in zip(PORTALS, TARGETS, strict=True)]
ALL_ON_ALL = [f"{portal}:3260,1 {target}" for portal in PORTALS for target in TARGETS]


def iscsiadm(offered, sessions=(), down=()):
    """Like most arrays, each portal also lists the targets of the other portals."""

    def run(*argv):
        if "session" in argv:
            return 0, "".join(f"tcp: [1] {line} (non-flash)\n" for line in sessions), ""
        assert argv[-2:] == ("--op", "nonpersistent")
        return (4, "", "timed out") if set(argv) & set(down) else (0, "\n".join(offered), "")

    return run


def test_one_target_on_each_portal():
    assert missing_logins(iscsiadm(ONE_EACH), PORTALS, TARGETS) == [
        *map(IscsiLogin, PORTALS, TARGETS)
    ]
    assert missing_logins(iscsiadm(ONE_EACH, ONE_EACH), PORTALS, TARGETS) == []
    assert missing_logins(iscsiadm(ONE_EACH, ONE_EACH, PORTALS[:1]), PORTALS, TARGETS) == []


def test_all_targets_on_all_portals():
    assert len(missing_logins(iscsiadm(ALL_ON_ALL), PORTALS, TARGETS)) == 4
    lost_session = iscsiadm(ALL_ON_ALL, ALL_ON_ALL[1:])
    assert missing_logins(lost_session, PORTALS, TARGETS) == [IscsiLogin(PORTALS[0], TARGETS[0])]


@pytest.mark.parametrize(
    ("portal", "listed"),
    [
        ("192.0.2.1:3261", "192.0.2.1:3261"),
        ("[2001:db8:0::1]", "[2001:db8::1]:3260"),
        ("[2001:db8::1]:3261", "[2001:db8::1]:3261"),
        ("localhost", "127.0.0.1:3260"),
    ],
)
def test_spellings_of_a_portal(portal, listed):
    offered = [f"{listed},1 {TARGETS[0]}"]
    assert missing_logins(iscsiadm(offered), [portal], TARGETS[:1]) == [
        IscsiLogin(portal, TARGETS[0])
    ]
    assert missing_logins(iscsiadm(offered, offered), [portal], TARGETS[:1]) == []


@pytest.mark.parametrize(
    ("run", "targets", "message"),
    [
        (iscsiadm(ONE_EACH), [*TARGETS, "iqn.typo"], "no portal offers iqn.typo"),
        (iscsiadm(ONE_EACH), TARGETS[:1], f"192.0.2.11 offers none of the .*, but {TARGETS[1]}"),
        (iscsiadm(ONE_EACH, down=PORTALS[1:]), TARGETS, "192.0.2.11 lists no targets: timed out"),
    ],
)
def test_a_portal_or_target_without_any_login_is_refused(run, targets, message):
    with pytest.raises(SanError, match=message):
        missing_logins(run, PORTALS, targets)


@pytest.mark.parametrize(
    ("sessions", "check_mode", "ports"),
    [([], False, [0, 1]), (ONE_EACH[:1], False, [1]), (ONE_EACH, False, []), ([], True, [])],
)
def test_the_module_logs_in_only_to_offered_pairs(monkeypatch, sessions, check_mode, ports):
    module = mock.Mock(params={"portals": PORTALS, "targets": TARGETS}, check_mode=check_mode)
    monkeypatch.setattr(san_iscsi, "AnsibleModule", lambda **_: module)
    monkeypatch.setattr(san_iscsi, "run", iscsiadm(ONE_EACH, sessions))
    san_iscsi.main()
    commands = [f"discovery --type sendtargets --portal {PORTALS[port]}" for port in ports]
    for port in ports:
        commands.append(f"node --targetname {TARGETS[port]} --portal {PORTALS[port]} --login")
    assert module.run_command.call_args_list == [
        mock.call(["iscsiadm", "--mode", *command.split()], check_rc=True) for command in commands
    ]
    assert module.exit_json.call_args.kwargs["changed"] == (sessions != ONE_EACH)
