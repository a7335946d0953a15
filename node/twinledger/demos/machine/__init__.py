"""The failing machine: real readings by MQTT, a rule, an anomaly score, and a passport.

Read in this order: ``story``, ``readings`` (the published data), ``plant`` (the broker and the
connector), and ``detector`` (the anomaly score). The page is docs/stories/machine.md.
"""
