"""Django's middleware and backends, beyond what Django's own tests cover. See run_django.py."""

import decimal
import os
import uuid
from concurrent.futures import ThreadPoolExecutor

import causet
from causet.django import CausalMiddleware, current_session
from causet.django.cache import Cache
from causet.django.sessions import PREFIX, SessionStore, keys_of
from django.core.cache import cache
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.http import JsonResponse
from django.test import SimpleTestCase, override_settings
from django.urls import path

MIDDLEWARE = ["causet.django.CausalMiddleware", "django.contrib.sessions.middleware.SessionMiddleware"]


def blocking_view(request):
    before = request.causet.save()
    if "write" in request.GET:
        cache.set("key", 1)
    return JsonResponse({"had_seen": before != "[]", "is_current": current_session() is request.causet})


async def asynchronous_view(request):
    await request.acauset.put("asynchronous", 1)
    return JsonResponse({"is_shared": request.causet.save() == request.acauset.save() != "[]"})


urlpatterns = [path("blocking", blocking_view), path("asynchronous", asynchronous_view)]


@override_settings(MIDDLEWARE=MIDDLEWARE, ROOT_URLCONF=__name__)
class Middleware(SimpleTestCase):
    def test_a_write_of_the_cache_follows_its_user_only(self):
        (cookie,) = self.client.get("/blocking?write", secure=True).cookies.values()
        self.assertEqual((cookie["httponly"], cookie["secure"], cookie["samesite"]), (True, True, "Lax"))
        again = self.client.get("/blocking")
        self.assertEqual((again.json(), len(again.cookies)), ({"had_seen": True, "is_current": True}, 0))
        self.assertFalse(self.client_class().get("/blocking").json()["had_seen"])

    async def test_an_asynchronous_view_shares_the_session(self):
        self.assertTrue((await self.async_client.get("/asynchronous")).json()["is_shared"])
        self.assertEqual((await self.async_client.get("/blocking")).json(), {"had_seen": True, "is_current": True})

    def test_a_fallback_of_the_secret_key_is_accepted(self):
        self.client.get("/blocking?write")
        for fallbacks in ([], ["for tests"]):
            with self.settings(SECRET_KEY="new", SECRET_KEY_FALLBACKS=fallbacks):
                client = self.client_class()
                client.cookies = self.client.cookies
                self.assertEqual(client.get("/blocking").json()["had_seen"], bool(fallbacks))

    def test_a_bad_setting_is_named(self):
        cases = {
            "must come before": {"MIDDLEWARE": MIDDLEWARE[::-1]},
            "needs the setting CAUSET": {"CAUSET": ["127.0.0.1:1"]},
            "has no setting 'TIMEOUT'": {"CAUSET": {"NODES": "127.0.0.1:1", "TIMEOUT": 1}},
            "HOST:PORT": {"CAUSET": {"NODES": ["redis://127.0.0.1"]}},
            "wait is a number": {"CAUSET": {"NODES": "127.0.0.1:1", "WAIT": "5"}},
        }
        for message, changed in cases.items():
            with (
                self.subTest(message),
                self.settings(**changed),
                self.assertRaisesMessage(ImproperlyConfigured, message),
            ):
                CausalMiddleware(blocking_view)


class Caching(SimpleTestCase):
    def setUp(self):
        self.addCleanup(cache.clear)

    def test_keys_of_any_length_and_script_stay_apart(self):
        keys = ["a" * 200, "a" * 201, "a" * 27, "a" * 28, "ключ/%2F?", ".", "\ud800", 7]
        cache.set_many({key: at for at, key in enumerate(keys)})
        self.assertEqual([cache.get(key) for key in keys], [*range(len(keys))])

    def test_values_keep_their_types(self):
        for value in [True, 1, 1.0, 2**63, "1", b"1", None, (1,), {1}, float("inf"), decimal.Decimal(1), uuid.uuid4()]:
            cache.set("key", value)
            self.assertEqual(repr(cache.get("key", "absent")), repr(value))

    def test_batches_beyond_the_limits_of_one_request(self):
        data = {f"key{number}": "x" * (2_500_000 if number < 3 else 1) for number in range(1200)}
        self.assertEqual(cache.set_many(data), [])
        self.assertTrue(cache.get_many(data) == data)
        cache.delete_many(data)
        self.assertEqual(cache.get_many(data), {})

    def test_concurrent_increments_add_up_and_keep_the_timeout(self):
        cache.set("count", 0, 1000)
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(cache.incr, ["count"] * 100))
        self.assertEqual(cache.get("count"), 100)
        self.assertEqual([cache.incr("count", delta) for delta in (2**63 - 1, -(2**63), 0.5)], [2**63 + 99, 99, 99.5])
        self.assertLessEqual(current_session().get(cache._key("count", None)).ttl, 1001)

    def test_clearing_spares_sessions_and_other_locations(self):
        other, session = Cache("other", {}), SessionStore()
        other.set("key", 1)
        session.create()
        cache.clear()
        self.assertEqual((other.get("key"), session.exists(session.session_key)), (1, True))

    @override_settings(CAUSET={"NODES": os.environ["FULL_NODE"]})
    def test_a_full_store_refuses_writes_and_evicts_nothing(self):
        count = current_session().count()
        with self.assertRaisesMessage(causet.Refused, "Store is full"):
            cache.set("key", 1)
        self.assertEqual(cache.set_many({"a": 1, "b": 2}), ["a", "b"])
        self.assertEqual(current_session().count(), count)

    @override_settings(CAUSET={"NODES": os.environ["FULL_NODE"]})
    def test_a_stale_session_can_delete_in_a_full_store(self):
        current_session()._context.has_waived = True
        self.assertFalse(cache.delete("key"))


class Sessions(SimpleTestCase):
    def test_data_that_returns_after_a_logout_is_no_session(self):
        session = SessionStore()
        session["user"] = "ann"
        session.save()
        key, data_key = session.session_key, keys_of(session.session_key)[1]
        data = current_session().get(data_key).value
        session.flush()
        current_session().put(data_key, data, ttl=60)
        self.assertEqual((SessionStore(key).get("user"), session.exists(key)), (None, False))

    def test_clearsessions_deletes_only_what_is_left_of_expired_sessions(self):
        current_session().delete_prefix(PREFIX)
        live, expired = SessionStore(), SessionStore()
        for session in (live, expired):
            session.create()
        current_session().delete(keys_of(expired.session_key)[1])
        call_command("clearsessions")
        self.assertEqual([*current_session().list(PREFIX)], [*keys_of(live.session_key)])
