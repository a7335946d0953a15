"""The routes of the plain writes. Each turns its request into one action of the signer."""

from http import HTTPStatus
from time import time_ns
from typing import Final
from urllib.parse import quote

from fastapi import Response

from twinledger.client import operations
from twinledger.client.internal.writing import HandOverRequest
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.escapes import escape_path, escape_relationship, escape_twin_id
from twinledger.core.ledger.json_form import refuse
from twinledger.portal.api.responses import BYTES
from twinledger.portal.api.writing import bodies, declaring
from twinledger.portal.api.writing.answers import answer, run
from twinledger.portal.api.writing.bodies import time_us_of
from twinledger.portal.api.writing.declaring import write_route
from twinledger.portal.api.writing.requests import IF_MATCH, Write
from twinledger.portal.signing import actions
from twinledger.portal.signing.actions import Action, agreements, custody, patches, twins
from twinledger.portal.signing.actions.merging import patch_of
from twinledger.portal.web.principals import mirror_of

router: Final = declaring.router

_OF_A_CHANGE: Final = (IF_MATCH, "observed_at", "allow_implausible", "ask")
_HASH: Final = "5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef"
_DAY_S: Final = 86_400
_VERSION_MAX: Final = 2**32 - 1


async def _change(write: Write, action: Action) -> Response:
    return answer(await run(write, action, write.twin_id))


@write_route(
    "POST /twins",
    bodies.NewTwin,
    {"id": "pump-7", "model": "Pump", "reported": {"flow": 12.5}},
    options=["observed_at", "allow_implausible"],
    status=HTTPStatus.CREATED,
)
async def create_twin(write: Write, body: bodies.NewTwin) -> Response:
    """Creates a twin that your member owns. Add private values by a patch with `readers`."""
    twin_id = escape_twin_id(body.id)
    values = await write.built(patch_of, body.reported, body.desired)
    action = patches.create(twin_id, body.model, values, observed_at=write.observed_at)
    return answer(await run(write, action, twin_id), f"/twins/{twin_id}")


@write_route(
    "PATCH /twins/{twin}",
    bodies.TwinPatch,
    {"reported": {"flow": 13.0, "site": {"town": "Aalen"}}},
    options=[*_OF_A_CHANGE, "readers", "public"],
)
async def patch_twin(write: Write, body: bodies.TwinPatch) -> Response:
    """Changes a twin's `reported` and `desired` by a JSON Merge Patch (RFC 7396), all or nothing.

    A private property stays private, also after it was erased, and a patch cannot remove it. On a
    twin that has private data, a new property needs `readers` or `public`.
    """
    patch = patches.MergePatch(
        write.signer.lookups,
        write.twin_id,
        await write.built(patch_of, body.reported, body.desired),
        write.subjects("readers"),
        write.expected_version,
        write.observed_at,
    )
    return await _change(write, patch.action())


@write_route(
    "POST /twins/{twin}/relationships",
    bodies.NewRelationship,
    {"name": "feeds", "target": "tank-1"},
    options=_OF_A_CHANGE,
)
async def relate_twins(write: Write, body: bodies.NewRelationship) -> Response:
    """Adds a relationship from this twin to another."""
    action = twins.relate(
        write.twin_id,
        escape_relationship(body.name),
        body.target,
        body.properties,
        expected_version=write.expected_version,
        observed_at=write.observed_at,
    )
    return await _change(write, action)


@write_route("DELETE /twins/{twin}/relationships/{name}/{target:path}", options=_OF_A_CHANGE)
async def unrelate_twins(write: Write, _body: bytes) -> Response:
    """Removes a relationship."""
    path = write.request.path_params
    operation = operations.unrelate(
        write.twin_id,
        path["name"],
        path["target"],
        expected_version=write.expected_version,
        observed_at=write.observed_at,
    )
    return await _change(write, actions.submit(operation))


@write_route(
    "POST /twins/{twin}/samples/{path:path}",
    tuple[bodies.NewSample, ...],
    [{"time": "2025-01-01T08:00Z", "value": 12.5}],
    options=[
        IF_MATCH,
        "ask",
        "readers",
        "keep",
        "copies",
        "public",
        "allow_commands",
        "allow_implausible",
        "ignore_rules",
    ],
)
async def record_samples(write: Write, body: tuple[bodies.NewSample, ...]) -> Response:
    """Records one sample of a series, or a list of them in one transaction.

    With `readers` the series becomes private. A private series stays so without them.
    """
    return await _change(write, await write.built(_recording, write, body))


def _recording(write: Write, body: tuple[bodies.NewSample, ...]) -> Action:
    times_us = [time_us_of("time", sample.time, sample.time_us) for sample in body]
    if not body or (None in times_us and len(body) > 1):
        refuse("", "a list needs at least one sample, and of several each needs its time")
    samples = [
        (time_ns() // 1000 if time_us is None else time_us, sample.value)
        for time_us, sample in zip(times_us, body, strict=True)
    ]
    by_series = {escape_path(write.request.path_params["path"]): samples}
    return twins.record(
        write.twin_id, by_series, expected_version=write.expected_version, privacy=write.privacy
    )


@write_route(
    "POST /twins/{twin}/corrections",
    bodies.NewCorrection,
    {"series": "flow", "time": "2025-01-01T08:00Z", "value": 12.0, "reason": "misread"},
    options=["ask", "public", "allow_commands", "allow_implausible"],
)
async def correct_sample(write: Write, body: bodies.NewCorrection) -> Response:
    """Gives a recorded sample another value, or withdraws it."""
    time_us = time_us_of("time", body.time, body.time_us)
    if time_us is None:
        refuse("time", "it is missing")
    if body.withdrawn == (body.value is not None):
        refuse("", 'give either a value or "withdrawn": true')
    action = twins.correct(
        write.twin_id,
        body.series,
        time_us,
        body.value,
        reason=body.reason,
        old=body.old,
        withdrawn=body.withdrawn,
    )
    return await _change(write, action)


@write_route(
    "POST /twins/{twin}/commands",
    bodies.NewCommand,
    {"name": "start", "value": 1450},
    options=["ask", "allow_implausible"],
)
async def send_command(write: Write, body: bodies.NewCommand) -> Response:
    """Sends a request to the twin's devices. Their answer will be among the twin's `commands`."""
    if not 0 < body.within_seconds <= _DAY_S:
        refuse("within_seconds", f"expected 1 to {_DAY_S}")
    action = twins.command(
        write.twin_id, body.name, body.value, within_seconds=body.within_seconds, device=body.device
    )
    return await _change(write, action)


@write_route(
    "PUT /twins/{twin}/files/{name:path}",
    bytes,
    options=[IF_MATCH, "readers"],
    status=HTTPStatus.CREATED,
)
async def attach_file(write: Write, body: bytes) -> Response:
    """Attaches a file, or a new version of one. Only its readers get it, but all see its name."""
    name = escape_path(write.request.path_params["name"])
    action = twins.attach(
        write.twin_id,
        body,
        name=name,
        media_type="" if write.media_type == BYTES else write.media_type,
        readers=write.subjects("readers") or (),
        expected_version=write.expected_version,
    )
    written = await run(write, action, write.twin_id)
    return answer(written, f"/twins/{write.twin_id}/files/{quote(name)}")


@write_route(
    "POST /twins/{twin}/transfer",
    bodies.NewOwner,
    {"new_owner": "recycler", "reason": "sold"},
    options=[IF_MATCH],
    status=HTTPStatus.ACCEPTED,
)
async def offer_twin(write: Write, body: bodies.NewOwner) -> Response:
    """Asks another member to approve becoming the twin's owner, with the rules that follow it."""
    action = twins.transfer(
        write.twin_id,
        body.new_owner,
        expected_version=write.expected_version,
        keep_custody=body.keep_custody,
    )
    return await _change(write, actions.ask_approval(action, body.reason))


@write_route(
    "POST /twins/{twin}/hand-over",
    bodies.NewCustodian,
    {"receiver": "carrier", "with_parts": True, "note": "dock 3"},
    status=HTTPStatus.ACCEPTED,
)
async def hand_twin_over(write: Write, body: bodies.NewCustodian) -> Response:
    """Asks another member to accept a thing that yours has. Its owner stays. It needs protocol 3.

    After a report the owner can do so in the custodian's place. To itself, that takes effect at
    once.
    """
    time_us = time_us_of("time", body.time, body.time_us)
    link = body.relationship
    request = HandOverRequest(
        twin_id=write.twin_id,
        receiver=body.receiver,
        at=time_us,
        note=body.note,
        with_parts=body.with_parts,
        relationship=escape_relationship(link),
    )
    photo = body.photo and escape_path(body.photo)
    return await _change(write, custody.hand_over(write.actor.identity, request, photo))


@write_route(
    "POST /twins/{twin}/custody-reports",
    bodies.NewReport,
    {"lost": True, "reason": "not on the truck"},
)
async def report_custodian(write: Write, body: bodies.NewReport) -> Response:
    """Records, as the owner, that the custodian has lost the thing or does not answer."""
    time_us = time_us_of("time", body.time, body.time_us)
    action = custody.report(write.twin_id, body.reason, lost=body.lost, at=time_us)
    return await _change(write, action)


@write_route(
    "POST /twins/{twin}/alarms/close",
    bodies.AlarmsToClose,
    {"name": "leak", "through_version": 4, "reason": "sealed"},
    options=["ask"],
)
async def close_alarms(write: Write, body: bodies.AlarmsToClose) -> Response:
    """Closes the twin's alarms of one name."""
    closing = body.name, body.through_version, body.reason
    seen_us = bodies.time_us_of("seen_at", None, body.seen_at_us)
    if seen_us == 0:  # not 503, because repeating this request could never succeed
        refuse("seen_at_us", "the mirror was still checking the twin, so list the alarms again")
    seen_at = None if seen_us is None else Timestamp(seen_us)
    return await _change(write, agreements.close_alarm(write.twin_id, *closing, seen_at))


@write_route("POST /approvals/{number}/approve", bodies.Approving, {"hash": _HASH})
async def approve(write: Write, body: bodies.Approving) -> Response:
    """Approves what you have read. The last approval that is needed executes it."""
    action = agreements.approve(
        mirror_of(write.request),
        write.number,
        body.hash,
        seen=body.seen,
        reservation=body.reservation,
    )
    return answer(await run(write, action))


@write_route("POST /approvals/{number}/decline", bodies.Declining, {"reason": "too worn"})
async def decline(write: Write, body: bodies.Declining) -> Response:
    """Declines an approval for your party, for good."""
    return answer(await run(write, agreements.decline(write.number, body.reason)))


@write_route("POST /proposals/{number}/vote", bodies.NewVote, {"plan": _HASH, "approve": True})
async def vote(write: Write, body: bodies.NewVote) -> Response:
    """Casts your member's vote on the plan that you have read."""
    return answer(await run(write, agreements.vote(write.number, body.plan, approves=body.approve)))


@write_route(
    "POST /rules/{member}/{name}/accept",
    bodies.Accepting,
    {"version": 1},
    options=["ask", "ignore_rules"],
)
async def accept_rule(write: Write, body: bodies.Accepting) -> Response:
    """Binds your member's twins by a version of a rule."""
    if not 0 < body.version <= _VERSION_MAX:
        refuse("version", f"expected 1 to {_VERSION_MAX}")
    path = write.request.path_params
    version = f"{path['member']}/{path['name']}@{body.version}"
    action = agreements.accept_rule(version, grant_writes=body.grant_writes)
    return answer(await run(write, action))
