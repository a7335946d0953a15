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

// before returns the position before the transaction that c lies after.
func (c Cursor) before() *Cursor {
	if c.Index == 0 {
		return afterBlock(max(c.Height, 1) - 1)
	}
	return &Cursor{c.Height, c.Index - 1}
}

func (c Cursor) isAfter(other Cursor) bool {
	return cmp.Or(cmp.Compare(c.Height, other.Height), cmp.Compare(c.Index, other.Index)) > 0
}

// A TwinUpdate is one update of one twin, as History and Watch yield it.
//
// This client reads no private samples. So that none is skipped unnoticed, an update of a private series
// is entirely withheld. A watch also yields a withheld update without a twin or a version for each
// segment of private samples that may belong to its twins.
type TwinUpdate struct {
	TwinID, TwinName string
	Version          uint64 // the twin's version after the update
	// Kind is the operation's name, such as "update_twin". It is empty if the operation is entirely
	// withheld, or newer than this client.
	Kind     string
	Withheld bool // the identity may not read all of the operation, and gets only the rest
	// Cursor is where a watch of the same twins resumes. If more updates of the same transaction may
	// follow, it lies before that transaction, so that resuming repeats updates rather than drops them.
	Cursor  Cursor
	Message *pb.TwinUpdate // also has the operation and its origin; its names are escaped
}

func updateOf(m *pb.TwinUpdate, cursor Cursor) *TwinUpdate {
	update := &TwinUpdate{m.TwinId, TwinName(m.TwinId), m.Version, "", m.Withheld, cursor, m}
	if isOfPrivateSeries(m.Operation) {
		update.Withheld = true
	} else if kind := kindOf(m.Operation); kind != nil {
		update.Kind = string(kind.Name())
	}
	return update
}

func isOfPrivateSeries(operation *pb.Operation) bool {
	switch operation.GetKind().(type) {
	case *pb.Operation_BindSeries, *pb.Operation_UnshareSeries, *pb.Operation_EraseSeries, *pb.Operation_CommitSegment:
		return true
	}
	return false
}

// A Change is one change of one property.
type Change struct {
	Path    string // its own name
	Section Section
	Action  Action
	Value   any // the value that was set, or the amount that was added
}

// A Section is one of the two groups of a twin's properties.
type Section string

// An Action is the kind of a Change.
type Action string

const (
	SectionReported Section = "reported"
	SectionDesired  Section = "desired"

	ActionSet        Action = "set"
	ActionDelete     Action = "delete"
	ActionIncrement  Action = "increment"
	ActionSetPrivate Action = "set_private" // it has a new private value, which this client cannot read
	ActionErase      Action = "erase"       // its private values were erased
)

// Changes returns the changes of properties, in order; if the update is Withheld, the readable ones. It
// fails if it is entirely withheld or newer than this client, so that unknown changes never pass for none.
func (u *TwinUpdate) Changes() (changes []Change, err error) {
	if err := u.checkReadable(); err != nil {
		return nil, err
	}
	operation := u.Message.Operation
	private, action := operation.GetPutContent().GetPath(), ActionSetPrivate
	if erase := operation.GetEraseContent(); erase != nil {
		private, action = erase.Path, ActionErase
	}
	if section, path, ok := strings.Cut(private, "/"); ok && section != "file" {
		return []Change{{PathName(path), Section(section), action, nil}}, nil
	}
	for _, m := range carrierOf(operation).GetChanges() {
		change := Change{Path: PathName(m.Path), Section: SectionReported, Action: ActionSet}
		if m.Section == pb.Section_SECTION_DESIRED {
			change.Section = SectionDesired
		}
		if m.GetDelete() {
			change.Action = ActionDelete
		} else if m.GetIncrement() != nil {
			change.Action = ActionIncrement
		}
		if change.Value, err = FromValue(cmp.Or(m.GetSet(), m.GetIncrement())); err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// Samples returns the samples that a Record added, by the own names of their series. It fails as Changes does.
// Whoever keeps samples must also apply Corrections.
func (u *TwinUpdate) Samples() (_ map[string][]Sample, err error) {
	if err := u.checkReadable(); err != nil {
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

// A Correction replaces or withdraws the first sample of a series that has this time and the old value.
type Correction struct {
	Series    string // its own name
	Time      time.Time
	Old, New  any
	Withdrawn bool // the sample no longer counts, and has no new value
}

// Corrections returns the changes of samples that were recorded earlier. It fails as Changes does.
func (u *TwinUpdate) Corrections() (corrections []Correction, err error) {
	if err := u.checkReadable(); err != nil {
		return nil, err
	}
	message := u.Message.Operation.GetCorrectSamples()
	for _, m := range message.GetChanges() {
		c := Correction{Series: PathName(message.Series), Time: timeOf(m.TimeUs), Withdrawn: m.GetWithdraw()}
		if c.Old, err = FromValue(m.OldValue); err != nil {
			return nil, err
		} else if c.New, err = FromValue(m.GetNewValue()); err != nil {
			return nil, err
		}
		corrections = append(corrections, c)
	}
	return corrections, nil
}

func (u *TwinUpdate) checkReadable() error {
	if isOfPrivateSeries(u.Message.Operation) {
		const advice = "check Withheld first, and read its samples with REST"
		return errorf(ErrSeriesIsPrivate, "the update at %s is withheld; %s", cursorOf(u.Message.Origin.GetCursor()), advice)
	} else if u.Withheld && u.Kind == "" {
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
			for i, update := range page.Updates {
				if update.Version != request.AfterVersion+1 {
					break
				}
				cursor := cursorOf(update.Origin.GetCursor())
				if continues(page.Updates[i:]) || i+1 == len(page.Updates) && update.Version < page.CurrentVersion {
					cursor = *cursor.before()
				}
				if request.AfterVersion++; !yield(updateOf(update, cursor)) {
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

// continues reports whether the first update is followed by another of its transaction.
func continues(updates []*pb.TwinUpdate) bool {
	return len(updates) > 1 && cursorOf(updates[0].Origin.GetCursor()) == cursorOf(updates[1].Origin.GetCursor())
}

// Watch selects the updates of a watch. The zero Watch follows all twins from now on.
type Watch struct {
	Twins  []string // at most 100
	Prefix string
	// After is where to begin. By default that is the newest block when the loop starts, so to see
	// a write and its effects, pass Receipt.Before.
	After *Cursor
}

// Watch yields updates in the order of the chain, until the loop or the context ends. If its node fails
// or is silent for 30 seconds, it resumes at another without a gap or a repetition. An error ends it.
func (t Twins) Watch(ctx context.Context, watch Watch) iter.Seq2[*TwinUpdate, error] {
	return sequence(func(yield func(*TwinUpdate) bool) error {
		var b builder
		request := &pb.WatchRequest{Prefix: b.name(escapePrefix, watch.Prefix), Segments: true}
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
		w := &watcher{t.ledger, request, *after, yield, time.Now()}
		for {
			if isOver, err := w.follow(ctx); ctx.Err() != nil && err != nil {
				return errorf(ErrCancelled, "%w", ctx.Err())
			} else if isOver {
				return err
			}
		}
	})
}

type watcher struct {
	ledger   *Ledger
	request  *pb.WatchRequest
	cursor   Cursor // everything up to here has been yielded
	yield    func(*TwinUpdate) bool
	servedAt time.Time // when a stream last worked
}

// A watchCall is a stream on which a node has sent its first message, which it does at once.
type watchCall struct {
	pb.TwinService_WatchClient
	node  *node
	first *pb.WatchResponse
}

// open asks the nodes for a stream from the cursor. It lasts until the context ends.
func (w *watcher) open(ctx context.Context) (watchCall, error) {
	w.request.After = &pb.Cursor{Height: w.cursor.Height, Index: w.cursor.Index}
	return ask(ctx, w.ledger, func(attempt context.Context, n *node) (watchCall, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer context.AfterFunc(attempt, cancel)() // only until the first message
		call, err := n.twins.Watch(ctx, w.request)
		var first *pb.WatchResponse
		if err == nil {
			first, err = call.Recv()
		}
		if err != nil {
			cancel()
			return watchCall{}, streamError(err, n)
		}
		return watchCall{call, n, first}, nil
	})
}

// follow yields the updates of one stream until it fails, and reports whether the watch is over.
func (w *watcher) follow(ctx context.Context) (isOver bool, _ error) {
	const patience = 30 * time.Second // usually nothing has happened, but the node may be withholding updates
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := w.open(streaming)
	if err != nil {
		return true, err
	}
	before, openedAt, silence := w.cursor, time.Now(), time.AfterFunc(patience, cancel)
	defer silence.Stop()
	for response := call.first; err == nil; response, err = call.Recv() {
		silence.Stop() // the caller may take its time
		for i, update := range response.Updates {
			position := cursorOf(update.Origin.GetCursor())
			if !position.isAfter(w.cursor) {
				continue
			} else if !continues(response.Updates[i:]) {
				w.cursor = position
			}
			w.ledger.note(call.node, position.Height) // a read in the caller's loop sees this update
			if !w.yield(updateOf(update, w.cursor)) {
				return true, nil
			}
		}
		if end := cursorOf(response.Cursor); end.isAfter(w.cursor) {
			w.cursor = end
		}
		silence.Reset(patience)
	}
	// A stream that stays open counts as working, even if an idle chain sent nothing.
	if w.cursor != before || time.Since(openedAt) > 5*time.Second {
		w.servedAt = time.Now()
	}
	if sleep(ctx, 100*time.Millisecond) {
		w.ledger.demote(call.node)
	}
	return time.Since(w.servedAt) > w.ledger.timeout, streamError(err, call.node)
}
