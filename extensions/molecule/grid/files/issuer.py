#!/usr/bin/python3
"""Two token issuers, /belle and /other, that publish their keys as OpenID Connect does.

Usage: issuer start (prints the server's certificate) | serve | token <CLAIMS
"""

import functools
import http.server
import json
import ssl
import subprocess
import sys
from pathlib import Path

from jwcrypto import jwk, jwt

HOST = "iam.scenario.example.org"
PUBLIC = Path("/srv/iam")
PRIVATE = Path("/root")


def start() -> None:
    """Create the issuers' keys, a ban list and a certificate, and start the HTTPS server."""
    for name in ("belle", "other"):
        key = jwk.JWK.generate(kty="RSA", size=2048, kid="first")
        (PRIVATE / f"{name}.jwk").write_text(key.export())
        metadata = {"issuer": f"https://{HOST}/{name}", "jwks_uri": f"https://{HOST}/{name}/keys"}
        (PUBLIC / name / ".well-known").mkdir(parents=True)
        (PUBLIC / name / ".well-known/openid-configuration").write_text(json.dumps(metadata))
        (PUBLIC / name / "keys").write_text(f'{{"keys": [{key.export_public()}]}}')
    (PUBLIC / "bans.txt").write_text("eve\ntrudy\n")
    request = f"openssl req -x509 -noenc -subj /CN={HOST} -addext subjectAltName=DNS:{HOST}"
    files = ["-keyout", "iam.key", "-out", "iam.pem"]
    subprocess.run([*request.split(), *files], cwd=PRIVATE, check=True)
    subprocess.run(["systemd-run", "--unit=issuer", __file__, "serve"], check=True)
    print((PRIVATE / "iam.pem").read_text())


def serve() -> None:
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=PUBLIC)
    server = http.server.ThreadingHTTPServer(("", 443), handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(PRIVATE / "iam.pem", PRIVATE / "iam.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


def token() -> None:
    """Print a signed token for the JSON claims on standard input.

    The extra claims ``signer`` and ``algorithm`` select another key or algorithm.
    """
    claims = json.load(sys.stdin)
    signer = claims.pop("signer", claims["iss"].rpartition("/")[2])
    algorithm = claims.pop("algorithm", "RS256")
    key = jwk.JWK.from_json((PRIVATE / f"{signer}.jwk").read_text())
    if algorithm == "HS256":
        key = jwk.JWK.generate(kty="oct", size=256)
    signed = jwt.JWT(header={"alg": algorithm, "kid": "first"}, claims=claims)
    signed.make_signed_token(key)
    print(signed.serialize())


{"start": start, "serve": serve, "token": token}[sys.argv[1]]()
