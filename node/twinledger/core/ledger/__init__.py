"""The ledger's values: transactions, blocks, receipts, hashes, and the errors of the whole project.

Everything that is hashed or signed is defined here, byte by byte as ``docs/formats`` says. The
package does no I/O and reads no clock; callers pass in salts and times. It has no state and knows
none of the operations of the layers above.

Read in this order:

    errors, catalogue/: the one error class, and its codes and sentences.
    canonical, domains: the encoding of agreed state, and the prefixes of all hashes and signatures.
    names, values, roles, limits: what operations are made of.
    wire, keys, transaction: parse, build and sign transactions.
    block, header, receipt: the chain.
    state: the interface through which operations read and write.
    trees/: Merkle trees and their proofs.
    heads/: the statements that members sign about the history.
    content/: the commitments to private values and files.

Beside these:

    json_form: the project's JSON dialect.
    key_file, key_proof, read_token: small formats of their own.
    escapes/: writes a plant's own names as ids and paths.
    untrusted: escapes and shortens text that somebody else chose.
    frozen, deferred, patterns: postpone work, so that commands start quickly.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
