"""The story `patient`: vitals for the clinic and the insurer only, consent that ends, erasure.

``story`` tells it, and ``recording`` derives the vitals from a real pulse wave.
"""
