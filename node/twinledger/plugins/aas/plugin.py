"""The format of Asset Administration Shells."""

import re
from collections.abc import Iterator
from itertools import chain
from typing import Final

from twinledger.bulk.formats import Format
from twinledger.bulk.json_files import check_size
from twinledger.bulk.packages import open_zip
from twinledger.bulk.records import Note, Record
from twinledger.bulk.source_file import SourceFile
from twinledger.core.ledger.errors import Code
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import read_file

_XML: Final = re.compile(
    rb"(?:\xef\xbb\xbf)?\s*<.*?xmlns[:\w]{0,40}=.https?://(?:www\.)?admin-shell\.io/aas/", re.DOTALL
)
_KEYS: Final = frozenset(
    {"assetAdministrationShells", "submodels", "conceptDescriptions", "modelType"}
)
_KEYS_OF_TWINS: Final = ("$dtId", "$relationshipName", "thingId", "policyId", "resourceType", "@id")
"""They mark an object of another product, which may have a property such as `modelType`."""
_RELATIONSHIPS: Final = "_rels/.rels"
_RELATIONSHIPS_BYTES_MAX: Final = 65_536


class Aas(Format):
    """An environment in JSON or XML, or an AASX package."""

    title = "AAS"
    library = ("basyx", "exchange")

    def recognizes(self, file: SourceFile) -> bool:
        """Looks at the keys of JSON, the namespace of XML, or the origin of a package."""
        if file.is_zip:
            return _is_aasx(file)
        if file.is_json:
            keys = file.entry_keys
            return not keys.isdisjoint(_KEYS) and keys.isdisjoint(_KEYS_OF_TWINS)
        return _XML.match(file.start) is not None

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields a twin for each shell."""
        with needing_extra("exchange"):
            from twinledger.plugins.aas import files

        if file.is_zip:
            return file.described("an AASX package", files.read_package(file.path, file.name))
        if file.is_json:
            notes: list[Note] = []
            records = files.read_json(file.entries(notes), file.name)
            return file.described("an AAS environment in JSON", chain(records, notes))
        check_size(file.path.stat().st_size, file.name)
        text = read_file(file.path, Code.FILE_UNREADABLE)
        return file.described("an AAS environment in XML", files.read_xml(text, file.name))


def _is_aasx(file: SourceFile) -> bool:
    with open_zip(file.path, file.name) as package:
        if _RELATIONSHIPS not in package.namelist():
            return False
        with package.open(_RELATIONSHIPS) as stream:
            return b"/aasx-origin" in stream.read(_RELATIONSHIPS_BYTES_MAX)


AAS: Final = Aas()
