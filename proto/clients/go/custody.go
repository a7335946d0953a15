package twinledger

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const (
	partsMax     = 500
	clockLeadMax = time.Minute
)

// Parts says what becomes of the twins that a twin contains.
type Parts int

const (
	PartsUndecided Parts = iota // fail with ErrPartsUndecided if there are any
	WithParts                   // they go with it, and those that they contain
	WithoutParts                // they stay
)

// A HandOver offers a twin that your member has to another member. It needs protocol 3.
type HandOver struct {
	Twin, Receiver string
	At             time.Time // when it changed hands; by default when the receiver accepts
	Note           string
	Parts          Parts
	Relationship   string        // from a twin to its parts; by default "contains"
	Lifetime       time.Duration // how long it can be accepted; by default 7 days, at most 30
}

// HandOver returns the number of the approval by which an operator of the receiver takes the twin.
func (t Twins) HandOver(ctx context.Context, h HandOver) (approval uint64, _ error) {
	var b builder
	whole := &pb.HandOver{
		TwinId: b.name(EscapeTwinID, h.Twin), Giver: t.ledger.member(), Receiver: h.Receiver,
		ObservedAtUs: b.stated(h.At), Note: h.Note,
	}
	relationship := b.name(EscapeRelationship, cmp.Or(h.Relationship, "contains"))
	if b.err != nil {
		return 0, b.err
	} else if h.At.After(t.ledger.Now().Add(clockLeadMax)) {
		return 0, errorf(ErrBadHandOverTime, "%s is in the future", h.At.UTC().Format(time.RFC3339))
	}
	moves := []*pb.HandOver{whole}
	var operations []*pb.Operation
	for i := 0; i < len(moves); i++ { // the list grows
		operations = append(operations, &pb.Operation{Kind: &pb.Operation_HandOver{HandOver: moves[i]}})
		parts, err := t.partsOf(ctx, moves[i], relationship, h.Parts)
		if err != nil {
			return 0, err
		}
		for _, part := range parts {
			if slices.ContainsFunc(moves, func(move *pb.HandOver) bool { return move.TwinId == part }) {
				continue
			} else if h.Parts != WithParts {
				return 0, errorf(ErrPartsUndecided, "%s contains %s; set HandOver.Parts", whole.TwinId, printable(part))
			} else if len(moves) == partsMax {
				return 0, errorf(ErrApprovalTooLarge, "%s has over %d parts; hand them over in groups", whole.TwinId, partsMax)
			}
			moves = append(moves, &pb.HandOver{
				TwinId: part, Giver: whole.Giver, Receiver: whole.Receiver, ObservedAtUs: whole.ObservedAtUs,
				Container: moves[i].TwinId, Relationship: relationship,
			})
		}
	}
	if err := t.refusePending(ctx, moves); err != nil {
		return 0, err
	}
	return t.ledger.Approvals.ask(ctx, operations, cmp.Or(h.Note, "hand-over"), cmp.Or(h.Lifetime, defaultApprovalLifetime))
}

// partsOf checks that the giver has a twin, and returns those that it contains, unless they stay.
func (t Twins) partsOf(ctx context.Context, move *pb.HandOver, relationship string, choice Parts) (parts []string, _ error) {
	holder, err := t.Custodian(ctx, move.TwinId)
	if move.Container != "" && errors.Is(err, ErrTwinNotFound) {
		holder, err = "somebody else", nil
	}
	if err != nil {
		return nil, err
	} else if holder != move.Giver {
		return nil, errorf(ErrNotCustodian, "%s is with %s", move.TwinId, printable(holder))
	} else if choice == WithoutParts {
		return nil, nil
	}
	twin, err := t.Get(ctx, move.TwinId)
	if err != nil {
		return nil, err
	}
	for _, each := range twin.Message.Relationships {
		if each.Name == relationship {
			parts = append(parts, each.TargetId)
		}
	}
	return parts, nil
}

// refusePending refuses a second offer. Of two that are made in the same moment, only one can be accepted.
func (t Twins) refusePending(ctx context.Context, moves []*pb.HandOver) error {
	giver := moves[0].Giver
	for open, err := range t.ledger.Approvals.Open(ctx) {
		if err != nil {
			return err
		}
		i := slices.IndexFunc(open.Operations, func(operation *pb.Operation) bool {
			offer := operation.GetHandOver()
			isSame := func(move *pb.HandOver) bool { return move.TwinId == offer.TwinId }
			return offer.GetGiver() == giver && slices.ContainsFunc(moves, isSame)
		})
		if i < 0 || !strings.HasPrefix(open.Asker, giver+"/") { // anybody can ask about any twin
			continue
		} else if now, err := t.ledger.Approvals.Get(ctx, open.Number); err != nil {
			return err
		} else if offer := open.Operations[i].GetHandOver(); now.Outdated == "" {
			return errorf(ErrHandOverPending, "approval %d offers %s to %s", open.Number, offer.TwinId, printable(offer.Receiver))
		}
	}
	return nil
}

// Custodian returns the member that has a twin's thing. That is its owner until it is handed over.
func (t Twins) Custodian(ctx context.Context, name string) (string, error) {
	id, err := EscapeTwinID(name)
	if err != nil {
		return "", err
	}
	answer, err := read(ctx, t.ledger, func(ctx context.Context, n *node) (*pb.GetAccessResponse, error) {
		return n.twins.GetAccess(ctx, &pb.GetAccessRequest{TwinId: id})
	})
	if err != nil {
		return "", err
	}
	return cmp.Or(answer.Custodian, answer.Owner), nil
}

// Transfer sells a twin. The buyer must sign too, so it usually goes to Twins.Sell.
type Transfer struct {
	Twin, NewOwner  string
	Rules           []string // the versions of exactly the rules that follow the twin, such as "acme/cold@1"
	GrantsWrites    bool     // exactly if one of them says "writes without a grant"; needs protocol 3
	KeepsCustody    bool     // the seller, who has the thing, keeps it; needs protocol 3
	ExpectedVersion *uint64
	ObservedAt      time.Time
}

func (t Transfer) Message() (*pb.Operation, error) {
	var b builder
	return b.finish(&pb.Operation{Kind: &pb.Operation_TransferTwin{TransferTwin: &pb.TransferTwin{
		TwinId: b.name(EscapeTwinID, t.Twin), NewOwner: t.NewOwner, Rules: slices.Sorted(slices.Values(t.Rules)),
		GrantsWrites: t.GrantsWrites, KeepsCustody: t.KeepsCustody, ExpectedVersion: t.ExpectedVersion,
		ObservedAtUs: b.stated(t.ObservedAt),
	}}})
}

// Sell offers a twin to a buyer for 7 days, and returns the number of the approval.
func (t Twins) Sell(ctx context.Context, sale Transfer, reason string) (approval uint64, _ error) {
	operation, err := sale.Message()
	if err != nil {
		return 0, err
	}
	return t.ledger.Approvals.ask(ctx, []*pb.Operation{operation}, cmp.Or(reason, "sale"), defaultApprovalLifetime)
}
