"""Private series in the SDK.

``transport`` has the calls that carry segments and seals, and ``reading/`` reads samples.

For writing, read in this order: ``privacy`` (the options), ``courier`` (the loop), ``write_terms``
with ``trusted`` (what a writer knows, and from whom), ``choosing`` (whose readers count),
``sorting`` (the checks of each sample), ``binding`` and ``committing``. ``single`` serves one
command or request, and ``corrections`` sends those.
"""
