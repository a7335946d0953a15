package twinledger

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func failsWith(t *testing.T, err error, code Code) *Error {
	t.Helper()
	failure, ok := errors.AsType[*Error](err)
	if !ok || !errors.Is(err, code) {
		t.Fatalf("got %v, want %s", err, code)
	}
	return failure
}

func errorOf[T any](_ T, err error) error { return err }

type vector struct {
	Identity, Node, Method     string
	Seed, Salt, Token, Encoded hexBytes
	ChainID                    hexBytes   `json:"chain_id"`
	TransactionID              hexBytes   `json:"transaction_id"`
	SignedTransaction          hexBytes   `json:"signed_transaction"`
	TransactionIDs             []hexBytes `json:"transaction_ids"`
	Signatures                 []hexBytes
	IssuedAtUs                 int64 `json:"issued_at_us,string"`
	ExpiresAtUs                int64 `json:"expires_at_us,string"`
	Value                      struct{ Int json.Number }
}

func vectors() (v struct {
	Values      []vector
	Signing     vector
	ReadToken   vector `json:"read_token"`
	SignedGroup vector `json:"signed_group"`
}) {
	Must(0, json.Unmarshal(Must(os.ReadFile("../../../docs/formats/vectors.json")), &v))
	return v
}

func (v vector) identity() *Identity {
	return Must(NewIdentity(v.Identity, ed25519.NewKeyFromSeed(v.Seed)))
}

func TestATransactionHasTheBytesOfItsVector(t *testing.T) {
	v := vectors().Signing
	create := Must(Create{Twin: "pump-9", Set: Values{"flow": 13.0}}.Message())
	create.GetCreateTwin().Changes[0].Section = pb.Section_SECTION_UNSPECIFIED
	transaction := Must(newTransaction(&pb.TransactionBody{
		ChainId: v.ChainID, ExpiresAtUs: v.ExpiresAtUs, Salt: v.Salt, Operations: []*pb.Operation{create},
		Authors: []*pb.Author{{Identity: v.Identity, PublicKey: v.identity().PublicKey(), Suite: 1}},
	}))
	equal(t, transaction.sign(v.identity()), nil)
	equal(t, transaction.Bytes(), v.SignedTransaction)
	equal(t, Must(ParseTransaction(v.SignedTransaction)).ID(), TransactionID(v.TransactionID))
	failsWith(t, errorOf(ParseTransaction(v.SignedTransaction[:99])), ErrMalformed)
}

func TestAGroupAndATokenHaveTheBytesOfTheirVectors(t *testing.T) {
	all := vectors()
	var ids []TransactionID
	for _, id := range all.SignedGroup.TransactionIDs {
		ids = append(ids, TransactionID(id))
	}
	signatures := Must(signGroup(all.Signing.identity(), ids))
	for i, signature := range all.SignedGroup.Signatures {
		equal(t, signatures[i], signature)
	}
	v := all.ReadToken
	equal(t, Must(readToken(v.identity(), v.ChainID, v.Node, v.Method, v.IssuedAtUs)), v.Token)
}

func TestEveryCanonicalValueIsReadWholeAndNoPartOfOne(t *testing.T) {
	for _, v := range vectors().Values {
		value, ok := decodeCanonical(v.Encoded)
		equal(t, ok, true)
		if v.Value.Int != "" {
			equal(t, value, any(Must(v.Value.Int.Int64())))
		}
		for size := range v.Encoded {
			_, ok := decodeCanonical(v.Encoded[:size])
			equal(t, ok, false)
		}
	}
}

func TestMarshalWritesAOneofInItsPlaceAlsoWhenItIsNested(t *testing.T) {
	answer := &pb.AnswerCommand{Answer: &pb.AnswerCommand_Error{Error: "x"}, ObservedAtUs: new(int64(1))}
	message := &pb.Operation{Kind: &pb.Operation_AnswerCommand{AnswerCommand: answer}}
	equal(t, Must(Marshal(message)), []byte{10<<3 | 2, 5, 5<<3 | 2, 1, 'x', 6 << 3, 1})
	equal(t, bytes.Equal(Must(Marshal(message)), Must(proto.Marshal(message))), false)
}

func TestMarshalRefusesWhatHasNoCanonicalForm(t *testing.T) {
	newer := &pb.Value{}
	newer.ProtoReflect().SetUnknown([]byte{15 << 3, 1})
	failsWith(t, errorOf(Marshal(&pb.ListValue{Items: []*pb.Value{newer}})), ErrUnknownField)
	failsWith(t, errorOf(FromValue(newer)), ErrBadValue)
	failsWith(t, errorOf(Marshal(&pb.Batch{Doubles: []float64{1, math.NaN()}})), ErrNotFinite)
	failsWith(t, errorOf(Marshal(&pb.Batch{Series: "\xff"})), ErrMalformed)
}

func TestValuesComeBackAsTheyWereMeant(t *testing.T) {
	type celsius float32
	noon := time.Date(2026, 3, 1, 13, 0, 0, 1999, time.FixedZone("CET", 3600))
	for _, pair := range [][2]any{
		{nil, nil}, {(*int)(nil), nil}, {new(true), true}, {13, int64(13)}, {13.0, 13.0}, {celsius(1.5), 1.5},
		{uint64(math.MaxInt64), int64(math.MaxInt64)}, {json.Number("9007199254740993"), int64(1<<53 + 1)},
		{json.Number("2.0"), 2.0}, {[2]byte{1, 2}, []byte{1, 2}}, {[]string(nil), []any{}},
		{&noon, time.Date(2026, 3, 1, 12, 0, 0, 1000, time.UTC)},
		{map[string][]int{"a.b": {1}}, map[string]any{"a.b": []any{int64(1)}}},
	} {
		equal(t, Must(FromValue(Must(ToValue(pair[0])))), pair[1])
	}
	var keys []string
	for _, entry := range Must(ToValue(Values{"😀": 1, "\uffff": 1, "b": 1, "B": 1})).GetMapValue().Entries {
		keys = append(keys, entry.Key)
	}
	equal(t, keys, []string{"B", "b", "\uffff", "😀"})
}

func TestValuesThatWouldChangeAreRefused(t *testing.T) {
	for _, value := range []any{
		uint64(1 << 63), "\xff", Values{"\xff": 1}, map[int]int{}, struct{}{}, time.Second, json.RawMessage("1"),
		json.Number("9223372036854775808"), time.Date(300_000, 1, 1, 0, 0, 0, 0, time.UTC), 1i,
	} {
		failsWith(t, errorOf(ToValue(value)), ErrBadValue)
	}
	failure := failsWith(t, errorOf(Update{Twin: "a", Set: Values{"flow": math.Inf(1)}}.Message()), ErrNotFinite)
	equal(t, failure.Detail, `"flow": +Inf`)
	future := Update{Twin: "a", ObservedAt: time.UnixMicro(1_735_689_600_000_000_000)}
	failsWith(t, errorOf((&Ledger{}).draft(SignOptions{}, []Operation{future})), ErrBadSampleTime)
	cycle := Values{}
	cycle["self"] = cycle
	failsWith(t, errorOf(ToValue(cycle)), ErrValueTooDeep)
	failsWith(t, errorOf(Update{Twin: "a", Set: Values{"a b": 1, "a_.20b": 2}}.Message()), ErrBadPath)
}

func TestSamplesAreCutByHourOrderAndKindAndReadBack(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 3, 1, 8, minute, 0, 0, time.UTC) }
	samples := map[string][]Sample{"t °C": {
		{at(58), 1.0}, {at(59), 2.0}, {at(60), 3.0}, {at(62), int64(4)}, {at(61), int64(5)},
		{at(63), "off"}, {at(64), nil},
	}}
	message := Must(Record{Twin: "a", Samples: samples}.Message())
	var sizes []int
	for _, batch := range message.GetRecord().Batches {
		sizes = append(sizes, len(batch.TimesUs))
	}
	equal(t, sizes, []int{2, 1, 1, 1, 2})
	equal(t, Must(updateOf(&pb.TwinUpdate{Operation: message}, Cursor{}).Samples()), samples)
	undated := Record{Twin: "a", Samples: map[string][]Sample{"t": {{Value: 1}}}}
	failsWith(t, errorOf(undated.Message()), ErrBadSampleTime)
}

func TestUnknownChangesNeverPassForNone(t *testing.T) {
	operation := Update{Twin: "a", Delete: []string{"a b"}, Increment: Values{"n": 1}, Desired: Values{"x": nil}}
	message := Must(operation.Message())
	update := updateOf(&pb.TwinUpdate{Operation: message}, Cursor{})
	equal(t, Must(update.Changes()), []Change{
		{"a b", "reported", "delete", nil}, {"n", "reported", "increment", int64(1)}, {"x", "desired", "set", nil},
	})
	message.GetUpdateTwin().ProtoReflect().SetUnknown([]byte{15 << 3, 1})
	failsWith(t, errorOf(update.Changes()), ErrProtocolUnknown)
	failsWith(t, errorOf(updateOf(&pb.TwinUpdate{Withheld: true}, Cursor{}).Changes()), ErrAccessDenied)
}

func TestEachOperationThatChangesAValueShowsIt(t *testing.T) {
	deletion := Must(Update{Twin: "a", DeleteDesired: []string{"x"}}.Message())
	migration := &pb.MigrateTwin{Changes: deletion.GetUpdateTwin().Changes}
	for operation, want := range map[*pb.Operation][]Change{
		deletion: {{"x", SectionDesired, ActionDelete, nil}},
		{Kind: &pb.Operation_MigrateTwin{MigrateTwin: migration}}: {{"x", SectionDesired, ActionDelete, nil}},
		{Kind: &pb.Operation_PutContent{PutContent: &pb.PutContent{Path: "desired/a_.20b"}}}: {
			{"a b", SectionDesired, ActionSetPrivate, nil},
		},
		{Kind: &pb.Operation_EraseContent{EraseContent: &pb.EraseContent{Path: "reported/x"}}}: {
			{"x", SectionReported, ActionErase, nil},
		},
		{Kind: &pb.Operation_PutContent{PutContent: &pb.PutContent{Path: "file/x"}}}: nil,
	} {
		// The readable part of a withheld update is given too.
		equal(t, Must(updateOf(&pb.TwinUpdate{Operation: operation, Withheld: true}, Cursor{}).Changes()), want)
	}
	correction := &pb.Operation_CorrectSamples{CorrectSamples: &pb.CorrectSamples{Series: "a_.20b", Changes: []*pb.SampleChange{
		{TimeUs: 1, OldValue: Must(ToValue(37)), Change: &pb.SampleChange_NewValue{NewValue: Must(ToValue(3.7))}},
		{TimeUs: 2, OldValue: Must(ToValue("x")), Change: &pb.SampleChange_Withdraw{Withdraw: true}},
	}}}
	equal(t, Must(updateOf(&pb.TwinUpdate{Operation: &pb.Operation{Kind: correction}}, Cursor{}).Corrections()),
		[]Correction{{"a b", timeOf(1), int64(37), 3.7, false}, {"a b", timeOf(2), "x", nil, true}})
}

func TestAFloat32IsItsShortestDecimal(t *testing.T) {
	equal(t, Must(FromValue(Must(ToValue([]float32{4.1, math.MaxFloat32})))), any([]any{4.1, 3.4028235e38}))
	record := Record{Twin: "a", Samples: map[string][]Sample{"t": {{timeOf(1), float32(4.1)}}}}
	equal(t, Must(record.Message()).GetRecord().Batches[0].Doubles, []float64{4.1})
}

func TestACommandsDefaultDeadlineFollowsTheLedgersTime(t *testing.T) {
	l, command, body := &Ledger{blockTimeUs: 1 << 55}, Command{Twin: "a", Name: "start"}, &pb.TransactionBody{}
	equal(t, proto.Unmarshal(Must(l.draft(SignOptions{}, []Operation{command})).body, body), nil)
	equal(t, body.Operations[0].GetSendCommand().DeadlineUs, 1<<55+30_000_000)
	failsWith(t, errorOf(command.Message()), ErrBadRequest)
}

// The file holds what Python makes of many names; tests/unit/clients/test_go.py writes it.
func TestNamesAreEscapedAndReadAsInPython(t *testing.T) {
	cases := [][]string{{"AHU 1/2", "AHU_.201_.2F2", "AHU_.201/2", "AHU__201__2F2", "AHU_.201_.2F2"}}
	if path := os.Getenv("TWINLEDGER_TEST_NAMES"); path != "" {
		Must(0, json.Unmarshal(Must(os.ReadFile(path)), &cases))
	}
	escapes := []func(string) (string, error){EscapeTwinID, EscapePath, EscapeRelationship, escapePrefix}
	for _, want := range cases {
		name, got := want[0], want[:1:1]
		for _, escape := range escapes {
			escaped, _ := escape(name)
			got = append(got, escaped)
		}
		got = append(got, TwinName(name), PathName(name), RelationshipName(name))
		if !slices.Equal(got[:len(want)], want) {
			t.Fatalf("got %+q, want %+q", got, want)
		}
	}
	failsWith(t, errorOf(EscapeTwinID("a\xff")), ErrBadTwinID)
	failsWith(t, errorOf(EscapeTwinID("a"+strings.Repeat("\u0316", 31))), ErrBadTwinID)
}

func TestOnlyWellFormedFieldsOfANodeAreKept(t *testing.T) {
	sent := map[string]string{"twin": "pump-7", "No name": "x"}
	equal(t, nodeError(ErrPropertyIsPrivate, "price", 0, sent).Fields, map[string]string{"twin": "pump-7"})
}

func TestTheLastPublicSampleOfAPrivateSeriesNeverPassesForTheLatest(t *testing.T) {
	message := &pb.Twin{
		Series:        []*pb.Series{{Name: "battery"}, {Name: "pulse"}},
		PrivateSeries: []*pb.PrivateSeriesRecord{{Name: "pulse"}},
	}
	twin := Must(Twins{}.twinOf(&pb.GetTwinResponse{Twin: message}))
	equal(t, twin.Partial, true)
	equal(t, len(twin.Message.Series), 1)
	equal(t, twin.Message.Series[0].Name, "battery")
}

func TestPrivateSamplesNeverPassForNone(t *testing.T) {
	for _, operation := range []*pb.Operation{
		{Kind: &pb.Operation_BindSeries{BindSeries: &pb.BindSeries{}}},
		{Kind: &pb.Operation_CommitSegment{CommitSegment: &pb.CommitSegment{}}},
	} {
		update := updateOf(&pb.TwinUpdate{Operation: operation}, Cursor{})
		equal(t, update.Withheld, true)
		failsWith(t, errorOf(update.Samples()), ErrSeriesIsPrivate)
	}
}
