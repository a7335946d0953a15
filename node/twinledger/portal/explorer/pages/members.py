"""The members with their nodes and identities, and the proposals on which they vote."""

from dataclasses import asdict
from functools import partial
from itertools import starmap
from typing import Final, NamedTuple

from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.plan import Quorums
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium, Member
from twinledger.core.consortium.nodes import Node
from twinledger.core.ledger.roles import VOTERS
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording import phrases
from twinledger.core.proofs.wording.proposals import meaning, setting_value
from twinledger.mirror.reading import chain, consortium
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.chain import BlockSummary
from twinledger.mirror.reading.consortium import ProposalDetail
from twinledger.mirror.reading.overview import CERTIFICATE_ALARM_US
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, words
from twinledger.portal.explorer.acting import advice, wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.signing.actions import agreements
from twinledger.portal.web.principals import can_sign

_PAGE: Final = 25
_DELEGATES_MAX: Final = 5
_REASON_MAX: Final = 160


def _expiry_us(node: Node) -> int:
    return max((certificate.valid_until_us for certificate in node.certificates), default=0)


def _is_away(visit: Visit, node: Node) -> bool:
    status = visit.node_status
    return status is not None and any(
        peer.node_id == node.node_id and not peer.connected for peer in status.peers
    )


def _node_remarks(visit: Visit, node: Node) -> str:
    status = visit.node_status
    now_us = words.now_us()
    remarks = {
        ", leads": status is not None and status.leader_id == node.node_id,
        ", does not answer": _is_away(visit, node),
        ", is still joining": not node.voter,
        ", its key is disqualified": node.disqualified,
    }
    text = "".join(remark for remark, applies in remarks.items() if applies)
    if node.certificates and _expiry_us(node) < now_us + CERTIFICATE_ALARM_US:
        verb = "ends" if _expiry_us(node) > now_us else "ended"
        text += f", certificate {verb} {words.age(_expiry_us(node), now_us)}"
    return text


def _signature(visit: Visit, member: Member, newest: BlockSummary) -> None:
    if any(
        n.certificates and _expiry_us(n) < words.now_us() + CERTIFICATE_ALARM_US
        for n in member.nodes
    ):
        elements.badge("renew", "attention")
    if away := any(_is_away(visit, node) for node in member.nodes):
        elements.badge("away", "attention")
    if member.name in newest.certified_by:
        elements.badge("signed", "proven")
    elif not away:  # a certificate is complete with a quorum, so this is no fault
        elements.badge("not needed").set(title="Enough others had signed first")


class _Members(NamedTuple):
    agreed: Consortium
    newest: BlockSummary
    identities: Page[IdentityRecord]
    protocol: Protocol
    delegates: dict[str, list[str]]


def _members(view: View, name: str | None, after: str | None) -> _Members:
    agreed = consortium.current(view)
    protocol = consortium.protocol(view)
    identities = consortium.identities(view, member=name, limit=_PAGE, after=after)
    delegates: dict[str, list[str]] = {
        member.name: consortium.delegates(view, member.name, _DELEGATES_MAX + 1)
        for member in agreed.members
    }
    return _Members(agreed, chain.block(view, view.height), identities, protocol, delegates)


def _protocol_text(protocol: Protocol, height: int) -> str:
    text = f"The ledger runs under protocol {protocol.at(height + 1)}"
    if protocol.activation_height > height + 1:
        text += f", and from block {protocol.activation_height:,} on under {protocol.version}"
    return f"{text}."


async def show_members(visit: Visit) -> None:
    """Fills the page of all members."""
    chosen = visit.parameter("member") or None
    listed = await visit.ask(_members, chosen, visit.parameter("after") or None)
    agreed, newest, identities, protocol, delegates = listed
    needed = Quorums.of(agreed).certifying
    subtitle = f"A block is certified once {needed} of the {len(agreed.members)} have signed it."
    with frame.heading("Members", f"{subtitle} {_protocol_text(protocol, newest.height)}").actions:
        elements.link("Votes", "/proposals", "button")
    with elements.line(classes="cards"):
        for member in agreed.members:
            _member(visit, member, newest, delegates.get(member.name, []))
    with elements.card(f"Identities of {chosen or 'all members'}", "people, programs and devices"):
        for identity in identities.items:
            with elements.line(classes="entry"):
                elements.line(words.authors([identity.identity]), "grows")
                if identity.revoked or not identity.valid_at(words.now_us()):
                    elements.badge("revoked" if identity.revoked else "not valid now", "attention")
                elements.text(identity.role.name.lower(), "quiet")
        if not identities.items:
            elements.empty("There are none.")
    sentences.more(visit, identities.next, "More identities", "First page")


def _member(visit: Visit, member: Member, newest: BlockSummary, delegates: list[str]) -> None:
    with elements.card():
        with elements.line(classes="card-head"):
            with elements.line(classes="beside"):
                Tag("h2", "title", member.name)
                _signature(visit, member, newest)
            with elements.note().classes("beside"):
                elements.link("Twins", elements.address("/twins", {"owner": member.name}))
                elements.link("Identities", visit.address(member=member.name, after=None))
        for node in member.nodes:
            rows = {
                "node": f"{node.node_id}{_node_remarks(visit, node)}",
                "address": node.client_address,
            }
            if node.certificates:
                rows["certificate until"] = words.day(_expiry_us(node))
            elements.facts(rows)
        elements.facts({"admins": phrases.listing(admin.name for admin in member.admins)})
        if delegates:
            named = [delegate.partition("/")[2] for delegate in delegates]
            named[_DELEGATES_MAX:] = ["others"] if named[_DELEGATES_MAX:] else []
            elements.facts({"delegates, who also vote": phrases.listing(named)})


def title_of(change: Change) -> str:
    """Returns a change in a few words."""
    match change:
        case AdmitMember(join_file):
            return f"Admit {JoinFile.parse(join_file).member.name}"
        case RemoveMember(member):
            return f"Remove {member}"
        case ChangeRules():
            first, *others = meaning(change) or ["No setting changes."]
            more = f" (and {phrases.plural(len(others), 'more setting')})" if others else ""
            return first.removesuffix(".") + more
        case ChangeProtocol(version, height):
            return f"Apply protocol version {version} from block {height:,} on"
        case GrantNamespaces(namespaces, member):
            right = f"the right to register models under {phrases.listing(namespaces)}"
            return f"Give {member} {right}" if member else f"Take back {right}"
        case ReleaseSignOffs(member):
            return f"Let sign-offs be changed without {member}"


def further_meaning(detail: ProposalDetail) -> list[str]:
    """Returns the sentences of its meaning, unless its title is the only one."""
    is_setting = isinstance(detail.proposal.change, ChangeRules)
    return [] if is_setting and not detail.meaning[1:] else [*detail.meaning]


def _status(detail: ProposalDetail) -> None:
    elements.badge(detail.status, "attention" if detail.status == "open" else "")


async def show_proposals(visit: Visit) -> None:
    """Fills the list of proposals."""
    after = visit.parameter("after") or None
    page = await visit.ask(consortium.proposals, limit=_PAGE, after=after)
    frame.heading("Votes", "The members vote on who belongs to the ledger, and on its settings.")
    with elements.card():
        if not page.items:
            advice = "An admin of any member can propose to admit a company or to change a setting."
            elements.empty("Nobody has proposed anything yet.", advice)
        for detail in sorted(
            page.items, key=lambda proposal_detail: proposal_detail.status != "open"
        ):
            proposal = detail.proposal
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    elements.link(
                        title_of(proposal.change), f"/proposals/{proposal.number}", "name"
                    )
                    if proposal.reason:
                        elements.line(f"“{shortened(proposal.reason, _REASON_MAX)}”", "note exact")
                    until = f"; open until {words.moment(proposal.expires_at_us)}"
                    by = f"By {words.authors([proposal.proposer])}; {votes_text(proposal)}"
                    elements.note(by + until if detail.status == "open" else by)
                _status(detail)
    sentences.more(visit, page.next, "Older", "Newest")


def votes_text(proposal: Proposal) -> str:
    """Returns `2 for, 0 against`."""
    return f"{proposal.approvals} for, {len(proposal.votes) - proposal.approvals} against"


def _proposal(view: View, number: int) -> tuple[ProposalDetail, Consortium, IdentityRecord]:
    return consortium.proposal(view, number), consortium.current(view), view.reader


async def show_proposal(visit: Visit) -> None:
    """Fills the page of one proposal with its plan and its votes, and keeps it up to date."""
    number = visit.number("proposal") or 0
    answer = await visit.ask(_proposal, number)
    region = Region(
        "the proposal", lambda: visit.ask(_proposal, number), lambda loaded: _page(visit, *loaded)
    )
    region.draw(answer)
    visit.follow(region.keep_up)


def _page(visit: Visit, detail: ProposalDetail, agreed: Consortium, reader: IdentityRecord) -> None:
    proposal = detail.proposal
    subtitle = f"Proposed by {words.authors([proposal.proposer])}."
    heading = frame.heading(title_of(proposal.change), subtitle, above="Votes")
    with heading.badges:
        _status(detail)
    if detail.obstacle:
        elements.alarm("As things stand it cannot pass.", detail.obstacle)
    if detail.status == "ground moved":
        reason = "Something that its plan depends on has changed. It must be proposed again."
        elements.alarm("It can no longer pass.", reason)
    with frame.columns() as (wide, narrow):
        with wide:
            with elements.card("What it means"), elements.line(classes="stack close"):
                for sentence in detail.meaning:
                    Tag("p", text=sentence)
            if proposal.reason:
                with elements.card("Reason", "in the proposer's words"):
                    elements.line(proposal.reason, "exact")
            if detail.status == "open":
                _own_vote(visit, detail, reader)
            _plan(detail)
            _heights(proposal)
        with narrow:
            _votes(detail, agreed)


def _own_vote(visit: Visit, detail: ProposalDetail, reader: IdentityRecord) -> None:
    with elements.card(f"The vote of {reader.member}"):
        if (vote := detail.proposal.votes.get(reader.member)) is not None:
            elements.line(f"It has voted {'for' if vote else 'against'} this proposal.", "quiet")
        elif reader.role not in VOTERS:
            elements.line("Only its admins and delegates can vote.", "quiet")
        elif reason := advice.why_no_buttons(visit):
            elements.line(reason, "quiet")
        else:
            vote_buttons(visit, detail)


def vote_buttons(visit: Visit, detail: ProposalDetail) -> None:
    """Adds the buttons that vote on this plan, if the mirror signs for this visit."""
    proposal = detail.proposal

    def details() -> None:
        # Nobody can check a newcomer by its name alone.
        terms = proposed_terms(proposal.change) if isinstance(proposal.change, AdmitMember) else {}
        sentences = [f"{title_of(proposal.change)}.", *further_meaning(detail)]
        wording.add_rows([*map(wording.Row, sentences), *starmap(wording.Row, terms.items())])
        if proposal.reason:
            wording.add_reason(proposal.reason, proposal.proposer)
        elements.line("A company has one vote, and cannot take it back.")

    async def vote(verb: str, *, approves: bool) -> None:
        action = agreements.vote(proposal.number, proposal.plan, approves=approves)
        title = f"{verb} this proposal?"
        exact = partial(elements.facts, proposed_terms(proposal.change))
        await confirm(visit, title, action, verb=f"{verb} it", details=details, folded=exact)

    if can_sign(visit.request):
        with elements.line(classes="beside"):
            elements.button("Vote for…", partial(vote, "Vote for", approves=True), "button primary")
            elements.button("Vote against…", partial(vote, "Vote against", approves=False))


def _heights(proposal: Proposal) -> None:
    with elements.details("Its number, blocks and hash"), elements.card():
        elements.facts({"number": str(proposal.number)})
        for label, height in (("made", proposal.height), ("decided", proposal.decided_height)):
            if height:
                with elements.fact(f"{label} in"):
                    elements.block_link(height)
        elements.note("The hash of the plan, which a vote names:")
        Tag("pre", text=proposal.plan.hex())


def _votes(detail: ProposalDetail, agreed: Consortium) -> None:
    votes, needed = detail.proposal.votes, ""
    voters = set(votes)
    if detail.plan:
        voters |= {member.name for member in agreed.members}
        needed = f"{detail.plan.approvals_needed} must approve"
    with elements.card("Votes", needed):
        labels = {True: "for", False: "against", None: "has not voted"}
        elements.facts({name: labels[votes.get(name)] for name in sorted(voters)})
        if not detail.proposal.decided_height:
            elements.facts({"open until": words.moment(detail.proposal.expires_at_us)})


def _plan(detail: ProposalDetail) -> None:
    with elements.card("Plan", "what changes if it passes" if detail.plan else ""):
        if detail.plan is None:
            elements.facts(proposed_terms(detail.proposal.change))
            with elements.line(classes="entry quiet"):
                passed = detail.status == "passed"
                elements.text("This took effect." if passed else "None of this took effect.")
            return
        before = _terms(detail.plan.before)
        after = _terms(detail.plan.after)
        changed = [name for name in before | after if before.get(name) != after.get(name)]
        if not changed:
            elements.line("The members, their settings and their limits stay as they are.")
            return
        with elements.table(("", "Now", "Afterwards")) as cell:
            for name in changed:
                cell().classes("quiet").write(name)
                cell().write(before.get(name, "nobody"))
                cell().classes("name").write(after.get(name, "nobody"))


def proposed_terms(change: Change) -> dict[str, str]:
    """Returns what a change asks for. The mirror does not keep the terms that it replaced."""
    match change:
        case AdmitMember(join_file):
            member = JoinFile.parse(join_file).member
            return {
                "new member": member.name,
                "its admins": phrases.listing(admin.name for admin in member.admins),
                **{f"its node {node.node_id}": node.client_address for node in member.nodes},
            }
        case RemoveMember(name):
            return {"member to remove": name}
        case ChangeRules(rules, limits):
            return _settings(dict((*rules, *limits)))
        case ChangeProtocol(version, height):
            return {"protocol version": str(version), "from block": f"{height:,}"}
        case GrantNamespaces(namespaces, holder):
            return {f"models under {namespace}": holder or "nobody" for namespace in namespaces}
        case ReleaseSignOffs(member):
            return {f"changing a sign-off needs {member}": "no"}


def _terms(agreed: Consortium) -> dict[str, str]:
    quorums = Quorums.of(agreed)
    numbers = asdict(agreed.rules) | asdict(agreed.limits)
    return {
        "members": ", ".join(member.name for member in agreed.members),
        "nodes needed to order": f"{quorums.ordering} of {len(quorums.nodes)}",
        "signatures needed to certify": f"{quorums.certifying} of {len(quorums.nodes)}",
        **_settings(numbers),
        **{f"models under {namespace}": member for namespace, member in agreed.namespaces},
    }


def _settings(numbers: dict[str, int]) -> dict[str, str]:
    return {
        name.removesuffix("_us").replace("_", " "): setting_value(name, number)
        for name, number in numbers.items()
    }
