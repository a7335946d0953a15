package twinledger

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// trustedAnswer asks a question that decides whether a recipient gets a sample. It returns the answer
// of the own member's node, or else that of so many members that one of them is honest.
//
// A ledger before protocol 3 must stay usable through a single node. So the recipient's answer counts
// if too few others give one, and nobody has ever told this client of that protocol.
func trustedAnswer[T comparable](ctx context.Context, l *Ledger, recipient *node, try attempt[T]) (none T, _ error) {
	enough, votes := max(2, needed(countMembers(l.nodes))), map[T][]*node{}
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
		if i == len(groups)-1 && !l.hasProtocol3.Load() {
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

// learnProtocol notes protocol 3, if a node reports it in time.
func (l *Ledger) learnProtocol(ctx context.Context, n *node, patience time.Duration) {
	if !l.hasProtocol3.Load() {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		l.consortium(ctx, n)
	}
}

func (n *node) spare() { n.sparedUntil.Store(time.Now().Add(15 * time.Second).UnixMicro()) }

// ownNode returns a node of the own member that has not just failed to answer, or nil.
func (l *Ledger) ownNode() *node {
	return l.first(func(n *node) bool { return n.isOwn() && hasPassed(&n.sparedUntil) })
}
