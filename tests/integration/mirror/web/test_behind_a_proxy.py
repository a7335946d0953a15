"""Two real mirrors under sub-paths of one proxy, a real OpenID provider, and a real browser."""

import re
import shutil
import subprocess
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests
from playwright.sync_api import Page, expect

from tests.integration.mirror import depot
from tests.support.cli.user import until
from tests.support.mirror.acting import PNG, dialog, press, sign
from tests.support.mirror.browser import PHONE, chromium, scrolls_sideways, settle, tab, visit
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.reverse_proxy import ReverseProxy, reverse_proxy
from twinledger.client import Identity
from twinledger.client.operations import admit_identity
from twinledger.core.ledger.roles import Role
from twinledger.portal.explorer.mounting import PAGES

__all__ = ["chromium", "tab"]
pytestmark = pytest.mark.full

SSO = """
issuer = "ISSUER"
client_id = "mirror"
client_secret_variable = "SSO_SECRET"
label = "Utility account"
[[mapping]]
group = "crew"
domain = "utility.example"
identity = "utility/{name}"
sign = true
"""
ADDRESSES = """() => [...document.querySelectorAll("[href], [src], [action], [formaction]")]
    .flatMap((each) => ["href", "src", "action", "formaction"].map((n) => each.getAttribute(n)))
    .filter((each) => each && !/^(data:|blob:|#)/.test(each))
    .map((each) => new URL(each, location.href).href)"""


@dataclass
class Site:
    proxy: ReverseProxy
    depot: depot.Depot
    mirrors: dict[str, MirrorRun]

    def get(self, path: str) -> requests.Response:
        with requests.Session() as program:
            program.trust_env, program.verify = False, str(self.proxy.certificate)
            return program.get(self.proxy.url + path, auth=("ada", depot.PASSWORD), timeout=120)


@contextmanager
def real_provider(folder: Path, redirect_address: str) -> Iterator[str]:
    """Runs oidc-provider at its pinned version, and yields its issuer."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        pytest.skip("node or npm is not installed")
    shutil.copytree(Path(__file__).with_name("oidc_provider"), folder)
    install = ["npm", "install", "--no-package-lock", "--no-audit", "--no-fund"]
    subprocess.run(install, cwd=folder, check=True, timeout=240)
    command = ["node", "provider.mjs", redirect_address]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield next(it.split()[1] for it in process.stdout or () if it.startswith("issuer "))
        finally:
            process.kill()


@contextmanager
def _site(folder: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        proxy = stack.enter_context(reverse_proxy(folder))
        back = f"{proxy.url}/ledger/login/sso/callback"
        issuer = stack.enter_context(real_provider(folder / "provider", back))
        (folder / "sso.toml").write_text(SSO.replace("ISSUER", issuer))
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("SSO_SECRET", "a+b c%")
        layout = stack.enter_context(running_devnet(folder / "D", 2)).layout
        ana = Identity.generate("utility/ana")
        submit(layout, admit_identity(ana.name, ana.public_key, Role.OPERATOR))
        (folder / "keys").mkdir()
        ana.save(folder / "keys" / "utility.ana.key")
        signing = ["--sso", folder / "sso.toml", "--sign", "--keys", folder / "keys"]
        site = Site(proxy, depot.fill(layout), {})
        for prefix, more in {"/ledger": signing, "/b/c": []}.items():
            own = folder / prefix.replace("/", "")
            depot.add_logins(own)
            mirror = MirrorRun(layout, own, "--public-url", proxy.url + prefix, *more)
            site.mirrors[prefix] = stack.enter_context(mirror)
            proxy.ports[prefix] = urlsplit(mirror.url).port or 0
        for each in proxy.ports:
            path = f"{each}/api/v1/blocks/{site.depot.height}"
            until(lambda path=path: site.get(path).ok, "the depot is mirrored")
        yield site


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:  # Playwright has this thread's loop
        yield pool.submit(stack.enter_context, _site(tmp_path_factory.mktemp("site"))).result()


@pytest.fixture
def page(site, tab: Page) -> Iterator[Page]:
    site.proxy.strays.clear()
    yield tab
    assert not site.proxy.strays


def log_in(page: Page, url: str, name: str = "ada") -> None:
    page.goto(url)
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(depot.PASSWORD)
    page.get_by_role("button", name="Log in").click()
    settle(page)
    assert page.url == url


def kind_of(path: str) -> str:
    """Returns the route of a page."""
    return next(it.path for it in PAGES if re.fullmatch(re.sub("{.*?}", "[^/]+", it.path), path))


@pytest.mark.parametrize(("prefix", "is_rewriting"), [("/ledger", False), ("/b/c", True)])
def test_no_address_on_any_kind_of_page_leaves_the_prefix(site, page, prefix, is_rewriting):
    site.proxy.is_rewriting, base = is_rewriting, site.proxy.url + prefix
    log_in(page, f"{base}/twins?q=charger")
    waiting = ["/nowhere", "/search?q=charger", "/graph?twin=charger-1", "/twins/safe-1"]
    waiting += ["/inbox", "/import"]
    seen = set(map(kind_of, (each.partition("?")[0] for each in waiting)))
    while waiting:
        visit(page, base + waiting.pop())
        for address in page.evaluate(ADDRESSES):
            assert address.startswith(f"{base}/"), (page.url, address)
            path = address.removeprefix(base)
            if path.startswith("/api/"):
                assert site.get(prefix + path).ok, address
            elif not path.startswith(("/_nicegui", "/logout")):
                kind = kind_of(urlsplit(path).path)
                waiting += [] if kind in seen else [path]
                seen.add(kind)
    assert {"/map", "/blocks/{height}", "/rules/{member}/{rule}", "/proposals/{proposal}"} < seen


def test_forms_pictures_downloads_and_the_address_bar_work_under_the_prefix(site, page):
    site.proxy.is_rewriting, base = True, f"{site.proxy.url}/ledger"
    log_in(page, f"{base}/nowhere")
    page.get_by_role("searchbox").fill("safe-1")
    page.get_by_role("searchbox").press("Enter")
    expect(page).to_have_url(f"{base}/twins/safe-1")
    picture = page.get_by_alt_text("door.gif")
    picture.scroll_into_view_if_needed()
    expect(picture).to_have_js_property("naturalWidth", 1)
    visit(page, f"{base}/map")
    page.get_by_role("application").press("ArrowUp")
    expect(page).to_have_url(re.compile(f"{base}/map.*twin=charger"))
    visit(page, f"{base}/twins")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download as CSV").click()
    # Chromium makes no exception for the proxy's certificate when it saves a file.
    assert "charger-1" in site.get(download.value.url.removeprefix(site.proxy.url)).text


def test_aas_and_tiles_are_served_under_the_prefix(site):
    shells = site.get("/b/c/aas/v3.0/shells").json()["result"]
    ids = [it["keys"][0]["value"] for shell in shells for it in shell["submodels"]]
    (files,) = (each for each in ids if each.endswith("safe-1/Files"))
    submodel = site.get(f"/b/c/aas/v3.0/submodels/{urlsafe_b64encode(files.encode()).decode()}")
    (address,) = re.findall(r'"(/[^"]*door\.gif)"', submodel.text)
    assert site.get(address).content == depot.GIF
    assert site.get("/b/c/tiles/checkpoint").ok


def test_two_mirrors_of_one_host_keep_their_sessions_apart(site, page):
    log_in(page, f"{site.proxy.url}/ledger/")
    log_in(page, f"{site.proxy.url}/b/c/", "guest")
    page.get_by_role("button", name="Log out").click()
    expect(page).to_have_url(f"{site.proxy.url}/b/c/login")
    visit(page, f"{site.proxy.url}/ledger/")
    expect(page.get_by_text("Logged in as ada")).to_be_visible()


def sign_on(page: Page, name: str) -> None:
    page.get_by_role("link", name="Log in with Utility account").click()
    page.locator("[name=login]").fill(name)
    page.locator("[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def test_people_log_in_at_a_real_provider_one_after_the_other(site, page):
    target = f"{site.proxy.url}/ledger/twins?q=charger"
    page.set_viewport_size(PHONE)
    page.goto(target)
    sign_on(page, "ana")
    expect(page).to_have_url(target)
    settle(page)
    page.set_viewport_size({"width": 1280, "height": 800})
    expect(page.get_by_text("Logged in as ana@utility.example")).to_be_visible()
    page.get_by_role("button", name="Log out").click()
    page.set_viewport_size(PHONE)
    sign_on(page, "n" * 60)
    expect(page.get_by_role("alert")).to_contain_text("This mirror has no identity for you")
    assert not scrolls_sideways(page)
    page.goto(target)
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_somebody_from_the_provider_signs_a_photo_under_the_prefix(site, page):
    site.proxy.is_rewriting = True
    page.goto(f"{site.proxy.url}/ledger/twins/van-1")
    sign_on(page, "ana")
    settle(page)
    press(page, "Add a note or a photo")
    photo = {"name": "seal.png", "mimeType": "image/png", "buffer": PNG}
    dialog(page).get_by_label("Photo", exact=True).set_input_files(photo)
    press(dialog(page), "Review")
    transaction_id = sign(page, "Add", "The ledger has recorded it").hex()
    picture = page.locator("main img").first
    picture.scroll_into_view_if_needed()
    expect(picture).to_have_js_property("naturalWidth", 1)
    assert '"utility/ana"' in site.get(f"/ledger/api/v1/transactions/{transaction_id}").text
