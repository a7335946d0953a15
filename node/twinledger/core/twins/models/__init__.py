"""Models: the types of twins, and the checks of what is written to a twin that has one.

A `Model` message is checked by itself (`read_model`), then compiled with the models that it names
into one table (`compile_model`). The state holds both. A write reads only the table of its twin's
model (`model_of`) and searches it in place, so there is no cache to miss (docs/design/twins.md).

Read in this order: ``table`` (the compiled form), ``definition`` (a model by itself), ``compiling``
(with its parents and components), ``checking`` (names and values), ``standard`` (the schemas that
DTDL defines), ``records`` (models in the state) and ``relationships`` (the types of their
properties). ``describing`` is for people only, ``naming`` finds the model of a short name, and
``family`` finds a model's subtypes and later versions for questions.
"""

from twinledger.core.twins.models.checking import (
    CommandTypes,
    CompiledModel,
    RelationshipRule,
    ValueType,
)
from twinledger.core.twins.models.compiling import compile_model
from twinledger.core.twins.models.definition import Definition, read_model
from twinledger.core.twins.models.records import (
    ModelRecord,
    find_model,
    load_model,
    model_key,
    model_of,
)

__all__ = [
    "CommandTypes",
    "CompiledModel",
    "Definition",
    "ModelRecord",
    "RelationshipRule",
    "ValueType",
    "compile_model",
    "find_model",
    "load_model",
    "model_key",
    "model_of",
    "read_model",
]
