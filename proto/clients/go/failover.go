package twinledger

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"
)

// Every request can be repeated safely: a read changes nothing, and submitting a transaction again
// returns its first receipt. A node may lie, so a refusal is final only if enough members give it,
// or if no other node can be asked.

const (
	attemptTimeout = 10 * time.Second // a node may be cut off from the others without knowing it yet
	lateAfter      = 2 * time.Second  // then a second node is asked in parallel
)

// An attempt makes a request at one node. It must return soon after its context ends.
type attempt[T any] = func(context.Context, *node) (T, error)

// ask tries node after node until one answers or the time is up. No attempt outlives it.
func ask[T any](ctx context.Context, l *Ledger, try attempt[T]) (T, error) {
	return askPatiently(ctx, l, func(*node) bool { return true }, func() bool { return false }, try)
}

// askPatiently is ask for attempts that may watch for a late node themselves, as those on a stream do.
// Preferred nodes come before the others.
func askPatiently[T any](
	ctx context.Context, l *Ledger, isPreferred func(*node) bool, isPatient func() bool, try attempt[T],
) (none T, _ error) {
	type result struct {
		node   *node
		answer T
		err    error
	}
	f, results := &failures{ledger: l}, make(chan result, 2)
	var running []*node
	tries, cancel := context.WithTimeout(ctx, l.timeout)
	defer func() {
		cancel()
		for range running {
			<-results
		}
	}()
	start := func(n *node, timeout time.Duration) {
		ctx, cancel := context.WithTimeout(tries, timeout)
		defer cancel()
		answer, err := try(ctx, n)
		results <- result{n, answer, err}
	}
	for due, isLate := time.After(0), false; tries.Err() == nil; {
		select {
		case <-tries.Done():
		case r := <-results:
			running = slices.DeleteFunc(running, func(n *node) bool { return n == r.node })
			if r.err == nil {
				f.overrule("")
				return r.answer, nil
			} else if tries.Err() != nil {
				return none, f.giveUp(ctx, append(running, r.node))
			}
			pause, err := f.note(r.node, asError(r.err))
			if err != nil {
				return none, err
			}
			due, isLate = time.After(pause), false
		case <-due:
			for i := 0; isLate && i < len(running); i++ {
				l.demote(running[i])
			}
			timeout := attemptTimeout
			if due, isLate = time.After(lateAfter), true; isPatient() {
				due, timeout = nil, l.timeout
			}
			if n := f.next(running, isPreferred); n == nil && len(running) == 0 {
				return none, f.best()
			} else if n != nil && len(running) < cap(results) {
				running = append(running, n)
				go start(n, timeout)
			}
		}
	}
	return none, f.giveUp(ctx, running)
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(duration):
		return true
	}
}

// failures collects the failures of one request.
type failures struct {
	ledger    *Ledger
	refusals  []refusal
	undecided []*node // they were busy or gave no answer
	busy      []*node
	silent    []*node // they gave no answer after another had refused
	badTLS    []*node
	last      *Error // the most informative failure that is no refusal
	count     int
}

type refusal struct {
	node *node
	*Error
}

// next returns the node to ask in addition to the running ones, or nil.
func (f *failures) next(running []*node, isPreferred func(*node) bool) *node {
	isLeft := func(n *node) bool {
		return !slices.Contains(running, n) && !slices.Contains(f.silent, n) && !f.hasRefused(n)
	}
	if preferred := f.ledger.first(func(n *node) bool { return isLeft(n) && isPreferred(n) }); preferred != nil {
		return preferred
	}
	return f.ledger.first(isLeft)
}

func (f *failures) hasRefused(n *node) bool {
	return slices.ContainsFunc(f.refusals, func(r refusal) bool { return r.node == n })
}

// note records a failure. It returns the pause before the next attempt, or the error that ends the request.
func (f *failures) note(n *node, failure *Error) (time.Duration, error) {
	l := f.ledger
	switch {
	case l.open.Err() != nil:
		return 0, errClosed
	case failure.final:
		return 0, failure
	case !failure.noAnswer() && !failure.refusedForNow():
		f.refusals = append(f.refusals, refusal{n, failure})
		// With only one member, all its nodes are asked, since one may be behind.
		if l.needed > 1 && countMembers(f.agreeing(failure)) >= l.needed {
			f.overrule(failure.Code)
			return 0, failure
		}
		return 0, nil
	case failure.refusedForNow():
		f.busy = including(f.busy, n)
	case len(f.refusals) > 0: // a caller should not wait for nodes that are down to learn of its own error
		f.silent = including(f.silent, n)
	case failure.Code == ErrCertificateMismatch || failure.Code == ErrTLSMissing:
		if f.badTLS, f.last = including(f.badTLS, n), failure; len(f.badTLS) == len(l.nodes) {
			return 0, failure
		}
	}
	if f.last == nil || failure.verdict != unreached {
		f.last = failure
	}
	f.undecided = including(f.undecided, n)
	l.demote(n)
	if f.count++; failure.RetryAfter > 0 {
		return min(failure.RetryAfter, time.Second), nil // it applies to that node only
	} else if f.count%len(l.nodes) != 0 {
		return 0, nil
	}
	// Pause after each round. Jitter keeps clients that lost the same node from retrying in step.
	longest := min(25*time.Millisecond<<min(f.count/len(l.nodes), 16), time.Second)
	return longest/2 + rand.N(longest/2), nil
}

func including(nodes []*node, n *node) []*node {
	if slices.Contains(nodes, n) {
		return nodes
	}
	return append(nodes, n)
}

// agreeing returns the nodes that gave this refusal. Refusing a transaction differs from its outcome.
func (f *failures) agreeing(failure *Error) (nodes []*node) {
	for _, r := range f.refusals {
		if r.Code == failure.Code && (r.verdict == noEffect) == (failure.verdict == noEffect) {
			nodes = append(nodes, r.node)
		}
	}
	return nodes
}

// overrule demotes the nodes that refused what others answered, or refused with another code.
func (f *failures) overrule(code Code) {
	for _, r := range f.refusals {
		if r.Code != code && r.Code != ErrPruned && r.Code != ErrTransactionNotFound {
			f.ledger.demote(r.node)
		}
	}
}

// best returns the refusal to report if no other node can be asked: the one that got furthest, and
// then the one of the most members.
func (f *failures) best() *Error {
	depth := func(r refusal) int {
		if r.verdict == noEffect {
			return 2
		} else if r.Code == ErrTokenExpired || r.Code == ErrTokenRefused {
			return 0
		}
		return 1
	}
	best := slices.MaxFunc(f.refusals, func(a, b refusal) int {
		return cmp.Or(depth(a)-depth(b), countMembers(f.agreeing(a.Error))-countMembers(f.agreeing(b.Error)))
	})
	agreeing := f.agreeing(best.Error)
	disagrees := func(n *node) bool { return !slices.Contains(agreeing, n) }
	if best.verdict == noEffect && slices.ContainsFunc(f.undecided, disagrees) {
		// A silent or busy node may have the transaction, or get it from a liar later.
		return errorf(best.Code, "%s; no other node confirms the word of %v", best.Detail, agreeing)
	} else if best.notAccepted() && slices.ContainsFunc(f.busy, func(n *node) bool { return !f.hasRefused(n) }) {
		return best.with(unconfirmed)
	}
	return best.Error
}

// giveUp returns the error for a request whose time is up, or whose caller has cancelled it.
func (f *failures) giveUp(ctx context.Context, cutOff []*node) *Error {
	f.undecided = append(f.undecided, cutOff...)
	failure := *cmp.Or(f.last, errorf(ErrConnectionLost, "no node answered in time"))
	if errors.Is(ctx.Err(), context.Canceled) {
		if failure = *errorf(ErrCancelled, ""); len(f.refusals) > 0 {
			failure.verdict = unconfirmed
		}
	} else if len(f.refusals) > 0 {
		failure = *f.best()
	}
	failure.cause = cmp.Or(ctx.Err(), context.DeadlineExceeded)
	return &failure
}
