"""The `twinledger` command.

It offers everything that an operator, a developer or an auditor does from a shell. Every command
has `--json` for programs, and fails with a sentence and a next step.

A command parses arguments, calls the SDK, ``server.maintenance``, the mirror or the devnet, and
returns an `Answer`, which ``shell.answers`` prints. It holds no logic that others need, and nothing
imports this package. A command's module is imported only when the command runs; if a library is
missing, the error names the extra to install.

Read in this order: ``__main__`` (the entry point), ``root`` (the table of commands), ``shell``
(what all commands share), then any topic:

* Data: ``twins``, ``content``, ``models``, ``bulk``, ``connect`` and ``transactions``.
* Rules and approvals: ``rules``, ``alarms``, and ``approvals`` with ``conditions``.
* Operation: ``consortium``, ``nodes``, ``mirror``, ``publishing`` and ``local``.
* Proofs: ``verify`` with ``verify_page``, and ``verifier``.
"""
