"""The formats of the data folder, and the migrations between them."""

from typing import Final

from twinledger.server.storage.folder.draft import Draft
from twinledger.server.storage.folder.format_6 import move_short_lived_records
from twinledger.system.files.migration import Format, Migration

FORMAT: Final = Format[Draft](
    oldest=5,
    migrations=(
        Migration("short-lived records leave the chain's LevelDB", move_short_lived_records),
    ),
)
"""Add a migration with every change of what the folder stores, a new index included."""
