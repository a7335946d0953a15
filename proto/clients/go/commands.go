package twinledger

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A Request is a command on the ledger, which a device may answer until its deadline.
type Request struct {
	Twin, Name string // their own names
	Number     uint64 // the version that it gave the twin
	Value      any
	Sender     string
	Deadline   time.Time
}

// An Outcome is how a request ended.
type Outcome struct {
	Status     CommandStatus
	Result     any    // if it is Answered
	Error      string // if it has Failed
	AnsweredBy []string
}

// A CommandStatus is the kind of an Outcome.
type CommandStatus string

const (
	Answered CommandStatus = "ANSWERED" // a device answered that it succeeded
	Failed   CommandStatus = "FAILED"   // a device answered with an error
	Expired  CommandStatus = "EXPIRED"  // no answer came in time; a device may have acted nevertheless
)

// Command sends a request to a twin's devices, and returns its number, with which Outcome waits for the answer.
func (t Twins) Command(ctx context.Context, c Command) (number uint64, _ error) {
	transaction, err := t.ledger.signFitted(ctx, c)
	if err != nil {
		return 0, err
	}
	receipt, err := t.ledger.Send(ctx, transaction)
	if err != nil {
		return 0, err
	} else if len(receipt.Events) == 0 {
		const next = "Do not send the command again; pass this error's Transaction to Ledger.Send."
		return 0, &Error{Code: ErrOutcomeUnknown, Detail: "its receipt has no number", Transaction: transaction, next: next}
	}
	return receipt.Events[0].Version, nil
}

// Answer answers a request, as a device.
func (t Twins) Answer(ctx context.Context, a Answer) (*Receipt, error) {
	return t.ledger.Submit(ctx, a)
}

// Outcome waits until a request is answered or has expired. After an error the request remains
// valid, so call Outcome again rather than Command.
//
// Only a block shows that the deadline has passed. If the ledger is idle then, this submits a
// transaction that is rejected and changes nothing.
func (t Twins) Outcome(ctx context.Context, name string, number uint64) (*Outcome, error) {
	hasFailed := false
	for blockTimeUs := int64(0); ; { // of a block that is no newer than the next read
		twin, err := t.Get(ctx, name)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(twin.Message.Commands, func(c *pb.Command) bool { return c.Number == number })
		if i < 0 {
			return nil, errorf(ErrCommandNotFound, "request %d of %s", number, name)
		}
		request := twin.Message.Commands[i]
		left := timeOf(request.DeadlineUs).Sub(t.ledger.Now())
		switch {
		case request.Answered && request.Error != "":
			return &Outcome{Status: Failed, Error: request.Error, AnsweredBy: request.Origin.GetAuthors()}, nil
		case request.Answered:
			result, err := FromValue(request.Result)
			if err != nil {
				return nil, err
			}
			return &Outcome{Status: Answered, Result: result, AnsweredBy: request.Origin.GetAuthors()}, nil
		case blockTimeUs >= request.DeadlineUs:
			return &Outcome{Status: Expired}, nil
		case twin.Retired:
			return nil, errorf(ErrTwinRetired, "%s; no request to it can be answered", name)
		case left <= 0:
			blockTimeUs, err = t.blockTimeAfter(ctx, twin.ID, request)
			// The machine may sleep past that transaction's lifetime. Its fate says nothing about the request's.
			if hasFailed = !hasFailed && (errors.Is(err, ErrExpired) || errors.Is(err, ErrOutcomeUnknown)); hasFailed {
				continue
			} else if err != nil {
				return nil, err
			}
			left = timeOf(request.DeadlineUs).Sub(timeOf(blockTimeUs))
		}
		if err := t.untilChanged(ctx, twin, left); err != nil {
			return nil, err
		}
	}
}

// blockTimeAfter returns the newest block's time, and causes a block if that is before the deadline.
func (t Twins) blockTimeAfter(ctx context.Context, id string, request *pb.Command) (int64, error) {
	newest, err := read(ctx, t.ledger, t.ledger.consortium)
	if err != nil || newest.BlockTimeUs >= request.DeadlineUs {
		return newest.GetBlockTimeUs(), err
	}
	receipt, err := t.Answer(ctx, Answer{Request: Request{Twin: id, Name: request.Name}}) // there is no request 0
	if err != nil {
		if receipt = asError(err).Receipt; receipt == nil {
			return 0, err
		}
	}
	return receipt.BlockTimeUs, nil
}

// Commands yields a twin's open requests, oldest first and each once, and then waits for new ones.
// It leaves out those for another device. A device that crashes before it answers sees a request
// again. An error ends it.
func (t Twins) Commands(ctx context.Context, name string) iter.Seq2[Request, error] {
	return sequence(func(yield func(Request) bool) error {
		yielded := map[uint64]int64{} // deadlines by number
		for {
			// Read again after each request: while the caller worked, others may have been answered.
			twin, err := t.Get(ctx, name)
			if err != nil {
				return err
			} else if twin.Retired {
				return errorf(ErrTwinRetired, "%s; no request to it can be answered", name)
			}
			nowUs := t.ledger.Now().UnixMicro()
			maps.DeleteFunc(yielded, func(_ uint64, deadlineUs int64) bool { return deadlineUs <= nowUs })
			i := slices.IndexFunc(twin.Message.Commands, func(c *pb.Command) bool {
				isOurs := c.Device == "" || c.Device == t.ledger.identity.name
				return isOurs && !c.Answered && c.DeadlineUs > nowUs && yielded[c.Number] == 0
			})
			if i < 0 {
				if err := t.untilChanged(ctx, twin, time.Hour); err != nil {
					return err
				}
				continue
			}
			c := twin.Message.Commands[i]
			yielded[c.Number] = c.DeadlineUs
			value, err := FromValue(c.Value)
			request := Request{twin.Name, PathName(c.Name), c.Number, value, c.Sender, timeOf(c.DeadlineUs)}
			if err != nil || !yield(request) {
				return err
			}
		}
	})
}

// untilChanged returns when a twin's requests may have changed, and at the latest after the wait or ten seconds.
func (t Twins) untilChanged(ctx context.Context, twin *Twin, wait time.Duration) error {
	kinds := []string{"send_command", "answer_command", "retire_twin", "transfer_twin", ""} // "" may be any
	waiting, cancel := context.WithTimeout(ctx, min(wait, 10*time.Second))
	defer cancel()
	for update, err := range t.Watch(waiting, Watch{Twins: []string{twin.ID}, After: afterBlock(twin.Height)}) {
		if err != nil && waiting.Err() == nil {
			return err
		}
		if err != nil || slices.Contains(kinds, update.Kind) {
			break
		}
	}
	return nil // if the caller's context has ended, its next read says so
}
