"""Errors about models, and about writes that do not fit one."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import DENIED, EXISTS, INVALID, MISSING, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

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
        f"Check the id and its version with {Step.LIST_MODELS}, or register the model first. In a"
        " shell, put the id in quotes. A twin whose model does not begin with dtmi: is not"
        " checked.",
        MISSING,
    ),
    Code.MODEL_REQUIRED: Entry(
        "The members have agreed that every new twin has a registered model",
        f"Give one as the twin's model (--model); {Step.LIST_MODELS} names them.",
        STATE,
    ),
    Code.NAMESPACE_DENIED: Entry(
        "Your member may not register a model under this id",
        "Try again once the members have voted for a grant, or let the id begin with dtmi: and your"
        " member's name, as in dtmi:maker:Pump;1.",
        DENIED,
    ),
    Code.MODEL_VIOLATION: Entry(
        "This does not fit the twin's model",
        f"Write what the model allows, which {Step.SHOW_MODEL} lists, or move the twin"
        " to a model that allows this.",
        INVALID,
    ),
    Code.MODEL_UNRELATED: Entry(
        "The twin cannot move to this model, because other twins may rely on what it is",
        "Choose a model that is or extends some version of the one that is named. Or create a new"
        " twin, and retire this one with that as its successor.",
        STATE,
    ),
    Code.TWIN_DOES_NOT_FIT: Entry(
        "The twin does not fit the new model",
        "Set, delete or unrelate what is named, as a part of the migration.",
        STATE,
    ),
    Code.MIGRATION_OUTDATED: Entry(
        "The migration does not describe the twin as it is now",
        "Read the twin and migrate again. If its properties keep coming and going, stop the"
        " writer for a moment.",
        STATE,
    ),
}
