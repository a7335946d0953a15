"""Finds the logs of EPCIS events. They hold readings too, which no erasure of a twin reaches."""

from contextlib import aclosing

from twinledger.client.connection.warning import warn
from twinledger.client.reading import twin_requests
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.exchange.epcis.event_log import LOG_PREFIX, has_unkeyed, is_log_of
from twinledger.exchange.epcis.identifiers import has_key
from twinledger.inputs.findings import Finding
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, suppress_codes


async def logs(reads: Reads, member: str = "") -> list[Twin]:
    """Returns the twins that are named as the logs of their owners: a member's, or all."""
    request = twin_requests.listing(LOG_PREFIX + member, member, "", only_active=False, after="")
    async with aclosing(reads.summaries(request)) as summaries:
        twin_ids = {each.id async for each in summaries}
    twins = []
    for twin_id in sorted(twin_ids | {LOG_PREFIX + member} if member else twin_ids):
        with suppress_codes(Code.TWIN_NOT_FOUND):  # no list is proven to be complete
            twins.append(await reads.complete_twin(twin_id))
    return [each for each in twins if is_log_of(each.id, each.owner)]


async def warn_of_logged_events(reads: Reads, twin: Twin) -> None:
    """Warns of the private logs that may hold the values of a twin's private series."""
    if not twin.private_series or twin.id.startswith(LOG_PREFIX):
        return
    commands = [
        Step.ERASE_CONTENT.inline(twin=log.id, content_name=series.name)
        for log in await logs(reads)
        for series in log.private_series
        if any(each.present_readers for each in series.bindings)
        and (has_key(twin.id) or has_unkeyed(log.id, series.name))
    ]
    if commands:
        text = (
            f"readings of {twin.name} that came as EPCIS events stay readable in those events. A"
            f" log's owner can unshare or erase all its events: {', '.join(commands[:3])}"
            + (", and more." if commands[3:] else ".")
        )
        warn([Finding("STILL_STORED", text, twin=twin.id)], may_raise=False)
