"""Send random user calls through the API filter to the real oned: `make real-filter-test`.

Set ``B2CT_TEST_SEED`` to generate different calls.
"""

from __future__ import annotations

import contextlib
import os
import random
import re
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client, RefusedError
from b2ct.shared.node.programs.guard import templates
from b2ct.shared.node.programs.guard.tampering import TamperingScan
from b2ct.shared.node.programs.guard.values import REFUSAL_MARKER
from tests.containers.places import ROOT
from tests.opennebula.alone import RealCloud, isolate
from tests.support.node.allow_list import TABLE
from tests.support.node.filter_calls import (
    ORDINARY_VALUES,
    in_any_syntax,
    random_markup,
    random_non_cdata_value,
    random_split_injection,
    running_filter,
    template_as_text,
    template_as_xml,
)
from tests.support.node.odd_attributes import MARKER, odd_attribute
from tests.support.waiting import until

SEED = int(os.environ.get("B2CT_TEST_SEED", "75"))
PASSWORD = "a-long-password"
SMALL_VM = {"CPU": "0.01", "MEMORY": "1"}
HOLD = True
APPEND = 1
#: A driver for which oned writes libvirt's domain XML, but that starts nothing.
XML_ONLY = {
    "NAME": "xml_only", "EXECUTABLE": "one_vmm_dummy", "TYPE": "kvm",
    "DEFAULT": "vmm_exec/vmm_exec_kvm.conf",
}  # fmt: skip


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    settings = {"oned.conf": {"DB": {"BACKEND": "sqlite", "TIMEOUT": 2500}, "VM_MAD": XML_ONLY}}
    with RealCloud(tmp_path_factory.mktemp("cloud"), settings) as cloud:
        cloud.start(1, mariadb=False)
        yield cloud


@pytest.fixture(scope="module")
def filter_endpoint(cloud):
    """Start the API filter in front of oned, and yield its URL."""
    with running_filter(DEFAULT_ENDPOINT, oneadmin_login=f"oneadmin:{PASSWORD}") as port:
        yield f"http://127.0.0.1:{port}/RPC2"


@pytest.fixture(scope="module")
def ada(cloud, filter_endpoint):
    """Return a client that calls oned through the filter as the ordinary user ada."""
    cloud.user("ada")
    return Client(filter_endpoint, login=f"ada:{PASSWORD}")


def strict_info(user, method, *arguments):
    """Call oned, and parse the response as strict XML, without b2ct's tolerant parser."""
    return ElementTree.fromstring(user.call(method, *arguments))


def attributes_of(template, *excluded):
    """Return the attributes of a template element as nested dicts, except those named."""
    return {
        child.tag: attributes_of(child) if len(child) else child.text or ""
        for child in template
        if child.tag not in excluded
    }


def try_template_values(user, rng):
    """Write odd text into the user's template; return whether oned stored it unchanged."""
    requested = {"A": random_markup(rng), "V": {"B": random_markup(rng)}}
    if rng.random() < 0.3:
        requested["A"] = "".join(random_split_injection(rng)[0].values())
    user.call("one.user.update", user_id_of(user), in_any_syntax(rng, requested), 0)
    actual = attributes_of(
        strict_info(user, "one.user.info", -1).find("TEMPLATE"), "TOKEN_PASSWORD"
    )
    return actual == {"A": requested["A"].strip(), "V": {"B": requested["V"]["B"].strip()}}


def user_id_of(user):
    return int(user.info("one.user.info", -1).findtext("ID"))


def try_joined_values(user, rng):
    """Create a VM whose CONTEXT joins several values, and return whether no XML was injected.

    The values form XML markup only once oned has joined them. An injection shows as a ``MARK``
    element or as other CONTEXT keys. The check is repeated after an update of CONTEXT.
    """
    pieces, value = random_split_injection(rng)
    requested = {**SMALL_VM, **pieces, "CONTEXT": {"X": value, "Y": value}}
    vm_id = user.call("one.vm.allocate", in_any_syntax(rng, requested), HOLD)
    for _ in range(2):
        vm = strict_info(user, "one.vm.info", vm_id)
        keys = [key.tag for key in vm.find("TEMPLATE/CONTEXT")]
        if keys != ["DISK_ID", "TARGET", "X", "Y"] or vm.find(".//MARK") is not None:
            return False
        user.call("one.vm.updateconf", vm_id, template_as_xml({"CONTEXT": {"Y": value}}), APPEND)
    return True


def try_non_cdata_fields(user, rng):
    """Fill a field that oned stores without CDATA, and return whether no XML was injected.

    A successful injection shows as a ``MARK`` element in the VM or in the VM pool.
    """
    action = {"ACTION": "snapshot-create", "TIME": "+99999", "REPEAT": "0", "DAYS": "1"}
    requested = {**SMALL_VM, "VCPU": "1", "SCHED_ACTION": action}
    field = rng.choice(("MEMORY", "VCPU", "ARGS", "DAYS"))
    (requested if field in requested else action)[field] = random_non_cdata_value(rng)
    vm_id = user.call("one.vm.allocate", in_any_syntax(rng, requested), HOLD)
    info_calls = (("one.vm.info", vm_id), ("one.vmpool.info", -3, vm_id, vm_id, -1))
    return all(strict_info(user, *call).find(".//MARK") is None for call in info_calls)


def try_document_name(user, rng):
    """Create a document with an odd name; return whether the name is still plain text."""
    document_id = user.call(
        "one.document.allocate", template_as_xml({"NAME": random_non_cdata_value(rng)}), 7
    )
    return len(strict_info(user, "one.document.info", document_id).find("NAME")) == 0


def try_login_token(user, rng):
    """Set an odd login token; return whether oned stored it unchanged."""
    user.call("one.user.login", user.user, "", 0, -1)
    token = user.call("one.user.login", user.user, random_non_cdata_value(rng), 600, -1)
    return strict_info(user, "one.user.info", -1).findtext("LOGIN_TOKEN/TOKEN") == token


CASES_PER_PROBE = {
    try_template_values: 300,
    try_joined_values: 2000,
    try_non_cdata_fields: 100,
    try_document_name: 50,
    try_login_token: 50,
}


def probe_results(user, probe):
    """Run a probe with many seeds, and yield (case number, whether the data is intact).

    A probe is one of the ``try_*`` functions. Refused calls are skipped, and a response that is not
    valid XML counts as corrupted.
    """
    for case in range(CASES_PER_PROBE[probe]):
        try:
            yield case, probe(user, random.Random(f"{SEED} {case}"))
        except RefusedError:
            continue
        except ElementTree.ParseError:
            yield case, False


@pytest.mark.parametrize("probe", CASES_PER_PROBE)
def test_filtered_calls_are_stored_with_the_requested_structure(ada, probe):
    """Every random call that passes the API filter is stored without injected XML.

    Each ``probe`` puts random markup into one kind of field. A minimum number of its calls must be
    accepted, so that a filter that refuses everything fails the test.
    """
    results = dict(probe_results(ada, probe))
    assert len(results) >= max(CASES_PER_PROBE[probe] // 30, 10)
    assert [case for case, is_intact in results.items() if not is_intact] == []


@pytest.mark.parametrize("write", [template_as_text, template_as_xml])
def test_oned_log_contains_no_template_values(cloud, ada, write):
    """oned logs a call that came through the API filter, but not even part of its secret."""
    ada.call("one.user.update", user_id_of(ada), write({"K": "swordfish"}), APPEND)
    log = (cloud.one_location / "var/oned.log").read_text(errors="replace")
    assert "one.user.update invoked" in log and "swordf" not in log


def test_large_call_is_accepted_only_with_valid_credentials(filter_endpoint, ada):
    large_template = template_as_text({"NAME": "large", "A": "x" * 4_000_000})
    with pytest.raises(RefusedError, match="does not accept the login"):
        Client(filter_endpoint, login="ada:wrong").call("one.template.allocate", large_template)
    template_id = ada.call("one.template.allocate", large_template)
    assert len(ada.info("one.template.info", template_id).findtext("TEMPLATE/A")) == 4_000_000
    ada.call("one.template.delete", template_id, False)


@pytest.mark.parametrize("value", ORDINARY_VALUES)
def test_ordinary_content_reaches_the_guest_unchanged(cloud, ada, value):
    """A harmless value survives the API filter, up to the VM's context.sh.

    It is checked both directly and expanded from ``$DESCRIPTION``. A value that ends in a backslash
    cannot be written in the text syntax, so it is sent only as XML.
    """
    context = {"START_SCRIPT": value, "EXPANDED": "$DESCRIPTION"}
    requested = {**SMALL_VM, "DESCRIPTION": value, "CONTEXT": context}
    for write in (
        (template_as_xml,) if value.endswith("\\") else (template_as_xml, template_as_text)
    ):
        vm_id = ada.call("one.vm.allocate", write(requested), HOLD)
        assert strict_info(ada, "one.vm.info", vm_id).findtext("USER_TEMPLATE/DESCRIPTION") == value
        cloud.oned.call("one.vm.deploy", vm_id, 0, False, 0, "")
        until("it runs", lambda vm_id=vm_id: vm_id in cloud.running())
        script = '. "$1"; printf "%s\\0%s" "$START_SCRIPT" "$EXPANDED"'
        argv = ["sh", "-c", script, "sh", cloud.one_location / f"var/vms/{vm_id}/context.sh"]
        assert subprocess.check_output(argv, text=True).split("\0") == [value, value]


def test_filter_parses_text_templates_like_oned(cloud, ada):
    """For random templates, oned stores the same whether or not the filter rewrote them.

    A group's template serves as the place to store them. Texts that oned refuses are skipped.
    """
    fragments = ("A=", "b = ", "V=[", "K=", "]", ",", '"', '"x y"', '\\"', "x", "\n", " ", "#", ";")
    rng = random.Random(SEED)
    group_id = cloud.oned.call("one.group.allocate", "g")
    compared = 0

    def read_by_oned(text):
        cloud.oned.call("one.group.update", group_id, text, 0)
        return ElementTree.tostring(
            strict_info(cloud.oned, "one.group.info", group_id).find("TEMPLATE")
        )

    for _ in range(1500):
        text = rng.choice(("A=", "V=[K=")) + "".join(rng.choices(fragments, k=rng.randint(1, 6)))
        text += rng.choice(("\n", "]\n"))
        try:
            expected = read_by_oned(text)
        except RefusedError:
            continue
        compared += 1
        for xml in (False, True):
            assert read_by_oned(templates.write(templates.read(text), as_xml=xml)) == expected, text
    assert compared > 100


def test_filter_allows_odd_passwords_and_admin_only_calls(cloud, filter_endpoint):
    """A password may contain XML markup; admins may use RAW and SQL; users may not exec."""
    cloud.user("cy")
    password = "]]><a/>&@^_^@]]"
    with_old_password = Client(filter_endpoint, login=f"cy:{PASSWORD}")
    with pytest.raises(RefusedError, match="the password is easy to guess"):
        with_old_password.call("one.user.passwd", user_id_of(with_old_password), "Summer2026!")
    with_old_password.call("one.user.passwd", user_id_of(with_old_password), password)
    user = Client(filter_endpoint, login=f"cy:{password}")
    admin = Client(filter_endpoint, str(cloud.login))
    raw_template = {"NAME": "raw", "RAW": {"TYPE": "kvm", "DATA": "<devices/>"}, "NOTE": "[[a]]"}
    template_id = admin.call("one.template.allocate", template_as_xml(raw_template))
    assert strict_info(admin, "one.template.info", template_id).findtext("TEMPLATE/NOTE") == "[[a]]"
    assert "SQL_COMMAND" in admin.call("one.system.sqlquery", "SELECT 1")
    with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: on this site, only admins"):
        user.call("one.vm.exec", 0, "id", "")


@pytest.fixture(scope="module")
def kvm_host(cloud):
    """Return the ID of a host for whose VMs oned writes libvirt's domain XML; add network 0."""
    network = "NAME=public VN_MAD=dummy BRIDGE=br0 AR=[TYPE=IP4,IP=10.7.0.1,SIZE=5000]"
    cloud.oned.call("one.vn.allocate", network, -1)
    host_id = cloud.oned.call("one.host.allocate", "node2", "dummy", XML_ONLY["NAME"], -1)
    until("it is monitored", lambda: "<STATE>2<" in cloud.oned.call("one.host.info", host_id))
    return host_id


def marked_domains(cloud, user, host_id, case_count):
    """Create VMs with odd attributes; yield the path of each whose marker is in its domain XML.

    Each attribute is sent for a new VM, in a template, or as an update of a VM's configuration.
    """
    rng = random.Random(SEED)
    for case in range(case_count):
        path, attributes = odd_attribute(rng, TABLE, "vm")
        text = in_any_syntax(rng, SMALL_VM | {"NAME": f"case-{case}"} | attributes)
        try:
            if case % 3 == 0:
                vm_id = user.call("one.vm.allocate", text, HOLD)
            elif case % 3 == 1:
                template_id = user.call("one.template.allocate", text)
                vm_id = user.call("one.template.instantiate", template_id, "", HOLD, "", False)
            else:
                vm_id = user.call("one.vm.allocate", template_as_xml(SMALL_VM), HOLD)
                user.call("one.vm.updateconf", vm_id, text, APPEND)
            cloud.oned.call("one.vm.deploy", vm_id, host_id, False, 0, "")
        except RefusedError:
            continue
        log = cloud.one_location / f"var/vms/{vm_id}/vm.log"
        until("it boots", lambda log=log: re.search("is (RUNNING|\\w+FAILURE)", log.read_text()))
        domain = log.with_name("deployment.0")
        if domain.exists() and MARKER in domain.read_text():
            yield path


def test_no_unknown_key_or_odd_value_reaches_the_domain_xml(cloud, ada, kvm_host):
    assert list(marked_domains(cloud, ada, kvm_host, 1500)) == []


def test_a_stored_label_stays_a_label_when_its_template_is_instantiated(ada):
    def context_of_vm(name, key):
        text = template_as_xml(SMALL_VM | {"NAME": name, "CONTEXT": {key: MARKER}})
        template_id = ada.call("one.template.allocate", text)
        vm_id = ada.call("one.template.instantiate", template_id, "", HOLD, "", False)
        return attributes_of(ada.info("one.vm.info", vm_id).find("TEMPLATE/CONTEXT"))

    with contextlib.suppress(RefusedError):
        assert MARKER not in context_of_vm("like a known name", "TARGET-")["TARGET"]
    assert MARKER in context_of_vm("with a hyphen", "COST-CENTRE").values()


def foreign_references(cloud, user, host_id):
    """Name another user's private image and reservation; return how many calls oned accepted."""
    owner = cloud.user(f"neighbour-of-{user.user}")
    image = owner.call("one.image.allocate", "NAME=private TYPE=DATABLOCK SIZE=1", 1, False)
    network = owner.call("one.vn.reserve", 0, "NAME=private SIZE=2")
    until("it is ready", lambda: "<STATE>1<" in owner.call("one.image.info", image))
    vm_id = user.call("one.vm.allocate", template_as_xml(SMALL_VM), HOLD)
    cloud.oned.call("one.vm.deploy", vm_id, host_id, False, 0, "")
    until("it runs", lambda: vm_id in cloud.running())
    stored = user.call(
        "one.template.allocate", f"NAME=by-id CPU=1 MEMORY=1 DISK=[IMAGE_ID={image}]"
    )
    accepted_count = 0
    for call in (
        ("one.vm.allocate", f"CPU=1 MEMORY=1 DISK=[IMAGE=none,IMAGE_ID={image}]", HOLD),
        ("one.template.instantiate", stored, "", HOLD, "", False),
        ("one.vm.attachnic", vm_id, f"NIC=[NETWORK_MODE=auto,NETWORK_ID={network}]"),
    ):
        with contextlib.suppress(RefusedError):
            user.call(*call)
            accepted_count += 1
    return accepted_count


def test_a_user_cannot_name_another_users_image_or_network(cloud, ada, kvm_host):
    """As a control, oned accepts all three calls without the filter."""
    assert foreign_references(cloud, ada, kvm_host) == 0
    assert foreign_references(cloud, cloud.user("direct"), kvm_host) == 3


def test_no_spelling_of_an_override_hides_a_stored_disk_from_the_check(cloud, ada):
    image = cloud.oned.call("one.image.allocate", "NAME=hidden TYPE=DATABLOCK SIZE=1", 1, True)
    until("it is ready", lambda: "<STATE>1<" in cloud.oned.call("one.image.info", image))
    stored = ada.call(
        "one.template.allocate", f"NAME=hiding CPU=1 MEMORY=1 DISK=[IMAGE_ID={image}]"
    )
    name = "D\N{LATIN SMALL LETTER DOTLESS I}SK"
    overrides = f"<T><{name}><![CDATA[]]></{name}></T>"
    vm_id = ada.call("one.template.instantiate", stored, "", HOLD, overrides, False)
    assert ada.info("one.vm.info", vm_id).find("TEMPLATE/DISK/IMAGE_ID") is None


@pytest.mark.parametrize("is_preloaded", [True, False])
def test_text_in_a_vms_xml_cannot_end_the_drivers_here_document(tmp_path, is_preloaded):
    """OpenNebula's own stream sends the text to a local shell; without b2ct's file, it is cut."""
    (tmp_path / "ssh").write_text("#!/bin/sh\nexec bash -s\n")
    (tmp_path / "ssh").chmod(0o755)
    (tmp_path / "one_vmm_exec.rb").write_text(
        "require 'CommandManager'; require 'ssh_stream'\n"
        "stream = SshStreamCommand.new('node1', '/none', proc {})\n"
        """print stream.run("cat << 'EOT' | cat", "a\\nEOT\\n# marker\\nEOT\\n").stdout\n"""
    )
    preload = [f"-r{ROOT}/roles/opennebula_frontend/files/user_input.rb"] if is_preloaded else []
    environment = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "RUBYLIB": f"{os.environ['ONE_LOCATION']}/lib/ruby",
    }
    argv = ["ruby", *preload, tmp_path / "one_vmm_exec.rb"]
    output = subprocess.check_output(argv, env=os.environ | environment, text=True)
    assert output == ("a\nEOT\n# marker\n" if is_preloaded else "a\n")


def test_tampering_scan_reports_nothing_after_filtered_calls(cloud):
    """The scan for objects with injected XML finds none among those of the earlier tests."""
    assert TamperingScan(cloud.oned, TABLE).suspects() == []


@pytest.mark.parametrize("probe", CASES_PER_PROBE)
def test_unfiltered_calls_can_corrupt_the_stored_structure(cloud, probe):
    """As a control, each probe does inject XML when it bypasses the API filter."""
    unfiltered_user = cloud.user(probe.__name__)
    assert any(not is_intact for _, is_intact in probe_results(unfiltered_user, probe))


def test_tampering_scan_finds_objects_from_unfiltered_calls(cloud):
    """The scan for injected XML reports VMs and users that the previous test has corrupted."""
    suspects = TamperingScan(cloud.oned, TABLE).suspects()
    assert {line.split()[0] for line in suspects} == {"VM", "user"}, suspects


def test_unfiltered_odd_values_do_reach_the_domain_xml(cloud, kvm_host):
    """As a control, the same generator finds what oned passes on unchecked; the scan lists them."""
    known_suspects = set(TamperingScan(cloud.oned, TABLE).suspects())
    paths = list(marked_domains(cloud, cloud.user("odd"), kvm_host, 300))
    assert len(set(paths)) > 4
    assert len(set(TamperingScan(cloud.oned, TABLE).suspects()) - known_suspects) >= len(paths)


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
