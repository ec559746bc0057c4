"""The cache backend, beyond what Django's own tests cover. See run_django.py."""

import base64
import contextlib
import decimal
import os
import pickle
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor

import causet
from causet.django import current_session
from causet.django.cache import Cache
from causet.django.sessions import SessionStore
from django.core import checks
from django.core.cache import cache
from django.test import SimpleTestCase, modify_settings, override_settings

BACKEND = "causet.django.cache.Cache"
LONG = "x" * 60  # A key with this part is stored under its hash.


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

    def test_entries_of_release_0_2_0_are_read_and_deleted(self):
        for key in ("short", LONG):
            current_session().put(cache._key(key, None), base64.b64encode(pickle.dumps([key])).decode())
        current_session().put(cache._key("deleted", None), None)
        self.assertEqual(cache.get_many(["short", LONG, "deleted"]), {"short": ["short"], LONG: [LONG]})
        cache.delete_pattern("xx*")
        self.assertEqual([*cache.get_many(["short", LONG])], ["short"])


class MethodsOfDjangoRedis(SimpleTestCase):
    def setUp(self):
        self.addCleanup(cache.clear)

    def test_a_timeout_is_read_moved_and_removed(self):
        for key, value in [("short", "a"), (LONG, "a"), (LONG + "count", 1)]:
            self.assertEqual((cache.ttl(key), cache.expire(key, 10), cache.persist(key)), (0, False, False))
            cache.set(key, value, 1000)
            self.assertTrue(900 < cache.ttl(key) <= 1001)
            self.assertTrue(cache.expire(key, 5000))
            self.assertTrue(4900 < cache.ttl(key) <= 5001)
            self.assertEqual((cache.persist(key), cache.ttl(key), cache.persist(key)), (True, None, False))
            self.assertEqual((cache.get(key), cache.expire(key, 0), cache.get(key)), (value, True, None))

    def test_patterns_find_keys_that_are_stored_under_a_hash(self):
        users = {"user:1": "a", f"user:{LONG}": "b", f"user:{LONG}:visits": 3, f"user:{LONG}:tries": 1}
        cache.set_many({**users, "page:1": 1, f"page:{LONG}": 2})
        cache.set("user:2", "other version", version=2)
        cache.delete(f"user:{LONG}:tries")
        cache.add(f"user:{LONG}:tries", 1)
        cache.incr(f"user:{LONG}:visits")
        self.assertEqual(sorted(cache.keys("user:*")), sorted(users))
        self.assertEqual(sorted(cache.iter_keys("*:1")), ["page:1", "user:1"])
        self.assertEqual(cache.delete_pattern("user:*"), len(users))
        self.assertEqual(sorted(cache.keys("*")), ["page:1", f"page:{LONG}"])
        self.assertEqual(cache.keys("*", version=2), ["user:2"])

    def test_patterns_are_those_of_redis(self):
        cache.set_many(dict.fromkeys(["a", "b", "!", "*", "ab", "[a]"], 1))
        cases = {"?": "!*ab", "[a-b]": "ab", "[^a]": "!*b", "[!a]": "!a", "\\*": "*", "\\[a\\]": "[a]", "c*": ""}
        self.assertEqual({pattern: "".join(sorted(cache.keys(pattern))) for pattern in cases}, cases)

    def test_there_is_no_lock(self):
        with self.assertRaisesMessage(NotImplementedError, "two sites could both get one"):
            cache.lock("key", timeout=1)


class Options(SimpleTestCase):
    def test_ignored_exceptions_make_an_outage_a_miss(self):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            with self.settings(CAUSET={"NODES": f"127.0.0.1:{closed.getsockname()[1]}", "DEADLINE": 0.2}):
                with self.assertRaises(causet.Unavailable):
                    Cache("", {}).get("key")
                quiet = Cache("", {"OPTIONS": {"IGNORE_EXCEPTIONS": True}})
                results = [quiet.get("key", "default"), quiet.get_many(["key"]), quiet.get_or_set("key", 1)]
                self.assertEqual(results, ["default", {}, 1])
                self.assertEqual([quiet.set("key", 1), quiet.delete("key"), quiet.incr("key")], [None] * 3)

    @modify_settings(INSTALLED_APPS={"append": "causet.django"})
    def test_an_unknown_option_gets_a_warning(self):
        options = {"IGNORE_EXCEPTIONS": True, "MAX_ENTRIES": 10}
        caches = {
            "default": {"BACKEND": BACKEND, "OPTIONS": options},
            "other": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache", "OPTIONS": options},
        }
        with self.settings(CACHES=caches):
            warnings = [(it.id, it.msg) for it in checks.run_checks(tags=[checks.Tags.caches])]
        self.assertEqual(warnings, [("causet.W001", "The cache 'default' ignores the option 'MAX_ENTRIES'.")])


@override_settings(CAUSET={"NODES": os.environ["SMALL_NODE"]})
class SmallStore(SimpleTestCase):
    """The store takes 1 MiB, and a request 256 KiB."""

    def setUp(self):
        self.addCleanup(current_session().delete_prefix, "filler/")
        self.addCleanup(cache.clear)

    def test_a_value_that_is_too_large_removes_the_old_one_without_an_error(self):
        large = "x" * 300_000
        cache.set_many({"one": "old", "two": "old"})
        cache.set("one", large)
        self.assertIn("two", cache.set_many({"two": large}))
        self.assertEqual((cache.add("three", large), cache.get_or_set("four", large)), (False, large))
        self.assertEqual(cache.get_many(["one", "two", "three", "four"]), {})

    def test_a_write_that_a_full_store_refuses_removes_the_old_value(self):
        cache.set_many({"one": "old", "two": "old"})
        with contextlib.suppress(causet.Refused):
            for number in range(100):
                current_session().put(f"filler/{number}", "x" * 50_000)
        with self.assertRaisesMessage(causet.Refused, "Store is full"):
            cache.set("one", "x" * 60_000)
        self.assertEqual(cache.set_many({"two": "x" * 60_000}), ["two"])
        self.assertEqual(cache.get_many(["one", "two"]), {})


@override_settings(CAUSET={"NODES": os.environ["EVICTING_NODE"]})
class Eviction(SimpleTestCase):
    def test_pages_of_five_times_the_store_leave_room_for_logins(self):
        sessions = []
        for number in range(200):
            cache.set(f"page{number}", "x" * 20_000)
            sessions.append(SessionStore())
            sessions[-1]["user"] = number
            sessions[-1].save()
        self.assertEqual([SessionStore(it.session_key).get("user") for it in sessions], [*range(200)])
        self.assertIn(len(cache.keys("page*")), range(10, 40))
