"""The parts that all commands share. This package defines no command itself.

Read in this order: ``lazy_group`` (finding and running a command), ``examples`` (help, `--json`),
``failures`` (reporting errors), ``advice`` (printing next steps), ``options``, ``arguments`` and
``sample_files`` (parsing), ``profiles``, ``connection`` and ``passphrases`` (nodes and keys),
``sending`` (further signers), ``interrupts`` (Ctrl-C), ``output`` and ``rendering`` (printing,
`--explain`, progress, confirming), ``streams`` (output that fails), ``dry_runs``, ``asking``
(`--ask`), ``proving`` (writing proofs), ``consent`` (`--public`, `--allow-commands`),
``completion`` (Tab).

``lazy_group``, ``examples``, ``failures``, ``advice``, ``options``, ``output`` and ``streams`` must
import quickly and without any extra: `--help` and `verify` load them.
"""
