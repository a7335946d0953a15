package twinledger

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A fakeNode answers every submission in one manner: "commit", "lie", "slow", "forge", "reject", "hang", "drop", "down",
// or by refusing it with a code. It lives in memory, under synctest's clock.
type fakeNode struct {
	pb.UnimplementedLedgerServiceServer
	pb.UnimplementedTwinServiceServer
	mu        sync.Mutex
	manner    string
	received  []*Transaction
	questions int
	updates   []*pb.TwinUpdate // a watch gets these, and is then cut off
}

func (f *fakeNode) turn(manner string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.manner = manner
}

func refusalOf(code string) error {
	info := &errdetails.ErrorInfo{Domain: "twinledger", Reason: code}
	return Must(status.New(codes.Aborted, "").WithDetails(info)).Err()
}

func (f *fakeNode) Submit(ctx context.Context, request *pb.SubmitRequest) (*pb.SubmitResponse, error) {
	t := Must(ParseTransaction(request.Transaction))
	f.mu.Lock()
	f.received = append(f.received, t)
	manner := f.manner
	f.mu.Unlock()
	receipt := &pb.Receipt{TransactionId: t.id[:], Height: 7, Outcome: "COMMITTED"}
	switch manner {
	case "slow":
		time.Sleep(15 * time.Millisecond)
	case "commit", "lie":
	case "forge":
		receipt.Height = 1 << 40
	case "reject":
		receipt.Outcome, receipt.Code = "REJECTED", "VERSION_MISMATCH"
	case "hang":
		<-ctx.Done()
		fallthrough
	case "drop":
		return nil, status.Error(codes.Unavailable, "gone")
	default:
		return nil, refusalOf(manner)
	}
	return &pb.SubmitResponse{Status: &pb.TransactionStatus{TransactionId: t.id[:], Receipt: receipt}}, nil
}

func (f *fakeNode) SubmitStream(call pb.LedgerService_SubmitStreamServer) error {
	for sequence := uint64(0); ; {
		request, err := call.Recv()
		if err != nil {
			return err
		}
		for _, raw := range request.Transactions {
			response, err := f.Submit(call.Context(), &pb.SubmitRequest{Transaction: raw})
			if err != nil {
				return err
			}
			result := &pb.SubmitResult{Sequence: sequence, Result: &pb.SubmitResult_Status{Status: response.Status}}
			call.Send(&pb.SubmitStreamResponse{Results: []*pb.SubmitResult{result}})
			sequence++
		}
	}
}

func (f *fakeNode) GetReadHeight(context.Context, *pb.GetReadHeightRequest) (*pb.GetReadHeightResponse, error) {
	return &pb.GetReadHeightResponse{Height: 7}, nil
}

func (f *fakeNode) GetHead(context.Context, *pb.GetHeadRequest) (*pb.GetHeadResponse, error) {
	return &pb.GetHeadResponse{}, nil
}

func (f *fakeNode) GetTransaction(context.Context, *pb.GetTransactionRequest) (*pb.GetTransactionResponse, error) {
	return &pb.GetTransactionResponse{Status: &pb.TransactionStatus{Stage: pb.Stage(pb.Stage_value[f.manner])}}, nil
}

// CheckPaths holds a price to be private, unless the node lies.
func (f *fakeNode) CheckPaths(_ context.Context, request *pb.CheckPathsRequest) (*pb.CheckPathsResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.questions++
	if f.manner == "drop" || f.manner == "hang" {
		return nil, status.Error(codes.Unavailable, "gone")
	}
	answer := &pb.CheckPathsResponse{}
	for _, twin := range request.Twins {
		for _, path := range twin.Paths {
			if path == "reported/price" && f.manner != "lie" {
				answer.Statuses = append(answer.Statuses, pb.PathStatus_PATH_STATUS_PRIVATE_NAME)
			} else {
				answer.Statuses = append(answer.Statuses, pb.PathStatus_PATH_STATUS_PUBLIC)
			}
		}
	}
	return answer, nil
}

func (f *fakeNode) GetTwin(context.Context, *pb.GetTwinRequest) (*pb.GetTwinResponse, error) {
	if f.manner == "commit" {
		return &pb.GetTwinResponse{Twin: &pb.Twin{Version: 2}, Height: 7}, nil
	}
	return &pb.GetTwinResponse{Twin: &pb.Twin{Version: 1}, Height: 6}, nil
}

func (f *fakeNode) GetHistory(_ context.Context, request *pb.GetHistoryRequest) (*pb.GetHistoryResponse, error) {
	page := f.updates[request.AfterVersion:min(int(request.AfterVersion)+3, len(f.updates))]
	return &pb.GetHistoryResponse{Updates: page, CurrentVersion: uint64(len(f.updates))}, nil
}

func (f *fakeNode) Watch(_ *pb.WatchRequest, call pb.TwinService_WatchServer) error {
	if f.manner == "hang" {
		<-call.Context().Done()
	}
	return call.Send(&pb.WatchResponse{Updates: f.updates})
}

// withNodes runs a test with a client of member m0, and a node of m0, m1 and so on for each manner.
func withNodes(t *testing.T, manners string, test func(*testing.T, *Ledger, []*fakeNode)) {
	t.Run(manners, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			l := &Ledger{identity: Must(NewIdentity("m0/admin", testKey)), timeout: 30 * time.Second}
			l.open, l.close = context.WithCancel(context.Background())
			p := &profile{Insecure: true}
			for i := range strings.Fields(manners) {
				p.Nodes = append(p.Nodes, trustedNode{ID: fmt.Sprintf("m%d-1", i), ClientAddress: "memory"})
			}
			l.Twins = Twins{l}
			equal(t, l.addNodes(p, ""), nil)
			var fakes []*fakeNode
			for i, manner := range strings.Fields(manners) {
				fake, server, listener := &fakeNode{manner: manner}, grpc.NewServer(), bufconn.Listen(1<<20)
				pb.RegisterLedgerServiceServer(server, fake)
				pb.RegisterTwinServiceServer(server, fake)
				if fakes = append(fakes, fake); manner == "down" {
					listener.Close()
				}
				go server.Serve(listener)
				defer server.Stop()
				dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
				l.nodes[i].conn.Close()
				l.nodes[i].conn = Must(grpc.NewClient("passthrough:///memory", grpc.WithContextDialer(dial),
					grpc.WithTransportCredentials(insecure.NewCredentials())))
			}
			defer l.Close()
			test(t, l, fakes)
		})
	})
}

// Any node may get this write, since it is declared public.
var increment = Update{Twin: "pump-7", Increment: Values{"n": 1}, Public: true}

func TestARefusalIsTheOutcomeOnlyIfNoNodeMayHaveTheTransaction(t *testing.T) {
	for manners, want := range map[string]Code{
		"down drop commit":                   "",
		"hang commit":                        "",
		"BAD_SIGNATURE commit":               "",
		"reject commit commit":               "",
		"down down":                          ErrConnectionLost,
		"POOL_FULL POOL_FULL":                ErrPoolFull,
		"BAD_SIGNATURE down":                 ErrBadSignature,
		"BAD_SIGNATURE BAD_SIGNATURE commit": ErrBadSignature,
		"drop reject reject":                 ErrVersionMismatch,
		"reject":                             ErrVersionMismatch,
		"hang hang":                          ErrOutcomeUnknown,
		"drop BAD_SIGNATURE BAD_SIGNATURE":   ErrOutcomeUnknown,
		"BAD_SIGNATURE POOL_FULL":            ErrOutcomeUnknown,
		"reject down":                        ErrOutcomeUnknown,
		"NEWER_CODE NEWER_CODE":              ErrOutcomeUnknown,
	} {
		withNodes(t, manners, func(t *testing.T, l *Ledger, fakes []*fakeNode) {
			receipt, err := l.Submit(t.Context(), increment)
			if want == "" {
				equal(t, Must(receipt, err).Height, 7)
				return
			}
			failure := failsWith(t, err, want)
			equal(t, failure.Transaction != nil, want == ErrOutcomeUnknown)
			equal(t, failure.Receipt != nil, want == ErrVersionMismatch)
		})
	}
}

func TestACancelledWriteIsSettledBySendingTheSameBytes(t *testing.T) {
	withNodes(t, "hang", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		unknown := failsWith(t, errorOf(l.Submit(ctx, increment)), ErrOutcomeUnknown)
		equal(t, errors.Is(unknown, context.Canceled), true)
		failsWith(t, errorOf(l.Submit(ctx, increment)), ErrCancelled) // this one is never sent
		fakes[0].turn("EXPIRED")
		start := time.Now()
		again := failsWith(t, errorOf(l.Send(t.Context(), unknown.Transaction)), ErrOutcomeUnknown)
		equal(t, time.Since(start), time.Second) // a loop does not spin
		equal(t, errors.Is(again, ErrExpired) || strings.Contains(again.Error(), "can never"), false)
		equal(t, strings.Contains(again.NextStep(), "after the next write"), true)
		fakes[0].turn("commit")
		Must(l.Send(t.Context(), unknown.Transaction))
		equal(t, len(fakes[0].received), 3)
		equal(t, fakes[0].received[2].raw, fakes[0].received[0].raw)
	})
}

func TestOneNodeCannotDeclareATransactionExpired(t *testing.T) {
	for other, want := range map[string]Code{"STAGE_UNKNOWN": ErrTransactionNotFound, "STAGE_EXPIRED": ErrExpired} {
		withNodes(t, "STAGE_EXPIRED "+other, func(t *testing.T, l *Ledger, _ []*fakeNode) {
			failsWith(t, errorOf(l.Transaction(t.Context(), TransactionID{})), want)
		})
	}
}

func endless(yield func([]Operation) bool) {
	for yield([]Operation{increment}) {
	}
}

func TestAStreamLeavesAFailedOrSilentNodeButNotOneWithABacklog(t *testing.T) {
	for first, moved := range map[string]bool{"drop": true, "hang": true, "slow": false} {
		withNodes(t, first+" commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
			items, ids := slices.Repeat([][]Operation{{increment}}, 1000), map[TransactionID]bool{}
			start := time.Now()
			equal(t, l.SubmitMany(t.Context(), slices.Values(items), 1024, func(result Result) {
				ids[TransactionID(Must(result.Receipt, result.Err).TransactionId)] = true
			}), nil)
			equal(t, len(ids), 1000)
			equal(t, len(fakes[1].received) >= 1000, moved)
			equal(t, len(fakes[1].received) > 0, moved)
			equal(t, time.Since(start) < 2*lateAfter, first != "slow")
		})
	}
}

func TestACancelledStreamAccountsForItsWholeWindow(t *testing.T) {
	withNodes(t, "hang", func(t *testing.T, l *Ledger, _ []*fakeNode) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		unknown := 0
		err := l.SubmitMany(ctx, endless, 100, func(result Result) {
			if errors.Is(result.Err, ErrOutcomeUnknown) {
				unknown++
			}
		})
		equal(t, errors.Is(err, context.Canceled) && errors.Is(err, ErrCancelled), true)
		equal(t, unknown, 100)
	})
}

func TestAReadSkipsANodeThatLacksTheClientsWrite(t *testing.T) {
	withNodes(t, "commit behind", func(t *testing.T, l *Ledger, _ []*fakeNode) {
		Must(l.Submit(t.Context(), increment))
		l.demote(l.nodes[0])
		equal(t, Must(l.Twins.Get(t.Context(), "pump-7")).Version, 2)
	})
}

func TestAForgedHeightIsDroppedOnlyIfOtherMembersDenyIt(t *testing.T) {
	for manners, want := range map[string]uint64{"forge commit commit": 7, "forge down down": 1 << 40, "forge": 1 << 40} {
		withNodes(t, manners, func(t *testing.T, l *Ledger, _ []*fakeNode) {
			Must(l.Submit(t.Context(), increment))
			equal(t, errorOf(l.Twins.Get(t.Context(), "pump-7")) == nil, want == 7)
			equal(t, l.seen.Load(), want)
		})
	}
}

func updatesAt(cursors ...Cursor) (updates []*pb.TwinUpdate) {
	for i, c := range cursors {
		origin := &pb.Origin{Cursor: &pb.Cursor{Height: c.Height, Index: c.Index}}
		updates = append(updates, &pb.TwinUpdate{Version: uint64(i + 1), Origin: origin})
	}
	return updates
}

func TestACursorOfAHistoryLiesBeforeAnUnfinishedTransactionAlsoAtTheEndOfAPage(t *testing.T) {
	withNodes(t, "commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		fakes[0].updates = updatesAt(Cursor{2, 0}, Cursor{2, 0}, Cursor{3, 5}, Cursor{3, 5})
		var cursors []Cursor
		for update, err := range l.Twins.History(t.Context(), "a", 0) {
			cursors = append(cursors, Must(update, err).Cursor)
		}
		equal(t, cursors, []Cursor{*afterBlock(1), {2, 0}, {3, 4}, {3, 5}})
	})
}

func TestAWatchFromBeforeAReceiptYieldsItsWriteUntilItIsCancelled(t *testing.T) {
	withNodes(t, "commit", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		fakes[0].updates = updatesAt(Cursor{6, 3}, Cursor{7, 0})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		next, stop := iter.Pull2(l.Twins.Watch(ctx, Watch{After: Must(l.Submit(ctx, increment)).Before()}))
		defer stop()
		update, err, _ := next()
		equal(t, Must(update, err).Version, 2)
		cancel()
		_, err, _ = next()
		equal(t, errors.Is(err, ErrCancelled) && errors.Is(err, context.Canceled), true)
	})
}

func TestAWatchResumesWithoutAGapOrARepetition(t *testing.T) {
	withNodes(t, "first second hang", func(t *testing.T, l *Ledger, fakes []*fakeNode) {
		fakes[1].updates = updatesAt(Cursor{2, 0}, Cursor{2, 0}, Cursor{3, 0})
		fakes[0].updates = fakes[1].updates[:2]
		var events []string
		for update, err := range l.Twins.Watch(t.Context(), Watch{After: &Cursor{1, 0}}) {
			if err != nil {
				events = append(events, string(asError(err).Code))
			} else {
				events = append(events, fmt.Sprint(update.Version, " at ", update.Cursor))
			}
		}
		equal(t, events, []string{"1 at 1:0", "2 at 2:0", "3 at 3:0", "CONNECTION_LOST"})
	})
}
