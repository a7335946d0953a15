package twinledger

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A draft is fitted to its twins' models before it is signed. Only the own member's node is asked,
// since the answers change what is signed, and a simulation shows the values. Without an answer the
// draft is sent as it is.

// A model has its types by slot and path, such as "desired/motor/speed". A free label's is nil.
type model map[string]valueType

func (m model) typeAt(path string) valueType {
	t, isDefined := m[path]
	if cut := strings.LastIndexByte(path, '/'); !isDefined && 0 < cut && cut < 4096 { // no ledger takes a longer path
		return m.typeAt(path[:cut]).member(path[cut+1:])
	}
	return t
}

// A twinModel is what a twin had at a time. It is kept until a write to the twin fails.
type twinModel struct {
	id     string
	readAt time.Time
	change *string // the committed creation or migration that told it, if it was not read
}

// pendingModels has, by twin, the newModel of each creation and migration that may yet take effect.
type pendingModels struct {
	sync.Mutex
	of map[string][]*string
}

// beginChanges notes that a transaction may change its twins' models at any time until endChanges.
func (l *Ledger) beginChanges(t *Transaction) {
	l.pending.Lock()
	defer l.pending.Unlock()
	if l.pending.of == nil {
		l.pending.of = map[string][]*string{}
	}
	for _, target := range t.targets {
		if target.newModel != nil && !slices.Contains(l.pending.of[target.twin], target.newModel) {
			l.pending.of[target.twin] = append(l.pending.of[target.twin], target.newModel)
		}
	}
}

func (l *Ledger) endChanges(targets []target, isCommitted bool) {
	l.pending.Lock()
	defer l.pending.Unlock()
	for _, target := range targets {
		if target.newModel == nil {
			continue
		} else if isCommitted {
			l.twinModels.put(target.twin, twinModel{id: *target.newModel, change: target.newModel})
		} else {
			l.twinModels.forget(target.twin)
		}
		left := slices.DeleteFunc(l.pending.of[target.twin], func(m *string) bool { return m == target.newModel })
		if l.pending.of[target.twin] = left; len(left) == 0 {
			delete(l.pending.of, target.twin)
		}
	}
}

// modelOf returns the model that a draft will meet, as read since a time; empty if that is uncertain.
func (l *Ledger) modelOf(twin string, draft *Transaction, since time.Time) string {
	l.pending.Lock()
	defer l.pending.Unlock()
	known, _ := l.twinModels.get(twin)
	mayReplace := func(m *string) bool {
		return *m != known.id && !slices.ContainsFunc(draft.targets, func(own target) bool { return own.newModel == m })
	}
	if known.readAt.Before(since) || slices.ContainsFunc(l.pending.of[twin], mayReplace) {
		return ""
	}
	return known.id
}

// plan fits drafts, and gives an error to each that the ledger would reject for a value or its time,
// or that has the short name of a model.
func (l *Ledger) plan(ctx context.Context, drafts []Result) {
	l.lookUp(ctx, drafts, time.Time{})
	var doubted []*Result
	for i := range drafts {
		if err := l.checkLabels(ctx, drafts[i].Transaction); err != nil {
			drafts[i].Err = err
		} else if f := l.fit(ctx, drafts[i].Transaction, time.Time{}); f.isChanged || f.isDoubtful {
			doubted = append(doubted, &drafts[i])
		}
	}
	// After a migration, an enum's name may stand for another value.
	since := time.Now().Add(-time.Second)
	if len(doubted) == 0 || !l.lookUp(ctx, drafts, since) {
		return
	}
	for _, draft := range doubted {
		if f := l.fit(ctx, draft.Transaction, since); f.body != nil {
			fitted, err := newTransaction(f.body)
			if draft.Err = err; err != nil {
				continue
			}
			fitted.targets = draft.Transaction.targets // they identify its pending changes
			if draft.Transaction = fitted; f.isDoubtful {
				draft.Err = l.simulate(ctx, draft.Transaction.id, f.body)
			}
		}
	}
}

// askOwn reports whether the own member's node has answered. A silent one is spared for a while.
func (l *Ledger) askOwn(ctx context.Context, ask func(context.Context, *node) error) bool {
	own, patience := l.first(func(n *node) bool { return n.isOwn }), min(2*lateAfter, l.timeout/4)
	if own == nil || !hasPassed(&l.unplannedUntil) {
		return false
	} else if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/4)
	}
	startedAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := l.catchUp(ctx, own, l.seen.Load())
	if err == nil {
		err = ask(ctx, own)
	}
	if err != nil && time.Since(startedAt) >= lateAfter/2 {
		l.unplannedUntil.Store(time.Now().Add(15 * time.Second).UnixMicro())
	}
	return err == nil
}

// lookUp reads which models the drafts' twins have, unless that was read since a time.
func (l *Ledger) lookUp(ctx context.Context, drafts []Result, since time.Time) bool {
	var wanted []string
	for _, draft := range drafts {
		for _, target := range draft.Transaction.targets {
			if target.newModel != nil {
				l.twinModels.put(target.twin, twinModel{id: *target.newModel})
			} else if known, ok := l.twinModels.get(target.twin); !ok || known.readAt.Before(since) {
				wanted = append(wanted, target.twin)
			}
		}
	}
	before := map[string]twinModel{}
	for _, id := range wanted {
		before[id], _ = l.twinModels.get(id)
	}
	return len(wanted) == 0 || l.askOwn(ctx, func(ctx context.Context, n *node) error {
		for ids := range slices.Chunk(wanted, 100) {
			page, err := n.twins.ListTwins(ctx, &pb.ListTwinsRequest{TwinIds: ids, PageSize: uint32(len(ids))})
			if err != nil {
				return err
			}
			models := map[string]string{}
			for _, twin := range page.Twins {
				models[twin.TwinId] = twin.Model
			}
			l.pending.Lock()
			for _, id := range ids {
				// A change that was noted meanwhile may be newer than the answer.
				if known, ok := l.twinModels.get(id); !ok || known == before[id] {
					l.twinModels.put(id, twinModel{id: models[id], readAt: time.Now()})
				}
			}
			l.pending.Unlock()
		}
		return nil
	})
}

// model returns a registered model with all that it inherits and contains; nil if it cannot be read.
func (l *Ledger) model(ctx context.Context, id string) model {
	if known, ok := l.models.get(id); ok || !strings.HasPrefix(id, "dtmi:") {
		return known
	}
	var definition *pb.Model
	l.askOwn(ctx, func(ctx context.Context, n *node) error {
		answer, err := pb.NewConsortiumServiceClient(n).GetModel(ctx, &pb.GetModelRequest{ModelId: id})
		definition = answer.GetRecord().GetModel()
		return err
	})
	m, isWhole := model{}, definition != nil
	add := func(path string, q *pb.Quantity) { m[path] = valueType{q.GetSchema(), definition.Schemas} }
	include := func(id, prefix string) {
		other := l.model(ctx, id)
		for path, t := range other {
			m[strings.Replace(path, "/", "/"+prefix, 1)] = t
		}
		isWhole = isWhole && other != nil
	}
	for _, parent := range definition.GetExtends() {
		include(parent, "")
	}
	for _, content := range definition.GetContents() {
		switch kind := content.Kind.(type) {
		case *pb.Content_Component:
			include(kind.Component, content.Name+"/")
		case *pb.Content_Property:
			if add("reported/"+content.Name, kind.Property.Quantity); kind.Property.Writable {
				add("desired/"+content.Name, kind.Property.Quantity)
			}
		case *pb.Content_Telemetry:
			add("series/"+content.Name, kind.Telemetry)
		case *pb.Content_Command:
			add("request/"+content.Name, kind.Command.Request.GetQuantity())
			add("response/"+content.Name, kind.Command.Response.GetQuantity())
		case *pb.Content_Relationship:
			for _, field := range kind.Relationship.Properties {
				add("relationship/"+content.Name+"/"+field.Name, field.Quantity)
			}
		}
	}
	if !isWhole {
		return nil
	}
	l.models.put(id, m)
	return m
}

// A target is the twin to which an operation writes values, if any.
type target struct {
	twin     string
	newModel *string // of a creation or a migration
	latestUs int64   // of its samples
}

func targetOf(o *pb.Operation) target {
	t := target{twin: cmp.Or(carrierOf(o).GetTwinId(), o.GetRecord().GetTwinId(), o.GetRelate().GetSourceId(),
		o.GetSendCommand().GetTwinId(), o.GetAnswerCommand().GetTwinId())}
	if m, ok := carrierOf(o).(interface{ GetModel() string }); ok {
		t.newModel = new(m.GetModel())
	}
	for _, batch := range o.GetRecord().GetBatches() {
		for _, us := range batch.TimesUs {
			t.latestUs = max(t.latestUs, us)
		}
	}
	return t
}

// A fitting is a copy of a draft's body with fitted values. It has none if there is nothing to check.
type fitting struct {
	body                  *pb.TransactionBody
	isChanged, isDoubtful bool
}

func (l *Ledger) fit(ctx context.Context, t *Transaction, since time.Time) (f fitting) {
	newModels := map[string]*string{}
	for i, target := range t.targets {
		known := l.modelOf(target.twin, t, since)
		newModels[target.twin] = cmp.Or(target.newModel, newModels[target.twin], &known)
		m := l.model(ctx, *newModels[target.twin])
		f.isDoubtful = f.isDoubtful || target.latestUs > l.Now().Add(10*time.Minute).UnixMicro()
		if f.body == nil && (m != nil || f.isDoubtful) {
			if f.body = new(pb.TransactionBody); proto.Unmarshal(t.body, f.body) != nil {
				return fitting{}
			}
		}
		if m != nil {
			f.operation(m, f.body.Operations[i])
		}
	}
	return f
}

func (f *fitting) operation(m model, o *pb.Operation) {
	for _, change := range carrierOf(o).GetChanges() {
		f.value(m.typeAt(pathOf(change.Section, change.Path)), cmp.Or(change.GetSet(), change.GetIncrement()))
	}
	for _, batch := range o.GetRecord().GetBatches() {
		f.batch(m["series/"+batch.Series], batch)
	}
	for _, entry := range o.GetRelate().GetProperties().GetMapValue().GetEntries() {
		f.value(m["relationship/"+strings.Replace(o.GetRelate().Name, ".", "/", 1)+"/"+entry.Key], entry.Value)
	}
	f.value(m["request/"+o.GetSendCommand().GetName()], o.GetSendCommand().GetValue())
	f.value(m["response/"+o.GetAnswerCommand().GetName()], o.GetAnswerCommand().GetResult())
}

func (f *fitting) value(t valueType, message *pb.Value) {
	if value, _ := FromValue(message); message != nil {
		if fitted := f.changed(t, value); fitted != nil {
			message.Kind = fitted[0].Kind
		}
	}
}

func (f *fitting) batch(t valueType, batch *pb.Batch) {
	var values []any
	for _, message := range batch.Values {
		value, _ := FromValue(message)
		values = append(values, value)
	}
	for _, number := range batch.Ints {
		values = append(values, number)
	}
	for _, number := range batch.Doubles {
		values = append(values, number)
	}
	if fitted := f.changed(t, values...); fitted != nil {
		batch.Doubles, batch.Ints, batch.Values = nil, nil, nil
		for _, message := range fitted {
			appendSample(batch, message)
		}
	}
}

// changed returns the values in another form, if they need one and all have one.
func (f *fitting) changed(t valueType, values ...any) []*pb.Value {
	fitted := make([]any, len(values))
	for i, value := range values {
		fitted[i] = t.fit(value)
	}
	if slices.Contains(fitted, nil) {
		f.isDoubtful = true
	} else if !reflect.DeepEqual(fitted, values) {
		f.isChanged = true
		list, _ := ToValue(fitted)
		return list.GetListValue().GetItems()
	}
	return nil
}

// simulate returns the rejection of a value or of its time. Any other is left to the ledger.
func (l *Ledger) simulate(ctx context.Context, id TransactionID, body *pb.TransactionBody) (rejection error) {
	request := &pb.SimulateRequest{IsPublic: bytes.HasPrefix(body.Salt, []byte(publicSalt))}
	for _, operation := range body.Operations {
		request.Operations = append(request.Operations, Must(Marshal(operation)))
	}
	l.askOwn(ctx, func(ctx context.Context, n *node) error {
		if err := n.linearize(ctx); err != nil {
			return err
		}
		answer, err := n.ledger.Simulate(ctx, request)
		if r := answer.GetReceipt(); Code(r.GetCode()) == ErrModelViolation || Code(r.GetCode()) == ErrBadSampleTime {
			r.TransactionId, r.Height = id[:], 0
			rejection = rejectionOf(r)
		}
		return err
	})
	return rejection
}

// linearize waits until a node has executed all acknowledged writes.
func (n *node) linearize(ctx context.Context) error {
	newest, err := n.ledger.GetReadHeight(ctx, &pb.GetReadHeightRequest{})
	if err == nil {
		_, err = n.ledger.GetHead(ctx, &pb.GetHeadRequest{MinHeight: newest.Height})
	}
	return err
}

// A cache is a map for concurrent use, which starts anew when it is full.
type cache[K comparable, V any] struct {
	mu      sync.Mutex
	items   map[K]V
	sizeMax int // by default 200,000
}

func (c *cache[K, V]) get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.items[key]
	return value, ok
}

func (c *cache[K, V]) put(key K, value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items == nil || len(c.items) >= cmp.Or(c.sizeMax, 200_000) {
		c.items = map[K]V{}
	}
	c.items[key] = value
}

func (c *cache[K, V]) forget(keys ...K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		delete(c.items, key)
	}
}
