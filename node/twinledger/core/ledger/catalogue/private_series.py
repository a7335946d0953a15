"""Errors about private series, their segments and their seals."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import INVALID, STATE, Entry

PRIVATE_SERIES: dict[Code, Entry] = {
    Code.SERIES_IS_PRIVATE: Entry(
        "The series is private",
        "Only its readers see its samples, and it takes no public ones. To read it, ask its owner."
        " To write it, use the command line, the Python SDK or REST.",
        STATE,
    ),
    Code.SERIES_NOT_BOUND: Entry(
        "The series has no readers for that time",
        "Check its name. If the twin was sold or the series erased, its owner names readers again.",
        STATE,
    ),
    Code.SERIES_ERASED: Entry(
        "That period of the private series was erased or has expired",
        "It cannot be brought back, and takes no late samples. The twin's history says who erased"
        " it and when.",
        STATE,
    ),
    Code.COLLECTION_CHANGED: Entry(
        "The readers, rights or model of a private series changed while it was written",
        "Nothing was changed. Send the samples, or the change of readers, again.",
        STATE,
    ),
    Code.BAD_SEGMENT: Entry(
        "The segment of private samples is not allowed",
        "Its samples count in no figure. Ask its author to mend the program that wrote it, and to"
        " send them again.",
        INVALID,
    ),
    Code.BAD_SEAL: Entry(
        "The seal does not fit the day's segments and seals",
        "Another seal may have come first. A mirror reads the day again by itself.",
        STATE,
    ),
}
