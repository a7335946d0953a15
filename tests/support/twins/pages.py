"""The pages of one twin's tree in a dict."""

from collections.abc import Mapping

from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_proof import StateProof
from twinledger.core.ledger.trees.state_tree import PageWriter, TreeUpdate
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    Branch,
    Page,
    PageKey,
    decode_page,
    encode_page,
)
from twinledger.core.twins.tree import leaf_change, leaf_deletion, prove_leaf

PUMP = TwinId("pump")


class TwinPages:
    """The pages of one twin's tree, those that are stale taken out, and what was read of them."""

    def __init__(self) -> None:
        self.pages: dict[PageKey, Page] = {}
        self.root = Branch(EMPTY, 0)
        self.height = 0
        self.reads: list[PageKey] = []

    def tree_page(self, key: PageKey) -> Page:
        self.reads.append(key)
        return self.pages[key]

    def change(self, changes: Mapping[bytes, tuple[bytes, bytes] | None]) -> TreeUpdate | None:
        self.height += 1
        leaves = [
            leaf_change(key, *to) if to else leaf_deletion(key) for key, to in changes.items()
        ]
        writer = PageWriter(self, self.height)
        root = writer.change_twin(PUMP, *self.root, leaves)
        for key in writer.stale:
            del self.pages[key]
        self.pages |= {
            key: decode_page(key, encode_page(page)) for key, page in writer.pages.items()
        }
        if root == self.root.hash:
            assert not writer.pages
            assert not writer.stale
            return None
        self.root = Branch(root, self.height)
        return TreeUpdate(root, writer.pages, writer.stale)

    def proof(self, key: bytes) -> StateProof:
        return prove_leaf(self, PUMP, self.root, key)
