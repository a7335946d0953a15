package main

import (
	"context"

	tl "twinledger.example/twinledger"
	pb "twinledger.example/twinledger/twinledgerv1"
)

func handOver(ctx context.Context, c *client, r request) (any, error) {
	offer := tl.HandOver{Twin: r.Twin, Receiver: r.Receiver, At: r.ObservedAt.time(), Note: r.Note}
	if r.WithParts != nil {
		offer.Parts = map[bool]tl.Parts{true: tl.WithParts, false: tl.WithoutParts}[*r.WithParts]
	}
	return c.Twins.HandOver(ctx, offer)
}

func sell(ctx context.Context, c *client, r request) (any, error) {
	return c.Twins.Sell(ctx, tl.Transfer{
		Twin: r.Twin, NewOwner: r.Receiver, Rules: r.Rules, KeepsCustody: r.KeepsCustody, GrantsWrites: r.GrantsWrites,
	}, r.Note)
}

func custodian(ctx context.Context, c *client, r request) (any, error) {
	return c.Twins.Custodian(ctx, r.Twin)
}

func waiting(ctx context.Context, c *client, _ request) (any, error) {
	return collect(c.Approvals.Open(ctx), func(open *tl.Approval, err error) (any, error) {
		if err != nil {
			return nil, err
		}
		return []any{open.Number, open.WaitsForYou}, nil
	})
}

func approval(ctx context.Context, c *client, r request) (any, error) {
	read, err := c.Approvals.Get(ctx, r.Number)
	if err != nil {
		return nil, err
	}
	return object{
		"status": read.Status, "asker": read.Asker, "reason": read.Reason, "parties": read.Parties,
		"alarm_height": read.AlarmHeight,
		"conditions": mapped(read.Conditions, func(each *pb.TwinCondition) any {
			names := mapped(each.Alarms, func(alarm *pb.OpenAlarm) string { return alarm.Name })
			return []any{each.TwinId, names, each.HasHiddenAlarms, append([]string{}, each.PartsLeft...)}
		}),
	}, nil
}

// approve also declines.
func approve(ctx context.Context, c *client, r request) (status any, _ error) {
	read, err := c.Approvals.Get(ctx, r.Number)
	if err == nil && r.Call == "decline" {
		status, _, err = c.Approvals.Decline(ctx, read, r.Note)
	} else if err == nil {
		status, _, err = c.Approvals.Approve(ctx, read, tl.Acceptance{Seen: r.Seen, Reservation: r.Reservation})
	}
	return status, err
}
