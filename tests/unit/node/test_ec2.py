"""boto3 and libcloud use the gateway for EC2, against the double of oned."""

from __future__ import annotations

import base64
import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor
from email.message import Message
from types import SimpleNamespace
from urllib.parse import parse_qsl
from xml.etree import ElementTree

import pytest
import requests
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives import serialization
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from libcloud.compute.base import NodeSize
from libcloud.compute.drivers.ec2 import EucNodeDriver

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node.client import LostError
from b2ct.node.programs.ec2 import account, gateway, launch, signature, wire
from b2ct.node.programs.ec2.catalogue import image_id
from b2ct.node.programs.ec2.client import signed_query
from b2ct.node.vms import ACTIVE, DONE, MAX_PENDING, POWEROFF
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault, VmBehaviour
from tests.support.doubles.oned import attributes as at
from tests.support.node.ec2_gateway import PASSWORD, SECRETS, SINGLE_INSTANCE, Ec2Site
from tests.support.node.ec2_images import image_owners, make_image
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.sites.site_texts import BASE, SSH_KEY

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def site(make_oned, monkeypatch):
    for module in (account, launch):
        monkeypatch.setattr(module, "SETTLE_S", 0)
    with make_oned() as oned, (made := Ec2Site(oned)).serving():
        yield made


@contextlib.contextmanager
def refused(code: str, status: int = 400):
    with pytest.raises(ClientError) as caught:
        yield
    answer = caught.value.response
    assert (answer["Error"]["Code"], answer["ResponseMetadata"]["HTTPStatusCode"]) == (code, status)


def run(ec2, **more) -> str:
    return ec2.run_instances(**SINGLE_INSTANCE | more)["Instances"][0]["InstanceId"]


def listed(ec2, **request) -> dict[str, str]:
    groups = ec2.describe_instances(**request)["Reservations"]
    return {one["InstanceId"]: one["State"]["Name"] for it in groups for one in it["Instances"]}


def test_an_instance_gets_its_image_key_and_user_data_and_nothing_is_logged(site, capfd):
    ec2 = site.boto()
    data = '#!/bin/sh\necho "$USER[TOKEN_PASSWORD]" ]]> sesame'
    pem = ec2.create_key_pair(KeyName="my key")["KeyMaterial"]
    name = run(ec2, KeyName="my key", UserData=data)
    machine = site.wait_for_state(0, ACTIVE, 3)
    context = {one.tag: one.text for one in machine.find("TEMPLATE/CONTEXT")}
    public = serialization.load_pem_private_key(pem.encode(), None).public_key()
    assert serialization.load_ssh_public_key(context["SSH_PUBLIC_KEY"].encode()) == public
    assert base64.b64decode(context["USERDATA"]).decode() == data
    assert context["OWN"] == "kept" and "USER_DATA" not in context
    disk = machine.find("TEMPLATE/DISK")
    assert (disk.findtext("IMAGE"), disk.findtext("SIZE")) == ("debian", "200")
    assert machine.findtext("UNAME") == "ada"
    answer = ec2.describe_instance_attribute(InstanceId=name, Attribute="userData")
    assert answer["UserData"]["Value"] == context["USERDATA"]
    assert capfd.readouterr() == ("ada: CreateKeyPair\nada: RunInstances\n", "")
    assert pem.splitlines()[1] not in str(site.oned.world.data)


def test_it_stops_starts_and_ends(site):
    ec2 = site.boto()
    ids = {"InstanceIds": [name := run(ec2)]}
    site.wait_for_state(0, ACTIVE, 3)
    ec2.reboot_instances(**ids)
    for action, state, word in (
        (ec2.stop_instances, (POWEROFF,), "stopped"),
        (ec2.start_instances, (ACTIVE, 3), "running"),
        (ec2.terminate_instances, (DONE,), "terminated"),
    ):
        action(**ids)
        site.wait_for_state(0, *state)
        action(**ids)
        assert listed(ec2) == {name: word}
    with refused("IncorrectInstanceState"):
        ec2.start_instances(**ids)


def test_one_that_ends_when_it_is_off_cannot_be_stopped(site):
    name = run(site.boto(), InstanceInitiatedShutdownBehavior="terminate")
    assert site.wait_for_state(0, ACTIVE, 3).findtext("USER_TEMPLATE/B2CT_EPHEMERAL") == "YES"
    with refused("UnsupportedOperation"):
        site.boto().stop_instances(InstanceIds=[name])
    site("one.vm.action", "poweroff", 0)
    site.wait_for_state(0, POWEROFF)
    with refused("IncorrectInstanceState"):
        site.boto().start_instances(InstanceIds=[name])
    site.boto().terminate_instances(InstanceIds=[name])
    site.wait_for_state(0, DONE)


def test_tags_and_filters(site):
    ec2 = site.boto()
    tags = [{"Key": "Name", "Value": 'a "]]>" <é>'}]
    first = run(ec2, TagSpecifications=[{"ResourceType": "instance", "Tags": tags}])
    second = run(ec2)
    ec2.create_tags(Resources=[first, second], Tags=[{"Key": "k", "Value": "v"}])
    ec2.delete_tags(Resources=[first], Tags=[{"Key": "k"}])
    assert list(listed(ec2, Filters=[{"Name": "tag:k", "Values": ["v*"]}])) == [second]
    (found,) = ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [first]}])["Tags"]
    assert found["Value"] == tags[0]["Value"]
    with refused("InvalidParameterValue"):
        ec2.describe_instances(Filters=[{"Name": "colour", "Values": ["red"]}])


def test_key_pairs_are_each_users_own(site):
    ada = site.boto()
    bob = site.boto("bob")
    ada.import_key_pair(KeyName="k", PublicKeyMaterial=f"{SSH_KEY} $USER[X]".encode())
    assert ada.describe_key_pairs()["KeyPairs"][0]["PublicKey"] == SSH_KEY.removesuffix(" ada")
    with refused("InvalidKeyPair.Duplicate"):
        ada.create_key_pair(KeyName="k")
    with refused("InvalidKeyPair.NotFound"):
        run(bob, KeyName="k")
    for one, left in ((bob, 1), (ada, 0)):
        one.delete_key_pair(KeyName="k")
        assert len(ada.describe_key_pairs()["KeyPairs"]) == left


def test_another_users_machine_does_not_exist_even_with_rights_on_it(site):
    ada = site.boto()
    name = run(site.boto("bob"))
    site("one.vm.chmod", 0, *[1] * 9)
    assert listed(ada) == {}
    for action in (ada.describe_instances, ada.terminate_instances, ada.stop_instances):
        with refused("InvalidInstanceID.NotFound"):
            action(InstanceIds=[name])


def test_another_users_template_of_the_same_name_is_not_taken(site):
    bob = Client(site.oned, f"bob:{PASSWORD}")
    for name in ("small", "bobs"):
        site.share("template", bob("one.template.allocate", f"NAME={name}\nCPU=1\nMEMORY=1"))
    (one,) = site.boto().describe_instance_types()["InstanceTypes"]
    assert (one["InstanceType"], one["MemoryInfo"]["SizeInMiB"]) == ("small", 64)


def test_an_owner_in_site_yml_is_trusted_only_for_that_name(site, tmp_path):
    cloud = "opennebula: {users: {ada: {}, bob: {}}, images: {lab: {existing: true, owner: bob}}}"
    (tmp_path / "site.yml").write_text(f"{BASE}{cloud}\nec2: {{users: [ada]}}\n")
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    trust = {name: variables[name] for name in ("ec2_owners", "ec2_objects")}
    rendered = role_settings.settings("ec2", **trust)
    site.server.gateway = gateway.Gateway(
        site.settings | {key: rendered[key] for key in ("owners", "objects")}
    )
    ada, bob = (Client(site.oned, f"{name}:{PASSWORD}") for name in ("ada", "bob"))
    for owner, name in ((bob, "lab"), (bob, "mine"), (ada, "mine")):
        make_image(site, owner, name)
    site.share("template", bob("one.template.allocate", "NAME=lab\nCPU=1\nMEMORY=1"))
    assert image_owners(site, "lab") == {image_id("lab"): "bob"}
    assert image_owners(site, "mine") == {image_id("mine"): "ada"}
    assert len(site.boto().describe_instance_types()["InstanceTypes"]) == 1


def test_an_image_id_outlives_a_rebuild_and_never_moves_to_another_owner(site):
    ada = Client(site.oned, f"ada:{PASSWORD}")
    first = image_id("mine")
    own = make_image(site, ada, "mine")
    assert image_owners(site, "mine") == {first: "ada"}
    sites = make_image(site, site, "mine")
    site.oned.world.pool("image").pop(str(own))
    site.server.gateway = gateway.Gateway(site.settings)
    with refused("InvalidAMIID.NotFound"):
        run(site.boto(), ImageId=first)
    (second,) = image_owners(site, "mine")
    make_image(site, ada, "mine")
    assert image_owners(site, "mine") == {first: "ada", second: "oneadmin"}
    assert (
        site.boto().run_instances(**SINGLE_INSTANCE | {"ImageId": second})["Instances"][0][
            "ImageId"
        ]
        == second
    )
    assert site.vm(0).findtext("TEMPLATE/DISK/IMAGE_ID") == str(sites)


def test_type_and_user_data_change_while_it_is_stopped(site):
    site.share("template", site("one.template.allocate", "NAME=large\nCPU=1\nVCPU=2\nMEMORY=128"))
    ec2 = site.boto()
    data = b'#!/bin/sh\necho "$USER" ]]>'
    name = run(ec2)
    site.wait_for_state(0, ACTIVE, 3)
    with refused("IncorrectInstanceState"):
        ec2.modify_instance_attribute(InstanceId=name, UserData={"Value": data})
    ec2.stop_instances(InstanceIds=[name])
    site.wait_for_state(0, POWEROFF)
    ec2.modify_instance_attribute(InstanceId=name, UserData={"Value": data})
    ec2.modify_instance_attribute(InstanceId=name, Attribute="instanceType", Value="large")
    ec2.modify_instance_attribute(InstanceId=name, DisableApiStop={"Value": False})
    with refused("UnsupportedOperation"):
        ec2.modify_instance_attribute(InstanceId=name, DisableApiStop={"Value": True})
    with refused("InvalidParameterValue"):
        ec2.modify_instance_attribute(InstanceId=name, InstanceType={"Value": "huge"})
    assert ec2.describe_instance_status()["InstanceStatuses"] == []
    ec2.start_instances(InstanceIds=[name])
    template = site.wait_for_state(0, ACTIVE, 3).find("TEMPLATE")
    ec2.get_waiter("instance_status_ok").wait(InstanceIds=[name], WaiterConfig={"MaxAttempts": 1})
    assert [template.findtext(key) for key in ("CPU", "VCPU", "MEMORY")] == ["1", "2", "128"]
    context = [template.findtext(f"CONTEXT/{key}") for key in ("USERDATA", "USER_DATA", "OWN")]
    assert context == [*[base64.b64encode(data).decode()] * 2, "kept"]
    answer = ec2.describe_instance_attribute(InstanceId=name, Attribute="instanceType")
    assert answer["InstanceType"]["Value"] == "large"


@pytest.mark.parametrize(("state", "lcm"), [(ACTIVE, 42), (ACTIVE, 36), (1, 0)])
def test_terminating_never_discards_a_persistent_disk(site, state, lcm):
    names = [run(site.boto()), run(site.boto())]
    for number in range(2):
        site.wait_for_state(number, ACTIVE, 3)
    at.get(site.vms[1]["machine"], "DISK")["SAVE"] = "YES"
    site.vms[1].update(state=state, lcm=lcm)
    changes = site.oned.changes()
    with refused("OperationNotPermitted"):
        site.boto().terminate_instances(InstanceIds=names)
    assert site.oned.changes() == changes


def test_data_without_a_format_is_read_and_a_newer_one_is_not_overwritten(site):
    def store(facts: dict) -> None:
        encoded = base64.b64encode(json.dumps(facts).encode()).decode()
        site("one.vm.update", 0, f'B2CT_EC2="{encoded}"', 1)

    ec2 = site.boto()
    name = run(ec2)
    facts = json.loads(base64.b64decode(site.vm(0).findtext("USER_TEMPLATE/B2CT_EC2")))
    assert facts["format"] == 1
    store({"tags": {"k": "v"}})
    assert list(listed(ec2, Filters=[{"Name": "tag:k", "Values": ["v"]}])) == [name]
    store({"format": 2, "tags": {"k": "v"}})
    assert list(listed(ec2)) == [name] and ec2.describe_tags()["Tags"] == []
    with refused("UnsupportedOperation"):
        ec2.create_tags(Resources=[name], Tags=[{"Key": "a", "Value": "b"}])
    pair = ec2.import_key_pair(KeyName="k", PublicKeyMaterial=SSH_KEY.encode())["KeyPairId"]
    newer = base64.b64encode(b'{"format": 2}').decode()
    site("one.document.update", int(pair[4:], 16), f'B2CT_EC2="{newer}"', 1)
    with refused("UnsupportedOperation"):
        ec2.describe_key_pairs()


def test_an_old_botocore_only_omits_what_its_model_lacks(
    site: Ec2Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """OpenTofu needs disableApiStop, which came with botocore 1.26.7."""
    ec2 = site.boto()
    request = {"InstanceId": run(ec2), "Attribute": "disableApiStop"}
    assert ec2.describe_instance_attribute(**request)["DisableApiStop"] == {"Value": False}
    model = wire.load_model.__wrapped__()  # not the one that the other tests share
    del model.operation_model("DescribeInstanceAttribute").output_shape.members["DisableApiStop"]
    monkeypatch.setattr(wire, "load_model", lambda: model)
    site.server.gateway = gateway.Gateway(site.settings)
    assert set(ec2.describe_instance_attribute(**request)) == {"InstanceId", "ResponseMetadata"}


def test_wrong_and_old_signatures(site, monkeypatch):
    for user in ("ada", "nobody"):
        with refused("AuthFailure", 401):
            site.boto(user, "wrong").describe_instances()
    unknown = signed_query(site.url, "nobody", "", "DescribeInstances")
    changed = signed_query(site.url, "ada", SECRETS["ada"], "DescribeImages") + "&Owner.1=self"
    for body in (unknown, changed, "Action=DescribeInstances"):
        assert requests.post(site.url, body, timeout=60).status_code == 401
    monkeypatch.setattr(gateway, "time", SimpleNamespace(time=lambda: time.time() + 1000))
    with refused("RequestExpired"):
        site.boto().describe_instances()


@pytest.mark.parametrize(
    "call", [("one.user.enable", False), ("one.user.addgroup", 0), ("one.group.addadmin",)]
)
def test_a_banned_user_and_an_administrator_are_refused(site, call):
    ada, (method, *value) = site.users["ada"], call
    assert listed(site.boto()) == {}
    site(method, *([ada, *value] if value else [1, ada]))
    with refused("AuthFailure", 401):
        run(site.boto())
    assert len(list(site.server.gateway.problems())) == (method != "one.user.enable")


@pytest.mark.parametrize(
    ("more", "code"),
    [
        ({"SecurityGroups": ["default"]}, "UnsupportedOperation"),
        ({"InstanceType": "m1.small"}, "InvalidParameterValue"),
        ({"ImageId": "ami-1"}, "InvalidAMIID.NotFound"),
        ({"UserData": "x" * 16385}, "InvalidParameterValue"),
        ({"UserData": "x" * 100_000}, "InvalidRequest"),
        ({"MinCount": 2}, "InvalidParameterValue"),
    ],
)
def test_what_cannot_be_done_is_refused(site, more, code):
    with refused(code):
        run(site.boto(), **more)
    assert site.vms == []


def test_an_unknown_action_and_too_many_requests(site, monkeypatch):
    monkeypatch.setattr(account, "REQUESTS_PER_S", 0.001)
    monkeypatch.setattr(account, "MAX_BURST", 0.5)
    with refused("InvalidAction"):
        site.boto().describe_vpcs()
    with refused("RequestLimitExceeded", 503):
        site.boto().describe_images()
    assert listed(site.boto("bob")) == {}


def test_a_quota_leaves_min_count_or_nothing(site):
    site("one.user.quota", site.users["ada"], "VM=[VMS=2]")
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    with refused("InstanceLimitExceeded"):
        run(site.boto(), MinCount=3, MaxCount=3)
    assert {one["state"] for one in site.vms} == {DONE}
    assert len(site.boto().run_instances(**SINGLE_INSTANCE | {"MaxCount": 5})["Instances"]) == 2


def test_only_so_many_machines_wait(site):
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    assert (
        len(site.boto().run_instances(**SINGLE_INSTANCE | {"MaxCount": 999})["Instances"])
        == MAX_PENDING
    )
    with refused("RequestLimitExceeded", 503):
        run(site.boto())


@pytest.mark.parametrize("kind", ["drop-before", "drop-after"])
def test_a_lost_answer_makes_one_machine(site, kind):
    site.oned.faults.append(Fault("one.template.instantiate", kind))
    run(site.boto(attempts=3))
    assert len(site.vms) == 1


def test_a_token_waits_for_an_oned_that_is_too_slow(site, monkeypatch):
    oned = site.server.gateway._accounts["ada"].oned
    exchange = oned.exchange

    def too_slow(method, *arguments):
        if method != "one.template.instantiate":
            return exchange(method, *arguments)
        late.append(arguments)
        raise LostError("no answer") from TimeoutError()

    late = []
    two = SINGLE_INSTANCE | {"ClientToken": "t", "MinCount": 2, "MaxCount": 2}
    monkeypatch.setattr(oned, "exchange", too_slow)
    for _ in range(2):
        with refused("Unavailable", 503):
            site.boto().run_instances(**two)
        site.server.gateway = gateway.Gateway(site.settings)
    (arguments,) = late
    exchange("one.template.instantiate", *arguments)
    assert len(site.boto().run_instances(**two)["Instances"]) == len(site.vms) == 2


def test_a_token_holds_side_by_side_after_a_restart_and_after_its_machine(site, monkeypatch):
    ec2 = site.boto()
    with ThreadPoolExecutor(4) as pool:
        (name,) = set(pool.map(lambda _: run(ec2, ClientToken="t"), range(4)))
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    site.wait_for_state(0, ACTIVE, 3)
    ec2.terminate_instances(InstanceIds=[name, run(ec2), run(ec2), run(ec2)])
    site.wait_for_state(0, DONE)
    monkeypatch.setattr(launch, "_PAGE_SIZE", 2)
    site.server.gateway = gateway.Gateway(site.settings)
    assert run(ec2, ClientToken="t") == name
    with refused("IdempotentParameterMismatch"):
        run(ec2, ClientToken="t", UserData="other")
    assert run(site.boto("bob"), ClientToken="t") != name and len(site.vms) == 5


@pytest.mark.parametrize("version", ["2", "4"])
def test_libcloud(site, version):
    class Driver(EucNodeDriver):
        signature_version = version
        region_name = "one"

    driver = Driver("ada", SECRETS["ada"], False, "127.0.0.1", "/ec2/", site.port, "2016-11-15")
    image = next(one for one in driver.list_images() if one.name == "debian")
    size = NodeSize("small", "small", 0, 0, 0, 0, driver)
    made = driver.create_node("né +~*", size, image, ex_userdata="echo a+b")
    site.wait_for_state(0, ACTIVE, 3)
    (node,) = driver.list_nodes()
    assert (node.id, node.name, node.state) == (made.id, "né +~*", "running")
    assert driver.destroy_node(node)
    site.wait_for_state(0, DONE)


def test_what_a_user_writes_into_the_attribute_hides_no_machine(site):
    names = [run(site.boto()) for _ in range(3)]
    for number, text in enumerate(
        (b"[" * 100_000, b'{"tags": [1], "type": {}}', b'{"key": "\\u0000"}')
    ):
        site("one.vm.update", number, f'B2CT_EC2="{base64.b64encode(text).decode()}"', 1)
    assert list(listed(site.boto())) == names


_NAMES = """ImageId InstanceType MinCount MaxCount KeyName UserData ClientToken InstanceId
InstanceId.1 InstanceId.x Filter.1.Name Filter.1.Value.1 Filter.1 Tag.0.Key Tag.0.Value Tag.1
ResourceId.1 Attribute
PublicKeyMaterial TagSpecification.1.Tag.1.Key TagSpecification.1.ResourceType DryRun Owner.1 Force
UserData.Value InstanceType.Value Value
Placement.AvailabilityZone KeyName.1 KeyPairId Timestamp . .. Filter.1.Name.."""
_VALUES = st.text(max_size=8) | st.sampled_from(
    [*map(str, SINGLE_INSTANCE.values()), "i-00000000", (
"i-fffffffffffffffff"
), "-1", "true", "tag:", "instance",
     "userData", "QQ==", "9" * 30, "0000-99-99T00:00:00Z", "]]>", "*?["]
)  # fmt: skip


@pytest.mark.slow
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], max_examples=300)
@given(
    action=st.sampled_from(sorted(gateway.ACTIONS)),
    values=st.dictionaries(st.sampled_from(_NAMES.split()), _VALUES, max_size=3),
    whole=st.booleans(),
    damage=st.just(b"") | st.just(b"") | st.binary(max_size=6),
)
def test_a_damaged_request_gets_an_answer_of_ec2(site, monkeypatch, action, values, whole, damage):
    monkeypatch.setattr(account, "REQUESTS_PER_S", 1e6)
    given = dict(parse_qsl(signed_query("http://h/", "ada", "", action)))
    given |= {
        key: str(value) for key, value in SINGLE_INSTANCE.items() if whole and action[0] == "R"
    } | values
    given["Signature"] = signature.signature_v2(SECRETS["ada"], "POST", "h", "/", given)
    headers = Message()
    headers["Host"] = "h"
    body = damage + signature.canonical_query(given.items()).encode()
    status, answer = site.server.gateway.answer("POST", "/", headers, body)
    code = ElementTree.fromstring(answer).findtext("Errors/Error/Code")
    assert status != 500 and (status == 200) == (code is None), code
