package twinledger

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"strconv"
	"strings"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A Cursor is the position after transaction Index of the block at Height. Its text is "HEIGHT:INDEX".
type Cursor struct {
	Height uint64
	Index  uint32
}

func (c Cursor) String() string { return fmt.Sprintf("%d:%d", c.Height, c.Index) }

// ParseCursor reads the text of a cursor.
func ParseCursor(text string) (Cursor, error) {
	before, after, _ := strings.Cut(text, ":")
	height, heightErr := strconv.ParseUint(before, 10, 64)
	index, indexErr := strconv.ParseUint(after, 10, 32)
	if heightErr != nil || indexErr != nil {
		return Cursor{}, errorf(ErrBadRequest, "a cursor is HEIGHT:INDEX, not %.40q", text)
	}
	return Cursor{height, uint32(index)}, nil
}

func cursorOf(message *pb.Cursor) Cursor { return Cursor{message.GetHeight(), message.GetIndex()} }

func afterBlock(height uint64) *Cursor { return &Cursor{height, math.MaxUint32} }

func (c Cursor) isAfter(other Cursor) bool {
	return cmp.Or(cmp.Compare(c.Height, other.Height), cmp.Compare(c.Index, other.Index)) > 0
}

// A TwinUpdate is one update of one twin, as History and Watch yield it.
type TwinUpdate struct {
	TwinID, TwinName string
	Version          uint64 // the twin's version after the update
	// Kind is the operation's name, such as "update_twin". It is empty if the operation is entirely
	// withheld, or newer than this client.
	Kind     string
	Withheld bool // the identity may not read all of the operation
	// Cursor is where a watch resumes after this update. If more updates of the same transaction follow,
	// it lies before that transaction, so that resuming repeats updates rather than drops them.
	Cursor  Cursor
	Message *pb.TwinUpdate // also has the operation and its origin; its names are escaped
}

func updateOf(m *pb.TwinUpdate, cursor Cursor) *TwinUpdate {
	update := &TwinUpdate{m.TwinId, TwinName(m.TwinId), m.Version, "", m.Withheld, cursor, m}
	if kind := kindOf(m.Operation); kind != nil {
		update.Kind = string(kind.Name())
	}
	return update
}

// A Change is one change of one property.
type Change struct {
	Path    string // its own name
	Section string // "reported" or "desired"
	Action  string // "set", "delete" or "increment"
	Value   any    // the value that was set, or the amount that was added
}

// Changes returns the changes of public properties, in order. It fails if the update is withheld or
// newer than this client, so that unknown changes never pass for none.
func (u *TwinUpdate) Changes() (changes []Change, err error) {
	if err := u.checkComplete(); err != nil {
		return nil, err
	}
	for _, m := range carrierOf(u.Message.Operation).GetChanges() {
		change := Change{Path: PathName(m.Path), Section: "reported", Action: "set"}
		if m.Section == pb.Section_SECTION_DESIRED {
			change.Section = "desired"
		}
		if m.GetDelete() {
			change.Action = "delete"
		} else if m.GetIncrement() != nil {
			change.Action = "increment"
		}
		if change.Value, err = FromValue(cmp.Or(m.GetSet(), m.GetIncrement())); err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// Samples returns the samples that a Record added, by the own names of their series. It fails as Changes does.
func (u *TwinUpdate) Samples() (_ map[string][]Sample, err error) {
	if err := u.checkComplete(); err != nil {
		return nil, err
	}
	samples := map[string][]Sample{}
	for _, batch := range u.Message.Operation.GetRecord().GetBatches() {
		series := PathName(batch.Series)
		for i, us := range batch.TimesUs {
			sample := Sample{Time: timeOf(us)}
			switch len(batch.TimesUs) {
			case len(batch.Doubles):
				sample.Value = batch.Doubles[i]
			case len(batch.Ints):
				sample.Value = batch.Ints[i]
			case len(batch.Values):
				sample.Value, err = FromValue(batch.Values[i])
			default:
				err = errorf(ErrAnswerUnproven, "a batch does not have a value for each time")
			}
			if err != nil {
				return nil, err
			}
			samples[series] = append(samples[series], sample)
		}
	}
	return samples, nil
}

func (u *TwinUpdate) checkComplete() error {
	if u.Withheld {
		const advice = "check Withheld first, and read the twin instead"
		return errorf(ErrAccessDenied, "version %d of %s is withheld; %s", u.Version, printable(u.TwinID), advice)
	} else if _, err := Marshal(u.Message.Operation); err != nil || u.Kind == "" {
		return errorf(ErrProtocolUnknown, "version %d of %s is newer than this client", u.Version, printable(u.TwinID))
	}
	return nil
}

// History yields a twin's updates with a version above afterVersion, oldest first. An error ends it.
func (t Twins) History(ctx context.Context, name string, afterVersion uint64) iter.Seq2[*TwinUpdate, error] {
	return sequence(func(yield func(*TwinUpdate) bool) error {
		id, err := EscapeTwinID(name)
		if err != nil {
			return err
		}
		request := &pb.GetHistoryRequest{TwinId: id, AfterVersion: afterVersion, PageSize: 500}
		for {
			page, err := read(ctx, t.ledger, func(ctx context.Context, n *node) (*pb.GetHistoryResponse, error) {
				return n.twins.GetHistory(ctx, request)
			})
			if err != nil {
				return err
			}
			before := request.AfterVersion
			for _, update := range page.Updates {
				if update.Version != request.AfterVersion+1 {
					break
				} else if request.AfterVersion++; !yield(updateOf(update, cursorOf(update.Origin.GetCursor()))) {
					return nil
				}
			}
			if request.AfterVersion >= page.CurrentVersion {
				return nil
			} else if request.AfterVersion == before {
				return errorf(ErrAnswerUnproven, "version %d of %s is missing", before+1, id)
			}
		}
	})
}

// Watch selects the updates of a watch. The zero Watch follows all twins from now on.
type Watch struct {
	Twins  []string // at most 100
	Prefix string
	// After is where to begin. By default that is the newest block when the loop starts, so to see
	// the effect of a write, pass its receipt's cursor.
	After *Cursor
}

// Watch yields updates in the order of the chain, until the loop or the context ends. If its node fails
// or is silent for 30 seconds, it resumes at another without a gap or a repetition. An error ends it.
func (t Twins) Watch(ctx context.Context, watch Watch) iter.Seq2[*TwinUpdate, error] {
	return sequence(func(yield func(*TwinUpdate) bool) error {
		var b builder
		request := &pb.WatchRequest{Prefix: b.name(escapePrefix, watch.Prefix)}
		for _, name := range watch.Twins {
			if request.TwinIds = append(request.TwinIds, b.name(EscapeTwinID, name)); strings.Contains(name, "*") {
				b.fail(errorf(ErrBadTwinID, "%+.40q; a watch has no wildcards", name))
			}
		}
		if b.err != nil {
			return b.err
		}
		after := watch.After
		if after == nil {
			head, err := read(ctx, t.ledger, func(ctx context.Context, n *node) (*pb.GetHeadResponse, error) {
				return n.ledger.GetHead(ctx, &pb.GetHeadRequest{})
			})
			if err != nil {
				return err
			}
			after = afterBlock(head.Height)
		}
		return (&watcher{t.ledger, request, *after, yield}).run(ctx)
	})
}

type watcher struct {
	ledger  *Ledger
	request *pb.WatchRequest
	cursor  Cursor // everything up to here has been yielded
	yield   func(*TwinUpdate) bool
}

// run reopens the stream until no node has served it within the client's timeout, or enough nodes refuse.
func (w *watcher) run(ctx context.Context) error {
	f, servedAt := &failures{ledger: w.ledger}, time.Now()
	for {
		n, before, openedAt := f.next(nil), w.cursor, time.Now()
		if n == nil {
			return f.best()
		}
		failure := w.follow(ctx, n)
		if failure == nil {
			return nil
		} else if ctx.Err() != nil {
			return errorf(ErrConnectionLost, "the watch has ended: %w", ctx.Err())
		}
		// A stream that stays open counts as working, even if an idle chain sent nothing.
		if w.cursor != before || failure.verdict != unreached && time.Since(openedAt) > 5*time.Second {
			f, servedAt = &failures{ledger: w.ledger}, time.Now()
		}
		pause, err := f.note(n, failure)
		if err != nil {
			return err
		} else if time.Since(servedAt)+pause > w.ledger.timeout {
			return failure
		}
		sleep(ctx, pause)
	}
}

// follow yields the updates of one node until it fails. It returns nil if the caller's loop has ended.
func (w *watcher) follow(ctx context.Context, n *node) *Error {
	const patience = 30 * time.Second // usually nothing has happened, but the node may be withholding updates
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(patience, cancel)
	defer silence.Stop()
	w.request.After = &pb.Cursor{Height: w.cursor.Height, Index: w.cursor.Index}
	call, err := n.twins.Watch(ctx, w.request)
	for err == nil {
		var response *pb.WatchResponse
		if response, err = call.Recv(); err != nil {
			break
		}
		silence.Stop() // the caller may take its time
		for i, update := range response.Updates {
			position := cursorOf(update.Origin.GetCursor())
			if !position.isAfter(w.cursor) {
				continue
			} else if i+1 == len(response.Updates) || cursorOf(response.Updates[i+1].Origin.GetCursor()) != position {
				w.cursor = position
			}
			w.ledger.note(n, position.Height) // a read in the caller's loop sees this update
			if !w.yield(updateOf(update, w.cursor)) {
				return nil
			}
		}
		if end := cursorOf(response.Cursor); end.isAfter(w.cursor) {
			w.cursor = end
		}
		silence.Reset(patience)
	}
	return streamError(err, n)
}
