// Package twinledger is the Go client of twinledger: it signs and submits transactions, and reads twins.
//
// Start with [Connect]. Reads are not proven: they trust the node that answers.
//
// To read the source, start with ledger.go. A write goes through operations.go, transaction.go,
// planning.go with fitting.go, submit.go, failover.go, disclosure.go with plain_values.go and
// trusted.go, and node.go, and through stream.go if the client is busy.
package twinledger

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// Config says which ledger to call, and who signs.
type Config struct {
	Profile  string    // the profile's file, which names the chain and the trusted nodes
	Key      string    // a key file; by default the one that the profile names
	Identity *Identity // instead of a key file
	// FirstNode is the id or the address of the node to start with. By default it is the profile's
	// first_node, or else the node of the identity's member.
	FirstNode string
	// Timeout limits each transaction and each page of a read, in addition to the call's context.
	// The default is 30 seconds.
	Timeout time.Duration
	// AllowImplausible records times in 1970, and latitudes and longitudes that are out of range.
	AllowImplausible bool
}

// A Ledger is a client of one ledger. It is safe for concurrent use.
type Ledger struct {
	Twins     Twins
	Approvals Approvals

	// These do not change after Connect.
	identity    *Identity
	chainID     []byte
	timeout     time.Duration
	nodes       []*node // the first is the one to return to
	needed      int     // how many members must agree on a refusal
	enough      int     // how many other members must agree on what is private, however few can be asked
	blockTimeUs int64
	open        context.Context
	close       context.CancelFunc

	allowsImplausible bool

	seen             atomic.Uint64 // the greatest height seen; no read returns an older state
	submissions      atomic.Int64  // how many are running
	singleCallsUntil atomic.Int64  // Unix microseconds; set when a node has no room for a stream
	unplannedUntil   atomic.Int64  // likewise, when the own member's node does not answer about models
	models           cache[string, model]
	registered       registeredModels
	twinModels       cache[string, twinModel]
	pending          pendingModels

	mu          sync.Mutex
	order       []*node // in which the nodes are asked
	returnAt    time.Time
	returnAfter time.Duration
	doubted     uint64            // a seen height that may be forged
	denials     map[string]uint64 // the lower heights that members report instead
}

// Connect opens a client, and checks that a node of the profile serves its chain and accepts the identity.
// The context limits only this call.
func Connect(ctx context.Context, config Config) (*Ledger, error) {
	p, err := loadProfile(config.Profile)
	if err != nil {
		return nil, err
	}
	l := &Ledger{identity: config.Identity, chainID: p.ChainID, timeout: cmp.Or(config.Timeout, 30*time.Second)}
	l.allowsImplausible = config.AllowImplausible
	switch key := cmp.Or(config.Key, p.Key); {
	case l.timeout < time.Millisecond:
		return nil, errorf(ErrBadRequest, "Config.Timeout is %s; write 30*time.Second, for example", l.timeout)
	case l.identity != nil && (config.Key != "" || l.identity.sign == nil), l.identity == nil && key == "":
		return nil, errorf(ErrBadRequest, "set either Config.Key, or Config.Identity from NewIdentity or LoadIdentity")
	case l.identity == nil:
		if l.identity, err = LoadIdentity(key, nil); err != nil {
			return nil, err
		}
	}
	l.Twins, l.Approvals, l.models.sizeMax = Twins{l}, Approvals{l}, 1024
	l.open, l.close = context.WithCancel(context.Background())
	if err = l.addNodes(p, cmp.Or(config.FirstNode, p.FirstNode)); err == nil {
		err = l.learnChain(ctx)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// Close ends all calls and connections. A write that it interrupts may return ErrOutcomeUnknown.
func (l *Ledger) Close() error {
	l.close()
	for _, n := range l.nodes {
		n.conn.Close()
	}
	return nil
}

// Now returns the ledger's time: this machine's clock, unless block time was ahead of it at Connect.
func (l *Ledger) Now() time.Time { return timeOf(max(time.Now().UnixMicro(), l.blockTimeUs)) }

func (l *Ledger) addNodes(p *profile, first string) error {
	var unusable error
	var ids []string
	members := map[string]bool{}
	for _, trusted := range p.Nodes {
		members[trusted.member()] = true
		if n, err := newNode(trusted, p, l.identity); err != nil {
			unusable = err
		} else {
			l.nodes, ids = append(l.nodes, n), append(ids, n.id)
		}
	}
	start := slices.IndexFunc(l.nodes, func(n *node) bool {
		return n.id == first || n.address == first || first == "" && n.isOwn
	})
	if isMissing := start < 0 && first != ""; unusable != nil && (isMissing || len(l.nodes) == 0) {
		return unusable
	} else if isMissing {
		return errorf(ErrNoSuchNode, "%s; known are %s", first, strings.Join(ids, ", "))
	}
	l.nodes = toFront(l.nodes, l.nodes[max(start, 0)])
	l.order, l.returnAfter = slices.Clone(l.nodes), 15*time.Second
	l.needed, l.enough = needed(countMembers(l.nodes)), max(2, needed(len(members)))
	return nil
}

func (l *Ledger) learnChain(ctx context.Context) error {
	consortium, err := ask(ctx, l, l.consortium)
	if err != nil {
		return err
	}
	known := countMembers(l.nodes)
	l.needed = min(known, needed(max(known, len(consortium.Members))))
	if consortium.BlockTimeUs <= time.Now().UnixMicro() {
		return nil
	}
	// One node could report a time that is a year ahead, and have what is signed by it executed then.
	// So use a time that enough nodes reach for an honest one to be among them.
	ctx, cancel := context.WithTimeout(ctx, lateAfter)
	defer cancel()
	times := make([]int64, len(l.nodes))
	var asking sync.WaitGroup
	for i, n := range l.nodes {
		asking.Go(func() {
			answer, _ := l.consortium(ctx, n)
			times[i] = answer.GetBlockTimeUs()
		})
	}
	asking.Wait()
	slices.Sort(times)
	l.blockTimeUs = times[len(times)-l.needed]
	return nil
}

func (l *Ledger) consortium(ctx context.Context, n *node) (*pb.GetConsortiumResponse, error) {
	answer, err := pb.NewConsortiumServiceClient(n).GetConsortium(ctx, &pb.GetConsortiumRequest{})
	if err != nil {
		return nil, err
	} else if !bytes.Equal(answer.ChainId, l.chainID) {
		return nil, errorf(ErrWrongChain, "%s serves %.32x", n, answer.ChainId)
	}
	return answer, nil
}

// needed returns how many members must agree: more than may lie, and at least two if there are two.
func needed(members int) int { return min(members, max(2, (members-1)/3+1)) }

func countMembers(nodes []*node) int {
	members := map[string]bool{}
	for _, n := range nodes {
		members[n.member] = true
	}
	return len(members)
}

// first returns the first node in the order that is wanted, or nil.
func (l *Ledger) first(isWanted func(*node) bool) *node {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Return to the original node once it accepts a connection. It may still be faulty, so the next
	// return waits twice as long.
	if home := l.nodes[0]; l.order[0] != home && time.Now().After(l.returnAt) {
		if home.conn.Connect(); home.conn.GetState() == connectivity.Ready {
			l.order, l.returnAfter = toFront(l.order, home), min(2*l.returnAfter, 10*time.Minute)
		}
	}
	if i := slices.IndexFunc(l.order, isWanted); i >= 0 {
		return l.order[i]
	}
	return nil
}

// demote moves a node to the end of the order.
func (l *Ledger) demote(n *node) {
	n.reached.Store(0) // after a restart, it may have to execute blocks again
	l.mu.Lock()
	defer l.mu.Unlock()
	if n == l.nodes[0] {
		l.returnAt = time.Now().Add(l.returnAfter)
	}
	l.order = append(slices.DeleteFunc(l.order, func(each *node) bool { return each == n }), n)
}

func toFront(nodes []*node, n *node) []*node {
	return slices.Insert(slices.DeleteFunc(nodes, func(each *node) bool { return each == n }), 0, n)
}

// note records that a node has executed a height, and that this client saw it.
func (l *Ledger) note(n *node, height uint64) {
	for _, greatest := range []*atomic.Uint64{&n.reached, &l.seen} {
		for old := greatest.Load(); old < height && !greatest.CompareAndSwap(old, height); {
			old = greatest.Load()
		}
	}
}

// read asks a node that has executed everything this client has seen.
func read[T interface{ GetHeight() uint64 }](ctx context.Context, l *Ledger, call attempt[T]) (T, error) {
	seen := l.seen.Load()
	return ask(ctx, l, func(ctx context.Context, n *node) (answer T, err error) {
		seen, err := l.catchUp(ctx, n, seen)
		if err != nil {
			return answer, err
		}
		if answer, err = call(ctx, n); err != nil {
			return answer, err
		} else if answer.GetHeight() < seen {
			return answer, errorf(ErrHeightNotReached, "%s is at %d, not yet at %d", n, answer.GetHeight(), seen)
		}
		l.note(n, answer.GetHeight())
		return answer, nil
	})
}

// catchUp waits until a node has executed a seen height, or less if that has proved false, and returns it.
func (l *Ledger) catchUp(ctx context.Context, n *node, height uint64) (uint64, error) {
	claimed := l.seen.Load()
	if height = min(height, claimed); n.reached.Load() >= height {
		return height, nil
	} else if head, err := n.ledger.GetHead(ctx, &pb.GetHeadRequest{}); err != nil || head.Height >= height {
		return height, err
	}
	// A node that merely lags gets the newest height from the leader, or none.
	asking, cancel := context.WithTimeout(ctx, lateAfter)
	defer cancel()
	if newest, err := n.ledger.GetReadHeight(asking, &pb.GetReadHeightRequest{}); err == nil && newest.Height < height {
		l.deny(n, claimed, newest.Height)
		return 0, errorf(ErrHeightNotReached, "%s says that the ledger is at %d, not at %d", n, newest.Height, height)
	}
	_, err := n.ledger.GetHead(ctx, &pb.GetHeadRequest{MinHeight: height})
	return height, err
}

// deny drops a claimed height once enough members report a lower one, so that a liar cannot block all reads.
func (l *Ledger) deny(n *node, claimed, newest uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.doubted != claimed {
		l.doubted, l.denials = claimed, map[string]uint64{}
	}
	l.denials[n.member] = newest
	if others := countMembers(l.nodes) - 1; others > 0 && len(l.denials) >= min(l.needed, others) {
		heights := slices.Collect(maps.Values(l.denials))
		for _, each := range l.nodes { // a receipt may have come since they answered
			if reached := each.reached.Load(); reached < claimed {
				heights = append(heights, reached)
			}
		}
		l.seen.CompareAndSwap(claimed, slices.Max(heights))
		l.doubted = 0
	}
}

var errClosed = errorf(ErrBadRequest, "this Ledger has been closed")

func hasPassed(unixUs *atomic.Int64) bool { return time.Now().UnixMicro() >= unixUs.Load() }
