# The names for authors of formats (docs/plugins.md). `__init__.py` reads this file at run time.

from twinledger.bulk.formats import Format as Format
from twinledger.bulk.records import Loss as Loss
from twinledger.bulk.records import Note as Note
from twinledger.bulk.records import Position as Position
from twinledger.bulk.records import Record as Record
from twinledger.bulk.records import Refusal as Refusal
from twinledger.bulk.records import RelationshipEntry as RelationshipEntry
from twinledger.bulk.records import SampleRun as SampleRun
from twinledger.bulk.records import TwinEntry as TwinEntry
from twinledger.bulk.source_file import SourceFile as SourceFile
from twinledger.client.content.guards import ContentChange as ContentChange
