package twinledger

import (
	"errors"
	"slices"
	"strings"
	"testing"

	pb "twinledger.example/twinledger/twinledgerv1"
)

var (
	setFlow  = Update{Twin: "pump-7", Set: Values{"flow": 12.5}}
	setPrice = Update{Twin: "pump-7", Set: Values{"price": 4200}}
)

func receivedByOthers(fakes []*fakeNode) (count int) {
	for _, fake := range fakes[1:] {
		count += len(fake.received)
	}
	return count
}

func TestAPlainValueForAPrivatePathReachesNoOtherMember(t *testing.T) {
	withNodes(t, "down lie commit commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		failure := failsWith(t, errorOf(l.Submit(t.Context(), setFlow, setPrice)), ErrPropertyIsPrivate)
		equal(t, failure.Receipt.GetFailedOperation(), 1)
		equal(t, strings.Contains(failure.NextStep(), "set Public"), true)
		put := &pb.Operation_PutContent{PutContent: &pb.PutContent{TwinId: "pump-7", Path: "reported/secret"}}
		failsWith(t, errorOf(l.Submit(t.Context(), Raw(&pb.Operation{Kind: put}), setFlow)), ErrPropertyIsPrivate)
		equal(t, receivedByOthers(fakes), 0)
	})
}

func TestAThirdOfTheMembersAndAtLeastTwoMustAgree(t *testing.T) {
	for manners, isSent := range map[string]bool{
		"down lie":                         false,
		"down lie commit":                  false,
		"down lie lie":                     true,
		"down lie lie down down down":      true,
		"down lie lie down down down down": false,
		"down lie lie lie down down down":  true,
	} {
		withNodes(t, manners, func(t *testing.T, l *Ledger, fakes []*fakeNode) {
			err := errorOf(l.Submit(t.Context(), setPrice))
			equal(t, errors.Is(err, ErrConnectionLost), !isSent)
			equal(t, receivedByOthers(fakes) > 0, isSent)
		})
	}
}

func TestATransactionThatTheOwnNodeMayHaveIsNotReportedAsKeptOut(t *testing.T) {
	withNodes(t, "drop commit commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		failsWith(t, errorOf(l.Submit(t.Context(), setPrice)), ErrOutcomeUnknown)
		equal(t, receivedByOthers(fakes), 0)
	})
}

func TestConcurrentWritesShareAQuestionAndLaterOnesAskAgain(t *testing.T) {
	withNodes(t, "down commit commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		items := slices.Repeat([][]Operation{{setFlow}}, 1000)
		equal(t, l.SubmitMany(t.Context(), slices.Values(items), 1024, func(result Result) { Must(result.Receipt, result.Err) }), nil)
		questions := fakes[1].questions
		equal(t, questions < len(items), true)
		Must(l.Submit(t.Context(), setFlow))
		equal(t, fakes[1].questions, questions+1)
	})
}
