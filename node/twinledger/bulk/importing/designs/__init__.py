"""Imports a whole building model, of IFC or Brick, as a design that later files revise.

A design has a twin of its own, whose index lists its elements. Each element names the one design
that may change it: the first that brought it. An element that a revision lacks is marked as
removed and not retired, since a retirement is final and the next revision may have it again. It
stays while another design has it.

Read in this order: ``index`` (the design's twin), ``choosing`` (which design a file revises),
``ownership`` (which elements it may change), ``links`` (their relationships), ``revision`` (the
outcome and its writes), ``summary`` (that in words), ``doubts`` (whether the file may be old or
incomplete), ``attachment`` (the file itself) and ``steps`` (the calls of the planner).
"""
