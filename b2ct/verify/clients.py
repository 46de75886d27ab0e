"""Programs that use a site's services as their real clients do.

They run on a node, also with Python 3.6, and read passwords there: none is in an argument.
Each ends with a message if an answer is not the one that the real client needs.
"""

from __future__ import annotations

from typing import Final

from testinfra.host import Host

from b2ct.opennebula.frontend import CLIENT, client_with

#: The beginning of a client of the front-end. Its arguments: a URL, the address to connect to
#: instead of the URL's host, and oneadmin's home.
_HELPERS: Final = r"""
import base64, http.client, json, os, re, socket, ssl, sys, time
url, address, home = urlsplit(sys.argv[1]), sys.argv[2], sys.argv[3]
with open(home + "/.one/one_auth") as file:
    login = file.readline().strip()
basic = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}
context = ssl.create_default_context()
cookies = {}
PlainConnection = http.client.HTTPConnection

def ask(method, path, expected=(200,), body=None, headers={}):
    scheme, port = url.scheme, url.port
    for _ in range(15):
        if scheme == "https":
            line = http.client.HTTPSConnection(url.hostname, port or 443, context=context)
        else:
            line = PlainConnection(url.hostname, port or 80)
        line._create_connection = lambda to, *rest: socket.create_connection((address, to[1]), 40)
        sent = dict(headers, Cookie="; ".join(cookies.values())) if cookies else headers
        try:
            line.request(method, path, body and body.encode(), sent)
            answer = line.getresponse()
            answer.text = answer.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            sys.exit("%s://%s%s gives no answer: %s" % (scheme, url.netloc, path, error))
        if answer.status != 429:
            break
        time.sleep(3)  # nginx limits the logins of an address
    answer.asked = "%s %s" % (method, path.partition("?")[0])
    if answer.status not in expected:
        refuse(answer)
    for cookie in answer.headers.get_all("Set-Cookie", ()):
        cookies[cookie.partition("=")[0]] = cookie.partition(";")[0]
    return answer

def refuse(answer):
    words = " ".join(re.sub("<[^>]*>", " ", answer.text).split())
    sys.exit("%s answers %d: %s" % (answer.asked, answer.status, words[:100]))

def part(answer, *keys):
    try:
        found = json.loads(answer.text)
        for key in keys:
            found = found[key]
    except (ValueError, LookupError, TypeError):
        refuse(answer)
    return found

class Front(Client):
    def exchange(self, method, body, reading):
        answer = ask("POST", "/RPC2", body=body.decode(), headers={"Content-Type": "text/xml"})
        return answer.text.encode()

def pool(method, *arguments, oned=Front(login=login)):
    try:
        return oned.info(method, *arguments)
    except RefusedError as error:
        sys.exit("oned refuses oneadmin: %s" % error.reason)
    except OneError as error:
        sys.exit(error.reason)

def same_hosts(shown):
    hosts = (shown or {}).get("HOST", [])
    names = sorted(str(one["NAME"]) for one in (hosts if isinstance(hosts, list) else [hosts]))
    known = sorted(one.text for one in pool("one.hostpool.info").findall("HOST/NAME"))
    if names != known:
        sys.exit("it shows the hosts %s, but oned has %s" % (names, known))

def unless_second_factor(answer):
    if answer.status == 202:
        print("oneadmin needs a second factor to log in")
        sys.exit()
"""
_START: Final = CLIENT + _HELPERS

#: The command line tools, from another machine.
XMLRPC: Final = (
    _START
    + r"""
pool("one.hostpool.info")
try:
    Front(login="oneadmin:wrong").call("one.hostpool.info")
    sys.exit("oned accepts a wrong password")
except RefusedError:
    pass
"""
)

#: A call that the filter refuses. Without the filter, oned refuses its login.
FILTERED: Final = (
    _START
    + r"""
try:
    Front(login="none").call("one.template.allocate", 'B2CT_VERIFY="]"')
except OneError as error:
    if "Refused by b2ct-guard" in error.reason:
        sys.exit()
sys.exit("nginx does not send /RPC2 through the filter; run the stage opennebula")
"""
)

#: A browser. It does not log out, because all sessions of a user share one token.
FIREEDGE: Final = (
    _START
    + r"""
page = ask("GET", "/fireedge/sunstone")
if not page.getheader("Strict-Transport-Security", "").startswith("max-age="):
    sys.exit("the page has no Strict-Transport-Security")
scripts = re.findall("<script src=[\"'](/fireedge/[^\"']+)", page.text)
if not scripts:
    refuse(page)
for script in scripts:
    if "javascript" not in ask("HEAD", script).getheader("Content-Type", ""):
        sys.exit("%s is not a script" % script)
user, _, password = login.partition(":")
form = json.dumps({"user": user, "token": password})
session = ask("POST", "/fireedge/api/auth/", (200, 202), form, {"Content-Type": "application/json"})
unless_second_factor(session)
# The session is a cookie since 7.2, and a token before.
bearer = {} if cookies else {"Authorization": "Bearer " + part(session, "data", "token")}
same_hosts(part(ask("GET", "/fireedge/api/hostpool/info", headers=bearer), "data", "HOST_POOL"))
"""
)

#: A browser with the Sunstone of 6.10.
SUNSTONE: Final = (
    _START
    + r"""
unless_second_factor(ask("POST", "/login", (204, 202), "remember=false", basic))
page = ask("GET", "/")
token = re.search("csrftoken = '(\\w+)'", page.text) or refuse(page)
same_hosts(part(ask("GET", "/host?pool_filter=-2&csrftoken=" + token.group(1)), "HOST_POOL"))
consoles = re.search("'public_fireedge_endpoint': '([^']*)'", page.text) or refuse(page)
if not consoles.group(1).startswith("https://"):
    sys.exit("it sends browsers to %r for consoles" % consoles.group(1))
"""
)

#: ``oneflow list``.
ONEFLOW: Final = (
    _START
    + r"""
part(ask("GET", "/oneflow/service", headers=basic), "DOCUMENT_POOL")
"""
)

#: Guests; the URL is their endpoint. None of them verifies the certificate. The program onegate
#: leaves out the endpoint's path; Windows and older context packages keep it. The fourth argument
#: is oned's own address. If machines have tokens, OneGate must tell one of them about itself.
ONEGATE: Final = (
    _START
    + r"""
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
oned = Client(sys.argv[4], login=login)
try:
    listed = list(read_pool(oned.info, "one.vmpool.info", lambda *_: None, state=3))
except OneError as error:
    sys.exit(error.reason)
numbers = [text_of(one, "ID") for one in listed]
tokens = [(number, "%s/vms/%s/token.txt" % (home, number)) for number in numbers]
tokens = sorted((int(number), file) for number, file in tokens if os.path.isfile(file))
tokens = tokens[:-5][:5] + tokens[-5:]
for path in sorted({"/vm", url.path + "/vm"}):
    answer = ask("GET", path, (401,), headers={"X-ONEGATE-TOKEN": "wrong", "X-ONEGATE-VMID": "0"})
    if answer.text != "Not authorized":
        refuse(answer)
    # A ban makes a machine's token useless, and so can its owner.
    while tokens:
        number, name = tokens[-1]
        with open(name) as file:
            guest = {"X-ONEGATE-TOKEN": file.read().strip(), "X-ONEGATE-VMID": str(number)}
        answer = ask("GET", path, (200, 401) if tokens[1:] else (200,), headers=guest)
        if answer.status == 200:
            if str(part(answer, "VM", "ID")) != str(number):
                refuse(answer)
            break
        tokens.pop()
"""
)

#: A shell script for oneadmin, with its ssh agent; its arguments are the name that oned gives the
#: front-end, and the hypervisors. The transfer drivers log in to both, and copy an image from one
#: to the other with the forwarded agent. So does a migration between hypervisors: each logs in to
#: the one before it. Prints a line for each login that fails.
TRANSFER: Final = r"""
ssh="ssh -n -o BatchMode=yes -o ConnectTimeout=10 -o ControlPath=none -o StrictHostKeyChecking=yes"
front=$1
shift
attempt() {
    way=$1
    shift
    said=$("$@" 2>&1) || { echo "$way: $(echo "$said" | tail -n 1)"; return 1; }
}
attempt "from the front-end to itself" $ssh "$front" true &
for other; do :; done
for host; do
    [ "$other" = "$host" ] && onward=true || onward="$ssh $other true"
    # Three logins tell that all is well; the others tell what is not.
    $ssh -o ForwardAgent=yes "$host" "$ssh $front true && $onward" >/dev/null 2>&1 || {
        attempt "to $host" $ssh "$host" true &&
            attempt "from $host to $front" $ssh -o ForwardAgent=yes "$host" "$ssh $front true" &&
            [ "$other" != "$host" ] && $ssh "$other" true 2>/dev/null &&
            attempt "from $host to $other" $ssh -o ForwardAgent=yes "$host" "$ssh $other true"
    } &
    other=$host
done
wait
"""

#: A client of a cache. The arguments are the proxy as HOST:PORT, a method and URLs. Prints a line
#: for each: the status or "-", "squid" if the answer is Squid's own error and else "server", and
#: the reason.
THROUGH_PROXY: Final = r"""
import concurrent.futures, http.client, sys
proxy, method = sys.argv[1:3]
def ask(url):
    try:
        line = http.client.HTTPConnection(proxy, timeout=20)
        line.request(method, url, headers={"Cache-Control": "no-cache"})
        answer = line.getresponse()
    except (OSError, http.client.HTTPException) as error:
        return "- squid %s" % error
    own = answer.getheader("X-Squid-Error")
    return "%d %s %s" % (answer.status, "squid" if own else "server", own or answer.reason)
with concurrent.futures.ThreadPoolExecutor(len(sys.argv)) as pool:
    print("\n".join(pool.map(ask, sys.argv[3:])))
"""

#: An ordinary user of rOCCI-server, which refuses anyone who sees several groups, as oneadmin does.
#: The fourth argument is its socket, or empty to go through nginx; the fifth is oned's address.
OCCI: Final = (
    client_with("temporary_user")
    + _HELPERS
    + r"""
from b2ct_node.temporary_user import temporary_user
if sys.argv[4]:
    class PlainConnection(http.client.HTTPConnection):
        def connect(self):
            self.sock = socket.socket(socket.AF_UNIX)
            self.sock.settimeout(40)
            self.sock.connect(sys.argv[4])
    url = url._replace(scheme="http")

def get(path, credentials, *expected):
    token = base64.b64encode(credentials.encode()).decode()
    headers = {"Authorization": "Basic " + token}
    if sys.argv[4]:
        headers = {"X-Auth-Token": token, "X-Forwarded-Proto": "https"}
    return ask("GET", path, expected, headers=dict(headers, Accept="text/plain"))

try:
    with temporary_user(Client(sys.argv[5], home + "/.one/one_auth")) as credentials:
        answer = get("/-/", credentials, 200)
        if "Category: compute" not in answer.text:
            refuse(answer)
        get("/compute/", credentials, 200, 204)
        if get("/-/", credentials.partition(":")[0] + ":wrong", 200, 401).status == 200:
            sys.exit("rOCCI-server accepts a wrong password")
except OneError as error:
    sys.exit("cannot create or delete the temporary user: %s" % error.reason)
"""
)


def run(host: Host, program: str, *arguments: str) -> str:
    """Run one of the Python programs on a host, and return what it prints.

    :raises AssertionError: with its message, if it fails.
    """
    done = host.run("python3 -c %s" + " %s" * len(arguments), program, *arguments)
    if done.rc != 0:
        raise AssertionError((done.stderr.strip().splitlines() or ["no answer"])[-1])
    return str(done.stdout).strip()
