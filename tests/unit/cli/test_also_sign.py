"""Every command that writes takes `--also-sign`."""

import click

from tests.unit.cli.written_commands import LEAVES

WITHOUT_TRANSACTIONS = """
    access explain, access list, block get, consortium evidence list, consortium evidence show,
    consortium allowances,
    consortium join, consortium plan, consortium profile, consortium proposals,
    consortium recover, consortium show, content status, export, genesis, identity list, keygen,
    mirror, model check, model export, model generate,
    model list, model prove, model show, model tree, node audit, node backup,
    node drain, node drill, node init, node restore, node run, node shut-out, node status,
    node check, node setup,
    node token, node transfer-leadership, prediction list,
    alarm list, alarm time, alarm episodes, prediction score, publish, twin qr, rule check,
    rule list, rule show, rule try, sim, twin commands, twin diff, twin fetch, twin files,
    twin corrections, twin custody, twin evidence,
    twin get, twin history, twin list, twin prove, twin samples, twin totals, twin trace,
    twin watch, token, tx prove, tx status, verify, verifier
"""
WITH_THEIR_OWN_SIGNERS = "approval, connect, demo, devnet"


def test_a_command_takes_further_signers_unless_it_is_listed_as_needing_none() -> None:
    listed = f"{WITHOUT_TRANSACTIONS}, {WITH_THEIR_OWN_SIGNERS}".split(",")
    exempt = [tuple(each.split()) for each in listed]
    lacking = [
        " ".join(path)
        for path, command in LEAVES.items()
        if "--also-sign" not in options_of(command)
        and not any(path[: len(each)] == each for each in exempt)
    ]
    assert lacking == [], "give it `writing_options`, or list it here if it sends no transaction"


def test_a_command_that_sends_nothing_does_not_ask_for_signers() -> None:
    for words in WITHOUT_TRANSACTIONS.split(","):
        start = tuple(words.split())
        commands = [each for path, each in LEAVES.items() if path[: len(start)] == start]
        assert commands, words
        assert not any("--also-sign" in options_of(each) for each in commands), words


def test_a_command_that_takes_further_signers_can_ask_for_approval_instead() -> None:
    for path, command in LEAVES.items():
        names = [name for each in command.params for name in each.opts]
        # A hand-over asks by itself.
        if "--also-sign" in names and path not in (("tx", "sign"), ("twin", "hand-over")):
            shared = ("--ask", "--reason", "--approver", "--expires")
            assert [names.count(each) for each in shared] == [1, 1, 1, 1], path


def options_of(command: click.Command) -> set[str]:
    return {name for each in command.params for name in each.opts}
