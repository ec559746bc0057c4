"""oauth2-proxy with `--cookie-refresh`, and a mock OpenID provider on loopback."""

import json
import subprocess
import time
import uuid
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from threading import Thread
from urllib.error import HTTPError
from urllib.parse import urlencode

from application import (
    EAST,
    PORTS,
    PROGRAMS,
    SITES,
    Application,
    Browser,
    at_once,
    until,
)
from behaviours import Behaviour, expect
from werkzeug import Request, Response
from werkzeug.serving import WSGIRequestHandler, make_server
from werkzeug.utils import redirect


def encode(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


class QuietHandler(WSGIRequestHandler):
    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        pass


class Provider:
    """Logs in the user that the header X-User names. It accepts a refresh token more than once."""

    def __init__(self, key: Path) -> None:
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True)
        self.key = key
        self.redeemed: list[str] = []
        server = make_server("127.0.0.1", next(PORTS), Request.application(self.answer), request_handler=QuietHandler)
        self.url = f"http://127.0.0.1:{server.port}"
        Thread(target=server.serve_forever, daemon=True).start()

    def answer(self, request: Request) -> Response:
        body: object
        match request.path:
            case "/authorize":
                query = urlencode({"code": request.headers["X-User"], "state": request.args["state"]})
                return redirect(f"{request.args['redirect_uri']}?{query}")
            case "/keys":
                line = subprocess.check_output(["openssl", "rsa", "-in", self.key, "-noout", "-modulus"], text=True)
                body = {"keys": [{"kty": "RSA", "e": "AQAB", "n": encode(bytes.fromhex(line.split("=")[1]))}]}
            case _:
                grant = request.form.get("code") or request.form["refresh_token"]
                self.redeemed.append(grant)
                body = self.tokens(grant.split(":")[0])
        return Response(json.dumps(body), content_type="application/json")

    def tokens(self, name: str) -> dict[str, object]:
        claims = {"iss": self.url, "aud": "proxy", "sub": name, "email": name, "exp": int(time.time()) + 3600}
        text = ".".join(encode(json.dumps(it).encode()) for it in ({"alg": "RS256"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=text.encode())
        return {
            "access_token": name,
            "expires_in": 3600,
            "id_token": f"{text}.{encode(signature)}",
            "refresh_token": f"{name}:{uuid.uuid4()}",
        }


class OAuth2Proxy(Application):
    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        super().__init__(directory, redis_ports)
        self.provider = Provider(directory / "key.pem")
        issuer = self.provider.url
        for site in SITES:
            flags = f"""
                --session-store-type=redis --redis-connection-url=redis://127.0.0.1:{redis_ports[site]}/0
                --cookie-refresh=1s --cookie-secret=only.for.testing --cookie-secure=false
                --http-address=127.0.0.1:{self.ports[site]} --redirect-url={self.url(site, "oauth2/callback")}
                --provider=oidc --client-id=proxy --client-secret=test --email-domain=*
                --skip-oidc-discovery --oidc-issuer-url={issuer} --oidc-jwks-url={issuer}/keys
                --login-url={issuer}/authorize --redeem-url={issuer}/token
                --upstream=static://200 --request-logging=false
            """
            self.serve_at(site, PROGRAMS / "oauth2-proxy", *flags.split())

    def login(self, site: int, browser: Browser, name: str) -> None:
        browser.headers["X-User"] = name
        browser.get(self.url(site, "oauth2/start"))

    def user(self, site: int, browser: Browser) -> str:
        try:
            return str(json.loads(browser.get(self.url(site, "oauth2/userinfo")))["user"])
        except HTTPError as error:
            if error.code != 401:
                raise
            return ""

    def logout(self, site: int, browser: Browser) -> None:
        browser.get(self.url(site, "oauth2/sign_out?rd=/ping"))


@dataclass
class Refreshes(Behaviour):
    """The session's lock lets only one of several concurrent requests redeem a refresh token."""

    app: OAuth2Proxy = field(repr=False)

    def refresh(self, site: int) -> None:
        redeemed = self.app.provider.redeemed
        redeemed.clear()

        def has_refreshed() -> bool:
            expect(at_once(4, lambda: self.app.user(site, self.browser)), ["ada"] * 4)
            return bool(redeemed)

        until("the session is refreshed", has_refreshed)
        expect(len(redeemed), len(set(redeemed)))

    def begin(self) -> None:
        self.browser = Browser()
        self.app.login(EAST, self.browser, "ada")

    def in_cut(self) -> None:
        for site in SITES:
            self.refresh(site)

    def after_restart(self, site: int) -> None:
        self.refresh(site)
