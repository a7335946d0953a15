"""The commands `twinledger model`.

They read files, call the DTDL parser or the SDK, and print the results. They decide nothing about
models, and only the command line imports them.

Read in this order: ``group``, ``checking``, ``registry``.
"""
