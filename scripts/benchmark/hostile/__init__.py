"""Measures the cost of the worst permitted input to a node.

Read in this order: main, blocks (the slowest blocks) with filling and protocol_2, loop (the slowest
calls) with its two programs, held_node and crowd.
"""
