"""The story `patient`: vitals for the clinic and the insurer only, consent that ends, erasure.

``story`` tells it, and ``recording`` is the monitor: it reports a real pulse wave as FHIR.
"""
