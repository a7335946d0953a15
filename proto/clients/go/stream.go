package twinledger

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A gRPC call costs a node several times as much as the transaction in it. So a busy client writes
// whatever is waiting into one message of a stream. Nothing here retries: a stream is only another
// means for one attempt, and its failure is that of each attempt on it.

const (
	busySubmissions        = 4
	messageTransactionsMax = 256
	streamIdleAfter        = 100 * time.Millisecond // a node reserves room for a stream while it is open
)

type stream struct {
	wake    chan struct{}
	probing sync.Mutex

	mu        sync.Mutex
	unwritten []*streamed
	written   map[uint64]*streamed // by sequence number
	messages  uint64
	sequence  uint64
	answered  uint64    // the greatest sequence number with an answer
	heardAt   time.Time // of the last answer, or else of the opening
	hasEnded  bool
}

// streamed is one attempt on a stream.
type streamed struct {
	raw               []byte // nil once it is written or withdrawn
	sequence, message uint64
	status            *pb.TransactionStatus
	err               error
	done              func()
}

// submitOnStream waits for a node's answer for as long as the node works through its backlog.
func (l *Ledger) submitOnStream(ctx context.Context, n *node, t *Transaction) (*pb.TransactionStatus, error) {
	waiting, done := context.WithCancel(ctx)
	defer done()
	item := &streamed{raw: t.raw, done: done}
	s := l.enqueue(n, item)
	for waiting.Err() == nil {
		// Only one transaction at a time looks whether another node does better. If it is pending there
		// too, moving all of them would only add load.
		if sleep(waiting, lateAfter) && s.isWithholding(item) && s.probing.TryLock() {
			if l.isSettledElsewhere(waiting, n, t) && sleep(waiting, lateAfter/2) {
				s.end(errorf(ErrConnectionLost, "%s withholds outcomes", n))
			}
			s.probing.Unlock()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if item.status != nil || item.err != nil {
		return item.status, item.err
	}
	failure := errorf(ErrConnectionLost, "%s did not answer", n)
	if item.raw != nil {
		item.raw, failure.verdict = nil, unreached
	} else {
		delete(s.written, item.sequence)
	}
	return nil, failure
}

func (l *Ledger) isSettledElsewhere(ctx context.Context, late *node, t *Transaction) bool {
	others := slices.DeleteFunc(slices.Clone(l.nodes), func(n *node) bool { return n == late })
	if len(others) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*lateAfter)
	defer cancel()
	_, err := l.deliver(ctx, others[rand.N(len(others))], t, false)
	return err == nil || asError(err).verdict == noEffect
}

// enqueue adds an item to the node's stream, and opens one if there is none.
func (l *Ledger) enqueue(n *node, item *streamed) *stream {
	for {
		s := n.stream.Load()
		if s != nil && s.add(item) {
			return s
		}
		fresh := &stream{wake: make(chan struct{}, 1), written: map[uint64]*streamed{}, heardAt: time.Now()}
		if fresh.add(item); n.stream.CompareAndSwap(s, fresh) {
			go l.runStream(n, fresh)
			return fresh
		}
	}
}

func (s *stream) add(item *streamed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasEnded {
		return false
	}
	s.unwritten = append(s.unwritten, item)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return true
}

// isWithholding reports whether the node is silent, or has passed over an item.
func (s *stream) isWithholding(item *streamed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.heardAt) >= lateAfter || item.raw == nil && s.answered > item.sequence
}

// runStream opens the stream, and keeps it until it is idle or fails.
func (l *Ledger) runStream(n *node, s *stream) {
	ctx, cancel := context.WithCancel(l.open)
	defer cancel()
	go func() {
		defer cancel()
		for sleep(ctx, streamIdleAfter) && s.isOfUse() {
		}
	}()
	call, err := n.ledger.SubmitStream(ctx)
	if err == nil {
		go s.write(ctx, call)
		err = streamError(s.read(call), n)
	}
	if asError(err).Code == ErrOverloaded {
		l.singleCallsUntil.Store(time.Now().Add(5 * time.Second).UnixMicro())
	}
	s.end(asError(err))
}

// isOfUse also gives up a stream that answers nothing, which new transactions would keep open for ever.
func (s *stream) isOfUse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	patience := streamIdleAfter
	if len(s.unwritten)+len(s.written) > 0 {
		patience = attemptTimeout
	}
	s.hasEnded = s.hasEnded || time.Since(s.heardAt) > patience
	return !s.hasEnded
}

func (s *stream) write(ctx context.Context, call pb.LedgerService_SubmitStreamClient) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		sleep(ctx, 200*time.Microsecond) // let the goroutines of one group arrive
		for raws := s.nextMessage(); len(raws) > 0; raws = s.nextMessage() {
			if call.Send(&pb.SubmitStreamRequest{Transactions: raws, WaitFor: pb.WaitFor_WAIT_FOR_COMMITTED}) != nil {
				return // the reader gets the reason
			}
		}
	}
}

func (s *stream) nextMessage() (raws [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for size := 0; len(s.unwritten) > 0 && len(raws) < messageTransactionsMax; s.unwritten = s.unwritten[1:] {
		item := s.unwritten[0]
		if size += len(item.raw); size > transactionBytesMax && len(raws) > 0 {
			break
		} else if item.raw != nil {
			raws, item.raw = append(raws, item.raw), nil
			s.written[s.sequence], item.sequence, item.message = item, s.sequence, s.messages
			s.sequence++
		}
	}
	if len(raws) > 0 {
		s.messages++
	}
	return raws
}

func (s *stream) read(call pb.LedgerService_SubmitStreamClient) error {
	for {
		response, err := call.Recv()
		if err != nil {
			return err
		}
		s.mu.Lock()
		for _, result := range response.Results {
			if item := s.written[result.Sequence]; item != nil {
				delete(s.written, result.Sequence)
				if e := result.GetError(); e != nil {
					item.err = nodeError(Code(e.Code), e.Message, time.Duration(e.RetryAfterUs)*time.Microsecond, e.Fields)
				}
				item.status, s.heardAt, s.answered = result.GetStatus(), time.Now(), max(s.answered, result.Sequence)
				item.done()
			}
		}
		s.mu.Unlock()
	}
}

// end fails the attempts that have no answer. For each, it is a refusal only if the node has not read it.
func (s *stream) end(failure *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, item := range s.written {
		if item.err = failure; failure.messagesRead == nil || *failure.messagesRead > item.message {
			item.err = failure.with(undecided)
		}
		item.done()
	}
	for _, item := range s.unwritten {
		if item.err = failure; !failure.notAccepted() {
			item.err = errorf(ErrConnectionLost, "%s", failure.Detail).with(unreached)
		}
		item.done()
	}
	s.hasEnded, s.written, s.unwritten = true, nil, nil
}

func streamError(err error, n *node) *Error {
	if failure, ok := err.(*Error); ok {
		return failure
	} else if err == io.EOF {
		return errorf(ErrConnectionLost, "%s ended the stream", n)
	}
	return rpcError(err, n)
}
