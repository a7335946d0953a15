package twinledger

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// Twins writes and reads twins. Each write is one transaction, and returns the errors of Ledger.Send.
// A read sees every write for which this client has a receipt, whichever node answers. It is not proven.
type Twins struct{ ledger *Ledger }

// Create creates a twin.
func (t Twins) Create(ctx context.Context, c Create) (*Receipt, error) {
	return t.ledger.Submit(ctx, c)
}

// Update changes a twin's properties. A private path is refused. So are an erased one, and a new one
// beside private data, unless u is Public.
func (t Twins) Update(ctx context.Context, u Update) (*Receipt, error) {
	return t.ledger.Submit(ctx, u)
}

// Relate adds a relationship.
func (t Twins) Relate(ctx context.Context, r Relate) (*Receipt, error) {
	return t.ledger.Submit(ctx, r)
}

// Record adds samples to a twin's series.
func (t Twins) Record(ctx context.Context, r Record) (*Receipt, error) {
	return t.ledger.Submit(ctx, r)
}

// A Twin is a twin at one height, as far as the identity may read it.
type Twin struct {
	ID           string // in the ledger's form
	Name         string // its own name, which is its id unless that is an escape
	Model, Owner string
	Version      uint64
	Retired      bool
	// Reported and Desired hold the public properties by their own names. FromValue lists the types.
	Reported, Desired Values
	// Private names the private and erased properties, such as "reported/price". This client cannot read their values.
	Private []string
	Partial bool   // it has private series, or parts that the identity may not read
	Height  uint64 // at which it was read
	// Message also has the relationships, public series, requests and origins. Its names are escaped.
	Message *pb.Twin
}

func (t Twins) twinOf(answer *pb.GetTwinResponse) (*Twin, error) {
	m := answer.Twin
	if m == nil {
		return nil, errorf(ErrAnswerUnproven, "the answer has no twin")
	}
	omitPrivateSeries(m)
	twin := &Twin{
		ID: m.TwinId, Name: TwinName(m.TwinId), Model: m.Model, Owner: m.Owner, Version: m.Version, Retired: m.Retired,
		Reported: Values{}, Desired: Values{}, Partial: m.Partial, Height: answer.Height, Message: m,
	}
	for _, property := range m.Properties {
		value, err := FromValue(property.Value)
		if err != nil {
			return nil, about(printable(property.Path), err)
		} else if property.Section == pb.Section_SECTION_DESIRED {
			twin.Desired[PathName(property.Path)] = value
		} else if property.Section < pb.Section_SECTION_DESIRED {
			twin.Reported[PathName(property.Path)] = value
		}
	}
	for _, content := range m.Contents {
		section, path, _ := strings.Cut(content.Path, "/")
		isPublicAgain := slices.ContainsFunc(m.Properties, func(property *pb.Property) bool {
			return overlap(content.Path, pathOf(property.Section, property.Path))
		})
		if section != "file" && !isPublicAgain {
			twin.Private = append(twin.Private, section+"/"+PathName(path))
		}
	}
	return twin, nil
}

// omitPrivateSeries removes the summaries of series that have turned private, and marks the twin as partial.
// Such a summary ends with the last public sample, which would pass for the latest.
func omitPrivateSeries(twin *pb.Twin) {
	for _, private := range twin.PrivateSeries {
		twin.Series = slices.DeleteFunc(twin.Series, func(series *pb.Series) bool { return series.Name == private.Name })
		twin.Partial = true
	}
}

// overlap reports whether one path lies at, above or below the other.
func overlap(one, other string) bool {
	return strings.HasPrefix(one+"/", other+"/") || strings.HasPrefix(other+"/", one+"/")
}

// Get returns the twin with this name or id.
func (t Twins) Get(ctx context.Context, name string) (*Twin, error) {
	id, err := EscapeTwinID(name)
	if err != nil {
		return nil, err
	}
	request := &pb.GetTwinRequest{TwinId: id}
	answer, err := read(ctx, t.ledger, func(ctx context.Context, n *node) (*pb.GetTwinResponse, error) {
		return n.twins.GetTwin(ctx, request)
	})
	if err != nil {
		return nil, err
	}
	return t.twinOf(answer)
}

// A Filter selects the twins of a list. The zero Filter selects all.
type Filter struct {
	Prefix, Owner, Model string
	OnlyActive           bool // leave retired twins out
}

// List yields whole twins in the order of their ids. Each is as new as its page. An error ends the list.
func (t Twins) List(ctx context.Context, filter Filter) iter.Seq2[*Twin, error] {
	return sequence(func(yield func(*Twin) bool) error {
		prefix, err := escapePrefix(filter.Prefix)
		if err != nil {
			return err
		}
		request := &pb.ListTwinsRequest{
			Prefix: prefix, Owner: filter.Owner, Model: filter.Model, OnlyActive: filter.OnlyActive, PageSize: 100,
		}
		for {
			page, err := read(ctx, t.ledger, func(ctx context.Context, n *node) (twinPage, error) {
				return readTwinPage(ctx, n, request)
			})
			if err != nil {
				return err
			}
			for i, answer := range page.whole {
				twin, err := t.twinOf(answer)
				if answer.Twin == nil { // it was refused, or did not fit into the call
					twin, err = t.Get(ctx, page.Twins[i].TwinId)
				}
				if errors.Is(err, ErrTwinNotFound) { // the right to read it has just ended
					continue
				} else if err != nil || !yield(twin) {
					return err
				}
			}
			if request.AfterId = page.NextAfterId; request.AfterId == "" {
				return nil
			}
		}
	})
}

type twinPage struct {
	*pb.ListTwinsResponse
	whole []*pb.GetTwinResponse
}

func readTwinPage(ctx context.Context, n *node, request *pb.ListTwinsRequest) (twinPage, error) {
	page, err := n.twins.ListTwins(ctx, request)
	if err != nil {
		return twinPage{}, err
	} else if page.NextAfterId != "" && page.NextAfterId <= request.AfterId {
		return twinPage{}, errorf(ErrAnswerUnproven, "the list of %s does not advance", n)
	} else if len(page.Twins) == 0 {
		return twinPage{page, nil}, nil
	}
	wanted := &pb.GetTwinsRequest{}
	for _, twin := range page.Twins {
		wanted.Requests = append(wanted.Requests, &pb.GetTwinRequest{TwinId: twin.TwinId, MinHeight: page.Height})
	}
	answers, err := n.twins.GetTwins(ctx, wanted)
	if err == nil && len(answers.Responses) != len(page.Twins) {
		err = errorf(ErrAnswerUnproven, "%s did not answer for each twin", n)
	}
	return twinPage{page, answers.GetResponses()}, err
}

// sequence turns a producer into an iterator, whose last pair has the producer's error, if any.
// The producer must return nil once yield has returned false.
func sequence[T any](produce func(yield func(T) bool) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if err := produce(func(item T) bool { return yield(item, nil) }); err != nil {
			var none T
			yield(none, err)
		}
	}
}
