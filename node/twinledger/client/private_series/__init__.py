"""Private series in the SDK.

``transport`` has the calls that carry segments and seals, and ``reading/`` reads samples.
``privacy`` has a writer's options; ``delivery.private`` writes.
"""
