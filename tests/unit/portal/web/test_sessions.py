from twinledger.core.ledger.names import IdentityName
from twinledger.portal.web.principals import Principal
from twinledger.portal.web.sessions import SESSIONS_OF_A_LOGIN_MAX, Sessions, key_of

ANA, BEN = (Principal(IdentityName(f"utility/{name}"), name) for name in ("ana", "ben"))


def test_a_session_ends_two_hours_after_its_last_use(clock):
    sessions = Sessions(clock)
    key = key_of(sessions.start(ANA))
    clock.now_s += 7199
    assert sessions.use(key) is not None
    clock.now_s += 7200
    assert sessions.use(key) is None


def test_a_session_in_use_ends_after_twelve_hours(clock):
    sessions = Sessions(clock)
    key, hours = key_of(sessions.start(ANA)), 0
    while hours < 100 and sessions.use(key):
        clock.now_s, hours = clock.now_s + 3600, hours + 1
    assert hours == 12


def test_too_many_sessions_end_the_least_used_one_of_the_same_login(clock):
    sessions = Sessions(clock)
    bens, in_use, unused = (key_of(sessions.start(login)) for login in (BEN, ANA, ANA))
    clock.now_s += 1
    sessions.use(in_use)
    for _ in range(SESSIONS_OF_A_LOGIN_MAX - 1):
        sessions.start(ANA)
    assert [bool(sessions.use(key)) for key in (bens, in_use, unused)] == [True, True, False]
