"""Tells by a file's content which kind of table or package it is, or names what else it is."""

import json
import re
from enum import Enum, auto
from pathlib import Path
from typing import Final, NamedTuple

from twinledger.bulk.formats import format_with_signature
from twinledger.bulk.packages import ZIP_STARTS, is_compressed, is_tar, open_zip
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.user_files import errors_naming

COMPOUND_START: Final = b"\xd0\xcf\x11\xe0"
_START_BYTES: Final = 8192


class FileKind(Enum):
    """A format that may hold tables."""

    TEXT = auto()
    PARQUET = auto()
    XLSX = auto()
    XLS = auto()
    ODS = auto()
    FLAT_ODS = auto()
    EXCEL_XML = auto()
    HTML = auto()
    COMPRESSED = auto()
    """One file in gzip, bzip2 or xz."""
    PACKAGE = auto()
    """A zip or tar file."""


class Unread(NamedTuple):
    """A format from which no table is read, and what its user can do."""

    what: str
    advice: str = "export its data as CSV, xlsx or Parquet"
    has_plugin: bool = False
    """Whether it has the signature of an installed format."""

    def error(self, name: str) -> LedgerError:
        """Returns the refusal of a file."""
        detail = f"{name} is {self.what}, which is not read as a table; {self.advice}"
        return LedgerError(Code.FILE_UNREADABLE, detail)


_UNPACK: Final = "unpack it first"
_SAVE: Final = "save it as xlsx or CSV"
_ASK: Final = "get the data as CSV or xlsx from the program that made it"
_LIST: Final = "export a list of its parts as CSV or xlsx, and import that as a register"
RDF_ADVICE: Final = "convert its classes to DTDL, and its individuals to CSV"
_ALONE: Final = "import it on its own"
_BY_BYTES: Final[dict[bytes, FileKind | Unread]] = {
    COMPOUND_START + rb"|\x09\x08[\x04-\x14]\0": FileKind.XLS,
    rb"PAR1.{0,3}[\0-\x1f\x7f-\xa0]": FileKind.PARQUET,
    rb"\x09[\0\x02\x04][\x04\x06]\0": Unread("a spreadsheet of Excel 4 or older", _SAVE),
    rb"7z\xbc\xaf": Unread("a 7z archive", _UNPACK),
    rb"Rar!\x1a": Unread("a RAR archive", _UNPACK),
    rb"\x28\xb5\x2f\xfd": Unread("compressed with zstd", _UNPACK),
    rb"\x04\x22\x4d\x18": Unread("compressed with LZ4", _UNPACK),
    rb"\x1f\x9d": Unread("compressed with Unix compress", _UNPACK),
    rb"\s*%PDF-": Unread("a PDF document", _ASK),
    rb"\{\\rtf": Unread("an RTF document", _ASK),
    rb"\x89PNG": Unread("a PNG image", _ASK),
    rb"\xff\xd8\xff": Unread("a JPEG image", _ASK),
    rb"GIF8[79]a": Unread("a GIF image", _ASK),
    rb"II\*\0|MM\0\*": Unread("a TIFF image", _ASK),
    rb"BM.{4}\0{4}": Unread("a BMP image", _ASK),
    rb"RIFF.{4}(WEBP|WAVE|AVI )|\0.{3}ftyp": Unread("an image, a sound or a video", _ASK),
    rb"MATLAB \d\.\d MAT": Unread("a MATLAB file"),
    rb"\x89HDF": Unread("HDF5 or NetCDF 4"),
    rb"\x0e\x03\x13\x01": Unread("HDF4"),
    rb"CDF[\x01\x02\x05]": Unread("NetCDF"),
    rb"GRIB.{3}[\x01\x02]": Unread("GRIB"),
    rb"SQLite format 3\0": Unread("an SQLite database"),
    rb"\0\x01\0\0Standard (Jet|ACE)": Unread("an Access database"),
    rb"[\x03\x30\x83].[\x01-\x0c][\x01-\x1f].{8}\0\0[^\n]{18}[A-Z]": Unread("a dBase table"),
    rb'"TOB[123]"': Unread("Campbell's binary TOB1, TOB2 or TOB3", "convert it to TOA5"),
    rb"TDS[mh].\0": Unread("a TDMS file of LabVIEW"),
    rb"MDF {5}\d|UnFinMF ": Unread("an ASAM MDF measurement"),
    rb"[\x0c\x0e].{7}\.FIT": Unread("a FIT recording"),
    rb"ARROW1\0": Unread("an Arrow or Feather file"),
    rb"Obj\x01": Unread("an Avro file"),
    rb"\x93NUMPY": Unread("a NumPy array"),
    rb"AC10\d\d\0": Unread("a DWG drawing", _LIST),
    rb"\x7fELF|MZ\x90\0": Unread("a program", "name a file of data"),
}
_PROLOG: Final = r"(?:<\?[^>]*+>\s*+|(?><!--.*?-->)\s*+)*+"
_BY_TEXT: Final[dict[str, FileKind | Unread]] = {
    r"(?=<).*<ifcXML": Unread("an IFC model in XML", "save it as .ifc"),
    r"ISO-10303-21;": Unread("a STEP or IFC model", _LIST),
    _PROLOG + r"<(\w+:)?Workbook\b[^>]*office:spreadsheet": FileKind.EXCEL_XML,
    _PROLOG + r"<office:document\b[^>]*opendocument\.spreadsheet": FileKind.FLAT_ODS,
    _PROLOG + r"<(!doctype\s+html|html|head|body|meta|style|table|div|h\d|br|center)[\s>]": (
        FileKind.HTML
    ),
    _PROLOG + r"<(!doctype )?rdf:RDF": Unread("RDF in XML", RDF_ADVICE),
    _PROLOG + r"<(\w+:)?EPCIS": Unread("EPCIS in XML", "convert it to EPCIS 2.0 in JSON"),
    _PROLOG + r"<\w+\s[^>]*hl7\.org/fhir": Unread("FHIR in XML", "export it as JSON"),
    _PROLOG + r"<UANodeSet": Unread("an OPC UA node set in XML", _LIST),
    r"<\?xml|<!doctype|<[\w:]++[^>]*\sxmlns|<[\w:]++[^>]*+>\s*<\w[^>]*+>.*</": Unread("XML"),
    r'\{\s*"|\[\s*\{': Unread("JSON"),
    r"MIME-Version:": Unread("a mail or a web archive (MHTML)", _SAVE),
    r"ID;P[^\n]*\n[A-Z];[A-Z][^\n]*\n.*\nC;[XY]\d": Unread("a SYLK spreadsheet", _SAVE),
    r"MSH\|\^~": Unread("an HL7 message"),
    r"UNA:\+|UNB\+UNO": Unread("an EDIFACT message, such as MSCONS"),
    r"version https://git-lfs": Unread("a pointer of Git LFS", "fetch the file with git lfs pull"),
}
_BY_MEMBER: Final[dict[str, FileKind | Unread]] = {
    "xl/workbook.bin": Unread("a binary xlsb spreadsheet", _SAVE),
    "word/document.xml": Unread("a Word document (docx)", _ASK),
    "ppt/presentation.xml": Unread("a PowerPoint presentation (pptx)", _ASK),
    "index/document.iwa": Unread("a document of Apple Numbers or Pages", _SAVE),
    "encrypted-package": Unread("a document with a password", "save it without one"),
    "aasx/aasx-origin": Unread("an AASX package", "import it on its own"),
    "xl/workbook.xml": FileKind.XLSX,
    "[content_types].xml": FileKind.XLSX,
}


def kind_of_file(path: Path, name: str) -> FileKind | Unread:
    """Returns the format of a file. Whatever has no other is taken for text.

    Raises:
        LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE, as `open_zip` does.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE), path.open("rb") as file:
        start = file.read(_START_BYTES)
    if start.startswith(ZIP_STARTS):
        return _of_zip(path, name)
    if is_tar(path, name):
        return FileKind.PACKAGE
    if is_compressed(start):
        return FileKind.COMPRESSED
    for signature, form in _BY_BYTES.items():
        if re.match(signature, start, re.DOTALL):
            return form
    if known := format_with_signature(start):
        return Unread(known.title, _ALONE, has_plugin=True)
    text = start.decode(json.detect_encoding(start), "replace").lstrip()
    forms = (
        description
        for key, description in _BY_TEXT.items()
        if re.match(key, text, re.DOTALL | re.IGNORECASE)
    )
    return next(forms, FileKind.TEXT)


def _of_zip(path: Path, name: str) -> FileKind | Unread:
    with open_zip(path, name) as package:
        names = set(package.namelist())
        # Google Sheets has written the type only into the manifest.
        typed = [name for name in ("mimetype", "META-INF/manifest.xml") if name in names]
        if typed and "content.xml" in names:
            with package.open(typed[0]) as stream:
                is_sheet = b"spreadsheet" in stream.read(_START_BYTES)
            return FileKind.ODS if is_sheet else Unread("an OpenDocument text or drawing", _ASK)
        members = {name.lower().replace("\\", "/") for name in package.namelist()}
    return next(
        (description for member, description in _BY_MEMBER.items() if member in members),
        FileKind.PACKAGE,
    )
