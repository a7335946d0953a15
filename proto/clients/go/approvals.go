package twinledger

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const defaultApprovalLifetime = 7 * 24 * time.Hour

// Approvals reads and answers the operations that wait for other identities.
type Approvals struct{ ledger *Ledger }

// An ApprovalStatus says whether an approval is open, or how it ended.
type ApprovalStatus string

const (
	ApprovalOpen      ApprovalStatus = "open"
	ApprovalExecuted  ApprovalStatus = "executed"
	ApprovalDeclined  ApprovalStatus = "declined"
	ApprovalWithdrawn ApprovalStatus = "withdrawn"
	ApprovalExpired   ApprovalStatus = "expired"
)

// An Approval is a request to agree to operations. An answer is signed for exactly the asker, reason,
// parties and operations that were read, so no node can have it count for others.
type Approval struct {
	Number        uint64
	Status        ApprovalStatus
	Asker, Reason string
	Parties       []string // who is asked, such as "member:polar"
	Expires       time.Time
	Operations    []*pb.Operation // their names are escaped
	WaitsForYou   bool

	// Only Get sets the following. They are one node's word.
	Outdated string // why it can no longer be executed
	// Conditions has the values and open alarms of each twin that it hands over or sells. Show them to
	// whoever accepts, also HasHiddenAlarms, HasMirrorAlarms, UncheckedBeforeUs and PartsLeft.
	Conditions  []*pb.TwinCondition
	AlarmHeight uint64 // the block of the newest alarm among them, for Acceptance.Seen

	hash  []byte
	trial *pb.Receipt // of a simulated execution
}

// approvalOf decodes a record, and computes its hash as docs/formats says under "Approvals".
func (a Approvals) approvalOf(listed *pb.ListedApproval) (*Approval, error) {
	value, ok := decodeCanonical(listed.GetRecord())
	origin := field[any](field[any](value, "asked"), "origin")
	authors, lifetimeUs := field[[]any](origin, "authors"), field[int64](value, "lifetime_us")
	approval := &Approval{
		Number: listed.GetNumber(), WaitsForYou: listed.GetWaitsForCaller(), Reason: field[string](value, "reason"),
		Status:  ApprovalStatus(field[string](value, "status")),
		Expires: field[time.Time](origin, "block_time").Add(time.Duration(lifetimeUs) * time.Microsecond),
	}
	approval.Asker = firstText(authors)
	var parties, operations []any
	for _, seat := range field[[]any](value, "seats") {
		party := firstText(seat)
		approval.Parties, parties = append(approval.Parties, party), append(parties, party)
	}
	for _, item := range field[[]any](value, "operations") {
		raw, _ := item.([]byte)
		operation := &pb.Operation{}
		ok = ok && proto.Unmarshal(raw, operation) == nil
		approval.Operations, operations = append(approval.Operations, operation), append(operations, raw)
	}
	if !ok || approval.Asker == "" || len(operations) == 0 {
		return nil, errorf(ErrAnswerUnproven, "the record of approval %d cannot be read", approval.Number)
	} else if approval.Status == ApprovalOpen && a.ledger.Now().After(approval.Expires) {
		approval.Status = ApprovalExpired
	}
	hash := sha256.Sum256(inDomain("approval", appendCanonical(nil, []any{
		approval.Asker, approval.Reason, lifetimeUs, parties, field[int64](value, "required"), operations,
		field[[]byte](value, "salt"),
	})))
	approval.hash = hash[:]
	return approval, nil
}

func (a Approvals) preview(ctx context.Context, request *pb.PreviewApprovalRequest) (*pb.PreviewApprovalResponse, error) {
	return read(ctx, a.ledger, func(ctx context.Context, n *node) (*pb.PreviewApprovalResponse, error) {
		return pb.NewConsortiumServiceClient(n).PreviewApproval(ctx, request)
	})
}

// Get returns an approval with the condition of its twins, or ErrApprovalNotFound.
func (a Approvals) Get(ctx context.Context, number uint64) (*Approval, error) {
	if number == 0 {
		return nil, errorf(ErrApprovalNotFound, "approval 0")
	}
	answer, err := a.preview(ctx, &pb.PreviewApprovalRequest{Number: number, WithConditions: true})
	if err != nil {
		return nil, err
	}
	approval, err := a.approvalOf(answer.Approval)
	if err != nil {
		return nil, err
	}
	approval.Number, approval.Outdated, approval.Conditions = number, answer.Outdated, answer.Conditions
	approval.trial = answer.Simulation.GetReceipt()
	for _, condition := range answer.Conditions {
		approval.AlarmHeight = max(approval.AlarmHeight, condition.AlarmHeight)
	}
	return approval, nil
}

// Open yields the open approvals that the identity may read, the newest first. An error ends the list.
func (a Approvals) Open(ctx context.Context) iter.Seq2[*Approval, error] {
	return sequence(func(yield func(*Approval) bool) error {
		for before := uint64(0); ; {
			request := &pb.ListApprovalsRequest{OpenOnly: true, PageSize: 100, BeforeNumber: before}
			page, err := read(ctx, a.ledger, func(ctx context.Context, n *node) (*pb.ListApprovalsResponse, error) {
				return pb.NewConsortiumServiceClient(n).ListApprovals(ctx, request)
			})
			if err != nil {
				return err
			} else if before > 0 && page.NextBeforeNumber >= before {
				return errorf(ErrAnswerUnproven, "the list of approvals does not advance")
			}
			for _, listed := range page.Approvals {
				if approval, err := a.approvalOf(listed); err != nil || approval.Status == ApprovalOpen && !yield(approval) {
					return err
				}
			}
			if before = page.NextBeforeNumber; before == 0 {
				return nil
			}
		}
	})
}

// An Acceptance has the options of Approve.
type Acceptance struct {
	// Seen is the AlarmHeight of the approval that was shown. An open alarm from a later block, on a twin
	// that your member takes or buys, stops it with ErrAlarmUnseen. So with 0, any open alarm does.
	Seen        uint64
	Reservation string // such as "lid dented"; it is recorded with the hand-over, and needs protocol 3
}

// Approve approves what Get or Open returned. The last approval executes the operations; if the status
// is still ApprovalOpen, others must answer too, or the receipt has an APPROVAL_DEFERRED with the cause.
// Nothing is signed if they would fail for another reason than missing signatures.
func (a Approvals) Approve(ctx context.Context, approval *Approval, terms Acceptance) (ApprovalStatus, *Receipt, error) {
	now, err := a.stillOpen(ctx, approval)
	if err != nil {
		return "", nil, err
	} else if now.Outdated != "" {
		return "", nil, errorf(ErrApprovalOutdated, "approval %d: %s", now.Number, printable(now.Outdated))
	} else if err := hopeless(now.trial); err != nil {
		return "", nil, err
	}
	for _, operation := range now.Operations {
		if _, err := Marshal(operation); err != nil {
			return "", nil, errorf(ErrProtocolUnknown, "approval %d is newer than this client", now.Number)
		}
	}
	for _, operation := range now.Operations {
		over := operation.GetHandOver()
		isOf := func(condition *pb.TwinCondition) bool { return condition.TwinId == over.GetTwinId() }
		if over != nil && over.Receiver == a.ledger.member() && !slices.ContainsFunc(now.Conditions, isOf) {
			return "", nil, errorf(ErrBadHandOver, "whoever has %s has not signed, so you cannot see its condition", printable(over.TwinId))
		}
	}
	for _, condition := range now.Conditions {
		if condition.AlarmHeight > terms.Seen && now.gives(condition.TwinId, a.ledger.member()) {
			return "", nil, errorf(ErrAlarmUnseen, "%s", printable(alarmsOf(condition)))
		}
	}
	approve := &pb.Approve{Approval: now.Number, Hash: now.hash, Reservation: terms.Reservation}
	return a.answer(ctx, &pb.Operation{Kind: &pb.Operation_Approve{Approve: approve}})
}

// Decline declines for this identity's party, for good. The asker withdraws the approval by it, and so
// does an admin of the asker's member who is not asked.
func (a Approvals) Decline(ctx context.Context, approval *Approval, reason string) (ApprovalStatus, *Receipt, error) {
	now, err := a.stillOpen(ctx, approval)
	if err != nil {
		return "", nil, err
	}
	decline := &pb.Decline{Approval: now.Number, Hash: now.hash, Reason: reason}
	return a.answer(ctx, &pb.Operation{Kind: &pb.Operation_Decline{Decline: decline}})
}

// stillOpen reads an approval again, and checks that it is the same.
func (a Approvals) stillOpen(ctx context.Context, shown *Approval) (*Approval, error) {
	if shown == nil || shown.hash == nil {
		return nil, errorf(ErrBadRequest, "pass an approval that Get or Open returned")
	}
	switch now, err := a.Get(ctx, shown.Number); {
	case err != nil:
		return nil, err
	case !bytes.Equal(now.hash, shown.hash):
		return nil, errorf(ErrApprovalDiffers, "approval %d has another hash", now.Number)
	case now.Status == ApprovalExpired:
		return nil, errorf(ErrApprovalExpired, "approval %d", now.Number)
	case now.Status != ApprovalOpen:
		return nil, errorf(ErrApprovalClosed, "approval %d was %s", now.Number, printable(string(now.Status)))
	default:
		return now, nil
	}
}

func (a Approvals) answer(ctx context.Context, operation *pb.Operation) (ApprovalStatus, *Receipt, error) {
	receipt, err := a.ledger.Submit(ctx, Raw(operation))
	if err != nil {
		return "", nil, err
	}
	for _, event := range receipt.Events {
		if ending, ok := endings[event.Kind]; ok {
			return ending, receipt, nil
		}
	}
	return ApprovalOpen, receipt, nil
}

var endings = map[string]ApprovalStatus{
	"APPROVAL_EXECUTED": ApprovalExecuted, "APPROVAL_DECLINED": ApprovalDeclined, "APPROVAL_WITHDRAWN": ApprovalWithdrawn,
}

// ask asks for approval of operations without values, which any node may see. It returns its number.
func (a Approvals) ask(ctx context.Context, operations []*pb.Operation, reason string, lifetime time.Duration) (uint64, error) {
	request := &pb.PreviewApprovalRequest{}
	for _, operation := range operations {
		raw, err := Marshal(operation)
		if err != nil {
			return 0, err
		}
		request.Operations = append(request.Operations, raw)
	}
	answer, err := a.preview(ctx, request)
	if err != nil {
		return 0, err
	} else if err := hopeless(answer.Simulation.GetReceipt()); err != nil {
		return 0, err
	} else if len(answer.Parties) == 0 {
		return 0, errorf(ErrApprovalNotNeeded, "%s may do this alone, with Submit", a.ledger.identity.name)
	}
	transaction, err := a.ledger.signFitted(ctx, Raw(&pb.Operation{Kind: &pb.Operation_AskApproval{AskApproval: &pb.AskApproval{
		Reason: reason, LifetimeUs: lifetime.Microseconds(), Parties: answer.Parties, Required: answer.Required,
		Operations: operations,
	}}}))
	if err != nil {
		return 0, err
	}
	receipt, err := a.ledger.Send(ctx, transaction)
	if err != nil {
		return 0, err
	}
	for _, event := range receipt.Events {
		if number, err := strconv.ParseUint(event.Subject, 10, 64); err == nil && event.Kind == "APPROVAL_ASKED" {
			return number, nil
		}
	}
	const next = "Do not ask again; pass this error's Transaction to Ledger.Send."
	return 0, &Error{Code: ErrOutcomeUnknown, Detail: "its receipt has no number", Transaction: transaction, next: next}
}

// hopeless returns the failure of a simulation, unless more signatures may overcome it.
func hopeless(trial *pb.Receipt) error {
	switch Code(trial.GetCode()) {
	case "", ErrAccessDenied, ErrSignOffMissing, ErrNotAVoter, ErrPartyMissing:
		return nil
	}
	return nodeError(Code(trial.Code), trial.Detail+"; nothing was signed", 0, trial.Fields)
}

// gives reports whether the approval hands a twin over, or sells it, to a member.
func (a *Approval) gives(twinID, member string) bool {
	return slices.ContainsFunc(a.Operations, func(operation *pb.Operation) bool {
		over, sale := operation.GetHandOver(), operation.GetTransferTwin()
		return over.GetTwinId() == twinID && over.GetReceiver() == member ||
			sale.GetTwinId() == twinID && sale.GetNewOwner() == member
	})
}

func alarmsOf(condition *pb.TwinCondition) string {
	var alarms []string
	for _, alarm := range condition.Alarms {
		alarms = append(alarms, "the open alarm "+PathName(alarm.Name))
	}
	if condition.HasHiddenAlarms {
		alarms = append(alarms, "open alarms that are hidden from you")
	}
	return fmt.Sprintf("%s has %s", TwinName(condition.TwinId), strings.Join(alarms, ", and "))
}

func (l *Ledger) member() string {
	member, _, _ := strings.Cut(l.identity.name, "/")
	return member
}
