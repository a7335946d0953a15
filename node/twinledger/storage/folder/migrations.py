"""The formats of the data folder, and the migrations between them."""

from typing import Final

from twinledger.files.migration import Format
from twinledger.storage.folder.draft import Draft

FORMAT: Final = Format[Draft](oldest=5)
"""Add a migration with every change of what the folder stores, a new index included."""
