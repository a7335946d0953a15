package twinledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// An Operation is one change that a transaction asks for: a Create, Update, Relate, Record, Command,
// Answer or Transfer, or any other as a Raw message. Twins and paths may have their own names, such as "AHU 1/2".
// A zero ObservedAt or a nil ExpectedVersion is not stated.
type Operation interface {
	Message() (*pb.Operation, error)
}

// kindOf returns the field that an operation has set, or nil.
func kindOf(operation *pb.Operation) protoreflect.FieldDescriptor {
	message := operation.ProtoReflect()
	return message.WhichOneof(message.Descriptor().Oneofs().ByName("kind"))
}

// Raw returns any operation of the wire contract. Its names must be escaped.
func Raw(message *pb.Operation) Operation { return rawOperation{message} }

type rawOperation struct{ message *pb.Operation }

func (r rawOperation) Message() (*pb.Operation, error) {
	if r.message == nil {
		return nil, errorf(ErrBadRequest, "an operation is nil")
	}
	return r.message, nil
}

// Create creates a twin, owned by the member of the transaction's first author.
type Create struct {
	Twin         string
	Model        string // a registered model ("dtmi:..."), which every write must fit, or a free label; not a short name
	Set, Desired Values // its reported and desired properties
	ObservedAt   time.Time
}

func (c Create) Message() (*pb.Operation, error) {
	var b builder
	return b.finish(&pb.Operation{Kind: &pb.Operation_CreateTwin{CreateTwin: &pb.CreateTwin{
		TwinId: b.name(EscapeTwinID, c.Twin), Model: c.Model, ObservedAtUs: b.stated(c.ObservedAt),
		Changes: b.changes(Update{Set: c.Set, Desired: c.Desired}),
	}}})
}

// Update changes properties, in the order Delete, DeleteDesired, Set, Increment, Desired.
type Update struct {
	Twin            string
	Delete          []string // reported properties
	DeleteDesired   []string // desired properties
	Set             Values   // new values of reported properties
	Increment       Values   // numbers to add to reported properties
	Desired         Values   // new values of desired properties
	ExpectedVersion *uint64  // fail with ErrVersionMismatch unless the twin has this version
	ObservedAt      time.Time
	Public          bool // also for a new or erased name beside private data; see SignOptions.Public
}

func (u Update) Message() (*pb.Operation, error) {
	var b builder
	return b.finish(&pb.Operation{Kind: &pb.Operation_UpdateTwin{UpdateTwin: &pb.UpdateTwin{
		TwinId: b.name(EscapeTwinID, u.Twin), ExpectedVersion: u.ExpectedVersion, ObservedAtUs: b.stated(u.ObservedAt),
		Changes: b.changes(u),
	}}})
}

// Relate adds a relationship from one twin to another.
type Relate struct {
	Source, Name, Target string
	Properties           map[string]any // they need protocol 2
	ExpectedVersion      *uint64        // of the source
	ObservedAt           time.Time
}

func (r Relate) Message() (*pb.Operation, error) {
	var b builder
	relate := &pb.Relate{
		SourceId: b.name(EscapeTwinID, r.Source), Name: b.name(EscapeRelationship, r.Name),
		TargetId: b.name(EscapeTwinID, r.Target), ExpectedVersion: r.ExpectedVersion,
		ObservedAtUs: b.stated(r.ObservedAt),
	}
	if len(r.Properties) > 0 {
		relate.Properties = b.value("Properties", r.Properties)
	}
	return b.finish(&pb.Operation{Kind: &pb.Operation_Relate{Relate: relate}})
}

// A Sample is one measurement.
type Sample struct {
	Time  time.Time
	Value any
}

// Record adds samples to series of a twin, all or none. By default a transaction has room for about
// 16,000 numbers. The ledger accepts a second sample for the same time.
type Record struct {
	Twin            string
	Samples         map[string][]Sample // by series
	ExpectedVersion *uint64
	ObservedAt      time.Time
	Public          bool // also for a new series beside private data; see SignOptions.Public
}

func (r Record) Message() (*pb.Operation, error) {
	var b builder
	record := &pb.Record{
		TwinId: b.name(EscapeTwinID, r.Twin), ExpectedVersion: r.ExpectedVersion, ObservedAtUs: b.stated(r.ObservedAt),
	}
	for _, series := range slices.Sorted(maps.Keys(r.Samples)) {
		record.Batches = append(record.Batches, b.batches(series, r.Samples[series])...)
	}
	return b.finish(&pb.Operation{Kind: &pb.Operation_Record{Record: record}})
}

// Command asks a twin's devices to do something. The version in its event is the request's number.
type Command struct {
	Twin, Name string
	Value      any
	Deadline   time.Time // for the answer, at most a day ahead; by default 30 seconds after Ledger.Now
	Device     string    // the one identity that may answer; by default any device with the permission
}

func (c Command) Message() (*pb.Operation, error) {
	var b builder
	if c.Deadline.IsZero() {
		return nil, errorf(ErrBadRequest, "set Deadline, or pass the Command itself to a Ledger, which knows the time")
	}
	command := &pb.SendCommand{
		TwinId: b.name(EscapeTwinID, c.Twin), Name: b.name(EscapePath, c.Name), DeadlineUs: *b.stated(c.Deadline),
		Device: c.Device,
	}
	if c.Value != nil {
		command.Value = b.value("Value", c.Value)
	}
	return b.finish(&pb.Operation{Kind: &pb.Operation_SendCommand{SendCommand: command}})
}

// Answer answers a request: it is done, perhaps with a Result, or it has failed with an Error.
type Answer struct {
	Request Request // only its Twin, Name and Number count
	Result  any
	Error   string
}

func (a Answer) Message() (*pb.Operation, error) {
	var b builder
	answer := &pb.AnswerCommand{
		TwinId: b.name(EscapeTwinID, a.Request.Twin), Name: b.name(EscapePath, a.Request.Name),
		Number: a.Request.Number,
	}
	switch {
	case a.Result != nil && a.Error != "":
		return nil, errorf(ErrBadRequest, "an answer has a result or an error, not both")
	case a.Result != nil:
		answer.Answer = &pb.AnswerCommand_Result{Result: b.value("Result", a.Result)}
	case a.Error != "":
		answer.Answer = &pb.AnswerCommand_Error{Error: a.Error}
	}
	return b.finish(&pb.Operation{Kind: &pb.Operation_AnswerCommand{AnswerCommand: answer}})
}

// A builder converts the fields of an operation, and keeps the first error.
type builder struct{ err error }

func (b *builder) fail(err error) { b.err = cmp.Or(b.err, err) }

func (b *builder) finish(operation *pb.Operation) (*pb.Operation, error) {
	if b.err != nil {
		return nil, b.err
	}
	return operation, nil
}

func (b *builder) name(escape func(string) (string, error), name string) string {
	escaped, err := escape(name)
	b.fail(err)
	return escaped
}

func (b *builder) value(name string, value any) *pb.Value {
	message, err := ToValue(value)
	if message.GetMapValue() != nil || message.GetListValue() != nil {
		plain, _ := FromValue(message)
		err = checkPositions(plain)
	}
	if err != nil {
		b.fail(about(fmt.Sprintf("%.80q", name), err))
	}
	return message
}

func (b *builder) stated(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	us, err := microseconds(t)
	b.fail(err)
	return &us
}

func (b *builder) changes(u Update) (changes []*pb.PropertyChange) {
	const reported, desired = pb.Section_SECTION_REPORTED, pb.Section_SECTION_DESIRED
	for i, name := range slices.Concat(u.Delete, u.DeleteDesired) {
		path, deletion := b.name(EscapePath, name), &pb.PropertyChange_Delete{Delete: true}
		changes = append(changes, &pb.PropertyChange{Path: path, Section: reported, Change: deletion})
		if i >= len(u.Delete) {
			changes[i].Section = desired
		}
	}
	add := func(values Values, section pb.Section, isIncrement bool) {
		names := map[string]string{}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			change := &pb.PropertyChange{Path: b.name(EscapePath, name), Section: section}
			if other, isTaken := names[change.Path]; isTaken {
				b.fail(errorf(ErrBadPath, "%+.80q and %+.80q name the same property", other, name))
			}
			if value := b.value(name, values[name]); isIncrement {
				change.Change = &pb.PropertyChange_Increment{Increment: value}
			} else {
				change.Change = &pb.PropertyChange_Set{Set: value}
			}
			changes, names[change.Path] = append(changes, change), name
		}
	}
	add(u.Set, reported, false)
	add(u.Increment, reported, true)
	add(u.Desired, desired, false)
	return changes
}

// batches cuts samples at each full hour, where time steps back, and where a value needs another column.
func (b *builder) batches(series string, samples []Sample) (batches []*pb.Batch) {
	const hourUs = int64(time.Hour / time.Microsecond)
	path, batch, previousUs := b.name(EscapePath, series), &pb.Batch{}, int64(0)
	for i, sample := range samples {
		value := b.value(series, sample.Value)
		if year := sample.Time.UTC().Year(); year < 1970 || year > 9999 {
			b.fail(errorf(ErrBadSampleTime, "sample %d of %.80q is in the year %d", i, series, year))
		}
		_, isDouble := value.GetKind().(*pb.Value_DoubleValue)
		_, isInt := value.GetKind().(*pb.Value_IntValue)
		us, fits := sample.Time.UnixMicro(), isDouble == (batch.Doubles != nil) && isInt == (batch.Ints != nil)
		if i == 0 || !fits || us < previousUs || us/hourUs != previousUs/hourUs {
			batch = &pb.Batch{Series: path}
			batches = append(batches, batch)
		}
		batch.TimesUs, previousUs = append(batch.TimesUs, us), us
		appendSample(batch, value)
	}
	return batches
}

func appendSample(batch *pb.Batch, value *pb.Value) {
	switch kind := value.GetKind().(type) {
	case *pb.Value_DoubleValue:
		batch.Doubles = append(batch.Doubles, kind.DoubleValue)
	case *pb.Value_IntValue:
		batch.Ints = append(batch.Ints, kind.IntValue)
	default:
		batch.Values = append(batch.Values, value)
	}
}
