package twinledger

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A Receipt is a node's word on a transaction's outcome. Events[i] is about operation i, and has
// its twin's new version.
type Receipt struct{ *pb.Receipt }

// Cursor returns the position after the transaction and its effects.
func (r *Receipt) Cursor() *Cursor { return &Cursor{r.Height, r.Index} }

// Before returns the position from which a watch yields the transaction's updates and those of its effects.
func (r *Receipt) Before() *Cursor { return r.Cursor().before() }

// Submit fits operations to their twins' models, signs them, and waits until they are in a block. They
// succeed or fail together. It returns the errors of Send.
func (l *Ledger) Submit(ctx context.Context, operations ...Operation) (*Receipt, error) {
	t, err := l.signFitted(ctx, operations...)
	if err != nil {
		return nil, err
	}
	return l.Send(ctx, t)
}

func (l *Ledger) signFitted(ctx context.Context, operations ...Operation) (*Transaction, error) {
	t, err := l.draft(SignOptions{Authors: []*Identity{l.identity}}, operations)
	if err != nil {
		return nil, err
	}
	drafts := []Result{{Transaction: t}}
	if l.plan(ctx, drafts); drafts[0].Err != nil {
		return nil, drafts[0].Err
	}
	return drafts[0].Transaction, drafts[0].Transaction.sign(l.identity)
}

// Send sends the same bytes to node after node, until one reports that they are in a block.
//
// It returns ErrOutcomeUnknown if a node may have the transaction and none reports its outcome, also
// when the context ends. Sending it again is always safe. Every other error means that it had no effect.
// A repeated Send that settles nothing takes at least a second, so that a loop does not spin.
func (l *Ledger) Send(ctx context.Context, t *Transaction) (*Receipt, error) {
	if t == nil || t.raw == nil {
		return nil, errorf(ErrBadRequest, "Send needs a transaction from Sign, ParseTransaction or an Error")
	}
	l.beginChanges(t)
	l.submissions.Add(1)
	// A concurrent Send must not report a refusal while this one may yet deliver it.
	isRepeated, startedAt := t.open.Add(1) > 1, time.Now()
	// A stream ends with its caller's key, and may then lose its last answers.
	var onStream atomic.Bool
	chooseStream := func() bool {
		onStream.Store(l.submissions.Load() >= busySubmissions && !t.mayEndKeys && hasPassed(&l.singleCallsUntil))
		return onStream.Load()
	}
	receipt, err := askPatiently(ctx, l, (*node).isPreferred, chooseStream, func(ctx context.Context, n *node) (*Receipt, error) {
		return l.deliver(ctx, n, t, onStream.Load())
	})
	l.submissions.Add(-1)
	if err == nil {
		t.open.Add(-1)
		l.endChanges(t.targets, true)
		return receipt, nil
	}
	for _, target := range t.targets {
		l.twinModels.forget(target.twin)
	}
	failure := asError(err)
	if failure.verdict != unconfirmed { // else a node may have kept it
		t.open.Add(-1)
	}
	// A node refuses by its own state, while another may have the transaction in a block by now.
	if t.open.Load() == 0 || failure.verdict == noEffect {
		l.endChanges(t.targets, false)
		return nil, failure
	}
	if targets := t.targets; slices.ContainsFunc(targets, func(each target) bool { return each.newModel != nil }) {
		time.AfterFunc(time.UnixMicro(t.expiresAtUs).Sub(l.Now()), func() { l.endChanges(targets, false) })
	}
	if isRepeated {
		sleep(ctx, time.Second-time.Since(startedAt))
	}
	reason, next := failure.summary(), "Pass this error's Transaction to Ledger.Send, which never applies it twice."
	if failure.Code == ErrExpired { // by a node's clock, whereas only a block's time is proof
		reason = "its lifetime is over, but the nodes have not confirmed that it is in no block"
		next = "An idle ledger confirms that after the next write, so make one, and pass this error's Transaction to " +
			"Ledger.Send. If it stays unknown, the nodes may have forgotten it: look in the twin's history."
	}
	return nil, &Error{
		Code: ErrOutcomeUnknown, Detail: fmt.Sprintf("transaction %s; %s", t.id, reason), Transaction: t,
		cause: failure.cause, next: next + " If you sign a new one, both may take effect.",
	}
}

// deliver hands a transaction to one node, or to a trusted one if that one may not see it.
func (l *Ledger) deliver(ctx context.Context, n *node, t *Transaction, onStream bool) (*Receipt, error) {
	n, err := l.recipient(ctx, n, t)
	if err != nil {
		return nil, err
	}
	t.open.Add(1)
	var status *pb.TransactionStatus
	if onStream {
		status, err = l.submitOnStream(ctx, n, t)
	} else {
		var response *pb.SubmitResponse
		request := &pb.SubmitRequest{Transaction: t.raw, WaitFor: pb.WaitFor_WAIT_FOR_COMMITTED}
		response, err = n.ledger.Submit(ctx, request)
		status = response.GetStatus()
	}
	if err == nil {
		return l.receiptIn(status, t.id, n)
	}
	failure := asError(err)
	if failure.noAnswer() || failure.refusedForNow() {
		n.spare()
	}
	if !failure.notAccepted() {
		return nil, failure
	}
	// An honest node may refuse the sender just because a liar got the transaction ordered.
	if !t.mayEndKeys || failure.Code != ErrTokenRefused && failure.Code != ErrIdentityRevoked {
		t.open.Add(-1)
	}
	return nil, asKeptOut(failure, t, n.isOwn)
}

// receiptIn returns the receipt of a transaction that took effect, or the reason why it did not.
func (l *Ledger) receiptIn(status *pb.TransactionStatus, id TransactionID, n *node) (*Receipt, error) {
	receipt := status.GetReceipt()
	switch {
	case !bytes.Equal(status.GetTransactionId(), id[:]), receipt != nil && !bytes.Equal(receipt.TransactionId, id[:]):
		return nil, errorf(ErrAnswerUnproven, "%s answered about a transaction other than %s", n, id)
	case status.Stage == pb.Stage_STAGE_EXPIRED:
		return nil, errorf(ErrExpired, "transaction %s", id).with(noEffect)
	case receipt.GetOutcome() != "COMMITTED" && receipt.GetOutcome() != "REJECTED":
		return nil, errorf(ErrAnswerUnproven, "%s gave no outcome for transaction %s", n, id)
	}
	l.note(n, receipt.Height)
	if receipt.Outcome == "COMMITTED" {
		return &Receipt{receipt}, nil
	}
	return nil, rejectionOf(receipt)
}

func rejectionOf(receipt *pb.Receipt) *Error {
	detail := cmp.Or(receipt.Detail, fmt.Sprintf("block %d, transaction %d", receipt.Height, receipt.Index))
	if receipt.GetFailedOperation() > 0 {
		detail += fmt.Sprintf(" (operation %d, counted from 0)", *receipt.FailedOperation)
	}
	rejection := nodeError(Code(receipt.Code), detail, 0, receipt.Fields).with(noEffect)
	rejection.Receipt = &Receipt{receipt}
	return rejection
}

// Transaction asks for the outcome of a transaction of which only the id is left. It returns the
// receipt, an error with the Receipt of its rejection, or ErrExpired. Any other error leaves the
// outcome open; the usual one is ErrTransactionNotFound. Send settles more cases.
func (l *Ledger) Transaction(ctx context.Context, id TransactionID) (*Receipt, error) {
	var mu sync.Mutex
	var expiredAt []*node
	seen := l.seen.Load()
	receipt, err := ask(ctx, l, func(ctx context.Context, n *node) (*Receipt, error) {
		if _, err := l.catchUp(ctx, n, seen); err != nil {
			return nil, err
		}
		answer, err := n.ledger.GetTransaction(ctx, &pb.GetTransactionRequest{TransactionId: id[:]})
		if err != nil {
			return nil, err
		} else if answer.Status.GetReceipt() != nil && answer.Status.Stage != pb.Stage_STAGE_EXPIRED {
			return l.receiptIn(answer.Status, id, n)
		} else if answer.Status.GetStage() == pb.Stage_STAGE_EXPIRED {
			mu.Lock()
			defer mu.Unlock()
			expiredAt = append(expiredAt, n)
		}
		return nil, errorf(ErrTransactionNotFound, "%s has no receipt yet, and may still take effect", id)
	})
	// A caller that reads ErrExpired signs the operations again, so one liar must not suffice.
	if err != nil && countMembers(expiredAt) >= l.needed {
		return nil, errorf(ErrExpired, "transaction %s", id)
	}
	return receipt, err
}

// A Result is the outcome of one item of SubmitMany.
type Result struct {
	Position    int          // among the items, from 0
	Transaction *Transaction // nil if it could not be built; unsigned if a value does not fit
	Receipt     *Receipt     // nil if Err is set
	Err         error        // as from Submit
}

// SubmitMany submits one transaction for each item, over a stream and with one signature for up to 64.
// They are not ordered, and each succeeds or fails on its own. At most window are in flight; 1024
// suits most programs.
//
// It calls handle in the caller's goroutine, once for each transaction, as the results become known.
// To stop early, cancel the context: those in flight still get a result, which may be
// ErrOutcomeUnknown. It returns an error only if it stopped before the end of the items, and an item
// without a result was not sent. The items are read in another goroutine; after such an error, that
// may run until the next yield.
func (l *Ledger) SubmitMany(ctx context.Context, items iter.Seq[[]Operation], window int, handle func(Result)) error {
	if window < 1 || window > 1<<16 || items == nil || handle == nil {
		return errorf(ErrBadRequest, "SubmitMany needs items, a window from 1 to 65536, and a handler")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()                     // also if handle panics
	l.submissions.Add(busySubmissions) // so that even the first ones take the stream
	defer l.submissions.Add(-busySubmissions)
	room, drafts, results := make(chan struct{}, window), make(chan Result, window), make(chan Result, window)
	go func() {
		position, options := 0, SignOptions{Authors: []*Identity{l.identity}}
		for item := range items {
			select {
			case room <- struct{}{}:
			case <-ctx.Done():
				return
			}
			t, err := l.draft(options, item)
			drafts <- Result{Position: position, Transaction: t, Err: err}
			position++
		}
		close(drafts)
	}()
	var err error
	go func() {
		defer close(results)
		err = l.sendDrafts(ctx, drafts, min(window, groupSizeMax), results)
	}()
	handled := 0
	for result := range results {
		handle(result)
		// Room is freed for a whole group at once, since each signature costs every node a check.
		if handled++; handled >= min(window/4, groupSizeMax) {
			for ; handled > 0; handled-- {
				<-room
			}
		}
	}
	return err
}

// sendDrafts signs and sends drafts until they end, and returns when each that it took has a result.
func (l *Ledger) sendDrafts(ctx context.Context, drafts <-chan Result, groupSize int, results chan<- Result) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	for more := true; more; {
		var group []Result
		var unsigned []*Transaction
		var linger <-chan time.Time
		for isDue := false; more && !isDue && len(group) < groupSize; {
			var draft Result
			select {
			case draft, more = <-drafts:
				if draft.Err != nil {
					results <- draft
				} else if more {
					group = append(group, draft)
				}
				if linger == nil {
					linger = time.After(2 * time.Millisecond)
				}
			case <-linger:
				isDue = true
			case <-ctx.Done():
				return errorf(ErrCancelled, "not all items were sent: %w", ctx.Err())
			case <-l.open.Done():
				return errClosed
			}
		}
		for _, draft := range group {
			l.beginChanges(draft.Transaction)
		}
		l.plan(ctx, group)
		for _, draft := range group {
			if draft.Err == nil {
				unsigned = append(unsigned, draft.Transaction)
			} else {
				l.endChanges(draft.Transaction.targets, false)
			}
		}
		if err := signTogether(l.identity, unsigned); err != nil {
			for _, t := range unsigned {
				l.endChanges(t.targets, false)
			}
			return err
		}
		for _, result := range group {
			sending.Go(func() {
				if result.Err == nil {
					result.Receipt, result.Err = l.Send(ctx, result.Transaction)
				}
				results <- result
			})
		}
	}
	return nil
}
