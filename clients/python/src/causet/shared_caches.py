"""Reads and changes the headers by which a response invites a shared cache to store it (RFC 9111 §3)."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from email.utils import mktime_tz, parsedate_tz

DIRECTIVE = re.compile(r'''(([^\s,="]+)(?:\s*=\s*("[^"]*"|[^\s,]*))?)''')
# A CDN obeys these in place of `Cache-Control` (RFC 9213).
TARGETED = (
    "cdn-cache-control",
    "akamai-cache-control",
    "cloudflare-cdn-cache-control",
    "netlify-cdn-cache-control",
    "vercel-cdn-cache-control",
    "surrogate-control",
)


def private_headers(header: Callable[[str], str]) -> dict[str, str]:
    """Returns the headers that would keep a response out of shared caches, or none if it invites no such cache."""
    cache_control, expires = header("cache-control"), header("expires")
    inviting = [name for name in TARGETED if (value := header(name)) and invites_shared_caching(value, "")]
    if not inviting and not ((cache_control or expires) and invites_shared_caching(cache_control, expires)):
        return {}
    return {"cache-control": made_private(cache_control), **{it: made_unstored(header(it)) for it in inviting}}


def invites_shared_caching(cache_control: str, expires: str) -> bool:
    # `private` with a list of fields leaves the rest of the response to a shared cache.
    found = DIRECTIVE.findall(cache_control.lower())
    if any(whole in ("private", "no-store") for whole, _, _ in found):
        return False
    ages = [argument.strip('"') for _, name, argument in found if name == "max-age"]
    has_age = any(age.isdigit() and age.strip("0") for age in ages)
    return has_age or any(name in ("public", "s-maxage") for _, name, _ in found) or is_future(expires)


def is_future(date: str) -> bool:
    try:
        return (parsed := parsedate_tz(date)) is not None and mktime_tz(parsed) > time.time()
    except (OverflowError, ValueError):
        return False


def made_private(cache_control: str) -> str:
    found = DIRECTIVE.findall(cache_control)
    kept = [whole for whole, name, _ in found if name.lower() not in ("public", "s-maxage", "private")]
    return ", ".join(["private", *kept])


def made_unstored(directives: str) -> str:
    """Keeps the directives that do not concern storing, such as the one that turns on ESI."""
    found = DIRECTIVE.findall(directives)
    kept = [whole for whole, name, _ in found if name.lower() not in ("public", "s-maxage", "max-age")]
    return ", ".join(["no-store", *kept])
