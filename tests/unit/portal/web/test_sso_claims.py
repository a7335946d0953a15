"""Who somebody is, by answers in the forms that Okta, Entra ID, Google and Keycloak give."""

import logging
import tomllib
from typing import Any

import pytest

from tests.support.cli.pages import OPERATIONS, blocks_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.sso.claims import LOGGED_LENGTH_MAX, needs_userinfo, person_of
from twinledger.portal.web.sso.configuration import GOOGLE, Configuration, Taken

ADDRESS = {"email": "ben@maker.example"}
BEN = ADDRESS | {"email_verified": True}
POINTER = {"_claim_names": {"groups": "src1"}}
NARROW = {"group": "contractors", "identity": "maker/narrow"}
WIDE = {"domain": "maker.example", "identity": "maker/wide"}
FILE = {
    "issuer": "https://login.example",
    "client_id": "mirror",
    "client_secret_variable": "SECRET",
    "mapping": [NARROW, WIDE],
}


def outcome(token: dict[str, Any], userinfo: dict[str, Any] | None = None, **settings: Any) -> str:
    """Returns the identity, or the reason for the refusal."""
    file = Configuration.model_validate(
        {k: v for k, v in (FILE | settings).items() if v is not None}
    )
    sources = [token, userinfo or {}] if needs_userinfo(file, token) else [token]
    try:
        return file.grant(person_of(file, sources), Taken((), ())).identity
    except LedgerError as error:
        if error.code is not Code.SSO_NOT_MAPPED:
            raise
        return error.detail


@pytest.mark.parametrize(
    ("section", "token", "userinfo"),
    [
        ("okta", ADDRESS, BEN | {"groups": ["ledger-readers"]}),
        (
            "entra-id",
            ADDRESS | {"xms_edov": True, "groups": ["aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"]},
            ADDRESS,
        ),
        ("google", BEN | {"hd": "maker.example"}, {}),
        ("keycloak", BEN | {"groups": ["/plant"]}, {}),
    ],
)
def test_each_recipe_of_the_manual_admits_its_providers_people(section, token, userinfo):
    (recipe,) = blocks_of(OPERATIONS / "sso.md", section)
    settings = tomllib.loads(recipe.text) | {"client_secret_file": None}
    assert outcome(token, userinfo, **settings) == "maker/reader"


@pytest.mark.parametrize(
    ("token", "userinfo", "is_verified"),
    [
        (ADDRESS, BEN, True),
        (ADDRESS | {"xms_edov": "1"}, {}, True),
        (ADDRESS | {"xms_edov": False}, BEN, False),
        (ADDRESS | {"xms_edov": "0"}, {}, False),
        (ADDRESS | {"email_verified": False, "xms_edov": True}, BEN, False),
        (ADDRESS, BEN | {"email": "eve@maker.example"}, False),
        (ADDRESS, {"email_verified": True}, False),
        ({"xms_edov": True}, ADDRESS, False),
    ],
)
def test_the_first_word_about_that_very_address_verifies_it_or_not(token, userinfo, is_verified):
    result = outcome(token, userinfo, mapping=[WIDE])
    assert ("maker/wide" if is_verified else "has verified") in result


def test_an_address_of_which_nothing_is_said_is_refused_with_the_claims_to_add():
    assert "neither email_verified nor xms_edov" in outcome(ADDRESS, ADDRESS)


@pytest.mark.parametrize(
    ("claims", "settings", "reason"),
    [
        (POINTER, {}, "withheld"),
        (POINTER | {"groups": []}, {}, "withheld"),
        ({"hasgroups": True}, {}, "withheld"),
        (POINTER, {"groups_claim": "roles"}, "withheld"),
        ({"_claim_names": {"access": "src1"}}, {"groups_claim": "access.roles"}, "withheld"),
        ({"groups": {"contractors": {}}}, {}, "no list of names"),
        ({"groups": ["staff", {"name": "contractors"}]}, {}, "no list of names"),
        ({"access": ["contractors"]}, {"groups_claim": "access.roles"}, "no object"),
        ({"access": {"app": "contractors"}}, {"groups_claim": "access.app.roles"}, "no object"),
        ({}, {}, "sent no claim 'groups'"),
        ({"groups": None}, {}, "sent no claim 'groups'"),
        ({"groups": ""}, {}, "sent no claim 'groups'"),
        ({"groups": ["contractors"]}, {"groups_claim": "group"}, "sent no claim 'group'"),
        ({"access": {}}, {"groups_claim": "access.roles"}, "sent no claim 'access.roles'"),
        (POINTER, {"groups_required": False}, "withheld"),
    ],
)
def test_unknown_groups_do_not_count_as_none(claims, settings, reason):
    assert reason in outcome(BEN | claims, **settings)
    assert reason in outcome(BEN, claims, **settings)


@pytest.mark.parametrize(
    "groups",
    [
        *("staff,contractors", "contractors; staff", "staff contractors", '["contractors"]'),
        *(["staff, contractors"], ["Contractors"], ["/contractors"]),
    ],
)
def test_a_group_that_nearly_fits_leads_to_no_later_mapping(groups):
    assert "nearly fits mapping 1" in (refusal := outcome(BEN | {"groups": groups}))
    assert "is not exactly 'contractors'" in refusal


@pytest.mark.parametrize("condition", [{"name": "Ben@maker.example"}, {"domain": "Maker.example"}])
def test_a_name_in_another_case_leads_to_no_later_mapping(condition):
    narrow = condition | {"identity": "maker/narrow"}
    staff = {"group": "staff", "identity": "maker/wide"}
    assert "nearly fits mapping 1" in outcome(BEN | {"groups": ["staff"]}, mapping=[narrow, staff])
    assert outcome(BEN | {"groups": ["staff"]}, mapping=[narrow | NARROW, staff]) == "maker/wide"


@pytest.mark.parametrize(
    ("mapped", "sent", "is_near"),
    [
        ("/plant/temps", "temps", True),
        ("temps", "MAKER\\temps", True),
        ("MAKER\\temps", "temps", True),
        ("G\u00e4ste", "Ga\u0308ste", True),
        ("/plant/temps", "/office/temps", False),
        ("/plant/temps", "/temps", False),
        ("MAKER\\temps", "OTHER\\temps", False),
    ],
)
def test_a_group_nearly_fits_without_its_parents_but_not_under_others(mapped, sent, is_near):
    result = outcome(BEN | {"groups": [sent]}, mapping=[NARROW | {"group": mapped}, WIDE])
    assert ("nearly fits mapping 1" if is_near else "maker/wide") in result


def test_the_advice_about_a_template_that_nearly_fits_lets_the_person_in():
    mapping = [{"domain": "Maker.example", "identity": "maker/tech-{name}", "sign": True}, NARROW]
    claims = BEN | {"groups": ["contractors"]}
    assert "this name and an identity of their own" in outcome(claims, mapping=mapping)
    own = {"name": "ben@maker.example", "identity": "maker/tech-ben", "sign": True}
    assert outcome(claims, mapping=[own, *mapping]) == "maker/tech-ben"


def test_groups_with_commas_and_spellings_that_are_mapped_keep_working():
    ldap = "cn=contractors,ou=groups,dc=maker"
    for groups in (ldap, [ldap]):
        claims = BEN | {"groups": groups}
        assert outcome(claims, mapping=[NARROW | {"group": ldap}, WIDE]) == "maker/narrow"
        assert outcome(claims) == "maker/wide"
    assert outcome(BEN | {"groups": ["former contractors", "/a/contractors"]}) == "maker/wide"
    own = {"group": "Contractors", "identity": "maker/own"}
    assert outcome(BEN | {"groups": ["Contractors"]}, mapping=[NARROW, own, WIDE]) == "maker/own"


def test_a_missing_claim_means_no_group_only_with_the_setting_that_the_refusal_names():
    assert "set groups_required = false" in outcome(BEN)
    assert outcome(BEN, groups_required=False) == "maker/wide"
    nested = {"groups_claim": "access.roles", "groups_required": False}
    assert outcome(BEN | {"access": {}}, **nested) == "maker/wide"


def test_withheld_groups_stop_nobody_whom_they_cannot_affect():
    own = {"name": "ben@maker.example", "identity": "maker/ben"}
    assert outcome(BEN | POINTER, mapping=[own, NARROW, WIDE]) == "maker/ben"
    assert outcome(BEN | POINTER, mapping=[NARROW | {"domain": "b.example"}, WIDE]) == "maker/wide"
    assert outcome(BEN | POINTER, {"groups": ["contractors"]}) == "maker/narrow"
    assert outcome(BEN | POINTER | {"roles": ["staff"]}, groups_claim="roles") == "maker/wide"
    assert outcome(BEN | {"groups": []}) == "maker/wide"


@pytest.mark.parametrize(
    ("claim", "claims"),
    [
        ("realm_access.roles", {"realm_access": {"roles": ["contractors"]}}),
        ("access.a.b.roles", {"access": {"a": {}, "a.b": {"roles": ["contractors"]}}}),
        ("https://maker.example/groups", {"https://maker.example/groups": ["contractors"]}),
        ("https://maker.example/a.groups", {"https://maker.example/a": {"groups": "contractors"}}),
        ("a.groups", {"a": {"groups": ["staff"]}, "a.groups": ["contractors"]}),
    ],
)
def test_a_claim_may_be_nested_and_have_dots_in_its_name(claim, claims):
    assert outcome(BEN | claims, groups_claim=claim) == "maker/narrow"
    assert outcome(BEN, claims, groups_claim=claim) == "maker/narrow"


def test_a_name_may_be_nested():
    claims = {"user": {"login": "ben@maker.example"}, "groups": []}
    assert outcome(claims, name_claim="user.login") == "maker/wide"
    assert "no usable claim" in outcome({"user": "login"}, name_claim="user.login")


def test_at_google_an_address_counts_only_if_its_owner_manages_the_account():
    def at_google(claims: dict[str, Any], **mapping: Any) -> str:
        return outcome(BEN | claims, issuer=GOOGLE, mapping=[WIDE | mapping])

    assert "allow_private_account = true" in at_google({})
    assert at_google({}, allow_private_account=True) == "maker/wide"
    assert at_google({"hd": "maker.example"}) == "maker/wide"
    assert at_google({"email": "ben@gmail.com"}, domain="gmail.com") == "maker/wide"


@pytest.mark.parametrize("claims", [{}, {"hd": "other.example"}, {"hd": ["maker.example"]}])
def test_hosted_domains_refuse_all_other_accounts(claims):
    assert "hosted_domains" in outcome(BEN | claims, hosted_domains=["maker.example"])


def test_the_log_has_the_groups_that_came_or_else_the_names_of_the_claims(caplog):
    caplog.set_level(logging.INFO)
    outcome(BEN | {"groups": ["a\nb", "contractors"]})
    outcome(BEN | {"roles": ["confidential"]})
    outcome(BEN | {"groups": [*map(str, range(10_000))]})
    some, none, many = caplog.records
    assert some.message.endswith("came with these groups in 'groups': 'contractors', 'a\\nb'")
    assert none.message.endswith("but with the claims 'email', 'email_verified', 'roles'")
    assert many.message.endswith("(10,000 in all)")
    assert len(many.message) < LOGGED_LENGTH_MAX + 100


def test_a_near_miss_does_not_gain_the_right_to_sign_as_the_same_identity():
    own = {"domain": "maker.example", "identity": "maker/p-{name}"}
    mapping = [own | {"group": "contractors"}, own | {"sign": True}]
    assert "nearly fits mapping 1" in outcome(BEN | {"groups": ["Contractors"]}, mapping=mapping)


def test_a_domain_that_a_later_mapping_spells_exactly_is_no_near_miss():
    other = {"domain": "Maker.example", "identity": "maker/narrow"}
    assert outcome(BEN, mapping=[other, WIDE]) == "maker/wide"
