"""Checks that stay on in production.

A violated invariant means that this node's own code or memory is wrong. Nothing may catch it and
continue: the driver stops the node. Bad messages from peers are different: they are dropped and
counted.
"""


class InvariantViolation(Exception):  # noqa: N818 - the field's own word
    """The node's own state contradicts itself."""


def invariant(condition: bool, message: str) -> None:
    """Raises InvariantViolation unless the condition is true. The message is a constant."""
    if not condition:
        raise InvariantViolation(message)
