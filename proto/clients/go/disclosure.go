package twinledger

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A node refuses a plain value for a private path, but by then it has seen the value. The own
// member's node may see it. Any other node gets a plain value only after a node has said that its
// path is not private. The question is a simulation that sets the paths to null, so it holds no
// value. It goes to the own member's node, and only if that is down to the recipient itself.
// A sample counts as a value for its series' name in both sections.
//
// A series can turn private at any time, and no declaration makes it public. So the question about
// series, which is GetWriteTerms, is asked for every transaction. Every answer that releases a sample
// comes from trustedAnswer, since the recipient could lie.

// A twinPath is a twin's id, and a path that begins with its section or with seriesPrefix.
type twinPath struct{ twin, path string }

const (
	seriesPrefix   = "telemetry/"
	seriesAtOnce   = 500
	seriesDepthMax = 16
)

func (p twinPath) isSeries() bool { return strings.HasPrefix(p.path, seriesPrefix) }

func pathOf(twin string, section pb.Section, path string) twinPath {
	if section == pb.Section_SECTION_DESIRED {
		return twinPath{twin, "desired/" + path}
	}
	return twinPath{twin, "reported/" + path}
}

// plainValues are the paths to which the operations of a transaction send plain values.
type plainValues struct {
	paths      []twinPath // without those that an earlier operation erases, to make them public
	operations []int      // the operation of each
	puts       []twinPath // the paths that the transaction itself makes private
	deleted    []twinPath // these may turn private afterwards
	asks       bool       // whether it puts operations up for approval
}

// A carrier is an operation with values of properties.
type carrier interface {
	GetTwinId() string
	GetChanges() []*pb.PropertyChange
}

func carrierOf(operation *pb.Operation) carrier {
	if create := operation.GetCreateTwin(); create != nil {
		return create
	} else if migrate := operation.GetMigrateTwin(); migrate != nil {
		return migrate
	}
	return operation.GetUpdateTwin()
}

// plainValuesOf returns only the series for a transaction that is declared public.
func plainValuesOf(operations []*pb.Operation, isPublic bool) (v plainValues) {
	erased := map[twinPath]bool{}
	for i, operation := range operations {
		paths := sampledPaths(operation, isPublic)
		for _, change := range carrierOf(operation).GetChanges() {
			path := pathOf(carrierOf(operation).GetTwinId(), change.GetSection(), change.GetPath())
			if change.GetDelete() {
				v.deleted = append(v.deleted, path)
			} else if !erased[path] {
				paths = append(paths, path)
			}
		}
		for _, asked := range operation.GetAskApproval().GetOperations() { // no erasure frees a path for these
			v.asks = true
			paths = append(paths, plainValuesOf([]*pb.Operation{asked}, isPublic).paths...)
		}
		for _, path := range paths {
			if !isPublic || path.isSeries() {
				v.paths, v.operations = append(v.paths, path), append(v.operations, i)
			}
		}
		if put := operation.GetPutContent(); put != nil {
			v.puts = append(v.puts, twinPath{put.TwinId, put.Path})
		} else if erase := operation.GetEraseContent(); erase != nil {
			erased[twinPath{erase.TwinId, erase.Path}] = true
		}
	}
	return v
}

// sampledPaths returns each series that must not be private. If one gets a new value, its name in both
// sections is added. Samples from before a series was private may be corrected in public.
func sampledPaths(operation *pb.Operation, isPublic bool) (paths []twinPath) {
	add := func(twin, series string, hasValue bool) {
		if paths = append(paths, twinPath{twin, seriesPrefix + series}); hasValue {
			paths = append(paths, twinPath{twin, "reported/" + series}, twinPath{twin, "desired/" + series})
		}
	}
	hasValue := func(change *pb.SampleChange) bool { return change.GetNewValue() != nil }
	for _, batch := range operation.GetRecord().GetBatches() {
		add(operation.GetRecord().TwinId, batch.Series, true)
	}
	if m := operation.GetCorrectSamples(); m != nil && !isPublic {
		add(m.TwinId, m.Series, slices.ContainsFunc(m.Changes, hasValue))
	} else if m := operation.GetRecountSamples(); m != nil && !isPublic {
		add(m.TwinId, m.Series, slices.ContainsFunc(m.Changes, hasValue))
	}
	return paths
}

// meets reports whether a path lies at, above or below another.
func (p twinPath) meets(other twinPath) bool {
	a, b := p.path+"/", other.path+"/"
	return p.twin == other.twin && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a))
}

// recipient returns n if it may get the transaction, or else the own member's node.
func (l *Ledger) recipient(ctx context.Context, n *node, t *Transaction) (*node, error) {
	l.public.forget(t.values.deleted...)
	if n.isOwn() {
		return n, nil
	}
	first := slices.IndexFunc(t.values.paths, func(p twinPath) bool {
		return slices.ContainsFunc(t.values.puts, p.meets)
	})
	advice := ""
	if unknown := l.public.unknown(t.values.paths); first < 0 && len(unknown) > 0 {
		private, err := l.privateAmong(ctx, n, unknown)
		first = slices.IndexFunc(t.values.paths, func(p twinPath) bool { return private[p] })
		if err == nil && first < 0 && (len(t.targets) > 1 || t.values.asks) {
			first, err = l.firstMadePrivate(ctx, n, t)
			advice = ", since its own transaction may make it private: send the samples separately"
		}
		if errors.Is(err, ErrNoLeader) {
			if ordered, err := l.isOrdered(ctx, n, t); ordered && err == nil {
				return n, nil
			}
		}
		if err != nil {
			return nil, err
		}
	}
	if first < 0 {
		return n, nil
	} else if own := l.ownNode(); own != nil {
		return own, nil
	}
	if ordered, err := l.isOrdered(ctx, n, t); ordered || err != nil { // before its path turned private
		return n, err
	} else if t.expiresAtUs < l.Now().UnixMicro() { // nodes forget such an id
		return nil, errorf(ErrExpired, "it was not sent").with(refused)
	}
	path := t.values.paths[first]
	const format = "%+.80q of %+.80q was not sent%s; it was kept out of the blocks (operation %d, counted from 0)"
	refusal := errorf(ErrPropertyIsPrivate, format, path.path, path.twin, advice, t.values.operations[first])
	refusal.Fields = map[string]string{"kept_out": strconv.Itoa(t.values.operations[first])}
	return nil, asKeptOut(refusal, t, false)
}

// isOrdered reports whether a transaction is in a block, so that sending it discloses nothing.
func (l *Ledger) isOrdered(ctx context.Context, n *node, t *Transaction) (bool, error) {
	hasReceipt := func(ctx context.Context, n *node) (bool, error) {
		answer, err := n.ledger.GetTransaction(ctx, &pb.GetTransactionRequest{TransactionId: t.id[:]})
		return answer.GetStatus().GetReceipt() != nil, err
	}
	if isClaimed, err := hasReceipt(ctx, n); !isClaimed || !slices.ContainsFunc(t.values.paths, twinPath.isSeries) {
		return isClaimed, err
	}
	return trustedAnswer(ctx, l, n, hasReceipt)
}

// firstMadePrivate returns the position among the paths of a series that the transaction itself may make
// private, or -1. It simulates the operations that could, without their values, and a zero for each batch.
func (l *Ledger) firstMadePrivate(ctx context.Context, n *node, t *Transaction) (int, error) {
	signed, body, request := &pb.SignedTransaction{}, &pb.TransactionBody{}, &pb.SimulateRequest{}
	err := proto.Unmarshal(t.raw, signed)
	if err = cmp.Or(err, proto.Unmarshal(signed.Body, body)); err != nil {
		return -1, err
	}
	var all []*pb.Operation // with those of approvals
	var positions, kept []int
	for i, operation := range body.Operations {
		for _, each := range append([]*pb.Operation{operation}, operation.GetAskApproval().GetOperations()...) {
			all, positions = append(all, each), append(positions, i)
		}
	}
	first := -1
	binds := slices.ContainsFunc(all, func(it *pb.Operation) bool { return it.GetBindSeries() != nil })
	setsModel := slices.ContainsFunc(all, func(it *pb.Operation) bool { return it.GetSetPrivateModel() != nil })
	for at, operation := range all {
		i := positions[at]
		switch kind := operation.Kind.(type) {
		case *pb.Operation_BindSeries, *pb.Operation_SetPrivateModel, *pb.Operation_TransferTwin:
		case *pb.Operation_CreateTwin:
			kind.CreateTwin.Changes = nil
		case *pb.Operation_MigrateTwin:
			kind.MigrateTwin.Changes = nil
		case *pb.Operation_Record:
			if len(kept) == 0 && !binds {
				continue
			} else if first < 0 {
				first = slices.Index(t.values.operations, i)
			}
			for j, batch := range kind.Record.Batches {
				kind.Record.Batches[j] = &pb.Batch{Series: batch.Series, TimesUs: []int64{1}, Ints: []int64{0}}
			}
		default:
			continue
		}
		kept, request.Operations = append(kept, i), append(request.Operations, Must(Marshal(operation)))
	}
	if first < 0 {
		return -1, nil
	}
	request.IsPublic = strings.HasPrefix(string(body.Salt), publicSalt)
	return trustedAnswer(ctx, l, n, func(ctx context.Context, n *node) (int, error) {
		answer, err := n.ledger.Simulate(ctx, request)
		if code := Code(answer.GetReceipt().GetCode()); code == ErrPropertyIsPrivate || code == ErrSeriesIsPrivate {
			failed := min(answer.Receipt.GetFailedOperation(), uint32(len(kept)-1))
			return max(first, slices.Index(t.values.operations, kept[failed])), nil
		} else if code == "" && !errors.Is(err, ErrAccessDenied) {
			return -1, err
		}
		// It failed earlier, or was denied. The ledger can still rule out a private series.
		now, err := l.consortium(ctx, n)
		if !l.hasProtocol3At(n) || now.GetLacksPrivateModels() && !binds && !setsModel {
			return -1, err
		}
		return first, nil
	})
}

// asKeptOut turns the refusal of a transaction that would expose a value into its rejection. If
// the own member's node says so, it is final, which spares other members the question.
func asKeptOut(failure *Error, t *Transaction, final bool) *Error {
	index, err := strconv.ParseUint(failure.Fields["kept_out"], 10, 32)
	if err != nil {
		return failure
	}
	receipt := &Receipt{&pb.Receipt{
		TransactionId: slices.Clone(t.id[:]), Outcome: "REJECTED", Code: string(failure.Code), Detail: failure.Detail,
		FailedOperation: new(uint32(index)), Fields: failure.Fields,
	}}
	return &Error{Code: failure.Code, Detail: failure.Detail, Fields: failure.Fields, Receipt: receipt, verdict: noEffect, final: final}
}

// questions lets concurrent calls share a question: one is asked while the next collects paths.
type questions struct {
	asking sync.Mutex
	mu     sync.Mutex
	next   *question
}

type question struct {
	paths   map[twinPath]bool
	done    chan struct{}
	private map[twinPath]bool
	err     error
}

// privateAmong returns the private ones among the paths, and perhaps among those of other calls.
func (l *Ledger) privateAmong(ctx context.Context, n *node, paths []twinPath) (map[twinPath]bool, error) {
	n.questions.mu.Lock()
	if n.questions.next == nil {
		n.questions.next = &question{paths: map[twinPath]bool{}, done: make(chan struct{})}
		go l.askNext(n)
	}
	q := n.questions.next
	for _, path := range paths {
		q.paths[path] = true
	}
	n.questions.mu.Unlock()
	select {
	case <-q.done:
		return q.private, q.err
	case <-ctx.Done():
		return nil, errorf(ErrConnectionLost, "%s did not say in time which paths are private", n)
	}
}

func (l *Ledger) askNext(n *node) {
	n.questions.asking.Lock()
	defer n.questions.asking.Unlock()
	n.questions.mu.Lock()
	q := n.questions.next
	n.questions.next = nil
	n.questions.mu.Unlock()
	defer close(q.done)
	ctx, cancel := context.WithTimeout(l.open, attemptTimeout)
	defer cancel()
	paths := l.public.unknown(slices.Collect(maps.Keys(q.paths))) // the last question may have had some
	paths = slices.DeleteFunc(paths, func(p twinPath) bool { return !twinGrammar.isLegal(p.twin) })
	series := slices.DeleteFunc(slices.Clone(paths), func(p twinPath) bool { return !p.isSeries() })
	q.private = map[twinPath]bool{}
	for some := range slices.Chunk(series, seriesAtOnce) {
		if q.err = l.notePrivateSeries(ctx, n, some, q.private); q.err != nil {
			return
		}
	}
	paths = slices.DeleteFunc(paths, twinPath.isSeries)
	if own := l.ownNode(); own != nil {
		if q.err = l.notePrivatePaths(ctx, own, paths, q.private, lateAfter/2); q.err == nil || asError(q.err).final {
			return
		}
		own.spare()
	}
	q.err = l.notePrivatePaths(ctx, n, paths, q.private, 2*lateAfter)
}

// notePrivatePaths adds the properties that are private by a node's word, after all acknowledged writes.
func (l *Ledger) notePrivatePaths(
	ctx context.Context, n *node, paths []twinPath, private map[twinPath]bool, patience time.Duration,
) error {
	limit := func(name string) int { return int(min(max(1, l.limits["/limits/max_"+name]), 1<<30)) }
	var left []twinPath
	var nulls [][]byte
	for _, path := range paths {
		if name := path.legalName(limit("path_depth")); name != "" {
			left, nulls = append(left, path), append(nulls, nullFor(path, name))
		}
	}
	if len(left) == 0 {
		return nil
	}
	if err := n.linearize(ctx, patience); err != nil {
		return err
	}
	// A path takes less than 1 KiB and 300 units of work.
	most := max(1, min(128, limit("operations"), limit("transaction_bytes")>>10, limit("block_work")/300)-1)
	for len(left) > 0 {
		count := min(most, len(left))
		// No twin has version 0. So no rules run, and no twins are in the answer.
		last := &pb.Operation_RetireTwin{RetireTwin: &pb.RetireTwin{TwinId: left[0].twin, ExpectedVersion: new(uint64)}}
		operations := append(slices.Clone(nulls[:count]), Must(Marshal(&pb.Operation{Kind: last})))
		request := &pb.SimulateRequest{Operations: operations[:min(count+1, limit("operations"))]}
		answer, err := n.ledger.Simulate(ctx, request)
		if err != nil {
			return err
		}
		if failed := answer.Receipt.GetFailedOperation(); Code(answer.Receipt.GetCode()) != ErrPropertyIsPrivate {
			l.public.add(left[:count])
		} else if failed < uint32(count) {
			l.public.add(left[:failed])
			private[left[failed]], count = true, int(failed)+1
		} else {
			return errorf(ErrAnswerUnproven, "%s named an operation that was not asked about", n)
		}
		left, nulls = left[count:], nulls[count:]
	}
	return nil
}

// notePrivateSeries adds the series that take no public samples.
func (l *Ledger) notePrivateSeries(ctx context.Context, recipient *node, series []twinPath, private map[twinPath]bool) error {
	request, byTwin := &pb.GetWriteTermsRequest{}, map[string][]twinPath{}
	for _, p := range series {
		byTwin[p.twin] = append(byTwin[p.twin], p)
	}
	series = nil
	for twin, paths := range byTwin {
		named := &pb.NamedSeries{TwinId: twin}
		for _, p := range paths { // a private model covers any name
			named.Series = append(named.Series, cmp.Or(p.legalName(seriesDepthMax), "_"))
		}
		series, request.Twins = append(series, paths...), append(request.Twins, named)
	}
	flags, err := trustedAnswer(ctx, l, recipient, func(ctx context.Context, n *node) (flags [seriesAtOnce]bool, _ error) {
		answer, err := pb.NewSegmentServiceClient(n).GetWriteTerms(ctx, request)
		if err != nil && asError(err).unknownMethod { // its release stops before protocol 3 begins
			if l.learnProtocol(ctx, n, attemptTimeout); l.expectsProtocol3 || len(l.reporters()) > 0 {
				return flags, n.linearize(ctx, attemptTimeout)
			}
			return flags, nil
		}
		var terms []*pb.SeriesWriteTerms
		for _, twin := range answer.GetTwins() {
			terms = append(terms, twin.Series...)
		}
		if len(terms) != len(series) {
			return flags, cmp.Or[error](err, errorf(ErrAnswerUnproven, "%s answered about other series", n))
		}
		for i, each := range terms {
			if flags[i] = each.IsPrivate; each.IsPrivate {
				l.noteReporter(n)
			}
		}
		return flags, nil
	})
	for i, p := range series {
		private[p] = flags[i]
	}
	return err
}

// linearize waits until a node has executed all acknowledged writes.
func (n *node) linearize(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	newest, err := n.ledger.GetReadHeight(ctx, &pb.GetReadHeightRequest{})
	if err == nil {
		_, err = n.ledger.GetHead(ctx, &pb.GetHeadRequest{MinHeight: newest.Height})
	}
	return err
}

// legalName returns a path without its section, or nothing if no twin can have its beginning.
// A path that is invalid or too deep may still lie below a private one, so it is cut short.
func (p twinPath) legalName(depthMax int) string {
	_, path, _ := strings.Cut(p.path, "/")
	segments := strings.Split(path, "/")
	count := 0
	for count < min(depthMax, len(segments)) && segmentGrammar.isLegal(segments[count]) {
		count++
	}
	return strings.Join(segments[:count], "/")
}

// nullFor returns the operation that sets a name to null, in the twin and the section of p.
func nullFor(p twinPath, name string) []byte {
	null := &pb.PropertyChange_Set{Set: Must(ToValue(nil))}
	change := &pb.PropertyChange{Path: name, Change: null}
	if strings.HasPrefix(p.path, "desired/") {
		change.Section = pb.Section_SECTION_DESIRED
	}
	update := &pb.UpdateTwin{TwinId: p.twin, Changes: []*pb.PropertyChange{change}}
	return Must(Marshal(&pb.Operation{Kind: &pb.Operation_UpdateTwin{UpdateTwin: update}}))
}

// publicPaths remembers for a minute which properties are not private. One can be deleted, and turn private.
type publicPaths struct{ cache[twinPath, time.Time] }

func (p *publicPaths) add(paths []twinPath) {
	for _, path := range paths {
		p.put(path, time.Now().Add(time.Minute))
	}
}

func (p *publicPaths) unknown(paths []twinPath) []twinPath {
	return slices.DeleteFunc(slices.Clone(paths), func(path twinPath) bool {
		until, _ := p.get(path)
		return time.Now().Before(until)
	})
}

// privatePaths remembers the private paths that reads have shown. A node of release 1.1.0 would publish
// a value for an erased one.
type privatePaths struct {
	mu     sync.Mutex
	byTwin map[string][]twinPath
}

// note returns a twin's private paths. A partial twin may omit one, so only a public property in its stead ends it.
func (p *privatePaths) note(twin *pb.Twin) []twinPath {
	p.mu.Lock()
	defer p.mu.Unlock()
	paths := slices.Clone(p.byTwin[twin.TwinId])
	for _, content := range twin.Contents {
		path := twinPath{twin.TwinId, content.Path}
		if !strings.HasPrefix(content.Path, "file/") && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	for _, property := range twin.Properties {
		paths = slices.DeleteFunc(paths, pathOf(twin.TwinId, property.Section, property.Path).meets)
	}
	delete(p.byTwin, twin.TwinId)
	if len(paths) > 0 {
		if p.byTwin == nil || len(p.byTwin) >= 100_000 {
			p.byTwin = map[string][]twinPath{}
		}
		p.byTwin[twin.TwinId] = paths
	}
	return paths
}

func (p *privatePaths) check(paths []twinPath) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, path := range paths {
		if slices.ContainsFunc(p.byTwin[path.twin], path.meets) {
			const format = "%+.80q of %+.80q was not sent; to publish an erased path, set Public"
			return errorf(ErrPropertyIsPrivate, format, path.path, path.twin)
		}
	}
	return nil
}
