package twinledger

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// The questions whose answers decide who gets a value. An answer is the word of a trusted node, or else
// of so many members that one of them is honest. A node is trusted if it belongs to the client's own
// member, or to one that the profile names under trust.
//
// No answer is remembered, since a path can turn private at any time. Concurrent calls share a
// question instead.

const (
	pathsAtOnce = 500
	sparedFor   = 15 * time.Second // how long a trusted node that has failed is not preferred to others
)

// isPreferred reports whether the node is trusted, and has not just failed.
func (n *node) isPreferred() bool { return n.isTrusted && hasPassed(&n.sparedUntil) }

func (n *node) spare() { n.sparedUntil.Store(time.Now().Add(sparedFor).UnixMicro()) }

// trustedAnswer asks all nodes at once, and returns the first answer that counts. If there is none, the
// recipient's own error says most.
func trustedAnswer[T comparable](ctx context.Context, l *Ledger, recipient *node, try attempt[T]) (none T, _ error) {
	hasTrusted := slices.ContainsFunc(l.nodes, func(n *node) bool { return n.isTrusted })
	if askable := countMembers(l.nodes); askable < l.enough && !hasTrusted {
		refusal := errorf(ErrNodeNotTrusted, "%d members must agree, and this client can ask only %d", l.enough, askable)
		refusal.final = true
		return none, refusal
	}
	type reply struct {
		node   *node
		answer T
		err    error
	}
	ctx, cancel := context.WithTimeout(ctx, 2*lateAfter)
	defer cancel()
	replies := make(chan reply, len(l.nodes))
	for _, n := range l.nodes {
		go func() {
			answer, err := try(ctx, n)
			replies <- reply{n, answer, err}
		}()
	}
	failure := errorf(ErrConnectionLost, "your member's node does not answer, and too few other members agree on what is private")
	failure.next = `Try again when more nodes are up, or name a member that may see all your values at the top of the profile: trust = ["MEMBER"].`
	votes := map[T][]*node{}
	for range l.nodes {
		r := <-replies
		if r.err == nil {
			r.node.sparedUntil.Store(0)
			if votes[r.answer] = append(votes[r.answer], r.node); r.node.isTrusted || countMembers(votes[r.answer]) >= l.enough {
				return r.answer, nil
			}
		} else if r.node == recipient {
			failure = asError(r.err)
		}
	}
	return none, failure
}

// questions holds those for one recipient: one is asked while the next collects paths.
type questions struct {
	asking sync.Mutex
	mu     sync.Mutex
	next   *question
}

type question struct {
	statuses map[twinPath]pb.PathStatus
	err      error
	done     chan struct{}
}

// pathStatuses returns a trusted answer about some paths, and perhaps about those of other calls.
func (l *Ledger) pathStatuses(ctx context.Context, recipient *node, paths []twinPath) (map[twinPath]pb.PathStatus, error) {
	questions := &recipient.questions
	questions.mu.Lock()
	if questions.next == nil {
		questions.next = &question{statuses: map[twinPath]pb.PathStatus{}, done: make(chan struct{})}
		go l.askNext(recipient)
	}
	q := questions.next
	for _, path := range paths {
		q.statuses[path] = pb.PathStatus_PATH_STATUS_UNSPECIFIED
	}
	questions.mu.Unlock()
	select {
	case <-q.done:
		return q.statuses, q.err
	case <-ctx.Done():
		return nil, errorf(ErrConnectionLost, "too few members said in time what is private")
	}
}

func (l *Ledger) askNext(recipient *node) {
	questions := &recipient.questions
	questions.asking.Lock()
	defer questions.asking.Unlock()
	questions.mu.Lock()
	q := questions.next
	questions.next = nil
	questions.mu.Unlock()
	defer close(q.done)
	for page := range slices.Chunk(slices.Collect(maps.Keys(q.statuses)), pathsAtOnce) {
		statuses, err := trustedAnswer(l.open, l, recipient, checkPaths(page))
		if err != nil {
			q.err = err
			return
		}
		for i, path := range page {
			q.statuses[path] = statuses[i]
		}
	}
}

// checkPaths returns the attempt that asks a node about a page of paths. The question has no value.
func checkPaths(page []twinPath) attempt[[pathsAtOnce]pb.PathStatus] {
	request := &pb.CheckPathsRequest{}
	for _, path := range page {
		twin := &pb.TwinPaths{TwinId: path.twin, Paths: []string{path.path}}
		if path.isCreated {
			twin.NewModel = &path.newModel
		}
		request.Twins = append(request.Twins, twin)
	}
	return func(ctx context.Context, n *node) (statuses [pathsAtOnce]pb.PathStatus, _ error) {
		answer, err := n.ledger.CheckPaths(ctx, request)
		if err != nil {
			return statuses, err
		} else if len(answer.Statuses) != len(page) {
			return statuses, errorf(ErrAnswerUnproven, "%s answered about other paths", n)
		}
		copy(statuses[:], answer.Statuses)
		return statuses, nil
	}
}
