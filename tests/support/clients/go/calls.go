package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	tl "twinledger.example/twinledger"
	pb "twinledger.example/twinledger/twinledgerv1"
)

type client struct {
	*tl.Ledger
	nextUpdate func() (*tl.TwinUpdate, error, bool)
}

var calls = map[string]func(context.Context, *client, request) (any, error){
	"close": func(_ context.Context, c *client, _ request) (any, error) { return nil, c.Close() },
	"create": func(ctx context.Context, c *client, r request) (any, error) {
		return receiptJSON(c.Twins.Create(ctx, tl.Create{
			Twin: r.Twin, Model: r.Model, Set: r.Set.values(), Desired: r.Desired.values(),
		}))
	},
	"update": func(ctx context.Context, c *client, r request) (any, error) {
		return receiptJSON(c.Twins.Update(ctx, tl.Update{
			Twin: r.Twin, Delete: r.Delete, Set: r.Set.values(), Increment: r.Increment.values(),
			Desired: r.Desired.values(), ExpectedVersion: r.ExpectedVersion, ObservedAt: r.ObservedAt.time(),
			Public: r.Public,
		}))
	},
	"relate": func(ctx context.Context, c *client, r request) (any, error) {
		return receiptJSON(c.Twins.Relate(ctx, tl.Relate{
			Source: r.Twin, Name: r.Name, Target: r.Target, Properties: r.Properties.values(),
		}))
	},
	"submit": func(ctx context.Context, c *client, r request) (any, error) {
		return receiptJSON(c.Submit(ctx, mapped(r.Operations, parsed)...))
	},
	"send": func(ctx context.Context, c *client, r request) (any, error) {
		transaction, _ := transactions.Load(r.Transaction)
		return receiptJSON(c.Send(ctx, transaction.(*tl.Transaction)))
	},
	"get": func(ctx context.Context, c *client, r request) (any, error) {
		return twinJSON(c.Twins.Get(ctx, r.Twin))
	},
	"list": func(ctx context.Context, c *client, r request) (any, error) {
		return collect(c.Twins.List(ctx, tl.Filter{Prefix: r.Prefix}), twinJSON)
	},
	"history": func(ctx context.Context, c *client, r request) (any, error) {
		return collect(c.Twins.History(ctx, r.Twin, r.AfterVersion), updateJSON)
	},
	"record": record, "command": command, "answer": answer, "submit_many": submitMany, "benchmark": benchmark,
	"sign": sign, "transaction": transaction, "watch": watch, "watched": watched,
	"hand_over": handOver, "sell": sell, "custodian": custodian, "waiting": waiting,
	"approval": approval, "approve": approve, "decline": approve,
}

func record(ctx context.Context, c *client, r request) (any, error) {
	samples := map[string][]tl.Sample{}
	for series, pairs := range r.Samples.values() {
		samples[series] = mapped(pairs.([]any), func(pair any) tl.Sample {
			return tl.Sample{Time: pair.([]any)[0].(time.Time), Value: pair.([]any)[1]}
		})
	}
	_, err := c.Twins.Record(ctx, tl.Record{Twin: r.Twin, Samples: samples, Public: r.Public})
	return nil, err
}

func command(ctx context.Context, c *client, r request) (any, error) {
	deadline := c.Now().Add(duration(r.WithinSeconds))
	number, err := c.Twins.Command(ctx, tl.Command{Twin: r.Twin, Name: r.Name, Value: r.Value.native, Deadline: deadline})
	if err != nil {
		return nil, err
	}
	outcome, err := c.Twins.Outcome(ctx, r.Twin, number)
	if err != nil {
		return nil, err
	}
	return object{"status": outcome.Status, "result": toJSON(outcome.Result), "error": outcome.Error}, nil
}

func answer(ctx context.Context, c *client, r request) (any, error) {
	for open, err := range c.Twins.Commands(ctx, r.Twin) {
		if err == nil {
			_, err = c.Twins.Answer(ctx, tl.Answer{Request: open, Result: r.Value.native, Error: r.Error})
		}
		return object{"name": open.Name, "value": toJSON(open.Value)}, err
	}
	return nil, io.EOF
}

func submitMany(ctx context.Context, c *client, r request) (any, error) {
	items, results := slices.Chunk(mapped(r.Operations, parsed), 1), make([]any, len(r.Operations))
	return results, c.SubmitMany(ctx, items, 1024, func(result tl.Result) {
		var err error
		if results[result.Position], err = receiptJSON(result.Receipt, result.Err); err != nil {
			results[result.Position] = object{"error": errorJSON(err)}
		}
	})
}

func benchmark(ctx context.Context, c *client, r request) (_ any, failure error) {
	noise := make([]byte, r.Count*r.Size)
	rand.Read(noise)
	items := func(yield func([]tl.Operation) bool) {
		for number := range r.Count {
			raw := noise[number*r.Size:][:r.Size]
			update := tl.Update{Twin: fmt.Sprintf("bench-%04d", number%r.Twins), Set: tl.Values{"value": raw}}
			if !yield([]tl.Operation{update}) {
				return
			}
		}
	}
	err := c.SubmitMany(ctx, items, r.Window, func(result tl.Result) { failure = cmp.Or(failure, result.Err) })
	return nil, cmp.Or(failure, err)
}

func sign(_ context.Context, c *client, r request) (any, error) {
	signed, err := c.Sign(tl.SignOptions{Lifetime: duration(r.LifetimeSeconds)}, mapped(r.Operations, parsed)...)
	if err != nil {
		return nil, err
	}
	transactions.Store(signed.ID().String(), signed)
	return object{"id": signed.ID().String(), "raw": hex.EncodeToString(signed.Bytes())}, nil
}

func transaction(ctx context.Context, c *client, r request) (any, error) {
	receipt, err := c.Transaction(ctx, tl.TransactionID(tl.Must(hex.DecodeString(r.Transaction))))
	if errors.Is(err, tl.ErrTransactionNotFound) {
		return nil, nil
	}
	return receiptJSON(receipt, err)
}

func watch(ctx context.Context, c *client, r request) (any, error) {
	after, err := tl.ParseCursor(r.After)
	c.nextUpdate, _ = iter.Pull2(c.Twins.Watch(ctx, tl.Watch{Prefix: r.Prefix, After: &after}))
	return nil, err
}

func watched(_ context.Context, c *client, r request) (_ any, err error) {
	updates := make([]any, r.Count)
	for i := range updates {
		update, failure, isOpen := c.nextUpdate()
		if !isOpen {
			return nil, io.EOF
		} else if updates[i], err = updateJSON(update, failure); err != nil {
			return nil, err
		}
	}
	return updates, nil
}

func parsed(message string) tl.Operation {
	var operation pb.Operation
	return tl.Raw(tl.Must(&operation, proto.Unmarshal(tl.Must(hex.DecodeString(message)), &operation)))
}

func collect[Item any](items iter.Seq2[Item, error], convert func(Item, error) (any, error)) (any, error) {
	collected := []any{}
	for item, err := range items {
		converted, err := convert(item, err)
		if err != nil {
			return nil, err
		}
		collected = append(collected, converted)
	}
	return collected, nil
}

func receiptJSON(receipt *tl.Receipt, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{
		"transaction": hex.EncodeToString(receipt.TransactionId),
		"height":      receipt.Height,
		"cursor":      receipt.Cursor().String(),
		"events":      mapped(receipt.Events, func(e *pb.ReceiptEvent) any { return []any{e.Kind, e.Subject, e.Version} }),
	}, nil
}

func twinJSON(twin *tl.Twin, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{
		"id": twin.ID, "name": twin.Name, "model": twin.Model, "owner": twin.Owner, "version": twin.Version,
		"reported": toJSON(twin.Reported),
		"desired":  toJSON(twin.Desired),
		"relationships": mapped(twin.Message.Relationships, func(r *pb.Relationship) any {
			properties, _ := tl.Must(tl.FromValue(r.Properties)).(object)
			return []any{r.Name, r.TargetId, toJSON(properties)}
		}),
		"series": mapped(twin.Message.Series, func(s *pb.Series) any {
			return []any{s.Name, s.Count, toJSON(tl.Must(tl.FromValue(s.Value)))}
		}),
	}, nil
}

func updateJSON(update *tl.TwinUpdate, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	changes, err := update.Changes()
	return object{
		"twin":        update.TwinID,
		"version":     update.Version,
		"transaction": hex.EncodeToString(update.Message.Origin.TransactionId),
		"cursor":      update.Cursor.String(),
		"changes":     mapped(changes, func(c tl.Change) any { return []any{c.Action, c.Section, c.Path, toJSON(c.Value)} }),
	}, err
}
