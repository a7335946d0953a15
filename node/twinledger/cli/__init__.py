"""The `twinledger` command.

It offers everything that an operator, a developer or an auditor does from a shell. Every command
has `--json` for programs, and fails with a sentence and a next step.

A command parses arguments, calls the SDK, ``maintenance`` or the devnet, and prints. It holds no
logic that others need, and nothing imports this package. A command's module is imported only when
the command runs; if a library is missing, the error names the extra to install.

Read in this order: ``__main__`` (the entry point), ``root`` (the table of commands), ``shell``
(what all commands share), then any topic: ``twins``, ``content``, ``transactions``, ``consortium``,
``nodes``, ``local``, ``verify`` with ``verify_page``.
"""
