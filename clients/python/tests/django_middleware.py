"""Django's middleware, beyond what Django's own tests cover. See run_django.py."""

import asyncio

import causet.django
from causet.django import CausalMiddleware, current_session
from django.conf import settings
from django.core.cache import cache
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse
from django.test import SimpleTestCase, override_settings
from django.urls import path
from django.utils.cache import patch_vary_headers
from django.views.decorators.cache import cache_control, cache_page, never_cache

MIDDLEWARE = ["causet.django.CausalMiddleware", "django.contrib.sessions.middleware.SessionMiddleware"]
UPDATE = "django.middleware.cache.UpdateCacheMiddleware"
FETCH = "django.middleware.cache.FetchFromCacheMiddleware"

renders = []


def blocking_view(request):
    before = request.causet.save()
    if "write" in request.GET:
        cache.set("key", 1)
    return JsonResponse({"had_seen": before != "[]", "is_current": current_session() is request.causet})


async def asynchronous_view(request):
    await request.acauset.put("asynchronous", 1)
    return JsonResponse({"is_shared": request.causet.save() == request.acauset.save() != "[]"})


def call_cache(request):
    getattr(cache, request.GET["call"])("key", *map(int, request.GET.getlist("value")))
    return HttpResponse()


def page(request):
    renders.append(request.causet.put("page", 1) if "write" in request.GET else request.causet.get("page"))
    response = HttpResponse("page")
    patch_vary_headers(response, ["Cookie"])
    return response


def stream(request):
    def chunks():
        yield str(current_session() is request.causet)

    async def asynchronous_chunks():
        await asyncio.sleep(0)
        yield str(current_session() is request.causet)

    return StreamingHttpResponse(asynchronous_chunks() if "asynchronous" in request.GET else chunks())


urlpatterns = [
    path("blocking", blocking_view),
    path("asynchronous", asynchronous_view),
    path("cache", never_cache(call_cache)),
    path("public", cache_control(public=True)(call_cache)),
    path("private", never_cache(cache_page(60)(lambda _request: HttpResponse()))),
    path("page", page),
    path("stream", stream),
]


@override_settings(MIDDLEWARE=MIDDLEWARE, ROOT_URLCONF=__name__)
class Middleware(SimpleTestCase):
    def test_a_write_of_the_cache_follows_its_user_only(self):
        (cookie,) = self.client.post("/blocking?write", secure=True).cookies.values()
        self.assertEqual((cookie["httponly"], cookie["secure"], cookie["samesite"]), (True, True, "Lax"))
        again = self.client.get("/blocking")
        self.assertEqual((again.json(), len(again.cookies)), ({"had_seen": True, "is_current": True}, 0))
        self.assertFalse(self.client_class().get("/blocking").json()["had_seen"])

    async def test_an_asynchronous_view_shares_the_session(self):
        self.assertTrue((await self.async_client.get("/asynchronous")).json()["is_shared"])
        self.assertEqual((await self.async_client.get("/blocking")).json(), {"had_seen": True, "is_current": True})

    def test_a_streamed_body_has_the_session_of_its_request(self):
        self.assertEqual([*self.client.get("/stream").streaming_content], [b"True"])

    async def test_an_asynchronous_streamed_body_has_it_too(self):
        response = await self.async_client.get("/stream?asynchronous")
        self.assertEqual([chunk async for chunk in response.streaming_content], [b"True"])

    def test_a_fallback_of_the_secret_key_is_accepted(self):
        self.client.post("/blocking?write")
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


@override_settings(MIDDLEWARE=MIDDLEWARE, ROOT_URLCONF=__name__)
class Cookie(SimpleTestCase):
    def setUp(self):
        self.addCleanup(cache.clear)
        renders.clear()

    def test_in_a_get_request_each_write_of_the_cache_sets_it(self):
        cache.set("key", 1)
        calls = {"get": 0, "has_key": 0, "touch": 1, "set&value=1": 1, "add&value=1": 0, "incr": 1, "delete": 1}
        for call, count in {**calls, "get_or_set&value=1": 1}.items():
            self.assertEqual(len(self.client_class().get(f"/cache?call={call}").cookies), count, call)

    def test_for_a_shared_cache_only_a_delete_or_an_increment_of_the_cache_sets_it(self):
        cache.set("key", 1)
        calls = {"get": 0, "has_key": 0, "touch": 0, "set&value=1": 0, "add&value=1": 0, "incr": 1, "delete": 1}
        for call, count in calls.items():
            self.assertEqual(len(self.client_class().get(f"/public?call={call}").cookies), count, call)

    def test_the_page_cache_does_not_set_it_even_for_a_private_response(self):
        self.assertEqual([len(self.client.get("/private").cookies) for _ in range(2)], [0, 0])

    def test_the_per_site_cache_renders_a_page_that_varies_by_cookie_once(self):
        for middleware in ([UPDATE, *MIDDLEWARE, FETCH], [MIDDLEWARE[0], UPDATE, MIDDLEWARE[1], FETCH]):
            with self.subTest(middleware[0]), self.settings(MIDDLEWARE=middleware):
                cache.clear()
                renders.clear()
                client = self.client_class()
                responses = [client.get("/page") for _ in range(20)]
                self.assertEqual((len(renders), sum(len(it.cookies) for it in responses)), (1, 0))
                self.assertIn("max-age=600", responses[-1]["Cache-Control"])

    @override_settings(MIDDLEWARE=[UPDATE, *MIDDLEWARE, FETCH])
    def test_the_per_site_cache_does_not_store_a_page_that_has_written(self):
        responses = [self.client_class().get("/page?write") for _ in range(2)]
        self.assertEqual([(len(it.cookies), it["Cache-Control"]) for it in responses], [(1, "private")] * 2)
        self.assertEqual(len(renders), 2)

    def test_a_view_or_a_path_can_be_exempt(self):
        class Urls:
            urlpatterns = (*urlpatterns, path("exempt", causet.django.cookie_exempt(lambda it: page(it))))

        with self.settings(ROOT_URLCONF=Urls, CAUSET={**settings.CAUSET, "EXEMPT": ["/block"]}):
            counts = [len(self.client.post(f"/{it}?write").cookies) for it in ("exempt", "blocking", "page")]
            self.assertEqual(counts, [0, 0, 1])

    @override_settings(SESSION_COOKIE_SAMESITE="None", SESSION_COOKIE_SECURE=True)
    def test_it_reaches_a_frame_that_the_login_reaches(self):
        (cookie,) = self.client.post("/blocking?write").cookies.values()
        self.assertEqual((cookie["samesite"], cookie["secure"]), ("None", True))
