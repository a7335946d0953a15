"""A problem is reported when it begins and when it ends, and only counted in between."""

from twinledger.connectors import Problem, Problems
from twinledger.connectors.problems import OTHERS, PROBLEMS_MAX
from twinledger.core.ledger.errors import Code, LedgerError

ERROR = LedgerError(Code.TWIN_NOT_FOUND, "pump-8")


def test_a_problem_is_reported_once_and_again_with_its_count_when_it_ends():
    reports: list[Problem] = []
    problems = Problems(reports.append)
    for _ in range(3):
        problems.report("plant/8", ERROR)
    problems.resolve("plant/8", Code.OUTBOX_FULL)
    (first,) = reports
    assert ERROR.next_step in str(first)
    problems.resolve("plant/8")
    problems.resolve("plant/8")
    assert [*map(str, reports[1:])] == ["plant/8: TWIN_NOT_FOUND has ended (count: 3)."]
    assert problems.open == ()


def test_an_open_problem_has_its_latest_message():
    reports: list[Problem] = []
    problems = Problems(reports.append)
    for detail in ("Connection refused", "Packet too large"):
        problems.report("the broker", LedgerError(Code.BROKER_UNREACHABLE, detail))
    (problem,) = problems.open
    assert (len(reports), problem.count) == (1, 2)
    assert "Packet too large" in problem.message


def test_a_problem_that_comes_and_goes_ends_only_after_a_quiet_time():
    reports: list[Problem] = []
    now = 0
    problems = Problems(reports.append, lambda: now)
    for now in range(0, 200, 50):  # noqa: B007 - the clock reads it
        problems.resolve("plant/8", quiet_seconds=60)
        problems.report("plant/8", ERROR)
    now += 60
    problems.resolve("plant/8", quiet_seconds=60)
    assert [(each.ended, each.count) for each in reports] == [(False, 1), (True, 4)]


def test_a_flood_of_subjects_is_counted_under_one():
    reports: list[Problem] = []
    problems = Problems(reports.append)
    for number in range(PROBLEMS_MAX + 50):
        problems.report(f"plant/{number}", ERROR)
    assert len(reports) == len(problems.open) == PROBLEMS_MAX + 1
    assert (problems.open[-1].subject, problems.open[-1].count) == (OTHERS, 50)
    problems.report("the ledger", LedgerError(Code.READINGS_DELAYED))
    problems.resolve("the ledger")
    assert [(each.subject, each.ended) for each in reports[-1:]] == [("the ledger", True)]


def test_a_hostile_subject_or_detail_cannot_control_a_terminal():
    reports: list[Problem] = []
    Problems(reports.append).report("\x1b[2J" * 9999, LedgerError(Code.BAD_VALUE, "\n" * 9999))
    assert str(reports[0]).isprintable()
    assert len(str(reports[0])) < 2000


def test_a_callback_that_fails_is_logged_and_stops_nothing(caplog):
    problems = Problems(lambda _: 1 / 0)
    problems.report("plant/8", ERROR)
    assert "cannot report" in caplog.text
    assert len(problems.open) == 1
