package twinledger

import (
	"context"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

func (f *fakeNode) ListTwins(context.Context, *pb.ListTwinsRequest) (*pb.ListTwinsResponse, error) {
	return &pb.ListTwinsResponse{Twins: []*pb.Twin{{TwinId: "fan", Model: "dtmi:a:Fan;1"}}}, nil
}

func TestNoValueIsConvertedWhileAMigrationMayTakeEffect(t *testing.T) {
	withNodes(t, "drop", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		counting := model{"reported/n": valueType{&pb.Schema{Kind: &pb.Schema_Standard{Standard: "integer"}}, nil}}
		l.models.put("dtmi:a:Fan;1", counting)
		l.models.put("dtmi:a:Fan;2", counting)
		migration := &pb.MigrateTwin{TwinId: "fan", Model: "dtmi:a:Fan;2"}
		update := Update{Twin: "fan", Set: Values{"n": 3.0}}
		isConverted := func(signed *Transaction) bool {
			var body pb.TransactionBody
			var envelope pb.SignedTransaction
			equal(t, proto.Unmarshal(signed.raw, &envelope), nil)
			equal(t, proto.Unmarshal(envelope.Body, &body), nil)
			return Must(FromValue(body.Operations[0].GetUpdateTwin().Changes[0].GetSet())) != 3.0
		}
		items := [][]Operation{{Raw(&pb.Operation{Kind: &pb.Operation_MigrateTwin{MigrateTwin: migration}})}, {update}}
		var sent [2]*Transaction
		equal(t, l.SubmitMany(t.Context(), slices.Values(items), 8, func(r Result) { sent[r.Position] = r.Transaction }), nil)
		equal(t, isConverted(sent[1]), false)
		equal(t, isConverted(Must(l.signFitted(t.Context(), update))), false) // its outcome is unknown
		fakes[0].turn("reject")
		_, err := l.Send(t.Context(), sent[0])
		failsWith(t, err, ErrVersionMismatch)
		equal(t, isConverted(Must(l.signFitted(t.Context(), update))), true)
		equal(t, len(l.pending.of), 0)
	})
}
