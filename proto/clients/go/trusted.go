package twinledger

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// trustedAnswer asks a question that decides whether a recipient gets a sample. It returns the answer
// of the own member's node, or else that of so many members that one of them is honest.
//
// Public samples must get through a single node, though, so the recipient's lone word can count.
func trustedAnswer[T comparable](ctx context.Context, l *Ledger, recipient *node, try attempt[T]) (none T, _ error) {
	enough, votes := l.enoughMembers(), map[T][]*node{}
	var own, spared []*node
	others := []*node{recipient}
	for _, n := range l.nodes {
		switch {
		case n == recipient:
		case !hasPassed(&n.sparedUntil):
			spared = append(spared, n)
		case n.isOwn() && own == nil:
			own = append(own, n)
		default:
			others = append(others, n)
		}
	}
	var lone reply[T]
	first := min(enough, len(others))
	groups := [][]*node{own, others[:first], others[first:], spared}
	for i, group := range groups {
		if i == len(groups)-1 && len(votes) <= 1 && l.takesLoneWord(recipient, votes[lone.answer]) {
			if lone.err == nil {
				l.warnOfLoneWord(votes[lone.answer])
				l.demoteSpared()
			}
			return lone.answer, cmp.Or(lone.err, ctx.Err())
		}
		for _, r := range askAtOnce(ctx, l, group, recipient, try) {
			if r.node == recipient {
				lone = r
			}
			if r.err == nil {
				if votes[r.answer] = append(votes[r.answer], r.node); r.node.isOwn() || countMembers(votes[r.answer]) >= enough {
					return r.answer, nil
				}
			} else if asError(r.err).final {
				return none, r.err
			}
		}
	}
	return none, cmp.Or[error](lone.err, errorf(ErrConnectionLost, "too few members' nodes agree on who may get "+
		"the samples; this client needs your member's node, or those of several others"))
}

// enoughMembers returns how many other members must agree, however few the profile names.
func (l *Ledger) enoughMembers() int {
	return needed(max(2, countMembers(l.nodes), int(l.membersWithNodes.Load())))
}

// noteMembers counts the members that have nodes by the own member's word. Another's only causes a
// warning, or one false claim could stop all writes. The own one's does too: a restart forgets it.
func (l *Ledger) noteMembers(n *node, members []*pb.Member) {
	count := 0
	for _, member := range members {
		count += min(1, len(member.Nodes))
	}
	if n.hasCounted.Store(true); n.isOwn() {
		l.membersWithNodes.Store(int64(count))
	}
	if needed(count) > max(2, needed(countMembers(l.nodes))) {
		l.profileWarning.Do(func() {
			slog.Warn(fmt.Sprintf("twinledger: the profile names %d of the %d members that have nodes, says %s. "+
				"Too few could then confirm which series are private. Get a new profile from your member's node.",
				countMembers(l.nodes), count, n.member))
		})
	}
}

// takesLoneWord reports whether too few agreeing nodes are enough. They are if nobody has ever told of
// protocol 3, or if only the recipient's member has, and no other answers. Refusing would then protect
// nothing: that member could have denied the protocol from the start.
func (l *Ledger) takesLoneWord(recipient *node, agreeing []*node) bool {
	reporters := l.reporters()
	isAlone := countMembers(slices.Concat(reporters, agreeing, []*node{recipient})) == 1
	return !l.expectsProtocol3 && (len(reporters) == 0 || isAlone)
}

// warnOfLoneWord warns once, also if the agreeing nodes deny protocol 3, or that others have nodes:
// that could be their lie.
func (l *Ledger) warnOfLoneWord(agreeing []*node) {
	l.loneWordWarning.Do(func() {
		var members []string
		for _, n := range agreeing {
			members = append(members, n.member)
		}
		slices.Sort(members)
		who := strings.Join(slices.Compact(members), " and ") + " say"
		if countMembers(agreeing) == 1 {
			who += "s"
		}
		slog.Warn("twinledger: only " + who + " which series are private, and could lie to get " +
			"their samples. Reach your member's node, or set TWINLEDGER_EXPECT_PROTOCOL_3=1 to refuse such writes.")
	})
}

// hasProtocol3At reports whether a node has told of protocol 3, or that is more than one other member's claim.
func (l *Ledger) hasProtocol3At(n *node) bool {
	reporters := l.reporters()
	return n.hasProtocol3.Load() || l.expectsProtocol3 ||
		countMembers(reporters) > 1 || slices.ContainsFunc(reporters, (*node).isOwn)
}

type reply[T any] struct {
	node   *node
	answer T
	err    error
}

// askAtOnce asks each node a question, and for the protocol. It spares those that fail.
func askAtOnce[T any](ctx context.Context, l *Ledger, nodes []*node, recipient *node, try attempt[T]) []reply[T] {
	replies := make([]reply[T], len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		patience := min(lateAfter, l.timeout/5)
		if n == recipient || !hasPassed(&n.sparedUntil) {
			patience = 2 * lateAfter
		} else if n.isOwn() {
			patience = lateAfter / 2
		}
		asking.Go(func() { l.learnProtocol(ctx, n, patience) })
		asking.Go(func() {
			limited, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			answer, err := try(limited, n)
			if replies[i] = (reply[T]{n, answer, err}); err == nil {
				n.sparedUntil.Store(0)
			} else if ctx.Err() == nil && !asError(err).final {
				n.spare()
			}
		})
	}
	asking.Wait()
	return replies
}

// learnProtocol notes protocol 3 and the number of members, if a node reports them in time.
func (l *Ledger) learnProtocol(ctx context.Context, n *node, patience time.Duration) {
	if !l.hasProtocol3At(n) || !n.hasCounted.Load() {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		l.consortium(ctx, n)
	}
}

func (n *node) spare() { n.sparedUntil.Store(time.Now().Add(15 * time.Second).UnixMicro()) }

// demoteSpared keeps the next write from starting at the silent nodes that made a recipient look late.
func (l *Ledger) demoteSpared() {
	for _, n := range l.nodes {
		if !hasPassed(&n.sparedUntil) {
			l.demote(n)
		}
	}
}

// ownNode returns a node of the own member that has not just failed to answer, or nil.
func (l *Ledger) ownNode() *node {
	return l.first(func(n *node) bool { return n.isOwn() && hasPassed(&n.sparedUntil) })
}
