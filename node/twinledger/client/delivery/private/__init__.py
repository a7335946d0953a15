"""Sends the samples of private series, by the terms that ``sending.write_terms`` has read.

Read in this order: ``courier`` (the loop), ``choosing`` (whose readers count), ``sorting`` (the
checks of each sample), ``binding`` and ``committing``. ``single`` serves one command or request,
and ``corrections`` sends those. ``oversights`` finds a series that is public by mistake, and
``repeats`` warns of a time that is taken.
"""
