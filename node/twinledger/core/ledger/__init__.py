"""The ledger's values: transactions, blocks, receipts, hashes, and the errors of the whole project.

Everything that is hashed or signed is defined here, byte by byte as ``docs/formats`` says. The
package does no I/O and reads no clock; callers pass in salts and times. It has no state and knows
none of the operations of the layers above.

Read in this order: ``errors`` and ``catalogue`` (error codes), ``canonical`` (the encoding of
agreed state), ``names``, ``values`` and ``limits`` (the content of operations), ``wire``, ``keys``
and ``transaction`` (building and signing), ``block``, ``header`` and ``receipt`` (the chain),
``state`` (the interface that operations read and write), ``trees`` (Merkle trees and their proofs)
and ``heads`` (the statements that members sign). ``json_form`` is the JSON dialect; ``key_file``,
``key_proof`` and ``read_token`` are small formats of their own. ``untrusted`` escapes and shortens
foreign text for every layer. ``frozen``, ``deferred`` and ``patterns`` keep a start short.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
