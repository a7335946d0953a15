"""A gateway that may be killed. It prints each number whose readings the outbox has taken."""

import asyncio
import sys

from twinledger.connectors import Outbox, Reading
from twinledger.devnet.layout import Layout

START_US = 1_704_067_200_000_000
STEP_US = 600_000_000
TWINS = ["kept", "unshared", "erased"]


def value_of(twin, number):
    return f"secret-{twin}-{number}"


async def run(devnet, file, count):
    layout = Layout.load(devnet)
    options = {"readers": ["member:maker"], "max_age_seconds": 0.1}
    async with Outbox(file, profile=layout.profile, identity=layout.identity(), **options) as box:
        first = box.mark("next") or 0
        for number in range(first, first + int(count)):
            time_us = START_US + number * STEP_US
            readings = [Reading(it, "state", time_us, value_of(it, number)) for it in TWINS]
            await box.put(readings, {"next": number + 1})
            print(number, flush=True)
            if number % 3 == 0:
                await box.flush()
        await box.flush()


if __name__ == "__main__":
    asyncio.run(run(*sys.argv[1:]))
