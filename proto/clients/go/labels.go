package twinledger

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// The ledger takes the short name of a registered model, such as Pump, for a free label: nothing
// would check such a twin, and no rule of the model would bind it. So its creation is refused.

const (
	labelPrefix = "label:" // says that the free label is meant
	// listRestFactor keeps a stream of creations from spending more than a fiftieth on the list.
	listRestFactor = 50
	namedModelsMax = 10
)

// registeredModels has the ids that were listed last.
type registeredModels struct {
	sync.Mutex
	ids       []string
	expiresAt time.Time
}

// withoutLabelPrefix returns an operation as it is signed, and its label if that may be a short name.
func withoutLabelPrefix(operation *pb.Operation) (*pb.Operation, string) {
	name := operation.GetCreateTwin().GetModel()
	if label, isExplicit := strings.CutPrefix(name, labelPrefix); isExplicit {
		operation = proto.CloneOf(operation) // it may be the caller's message
		operation.GetCreateTwin().Model = label
		return operation, ""
	} else if strings.HasPrefix(name, "dtmi:") {
		return operation, ""
	}
	return operation, name
}

// checkLabels returns ErrBadModel if a draft creates a twin by the short name of a registered model.
func (l *Ledger) checkLabels(ctx context.Context, draft *Transaction) error {
	for _, label := range draft.labels {
		ids, err := l.modelIDs(ctx)
		if err != nil {
			return err
		}
		var candidates []string
		for _, id := range ids {
			if len(candidates) < namedModelsMax && strings.HasSuffix(stemOf(id), ":"+stemOf(label)) {
				candidates = append(candidates, id)
			}
		}
		if len(candidates) > 0 {
			refusal := errorf(ErrBadModel, "%q is the short name of %s", label, printable(strings.Join(candidates, ", ")))
			refusal.next = "Name the model by its id, or put " + labelPrefix + " before the name for a free label."
			return refusal
		}
	}
	return nil
}

func stemOf(name string) string {
	stem, _, _ := strings.Cut(name, ";")
	return strings.ToLower(stem)
}

// modelIDs lists the registered models. Any node may answer, since that changes nothing that is signed.
func (l *Ledger) modelIDs(ctx context.Context) ([]string, error) {
	l.registered.Lock()
	defer l.registered.Unlock()
	startedAt := time.Now()
	if startedAt.Before(l.registered.expiresAt) {
		return l.registered.ids, nil
	}
	var ids []string
	for after := ""; ; {
		page, err := read(ctx, l, func(ctx context.Context, n *node) (*pb.ListModelsResponse, error) {
			page, err := pb.NewConsortiumServiceClient(n).ListModels(ctx, &pb.ListModelsRequest{AfterId: after, PageSize: 500})
			if err == nil && page.NextAfterId != "" && page.NextAfterId <= after {
				err = errorf(ErrAnswerUnproven, "the list of %s does not advance", n)
			}
			return page, err
		})
		if err != nil {
			return nil, err
		}
		for _, record := range page.Records {
			ids = append(ids, record.GetModel().GetId())
		}
		if after = page.NextAfterId; after == "" {
			break
		}
	}
	rest := min(listRestFactor*time.Since(startedAt), time.Minute)
	l.registered.ids, l.registered.expiresAt = ids, time.Now().Add(rest)
	return ids, nil
}
