package twinledger

import (
	"context"
	"errors"
	"slices"
	"strconv"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A node refuses a plain value that may be meant to be private, but by then it has seen the value.
// There is one rule for that. A trusted node may see any value, so it gets every transaction while it
// is up. Any other node gets a value that is not declared public only after a trusted answer has said
// that its path is public. trusted.go says which nodes and answers those are.

// recipient returns n if it may get the transaction, or else a trusted node.
func (l *Ledger) recipient(ctx context.Context, n *node, t *Transaction) (*node, error) {
	if n.isTrusted || len(t.values.paths) == 0 {
		return n, nil
	}
	statuses, err := l.pathStatuses(ctx, n, t.values.paths)
	var refusal *Error
	if err == nil {
		if refusal = t.values.firstRefusal(statuses); refusal == nil {
			return n, nil
		}
	}
	if trusted := l.first((*node).isPreferred); trusted != nil {
		return trusted, nil
	}
	mayBeAtANode := t.open.Load() > 1 // the Send that is running counts too
	if mayBeAtANode && (refusal != nil || errors.Is(err, ErrNoLeader)) && l.isOrdered(ctx, n, t) {
		return n, nil
	} else if err != nil {
		return nil, err
	} else if mayBeAtANode {
		return nil, errorf(ErrConnectionLost, "no trusted node reports its outcome, and no other may see it")
	}
	return nil, asKeptOut(refusal, t, true).with(refused)
}

// isOrdered reports whether a transaction is known to be in a block, so that sending it discloses nothing.
func (l *Ledger) isOrdered(ctx context.Context, n *node, t *Transaction) bool {
	hasReceipt, err := trustedAnswer(ctx, l, n, func(ctx context.Context, n *node) (bool, error) {
		answer, err := n.ledger.GetTransaction(ctx, &pb.GetTransactionRequest{TransactionId: t.id[:]})
		return answer.GetStatus().GetReceipt() != nil, err
	})
	return hasReceipt && err == nil
}

// firstRefusal returns the refusal of the first value that an untrusted node must not see, or nil.
func (v plainValues) firstRefusal(statuses map[twinPath]pb.PathStatus) *Error {
	refuse := func(i int, code Code, reason string) *Error {
		const format = "%+.80q of %+.80q %s; it was kept out of the blocks (operation %d, counted from 0)"
		refusal := errorf(code, format, v.paths[i].path, v.paths[i].twin, reason, v.operations[i])
		refusal.Fields = map[string]string{"kept_out": strconv.Itoa(v.operations[i])}
		return refusal
	}
	for i, path := range v.paths {
		switch statuses[path] {
		case pb.PathStatus_PATH_STATUS_PUBLIC:
		case pb.PathStatus_PATH_STATUS_NO_TWIN:
			return refuse(i, ErrTwinNotFound, "has no twin")
		case pb.PathStatus_PATH_STATUS_NEW:
			if !v.isDeclared {
				return refuse(i, ErrPropertyIsPrivate, "is new, and its twin has private data")
			}
		case pb.PathStatus_PATH_STATUS_PRIVATE_NAME:
			if !v.isDeclared {
				return refuse(i, ErrPropertyIsPrivate, "has a name that is or was private")
			}
		default:
			return refuse(i, ErrSeriesIsPrivate, "is a private series")
		}
	}
	if v.changesPrivacy {
		refusal := refuse(0, ErrPropertyIsPrivate, "may turn private by its own transaction")
		refusal.next = "Reach your member's node, or send the values separately."
		return refusal
	}
	return nil
}

// asKeptOut turns the refusal of a transaction that would expose a value into its rejection. A final
// one spares other members the question.
func asKeptOut(failure *Error, t *Transaction, final bool) *Error {
	index, err := strconv.ParseUint(failure.Fields["kept_out"], 10, 32)
	if err != nil {
		return failure
	}
	rejection := failure.with(noEffect)
	rejection.final = final
	rejection.Receipt = &Receipt{&pb.Receipt{
		TransactionId: slices.Clone(t.id[:]), Outcome: "REJECTED", Code: string(failure.Code), Detail: failure.Detail,
		FailedOperation: new(uint32(index)), Fields: failure.Fields,
	}}
	return rejection
}
