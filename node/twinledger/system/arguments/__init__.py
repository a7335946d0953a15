"""Checks the arguments of the SDK's public functions against their annotations.

A wrong argument would otherwise fail far from its cause, as an AttributeError, or not at all: text
in place of a list of paths is a list of letters. The signature is the only definition of what a
function takes. The SDK and its credentials use this package; a node's hot paths do not.

It is no library because pydantic, which nodes use, is not in a client's install and would add to
the start of every command, and a plain type checker lacks the stricter rules of ``forms``.

Read in this order: ``checking`` (the decorators), then ``forms`` (what each annotation accepts)
and ``names`` (the annotations that turn a plant's own names into ids and paths).
``forks`` refuses the calls of a forked process, which could never end.
"""
