"""A message to people, and the process that `services` sends it in."""

import asyncio
import json
import re
from dataclasses import asdict, dataclass
from typing import Final

from pydantic import TypeAdapter

from twinledger.core.ledger.untrusted import printable
from twinledger.mirror import children
from twinledger.portal.webhooks.failures import Failure, Outcome, cause_of
from twinledger.portal.webhooks.settings import Hook

DEADLINE_S = 60
"""The time for a whole message, to all of its recipients."""
_LENGTH_MAX: Final = 900
_MARKUP: Final = re.compile(r"\.(?=[^\W\d_]{2}|\d+\.\d)|:(?=//)|@|<|\]|=(?=\?)|\{(?=\{)")
"""The signs from which readers' programs make links, mentions, encoded words or dates."""
_OUTCOME: Final = TypeAdapter(Outcome)


@dataclass(frozen=True, slots=True)
class Note:
    """A message to people. Make it with `of`."""

    subject: str
    sentence: str
    link: str

    @classmethod
    def of(cls, subject: str, sentence: str, link: str) -> "Note":
        """Builds a note from texts that users can influence, such as a twin id `evil.example`."""
        return cls(_inert(subject), _inert(sentence), link)


def _inert(text: str) -> str:
    """Returns a text on one line, with an invisible character after each sign of markup."""
    return _MARKUP.sub("\\g<0>\N{ZERO WIDTH NON-JOINER}", printable(text, _LENGTH_MAX))


async def send(hook: Hook, note: Note, recipients: tuple[str, ...]) -> Outcome:
    """Sends a message; if it is a mail, to these of the webhook's recipients."""
    order = {"url": hook.url, "proxy": hook.entry.proxy, "authority": hook.authority}
    message = {"note": asdict(note), "recipients": recipients, "seconds": DEADLINE_S + 1}
    line = json.dumps(order | message)
    arguments = ("-m", "twinledger.portal.webhooks.services")
    try:
        async with (
            children.running(f"webhook {hook.entry.name}", arguments, niceness=0) as child,
            asyncio.timeout(DEADLINE_S),
        ):
            child.writer.write(f"{line}\n".encode())
            return _OUTCOME.validate_json(await child.reader.readline())
    except TimeoutError:
        reason = f"did not answer within {DEADLINE_S} s"
    except (OSError, ValueError) as error:
        reason = f"was not asked, since the sending process failed: {cause_of(error)}"
    return Outcome(Failure(reason), is_delivered=False, deferred=recipients)
