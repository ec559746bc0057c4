"""The cache backend, beyond what Django's own tests cover. See run_django.py."""

import base64
import contextlib
import datetime
import decimal
import os
import pathlib
import pickle
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import causet
import django
from causet.django import current_session
from causet.django.cache import Cache
from causet.django.sessions import SessionStore
from django.core import checks
from django.core.cache import cache
from django.test import SimpleTestCase, modify_settings, override_settings
from django_redis.cache import RedisCache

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

    def test_the_placeholder_of_an_earlier_release_s_delete_is_no_entry(self):
        for key, value in [("count", 1), ("text", "a"), (LONG, "a")]:
            current_session().put(cache._key(key, None), None, ttl=60)
            self.assertEqual((cache.get(key, "absent"), cache.has_key(key), cache.ttl(key)), ("absent", False, 0))
            self.assertRaises(ValueError, cache.incr, key)
            self.assertEqual((cache.add(key, value), cache.get(key)), (True, value))

    def test_counters_of_earlier_releases_are_incremented_touched_and_deleted(self):
        for key in ("put", "put and incremented"):
            current_session().put(cache._key(key, None), 5, ttl=1000)
        current_session().increment(cache._key("put and incremented", None), 2, ttl=1000)
        for key, total in [("put", 6), ("put and incremented", 8)]:
            self.assertEqual((cache.add(key, 0), cache.incr(key), cache.touch(key, 5000)), (False, total, True))
            self.assertTrue(4900 < cache.ttl(key) <= 5001)
            self.assertEqual((cache.get(key), cache.delete(key), cache.get(key)), (total, True, None))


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

    def test_a_delete_of_many_keys_fails_after_its_work_if_a_write_of_the_user_is_missing(self):
        def with_missing(request, head, text, judged=causet.node.judged):
            answer = judged(request, head, text)
            return answer._replace(members={**answer.members, "missing": {}}) if "keys" in answer.members else answer

        for delete in (cache.clear, lambda: cache.delete_pattern("k*")):
            with self.settings(CAUSET={"NODES": os.environ["NODES"]}), mock.patch("causet.node.judged", with_missing):
                cache.set("key", 1)
                self.assertRaisesMessage(causet.Unsatisfied, "others may return", delete)
                self.assertIsNone(cache.get("key"))

    def test_conditions_and_other_forms_of_a_timeout(self):
        conditions = [{"xx": True}, {"nx": True}, {"nx": True}, {"xx": True}, {}]
        self.assertEqual([cache.set("key", "a", **it) for it in conditions], [False, True, False, True, True])
        self.assertEqual([cache.incr("count", 2, ignore_key_check=True) for _ in range(2)], [2, 4])
        when = datetime.datetime.now().astimezone() + datetime.timedelta(seconds=5000)
        for move, argument in [(cache.pexpire, 5e6), (cache.expire_at, when), (cache.pexpire_at, when.timestamp() * 1e3)]:
            cache.persist("key")
            self.assertTrue(move("key", argument) and 4.9e6 < cache.pttl("key") < 5.1e6)
        self.assertEqual(cache.delete_many(["key", "count", "absent"]), 2)

    def test_each_method_exists_or_says_why_it_does_not(self):
        absent = [name for name in dir(RedisCache) if not name.startswith("_") and not hasattr(cache, name)]
        self.assertIn("client", absent)
        for name in absent:
            self.assertRaisesMessage(NotImplementedError, f"has no {name}, because", getattr, cache, name)

    def test_there_is_no_lock(self):
        with self.assertRaisesMessage(NotImplementedError, "two sites could both get one"):
            cache.lock("key", timeout=1)


class Options(SimpleTestCase):
    def test_a_compressed_page_is_small_and_any_release_reads_it(self):
        page = (pathlib.Path(django.__file__).parent / "views/templates/technical_500.html").read_text()
        packing = Cache("", {"OPTIONS": {"COMPRESSOR": "django_redis.compressors.zlib.ZlibCompressor"}})
        self.addCleanup(packing.clear)
        for key in ("short", LONG):
            packing.set(key, page)
            stored = current_session().get(packing._key(key, None)).value
            self.assertLess(len(stored) / len(page), 0.4)
            self.assertNotIn(b"causet", base64.b64decode(stored))
            self.assertEqual((pickle.loads(base64.b64decode(stored)), cache.get(key)), (page, page))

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


class Traffic(SimpleTestCase):
    def setUp(self):
        self.addCleanup(cache.clear)

    def test_a_pattern_downloads_no_large_value_twice_and_no_labelled_one_at_all(self):
        def downloaded_by_delete(number):
            with mock.patch("causet.node.judged", wraps=causet.node.judged) as responses:
                self.assertEqual(cache.delete_pattern(f"{LONG}{number}"), 1)
            return sum(len(call.args[2]) for call in responses.call_args_list)

        page = "x" * 40_000
        cache.set_many({f"{LONG}{number}": page for number in range(18)})
        cache.set(f"{LONG}18", page)
        cache.add(f"{LONG}19", page)
        self.assertLess(downloaded_by_delete(0), len(page))
        # Release 0.3.0 stores no label. The search writes its labels in a session of its own.
        for number in (1, 2):
            current_session().delete(cache._place(f"{LONG}{number}", None).label)
        with mock.patch.object(current_session(), "another", current_session):
            self.assertGreater(downloaded_by_delete(1), len(page))
        self.assertLess(downloaded_by_delete(3), len(page))
