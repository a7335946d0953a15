"""The parts that all commands share. This package defines no command itself.

Read in this order:

* ``lazy_group`` finds and runs a command, and ``examples`` gives it its help and `--json`.
* ``answers`` prints the `Answer` that a command returns. ``output``, ``rendering`` and ``sizes``
  make the text, and ``dry_runs`` and ``proving`` make the answers for writes and proofs.
* ``failures`` reports errors, with the next steps of ``advice``.
* ``options``, ``arguments``, ``table_options`` and ``consent`` parse the command line.
* ``profiles``, ``connection`` and ``passphrases`` find nodes and keys. ``sending`` adds further
  signers, and ``asking`` is `--ask`.
* ``interrupts`` (Ctrl-C), ``streams`` (output that fails) and ``completion`` (Tab).

``lazy_group``, ``examples``, ``failures``, ``advice``, ``options``, ``output`` and ``streams`` must
import quickly and without any extra: `--help` and `verify` load them.
"""
