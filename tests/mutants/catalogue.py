"""Small wrong edits of the consensus core, each of them a bug that somebody has shipped or could.

`scripts/mutants` applies them one at a time to a copy and shows which test kills each; all must
die. A mutant whose `old` text is not found exactly once is out of date, which is a failure too.
README.md explains the labels, such as S1.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Mutant:
    """One edit: in `file` of the core, `old` becomes `new`."""

    name: str
    file: str
    old: str
    new: str


MUTANTS = (
    # What must be durable before it is said (S1, S2, L5, L6).
    Mutant(
        "vote-not-persisted",
        "raft.py",
        "        hard_state = core.hard_state if core.unsaved else None\n",
        "        hard_state = HardState(core.term, None) if core.unsaved else None\n",
    ),
    Mutant(
        "term-not-persisted",
        "raft.py",
        "        hard_state = core.hard_state if core.unsaved else None\n",
        "        hard_state = HardState(Term(0), core.vote) if core.unsaved else None\n",
    ),
    Mutant(
        "promises-leave-before-the-sync",
        "core.py",
        "        (self.outbox.after_sync if waits else self.outbox.messages).append(message)",
        "        self.outbox.messages.append(message)",
    ),
    Mutant(
        "repeated-promise-does-not-wait-for-the-write-under-way",
        "core.py",
        "waits = self.outbox.tickets or self.unsaved or",
        "waits = self.unsaved or",
    ),
    Mutant(
        "own-vote-counted-before-the-sync",
        "transitions/election.py",
        "    roles.become_candidate(core, pre_votes)\n",
        "    roles.become_candidate(core, pre_votes)\n    own_vote_durable(core, core.term)\n",
    ),
    Mutant(
        "candidate-asks-before-its-own-sync",
        "transitions/election.py",
        "        core.send_after_sync(\n            VoteRequest(",
        "        core.send(\n            VoteRequest(",
    ),
    Mutant(
        "leader-counts-itself-before-its-sync",
        "transitions/committing.py",
        "match[core.node] = core.log.stable",
        "match[core.node] = core.log.last_index",
    ),
    Mutant(
        "superseded-write-counts",
        "transitions/following.py",
        "        core.outbox.supersede(entries[0].index)\n",
        "",
    ),
    Mutant(
        "applied-before-it-is-durable",
        "log.py",
        "        return min(self.commit, self.stable)",
        "        return self.commit",
    ),
    Mutant(
        "truncation-not-told-to-the-driver",
        "log.py",
        "        if from_index <= self.taken:\n",
        "        if from_index < self.applied:\n",
    ),
    # Elections (S3, E2 to E5).
    Mutant(
        "two-votes-in-a-term",
        "transitions/election.py",
        "    free = core.vote is None and (follows or core.leader is None)\n",
        "    free = core.leader is None\n    core.vote = None\n",
    ),
    Mutant(
        "vote-survives-into-the-next-term",
        "transitions/roles.py",
        "    core.term = proof.term\n    core.vote = None\n",
        "    core.term = proof.term\n",
    ),
    Mutant(
        "no-up-to-date-check",
        "transitions/election.py",
        "    return (request.last_term, request.last_index) >= ours",
        "    return True",
    ),
    Mutant(
        "up-to-date-by-length-alone",
        "transitions/election.py",
        "    return (request.last_term, request.last_index) >= ours",
        "    return request.last_index >= core.log.last_index",
    ),
    Mutant(
        "no-stickiness",
        "transitions/stepping.py",
        "            return Reason.LEADER_ALIVE\n",
        "            return None\n",
    ),
    Mutant(
        "stickiness-stops-transfers",
        "transitions/stepping.py",
        "        if election.is_sticky(core) and not proof_checks.is_successor(core, message):\n",
        "        if election.is_sticky(core):\n",
    ),
    Mutant(
        "leader-never-checks-its-quorum",
        "transitions/heartbeats.py",
        "    if not quorum_active(core):",
        "    if False:",
    ),
    Mutant(
        "stale-leader-is-not-told",
        "transitions/stepping.py",
        "        core.send(StaleTerm(core.node, message.sender, core.term, core.proof))",
        "        pass",
    ),
    Mutant(
        "past-terms-are-heard",
        "transitions/stepping.py",
        "        return Reason.PAST_TERM\n",
        "        return None\n",
    ),
    Mutant(
        "removed-voter-never-campaigns",
        "transitions/election.py",
        "any(configuration.is_voter(node) for _, configuration in core.configurations)",
        "core.configuration.is_voter(node)",
    ),
    Mutant(
        "learner-campaigns",
        "transitions/election.py",
        "    return _may_vote(core, core.node) and core.offered is None",
        "    return core.offered is None",
    ),
    # Mandates (E9).
    Mutant(
        "term-taken-without-a-proof",
        "transitions/stepping.py",
        "not same_term or not proof_checks.is_valid(core, message.sender, proof):",
        "not same_term:",
    ),
    Mutant(
        "proof-of-another-term",
        "transitions/stepping.py",
        "if proof is None or not same_term or",
        "if proof is None or",
    ),
    Mutant(
        "signatures-unchecked",
        "transitions/proof_checks.py",
        " for node, signature in proof.signatures if verify(node, signed, signature)}",
        " for node, signature in proof.signatures}",
    ),
    Mutant(
        "leader-followed-without-votes",
        "transitions/following.py",
        "if core.elected != sender and not _accept_votes(core, sender, votes):",
        "if False:",
    ),
    Mutant(
        "consents-taken-for-votes",
        "transitions/following.py",
        "    if votes is None or not votes.elected:\n",
        "    if votes is None:\n",
    ),
    Mutant(
        "votes-for-another-leader",
        "transitions/following.py",
        "    if (votes.candidate, votes.term) != (sender, core.term):\n",
        "    if votes.term != core.term:\n",
    ),
    Mutant(
        "vote-without-pre_votes",
        "transitions/election.py",
        "(proof is None or not _allows_campaign(core, proof, request))",
        "proof is None",
    ),
    Mutant(
        "forged-vote-counts",
        "transitions/election.py",
        "    if response.granted and not core.signatures.verify(",
        "    if False and not core.signatures.verify(",
    ),
    Mutant(
        "anybody-orders-a-successor",
        "transitions/proof_checks.py",
        "    if core.signatures.verify(core.leader, signed, request.transfer_signature):\n",
        "    if True:\n",
    ),
    Mutant(
        "order-of-an-unknown-leader-held-against-its-successor",
        "transitions/proof_checks.py",
        " or request.term != core.term + 1:",
        ":",
    ),
    Mutant(
        "two-signers-are-always-enough",
        "transitions/proof_checks.py",
        " or silent <= _BEHIND_AFTER:",
        ":",
    ),
    Mutant(
        "one-signer-is-enough-for-a-laggard",
        "transitions/proof_checks.py",
        "    return len(owners) > liars",
        "    return len(owners) >= liars",
    ),
    Mutant(
        "laggard-follows-nobody-new",
        "transitions/proof_checks.py",
        "    if few and not _suffice_when_behind(core, signers, elected=proof.elected):",
        "    if few:",
    ),
    Mutant(
        "a-laggard-convinces-itself",
        "transitions/proof_checks.py",
        "    if not core.settings.follow_few:\n",
        "    if False:\n",
    ),
    Mutant(
        "few-consents-are-enough-for-a-vote",
        "transitions/proof_checks.py",
        "        if not elected:\n",
        "        if False:\n",
    ),
    Mutant(
        "newcomer-elects-itself",
        "transitions/proof_checks.py",
        " and bool(known) and ",
        " and ",
    ),
    Mutant(
        "votes-forgotten-at-a-restart",
        "transitions/following.py",
        "core.proof, core.unsaved = votes, True",
        "core.proof = votes",
    ),
    Mutant(
        "votes-of-dead-keys-never-renewed",
        "raft.py",
        "                election.renew_votes(core)\n",
        "                pass\n",
    ),
    Mutant(
        "votes-not-renewed-for-new-voters",
        "transitions/election.py",
        "    same_voters = core.configuration is core.asked_configuration\n",
        "    same_voters = True\n",
    ),
    Mutant(
        "votes-that-are-needed-never-made-up-for",
        "transitions/election.py",
        "        _transfer_if_vote_needed(core, response.sender)\n",
        "        pass\n",
    ),
    Mutant(
        "forgeries-are-checked-without-end",
        "transitions/proof_checks.py",
        "    core.unchecked_until[sender] = core.now + core.election_ticks",
        "    pass",
    ),
    Mutant(
        "votes-shown-once-only",
        "transitions/heartbeats.py",
        "progress.answered and progress.silent_ticks <= 2 * core.settings.heartbeat_ticks",
        "progress.answered",
    ),
    Mutant(
        "proof-not-persisted",
        "core.py",
        'self.proof.encode() if self.proof else b""',
        'b""',
    ),
    Mutant(
        "one-term-behind-is-not-told",
        "transitions/stepping.py",
        "(message.term != core.term or isinstance(message, PreVoteRequest)):",
        "message.term != core.term:",
    ),
    Mutant(
        "term-gets-no-chance",
        "transitions/roles.py",
        "    core.sticky_until = core.now + core.election_ticks // 2\n",
        "",
    ),
    Mutant(
        "next-term-begins-with-the-present-one",
        "transitions/stepping.py",
        "        return reason or Reason.LEADER_ALIVE  #",
        "        return reason  #",
    ),
    Mutant(
        "others-get-no-turn",
        "transitions/election.py",
        "    granted = _up_to_date(core, request) and not _is_backed_off(core, request.sender)\n",
        "    granted = _up_to_date(core, request)\n",
    ),
    Mutant(
        "vote-asked-for-again-holds-up-elections",
        "transitions/roles.py",
        "        core.election_elapsed = 0\n        _start_backoff(core, candidate)\n",
        "    core.election_elapsed = 0\n    _start_backoff(core, candidate)\n",
    ),
    Mutant(
        "who-votes-twice-is-not-named",
        "transitions/following.py",
        "proof_checks.double_voters(core, sender, core.proof, votes)",
        "set()",
    ),
    # Candidates who ask at once, and distance (E11).
    Mutant(
        "nobody-stands-back",
        "transitions/election.py",
        "        core.yielded.add(request.sender)\n        roles.become_follower(core, None)\n",
        "        pass\n",
    ),
    Mutant(
        "stands-back-for-ever",
        "transitions/election.py",
        " and better and request.sender not in core.yielded:",
        " and better:",
    ),
    Mutant(
        "stands-back-once-in-a-lifetime",
        "transitions/following.py",
        "    core.yielded.clear()\n",
        "",
    ),
    Mutant(
        "distance-means-nothing",
        "transitions/latency.py",
        "3 * max(nearest, default=0) // 2",
        "0",
    ),
    Mutant(
        "who-answers-late-holds-up-elections",
        "transitions/latency.py",
        "min(max(least, 3 * max(nearest, default=0) // 2), max_ticks(core))",
        "max(least, 3 * max(nearest, default=0) // 2)",
    ),
    Mutant(
        "distance-of-the-leader-counts",
        "transitions/latency.py",
        "if node != core.last_leader",
        "if True",
    ),
    Mutant(
        "nothing-takes-more-than-an-election-timeout",
        "transitions/latency.py",
        "core.election_ticks + round_trips * core.round_trips.get(node, 0)",
        "core.election_ticks",
    ),
    # Broken streams and second rounds (E8).
    Mutant(
        "anyones-broken-stream-ends-the-leader",
        "raft.py",
        "        if self._core.role is FOLLOWER and self._core.leader == peer:\n",
        "        if self._core.role is FOLLOWER:\n",
    ),
    Mutant(
        "broken-stream-ends-ones-own-leadership",
        "raft.py",
        "        if self._core.role is FOLLOWER and self._core.leader == peer:\n",
        "        if self._core.leader == peer:\n",
    ),
    Mutant(
        "broken-stream-means-nothing",
        "raft.py",
        "            election.leader_disconnected(self._core)\n",
        "            pass\n",
    ),
    Mutant(
        "broken-stream-leaves-others-loyal",
        "transitions/election.py",
        "    roles.shorten_timeout(core)\n    core.sticky_until = core.now\n",
        "    roles.shorten_timeout(core)\n",
    ),
    Mutant(
        "pre-candidate-waits-for-a-whole-timeout",
        "transitions/roles.py",
        "    core.leader = None\n    _reset(core)\n    shorten_timeout(core)\n",
        "    core.leader = None\n    _reset(core)\n",
    ),
    Mutant(
        "loser-waits-for-a-whole-timeout",
        "transitions/election.py",
        "        roles.become_follower(core, None)\n        roles.shorten_timeout(core)\n",
        "        roles.become_follower(core, None)\n",
    ),
    # Quorums (CCF 1, M5).
    Mutant(
        "quorum-off-by-one",
        "quorum.py",
        "    return voters // 2 + 1",
        "    return max(1, voters // 2)",
    ),
    Mutant(
        "votes-tallied-over-the-union",
        "transitions/election.py",
        "quorum.joint_vote(configuration.voters, configuration.outgoing, answers)",
        "quorum.majority_vote(\n"
        "        sorted({*configuration.voters, *configuration.outgoing}), answers\n    )",
    ),
    Mutant(
        "commit-counted-over-the-union",
        "transitions/committing.py",
        "quorum.joint_reached(configuration.voters, configuration.outgoing, match)",
        "quorum.majority_reached(\n"
        "        sorted({*configuration.voters, *configuration.outgoing}), match\n    )",
    ),
    Mutant(
        "learners-count-for-commitment",
        "transitions/committing.py",
        "quorum.joint_reached(configuration.voters, configuration.outgoing, match)",
        "quorum.joint_reached(configuration.members, configuration.outgoing, match)",
    ),
    # Replication (S4 to S10, CCF 2 to 5).
    Mutant(
        "figure-8-commit",
        "transitions/committing.py",
        "    if reached > core.log.commit and core.log.term(reached) == core.term:",
        "    if reached > core.log.commit:",
    ),
    Mutant(
        "no-empty-entry-on-election",
        "transitions/election.py",
        '    appending.append_own(core, BLOCK, b"")\n',
        "",
    ),
    Mutant(
        "previous-term-unchecked",
        "log.py",
        "        return self.term(index) == term and self.hash(index) == content",
        "        return self.term(index) is not None",
    ),
    Mutant(
        "previous-content-unchecked",
        "log.py",
        "        return self.term(index) == term and self.hash(index) == content",
        "        return self.term(index) == term",
    ),
    Mutant(
        "always-truncate",
        "transitions/following.py",
        "    position = core.log.first_conflict(message.entries)\n",
        "    position = 0\n",
    ),
    Mutant(
        "committed-entries-are-rewritten",
        "transitions/following.py",
        "    if new and new[0].index <= core.log.commit:\n",
        "    if False:\n",
    ),
    Mutant(
        "early-append-cuts-off-what-follows",
        "transitions/following.py",
        "    if core.leader == message.sender:\n        committing",
        "    if core.log.commit <= end < core.log.last_index:\n"
        "        core.log.truncate(Index(end + 1))\n"
        "    if core.leader == message.sender:\n        committing",
    ),
    Mutant(
        "acknowledgement-past-the-message",
        "transitions/following.py",
        "        acknowledge(core, end)\n",
        "        acknowledge(core, core.log.last_index)\n",
    ),
    Mutant(
        "commit-past-the-message",
        "transitions/following.py",
        "        committing.raise_to(core, min(message.commit, end))\n",
        "        committing.raise_to(core, min(message.commit, core.log.last_index))\n",
    ),
    Mutant(
        "refusal-advances-match",
        "transitions/replication.py",
        "    progress.reject(message.previous_index, may_match)",
        "    progress.reject(message.previous_index, may_match)\n"
        "    progress.match = max(progress.match, min(may_match, core.log.last_index))\n"
        "    committing.advance(core)",
    ),
    Mutant(
        "refusal-ignores-the-hint",
        "progress.py",
        "            lower = min(previous_index, Index(may_match + 1))",
        "            lower = previous_index",
    ),
    Mutant(
        "match-goes-back",
        "progress.py",
        "        if index < self.match or (",
        "        if (",
    ),
    Mutant(
        "heartbeat-names-all-of-the-commit-index",
        "transitions/heartbeats.py",
        "    commit = min(core.log.commit, progress.match)",
        "    commit = core.log.commit",
    ),
    Mutant(
        "loss-is-never-noticed",
        "transitions/replication.py",
        "    progress.nudge = stuck and progress.state is REPLICATE",
        "    progress.nudge = False",
    ),
    Mutant(
        "window-is-never-full",
        "progress.py",
        "return len(self._sent) >= self._max_messages or self._bytes >= self._max_bytes",
        "return False",
    ),
    Mutant(
        "uncommitted-without-bound",
        "transitions/appending.py",
        "    return not core.uncommitted or total <= core.settings.max_uncommitted_bytes",
        "    return True",
    ),
    Mutant(
        "leader-fills-the-logs-of-others",
        "transitions/following.py",
        "if core.uncommitted_bytes > 2 * core.settings.max_uncommitted_bytes + _SLACK_BYTES:",
        "if False:",
    ),
    Mutant(
        "pages-to-apply-overlap",
        "log.py",
        "        return self.applying == self.applied and",
        "        return",
    ),
    Mutant(
        "leader-spins-while-a-follower-waits",
        "progress.py",
        "            self.next = Index(index + 1)\n            self.paused = not advanced",
        "            self.become_replicate()",
    ),
    # Membership (M1 to M8, CCF 6, governed membership).
    Mutant(
        "configuration-in-force-when-committed",
        "core.py",
        "        return self.configurations[-1][1]",
        "        return self.configurations[0][1]",
    ),
    Mutant(
        "the-2015-bug",
        "transitions/membership.py",
        "    if not core.committed_in_own_term:\n        raise LeaderNotReady",
        "    if False:\n        raise LeaderNotReady",
    ),
    Mutant(
        "two-pending-changes",
        "transitions/membership.py",
        "    if pending(core) or core.configuration.joint:",
        "    if core.configuration.joint:",
    ),
    Mutant(
        "truncation-keeps-the-configuration",
        "transitions/following.py",
        "        membership.forget_truncated(core)\n",
        "",
    ),
    Mutant(
        "restart-forgets-the-configuration-in-the-log",
        "raft.py",
        "        membership.read_from_log(self._core)\n",
        "",
    ),
    Mutant(
        "swap-without-a-joint-configuration",
        "changes.py",
        "    if len(set(current.voters) ^ set(voters)) > 1:\n",
        "    if False:\n",
    ),
    Mutant(
        "newcomer-votes-before-it-has-learnt",
        "transitions/membership.py",
        "        if not core.configuration.is_voter(node) and not caught_up:",
        "        if False:",
    ),
    Mutant(
        "removed-id-returns",
        "transitions/membership.py",
        "        if node in core.configuration.removed:",
        "        if False:",
    ),
    Mutant(
        "removed-ids-are-kept-for-ever",
        "configuration.py",
        "return (*self.removed, *sorted(gone))[-MAX_REMOVED:]",
        "return (*self.removed, *sorted(gone))",
    ),
    Mutant(
        "newest-removed-ids-are-forgotten",
        "configuration.py",
        "return (*self.removed, *sorted(gone))[-MAX_REMOVED:]",
        "return (*self.removed, *sorted(gone))[:MAX_REMOVED]",
    ),
    Mutant(
        "removed-leader-stays",
        "transitions/membership.py",
        "        if not core.configuration.is_voter(core.node):\n            _step_down(core)\n",
        "",
    ),
    Mutant(
        "removed-node-retires-too-early",
        "transitions/membership.py",
        "    members = {node for _, config in core.configurations for node in config.members}",
        "    members = {*core.configuration.members}",
    ),
    Mutant(
        "joint-configuration-is-never-left",
        "transitions/membership.py",
        "    if core.committed_in_own_term:\n        target",
        "    if False:\n        target",
    ),
    Mutant(
        "commit-index-not-stored-with-the-entry",
        "raft.py",
        "return Persist(sequence, hard_state, truncate_from, entries, core.log.commit, after_sync)",
        "return Persist(sequence, hard_state, truncate_from, entries, START, after_sync)",
    ),
    Mutant(
        "warrant-unchecked-by-followers",
        "transitions/membership.py",
        "    if target.warrant > core.log.commit:\n        return Verdict.WAIT\n",
        "",
    ),
    Mutant(
        "unlawful-step-taken-by-followers",
        "transitions/membership.py",
        " or not changes.is_step(current, target):",
        ":",
    ),
    Mutant(
        "driver-is-not-asked-by-followers",
        "transitions/membership.py",
        "    return core.verdict(current, target)\n",
        "    return Verdict.ACCEPT\n",
    ),
    Mutant(
        "stale-entry-committed-before-a-configuration-is-judged",
        "transitions/following.py",
        "min(message.commit, Index(entry.index - 1))",
        "min(message.commit, core.log.last_index)",
    ),
    Mutant(
        "refused-leader-is-still-followed",
        "transitions/following.py",
        "        roles.refuse_leader(core, message.sender)\n",
        "",
    ),
    # Transfer, reads, snapshots (E6, R1 to R3, L11).
    Mutant(
        "transfer-before-the-target-caught-up",
        "transitions/transfer.py",
        "core.peers[target].match == core.log.last_index",
        "core.peers[target].match <= core.log.last_index",
    ),
    Mutant(
        "proposals-during-a-transfer",
        "raft.py",
        "        if self._core.transferee is not None:\n",
        "        if False:\n",
    ),
    Mutant(
        "read-served-without-a-round",
        "transitions/reads.py",
        "    while rounds and rounds[0].number <= _acknowledged_round(core):",
        "    while rounds:",
    ),
    Mutant(
        "read-confirmed-by-an-old-round",
        "transitions/reads.py",
        "    reads.round += 1\n",
        "    reads.round = 1\n",
    ),
    Mutant(
        "read-before-a-commit-in-the-own-term",
        "transitions/reads.py",
        "    if not (reads.waiting and core.committed_in_own_term):",
        "    if not reads.waiting:",
    ),
    Mutant(
        "stale-snapshot-installed",
        "transitions/snapshots.py",
        "    if offer.snapshot.index > core.log.commit and offer != core.offered and not older:",
        "    if offer != core.offered:",
    ),
    Mutant(
        "snapshot-installed-over-acknowledged-entries",
        "transitions/following.py",
        "        withdraw_reached_offer(core)\n",
        "",
    ),
    Mutant(
        "snapshot-without-its-configuration",
        "transitions/snapshots.py",
        "    core.configurations = [(snapshot.index, snapshot.configuration)]\n",
        "    core.configurations = [(snapshot.index, core.configurations[0][1])]\n",
    ),
    Mutant(
        "snapshot-installed-while-a-page-is-applied",
        "transitions/snapshots.py",
        "    idle = core.log.applying == core.log.applied\n",
        "    idle = True\n",
    ),
    # Garbage.
    Mutant(
        "entry-hashes-unchecked",
        "transitions/validation.py",
        "        if content != entry.hash:\n",
        "        if False:\n",
    ),
    Mutant(
        "impossible-acknowledgement-believed",
        "transitions/replication.py",
        "    if message.index > core.log.last_index:\n",
        "    if False:\n",
    ),
)
