"""Errors about models, and about writes that do not fit one."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import EXISTS, INVALID, MISSING, Entry

MODELS: dict[Code, Entry] = {
    Code.MODEL_INVALID: Entry(
        "The model is not valid",
        "Correct the part that is named, and register the model again.",
        INVALID,
    ),
    Code.MODEL_TOO_LARGE: Entry(
        "The model is too large",
        "Shorten its enums or descriptions, or describe the thing as several related twins.",
        INVALID,
    ),
    Code.MODEL_EXISTS: Entry(
        "A model with this id is registered already, and models never change",
        "Register your changes under a new version, such as ;2 in place of ;1.",
        EXISTS,
    ),
    Code.MODEL_NOT_FOUND: Entry(
        "No model with this id is registered",
        "Check the id and its version, or register the model first. A twin whose model does not"
        " begin with dtmi: is not checked.",
        MISSING,
    ),
    Code.MODEL_VIOLATION: Entry(
        "This does not fit the twin's model",
        "Write what the model allows, or move the twin to a model that allows this.",
        INVALID,
    ),
}
