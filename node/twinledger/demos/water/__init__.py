"""Demo water: four companies agree on a day of a real water network, and lose their leader midway.

A utility, a maintenance firm, a sensor maker and a regulator run a node each. Every element of the
network Net3 becomes a twin. A day of EPANET's results is streamed in as readings, each transaction
signed by the gateway that took them. Halfway through, the leader is killed with SIGKILL and later
restarted. Then the clients' receipts are compared with the blocks that all four nodes serve. The
demo never touches a node's data or memory: it sees what any member sees.

Read in this order: ``network`` and ``hydraulics`` (the input), ``gateways`` and ``scenario`` (the
transactions), ``chain`` and ``tally`` (the counting), ``consortium``, ``delivery``, ``outage``,
``reading_back`` and ``service`` (the steps), ``run`` (all of them), then ``result`` and ``report``.
"""
