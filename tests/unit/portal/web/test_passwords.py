import asyncio
import threading
from collections import Counter

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web import limits, logins
from twinledger.portal.web.passwords import Passwords, browser_mark

PASSWORD = "correct horse battery"
HOME, ELSEWHERE = "192.0.2.1", "198.51.100.1"


class Door:
    """The passwords of a mirror with the login `ana`, and a record of the hashing."""

    def __init__(self, path, clock, monkeypatch) -> None:
        self.login = logins.add(path, "ana", "utility/ana", PASSWORD)
        self.passwords = Passwords(logins.CurrentLogins(path), clock)
        self.hashed_in: list[threading.Thread] = []
        has_password = logins.Login.has_password

        def recorded(login, password):
            self.hashed_in.append(threading.current_thread())
            return has_password(login, password)

        monkeypatch.setattr(logins.Login, "has_password", recorded)

    async def outcome(self, name, password, address=HOME, mark="") -> str:
        try:
            return (await self.passwords.check(name, password, address, mark)).identity
        except LedgerError as error:
            return error.code

    def in_turn(self, *attempts) -> list[str]:
        async def run():
            return [await self.outcome(*attempt) for attempt in attempts]

        return asyncio.run(run())

    def at_once(self, *attempts) -> list[str]:
        async def run():
            return await asyncio.gather(*(self.outcome(*attempt) for attempt in attempts))

        return asyncio.run(run())


@pytest.fixture
def door(path, clock, monkeypatch) -> Door:
    return Door(path, clock, monkeypatch)


def guesses(name: str, address: str) -> list[tuple[str, str, str]]:
    return [(name, f"guess {number}", address) for number in range(1000)]


def from_everywhere(name: str) -> list[tuple[str, str, str]]:
    return [(name, f"guess {number}", f"address {number}") for number in range(1000)]


@pytest.mark.parametrize("name", ["ana", "nobody"])
@pytest.mark.parametrize("send", [Door.in_turn, Door.at_once])
def test_of_a_thousand_guesses_five_are_tried_whether_or_not_the_name_exists(door, name, send):
    outcomes = send(door, *guesses(name, ELSEWHERE))
    assert Counter(outcomes) == {Code.LOGIN_REFUSED: 5, Code.LOGIN_THROTTLED: 995}
    assert len(door.hashed_in) == 5
    assert threading.current_thread() not in door.hashed_in


def test_the_password_of_another_login_does_not_open_an_unknown_name(door):
    assert door.in_turn(("nobody", PASSWORD), ("", "")) == [Code.LOGIN_REFUSED] * 2


def test_a_throttled_guesser_is_not_told_of_a_hit_until_a_minute_has_passed(door, clock):
    door.in_turn(("ana", PASSWORD), *guesses("ana", HOME))
    assert door.in_turn(("ana", PASSWORD)) == [Code.LOGIN_THROTTLED]
    clock.now_s += 60
    assert door.in_turn(("ana", PASSWORD)) == ["utility/ana"]


def test_one_address_cannot_try_one_password_on_many_names(door):
    outcomes = door.in_turn(*[(f"user-{number}", "summer 2026!") for number in range(1000)])
    assert Counter(outcomes)[Code.LOGIN_REFUSED] == 20


def test_a_guesser_elsewhere_does_not_hold_up_the_first_login_of_the_real_user(door):
    door.in_turn(*guesses("ana", ELSEWHERE))
    assert door.in_turn(("ana", PASSWORD)) == ["utility/ana"]


def test_guessers_everywhere_get_fifty_tries_and_do_not_hold_up_a_familiar_address(door):
    door.in_turn(("ana", PASSWORD))
    assert Counter(door.in_turn(*from_everywhere("ana")))[Code.LOGIN_REFUSED] == 50
    assert door.in_turn(("ana", PASSWORD)) == ["utility/ana"]


def test_a_guesser_at_the_same_address_does_not_hold_up_a_browser_with_a_true_mark(door):
    door.in_turn(*guesses("ana", HOME))
    mark = browser_mark(door.login)
    forged = ["x" + mark, "x", "\u00e4.\u00e4", browser_mark(door.login, "")[:-1]]
    outcomes = door.in_turn(*[("ana", PASSWORD, HOME, each) for each in [*forged, mark]])
    assert outcomes == [*[Code.LOGIN_THROTTLED] * 4, "utility/ana"]


def test_a_flood_of_strangers_waits_in_a_short_line_of_its_own(door):
    flood = [(f"user-{number}", "guess", f"address {number}") for number in range(1000)]
    *strangers, known = door.at_once(*flood, ("ana", PASSWORD, HOME, browser_mark(door.login)))
    assert Counter(strangers) == {Code.LOGIN_REFUSED: 16, Code.OVERLOADED: 984}
    assert known == "utility/ana"


def test_a_program_pays_for_one_hash_however_often_and_however_eagerly_it_asks(door):
    outcomes = door.at_once(*[("ana", PASSWORD)] * 100) + door.in_turn(*[("ana", PASSWORD)] * 100)
    assert outcomes == ["utility/ana"] * 200
    assert len(door.hashed_in) == 1


def test_a_changed_password_is_not_remembered_as_right(door, path):
    door.in_turn(("ana", PASSWORD))
    logins.add(path, "ana", "utility/ana", "another password", replace=True)
    outcomes = door.in_turn(("ana", PASSWORD), ("ana", "another password"))
    assert outcomes == [Code.LOGIN_REFUSED, "utility/ana"]


def test_the_log_has_neither_passwords_nor_unknown_names_and_is_not_flooded(door, caplog):
    door.in_turn(("my secret\nforged line", "x"), *guesses("ana", HOME))
    assert caplog.messages == [
        f"refused a password for {name} from {HOME}" for name in ["nobody", *["ana"] * 5]
    ]


def test_the_memory_of_guessers_is_bounded(monkeypatch):
    monkeypatch.setattr(limits, "KEYS_MAX", 10)
    allowance = limits.TokenBucket(1, 3600)
    for key in range(100):
        allowance.take(key)
    assert [key for key in range(100) if allowance.wait_s(key)] == list(range(90, 100))
